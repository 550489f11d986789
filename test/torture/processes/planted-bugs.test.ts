/**
 * Runs nodes from a copy of the package with a planted bug. `varve torture kill` must report the violation and its replay
 * command.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { expect, onTestFinished, test } from 'vitest';
import { Cleanup } from '../../../harness/cleanup.js';
import { plantMutant } from '../../../harness/mutant.js';
import { compiled } from '../../../harness/package-root.js';
import type { Level } from '../../../torture/processes/arena.js';
import { attack } from '../../../torture/processes/attack.js';
import { type CampaignPlan, playCampaign } from '../../../torture/processes/campaign.js';
import type { NemesisName } from '../../../torture/processes/nemeses.js';
import { planOf } from '../../../torture/processes/plan.js';
import { attackFailureText } from '../../../torture/processes/report.js';
import { temporaryDirectory } from '../../temporary-directory.js';
import { notAsked } from './real-cluster.js';

async function finds(mutant: string, level: Level, nemesis: NemesisName, isStuck = false): Promise<void> {
  const folder = temporaryDirectory();
  const plan: Omit<CampaignPlan, 'last'> = {
    ...{ first: 1, repeat: 1, budgetMs: Number.POSITIVE_INFINITY, out: folder, keep: false },
    options: { level, strikes: 5, records: 2000, nodes: 3, partitions: 1, nemeses: [nemesis], patienceMs: 5 * 60_000 },
    onProgress: () => {},
  };
  const program = plantMutant(mutant, join(folder, 'mutant'));
  expect(
    (await playCampaign({ ...plan, last: 1 })).failed?.failure,
    'nothing is found where nothing was planted',
  ).toBeUndefined();
  const { failed } = await playCampaign({ ...plan, last: 10, program });
  expect(failed, `ten runs, and nobody noticed ${mutant}`).toBeDefined();
  console.log(attackFailureText(failed!, mutant));
  expect(failed!.failure.kind === 'liveness').toBe(isStuck);
}

const TEN_RUNS_MS = 30 * 60_000;

test.skipIf(notAsked)(
  'a kill -9 run detects a leader that counts itself as a majority',
  async () => {
    await finds('leader-alone', 'kill', 'kill-leader');
  },
  TEN_RUNS_MS,
);

test.skipIf(notAsked)(
  'a kill -9 run detects a partition that accepts no more writes afterwards',
  async () => {
    await finds('shut-partition', 'kill', 'kill-all', true);
  },
  TEN_RUNS_MS,
);

test.skipIf(notAsked)(
  'a run with Kafka clients detects a listener that shows them aborted records',
  async () => {
    await finds('kafka-shows-aborted', 'kafka', 'kill');
  },
  TEN_RUNS_MS,
);

test.skipIf(notAsked).each(['amqp-hides-redelivery', 'amqp-confirms-early'])(
  'a run with RabbitMQ clients detects the planted bug %s',
  (mutant) => finds(mutant, 'amqp', 'kill-leader'),
  TEN_RUNS_MS,
);

test.skipIf(notAsked)(
  'a kill -9 run detects a node that restarts with missing records, although its peers restore them',
  async () => {
    const folder = temporaryDirectory();
    const program = join(folder, 'program.mjs');
    // After its second crash, node 1 is rolled back to the files that it had at its first crash.
    writeFileSync(
      program,
      `
import { cpSync, existsSync, renameSync, rmSync } from 'node:fs';
const data = process.argv[process.argv.indexOf('--data') + 1];
if (existsSync(data + '.old')) {
  rmSync(data, { recursive: true });
  renameSync(data + '.old', data);
} else if (existsSync(data)) cpSync(data, data + '.old', { recursive: true });
await import('${pathToFileURL(compiled('src/cli/main.js'))}');`,
    );
    const cleanup = new Cleanup();
    onTestFinished(() => cleanup.finish());
    // The node leads before it votes, so its log has grown and it has reported that.
    const step = { restMs: 0, strikes: [{ nemesis: 'kill-at-vote', nodes: [1], forMs: 0, seed: 1 }] } as const;
    const plan = {
      ...planOf(1, { level: 'kill', strikes: 2, records: 200, nodes: 3, partitions: 1 }),
      steps: [step, step],
    };
    const { failure } = await attack(plan, { folder, cleanup, program, onProgress: () => {} });
    expect(failure).toEqual({
      kind: 'correctness',
      message: expect.stringContaining('when node 1 opened it after a crash'),
    });
  },
  TEN_RUNS_MS,
);
