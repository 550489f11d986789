// kill -9 of a real process in the middle of appends, checkpoints and segment rolls.
import assert from 'node:assert/strict';
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import type { Log } from '../../src/log/log.js';
import { openStore } from '../../src/store/store.js';
import { temporaryDirectory } from '../log/crash-image.js';
import { sized } from '../size.js';

const CHILD = fileURLToPath(new URL('./kill-child.mjs', import.meta.url));
/** 300 records take about 2 MB: a segment roll, several journal files and a checkpoint. */
const RECORDS = sized(300, 2000);

/**
 * Kills the child after `RECORDS` more acknowledged records. @returns the log end at its start, and the acknowledged
 * offset
 */
async function appendAndKill(
  path: string,
  flush: string,
  env = process.env,
): Promise<{ start: number; acknowledged: number }> {
  const child: ChildProcess = spawn(process.execPath, [CHILD, path, flush], {
    env,
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const exited = once(child, 'exit');
  let start = -1;
  let acknowledged = 0;
  for await (const line of createInterface({ input: child.stdout! })) {
    const [what, value] = line.split(' ');
    if (what === 'open') start = Number(value);
    // A line that the kill cut in two is not counted.
    if (what === 'acknowledged' && value !== undefined) acknowledged = Math.max(acknowledged, Number(value));
    if (start >= 0 && acknowledged >= start + RECORDS && !child.killed) child.kill('SIGKILL');
  }
  const [code, signal] = await exited;
  expect([code, signal], 'the child ended by itself: was the package built (npm run build)?').toEqual([
    null,
    'SIGKILL',
  ]);
  return { start, acknowledged };
}

async function checkRecords(log: Log): Promise<void> {
  for (let offset = 0; offset < log.end; ) {
    const { records, nextOffset } = await log.read(offset);
    for (const record of records) {
      const value = String(record.value);
      const number = Number.parseInt(value.slice('record '.length), 10);
      assert.equal(record.offset, offset++);
      assert.equal(value, `record ${number}`.padEnd(200 + ((number * 997) % 12_000), '.'));
    }
    expect(offset).toBe(nextOffset);
  }
}

test.each(['sync', 'async', 'none'] as const)(
  'kill -9 loses nothing that was acknowledged under flush %s',
  async (flush) => {
    const path = temporaryDirectory();
    for (let round = 0, end = 0; round < sized(flush === 'sync' ? 2 : 1, 3); round++) {
      const { start, acknowledged } = await appendAndKill(path, flush);
      expect(start).toBe(end);
      const store = await openStore(path, { journalFileBytes: 2 ** 20 });
      const log = await store.openLog('t', 0, { flush });
      expect(log.recovery).toMatchObject({
        clean: false,
        pageCacheSurvived: true,
        damaged: [],
        mayHaveForgotten: flush !== 'sync',
      });
      expect(log.end).toBeGreaterThanOrEqual(acknowledged);
      // The recovered log accepts appends, which the next round must find.
      await log.append([{ value: 'record 0'.padEnd(200, '.') }]);
      await checkRecords(log);
      end = log.end;
      await store.close();
    }
  },
  300_000,
);

const alternatingKills = Number(process.env['ALTERNATING_KILLS'] ?? 2);

test('each backend recovers what the other acknowledged before it was killed', async () => {
  const path = temporaryDirectory();
  let end = 0;
  for (let kill = 0; kill < alternatingKills; kill++) {
    const env = { ...process.env, VARVE_DISK: kill % 2 === 0 ? 'native' : 'portable' };
    const { start, acknowledged } = await appendAndKill(
      path,
      ['sync', 'async', 'none'][Math.floor(kill / 2) % 3]!,
      env,
    );
    expect(start).toBeGreaterThanOrEqual(end);
    end = acknowledged;
  }
  const disk = alternatingKills % 2 === 0 ? 'native' : 'portable';
  const store = await openStore(path, { disk, journalFileBytes: 2 ** 20 });
  const log = await store.openLog('t', 0);
  expect(log.recovery).toMatchObject({ clean: false, damaged: [] });
  expect(log.end).toBeGreaterThanOrEqual(end);
  await checkRecords(log);
  await store.close();
}, 300_000);
