/** How a failed run on real processes ends. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { expect, test, vi } from 'vitest';
import { whyNoPowerCut } from '../../../harness/power/powered-disk.js';
import { type AttackReport, attack } from '../../../torture/processes/attack.js';
import type { NemesisName } from '../../../torture/processes/nemeses.js';
import { planOf } from '../../../torture/processes/plan.js';
import { ProcessCluster } from '../../../torture/processes/cluster/process-cluster.js';
import { temporaryDirectory } from '../../temporary-directory.js';
import { cleanupOfTest, programOf } from './stand-in.js';

const noDisks = await whyNoPowerCut();
if (noDisks !== undefined) console.warn(`disks of their own skipped: ${noDisks}`);

/** @param script the program that runs in place of each node */
async function attackNodes(folder: string, script: string, nemesis: NemesisName): Promise<AttackReport> {
  const plan = planOf(1, { level: 'power', strikes: 1, records: 1, nodes: 3, nemeses: [nemesis] });
  return attack(plan, { folder, cleanup: cleanupOfTest(), program: programOf(script), onProgress: () => {} });
}

test.skipIf(noDisks)('the data of a failed run is kept, even when each node had its own disk', async () => {
  const folder = temporaryDirectory();
  const script = `
import { mkdirSync, writeFileSync } from 'node:fs';
const data = process.argv[process.argv.indexOf('--data') + 1];
mkdirSync(data);
writeFileSync(data + '/journal', 'records');
process.exit(3);`;
  const { failure } = await attackNodes(folder, script, 'power');
  // Check only the node that crashed: the others may have been killed before they wrote anything.
  const [, crashed] = /node (\d) ended by itself/.exec(failure!.message)!;
  expect(readFileSync(join(folder, `node-${crashed}`, 'journal'), 'utf8')).toBe('records');
});

test("a node's crash ends all waits for the cluster", async () => {
  const questions = vi.spyOn(ProcessCluster.prototype, 'replicas');
  const { failure } = await attackNodes(temporaryDirectory(), 'process.exit(3);', 'kill');
  expect(failure).toMatchObject({ kind: 'crash', message: expect.stringContaining('ended by itself (code 3)') });
  const { length } = questions.mock.calls;
  await delay(500);
  expect(questions.mock.calls).toHaveLength(length);
});
