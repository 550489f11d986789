import { expect, onTestFinished, test } from 'vitest';
import { cutWorkload, record, Tally } from '../../../torture/images/campaign.js';
import { cutOperation, OPERATIONS } from '../../../torture/images/operations.js';
import { Scratch } from '../../../torture/images/scratch.js';
import { fastDirectory } from '../../temporary-directory.js';

test('further recordings with the same seed and trace choose other crash images', async () => {
  const scratch = new Scratch(fastDirectory());
  onTestFinished(() => scratch.close());
  const vote = OPERATIONS.find(({ name }) => name === 'vote')!;
  const events = await record(vote.workloads[0]!, scratch, 4);
  const choices = new Set();
  const cut = async (workload, options, tally) => {
    const own = new Tally();
    await cutWorkload(workload, { ...options, images: 6 }, own, () => events);
    choices.add(`${[...own.counts.get('vote')!].sort()}`);
    tally.count('vote', 'all');
  };
  await cutOperation({ ...vote, cut }, { scratch, images: 6, seedOf: () => 4 }, new Tally());
  expect(choices.size).toBeGreaterThan(1);
});
