// An engine that acknowledges too early must fail the benchmark. The bugs are in copies of the compiled package.
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { describe, expect, test } from 'vitest';
import { plantMutant } from '../../harness/mutant.js';
import type { BenchResult } from '../../bench/result/result.js';
import { temporaryDirectory } from '../log/crash-image.js';

const SMALL = ['--size', '1k', '--batch', '256k', '--compression', 'none', '--rounds', '1', '--seconds', '0.2'];
/** The deadline allows for a machine that is busy with other tests. */
const DEADLINE_MS = 600_000;

async function benchOf(
  mutant: string,
  fault: string,
  strikes = 1,
): Promise<{ readonly code: number; readonly result: BenchResult }> {
  const folder = temporaryDirectory();
  const program = plantMutant(mutant, join(folder, 'mutant'));
  const json = join(folder, 'result.json');
  const args = [
    'bench',
    '--preset',
    'default',
    '--acks',
    'all',
    '--flush',
    'sync',
    ...SMALL,
    '--warmup',
    '0',
    '--no-curves',
  ];
  args.push('--strikes', `${strikes}`, '--simulate-power-cut');
  const code = await promisify(execFile)(process.execPath, [
    ...[program, ...args, '--faults', fault, '--dir', join(folder, 'data'), '--json', json],
  ]).then(
    () => 0,
    (error: { readonly code: number }) => error.code,
  );
  return { code, result: JSON.parse(readFileSync(json, 'utf8')) as BenchResult };
}

// These tests take 10 to 30 s of CPU time each, so CI runs them in a separate step.
describe.runIf(process.env['PROCESSES'] === '1')('whole benchmark runs', () => {
  test(
    'the run fails when a leader acknowledges without replicating and loses records',
    async () => {
      const { code, result } = await benchOf('leader-alone', 'cut-off');
      expect(result.failures.join()).toMatch(/then killed, flush=sync, acks=all: \d+ lost/);
      expect(result.survival[0]!.verified!.lost).toBeGreaterThan(0);
      expect(code).toBe(1);
    },
    DEADLINE_MS,
  );

  test(
    'the run fails when an engine acknowledges before the fsync and all nodes lose power',
    async () => {
      // Cut the power twice: one cut may lose nothing. The second is at the low rate, where no journal roll fsyncs.
      const { code, result } = await benchOf('before-sync', 'power-all', 2);
      const causes = [...result.failures, ...result.problems].map((line) => line.replace(/^.*?: /, '')).join(' | ');
      expect(result.failures.join(), causes).toMatch(
        /power cut of all nodes, flush=sync, acks=all: the partition was offline until an unclean recovery/,
      );
      expect(code).toBe(1);
    },
    DEADLINE_MS,
  );
});
