// Helpers that append records to a replicated log in epoch 1, and corrupt its bytes.
import { closeSync, openSync, readdirSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import type { Log } from '../../src/log/log.js';
import { BatchBuilder } from '../../src/record/batch-builder.js';
import { stampBatch } from '../../src/record/record-batch.js';

/** Appends the values as one batch. @returns its size */
export function replicateRecords(log: Log, ...values: string[]): number {
  const builder = new BatchBuilder();
  for (const value of values) builder.append(1, null, value);
  const bytes = Buffer.from(builder.finish());
  stampBatch(bytes, 0, log.end, 1);
  log.appendReplicated(bytes, 0, bytes.length, 1);
  return bytes.length;
}

/** Overwrites a byte in the first segment of partition `t-0`, while the store has it open. */
export function rotByte(path: string, position: number, value = 0x7f): void {
  const directory = readdirSync(path).find((name) => name.startsWith('t-0.'))!;
  const file = openSync(join(path, directory, '00000000000000000000.log'), 'r+');
  writeSync(file, Buffer.of(value), 0, 1, position);
  closeSync(file);
}
