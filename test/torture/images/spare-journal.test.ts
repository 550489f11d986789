import { expect, onTestFinished, test } from 'vitest';
import { journalFileName } from '../../../src/disk/journal-format.js';
import { Scratch } from '../../../torture/images/scratch.js';
import { WORKLOADS } from '../../../torture/images/workloads.js';
import { fastDirectory } from '../../temporary-directory.js';
import { runWithFault } from './calls.js';

test('a journal file that could be neither synced nor deleted is reused, and survives a power cut', async () => {
  const scratch = new Scratch(fastDirectory());
  onTestFinished(() => scratch.close());
  const workload = WORKLOADS.find(({ name }) => name === 'direct-flush');
  const failedCalls = [];
  for (let call = 1; call <= 5; call++) {
    const fault = { error: 'EIO', call, repeat: true, path: journalFileName(1) };
    const { failed, problems } = await runWithFault(workload, fault, scratch);
    expect(problems, failed).toEqual([]);
    failedCalls.push(failed);
  }
  expect(failedCalls).toContain(`sync-begin journal/${journalFileName(1)}`);
});
