/** What an attacked cluster is waited for. */
import { expect, test } from 'vitest';
import { ProcessCluster } from '../../../torture/processes/cluster/process-cluster.js';

test('damage is looked for after the question, also when a busy node does not answer that', async () => {
  const { scrubbed, until } = ProcessCluster.prototype;
  const answers = [undefined, 7, 8, undefined, 9, 10];
  const status = async () => {
    const passes = answers.shift();
    return passes === undefined ? undefined : { scrubber: { passes } };
  };
  await scrubbed.call({ status, until, whole: async () => {}, patienceMs: 60_000 } as unknown as ProcessCluster, 1, 2);
  expect(answers).toEqual([10]);
});
