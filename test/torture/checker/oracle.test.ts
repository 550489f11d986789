// The checker and the oracle agree about random histories, anomaly by anomaly.
//
//   CHECKER_RUNS=100000 npx vitest run test/torture/checker/oracle.test.ts
//   CHECKER_SEED=4711 CHECKER_RUNS=1 npx vitest run test/torture/checker/oracle.test.ts    replays one
import { expect, test } from 'vitest';
import { Prng } from '../../../harness/prng.js';
import { ANOMALIES } from '../../../torture/checker/anomaly.js';
import { HistoryChecker } from '../../../torture/checker/history-checker.js';
import type { Operation } from '../../../torture/checker/operation.js';
import { faultOfOperation } from '../../../torture/checker/operation-fields.js';
import { judgeNaively } from './oracle.js';
import { randomHistory } from './random-history.js';

const runs = Number(process.env['CHECKER_RUNS'] ?? 1000);
const firstSeed = Number(process.env['CHECKER_SEED'] ?? 1);

/** With fewer runs, not every anomaly can be expected to occur. */
const FEW_RUNS = 1000;
/** The minimum number of histories with each anomaly. More runs are added until it is reached. */
const SEEN_LEAST = Math.min(5, runs / FEW_RUNS);
/**
 * Anomalies that need replica dumps, single answers or long durations, which random histories lack. histories/ has five
 * of each.
 */
const OTHERS = ['replica-divergence', 'silent-repair-by-truncation', 'stuck', 'unbounded-retry'];
const EXPECTED = Object.keys(ANOMALIES).filter((kind) => !OTHERS.includes(kind));
const EXTRA_RUNS_MAX = 20_000;

/** Returns the checker's anomaly counts, keyed by `anomaly partition`. */
function judge(history: readonly Operation[]): Record<string, number> {
  const checker = new HistoryChecker({ keep: Number.POSITIVE_INFINITY });
  for (const operation of history) checker.add(operation);
  const found: Record<string, number> = {};
  for (const { anomaly, partition } of checker.finish().anomalies) {
    const key = `${anomaly} ${partition}`;
    found[key] = (found[key] ?? 0) + 1;
  }
  return found;
}

test(`checker and oracle agree about ${runs} random histories from seed ${firstSeed} on`, () => {
  const kinds = new Map<string, number>();
  let clean = 0;
  const isRare = (): boolean => runs >= FEW_RUNS && EXPECTED.some((kind) => (kinds.get(kind) ?? 0) < SEEN_LEAST);
  for (
    let seed = firstSeed;
    seed < firstSeed + runs || (isRare() && seed < firstSeed + runs + EXTRA_RUNS_MAX);
    seed += 1
  ) {
    const made = randomHistory(new Prng(seed)).map((line) => JSON.parse(JSON.stringify(line)) as Operation);
    const history = made.filter((line) => faultOfOperation(line) === undefined);
    const expected = judgeNaively(history);
    const found = judge(history);
    const text = history.map((line, i) => `${i + 1} ${JSON.stringify(line)}`).join('\n');
    expect(
      found,
      `CHECKER_SEED=${seed} CHECKER_RUNS=1 npx vitest run test/torture/checker/oracle.test.ts\n${text}`,
    ).toEqual(expected);
    for (const key of Object.keys(expected)) {
      const kind = key.split(' ')[0]!;
      kinds.set(kind, (kinds.get(kind) ?? 0) + 1);
    }
    if (Object.keys(expected).length === 0) clean += 1;
  }
  if (runs < FEW_RUNS) return;
  expect([...kinds.keys()].sort()).toEqual(EXPECTED.toSorted());
  expect(clean).toBeGreaterThan(runs / 50);
});
