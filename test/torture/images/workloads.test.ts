// Checks that the crash image workloads exercise what their names say.
import { afterAll, expect, test } from 'vitest';
import { record } from '../../../torture/images/campaign.js';
import { Scratch } from '../../../torture/images/scratch.js';
import { WORKLOADS, type Workload } from '../../../torture/images/workloads.js';
import { fastDirectory } from '../../temporary-directory.js';

const scratch = new Scratch(fastDirectory());
afterAll(() => scratch.close());

function named(workload: string): Workload {
  return WORKLOADS.find(({ name }) => name === workload)!;
}

test('the reserve workload uses the disk reserve for checkpoints, truncations and journal files', async () => {
  const workload = named('reserve');
  const made: string[] = [];
  for (let seed = 1; seed <= 4; seed++) {
    const events = await record(workload, scratch, seed);
    for (const [index, { kind, path }] of events.entries()) {
      if (kind !== 'fault') continue;
      const again = events.slice(index).find((event) => event.path === path && event.kind === 'create');
      if (again !== undefined) made.push(path);
    }
  }
  for (const what of ['.log', 'checkpoint.tmp', 'journal/']) {
    expect(made.filter((path) => path.includes(what)).length, what).toBeGreaterThan(0);
  }
});

test('the resize workload shortens and deletes journal files', async () => {
  const events = await record(named('resize'), scratch, 1);
  const kinds = events.filter(({ path }) => path?.endsWith('.wal')).map(({ kind }) => kind);
  expect(kinds).toEqual(expect.arrayContaining(['rename', 'truncate', 'unlink']));
});

test.each(['relaxed-flush', 'mixed-flush'])(
  '%s syncs segments before any checkpoint: it flushes directly',
  async (name) => {
    let syncs = 0;
    for (let seed = 1; seed <= 4; seed++) {
      const events = await record(named(name), scratch, seed);
      const checkpoint = events.findIndex((event) => event.kind === 'note' && event.text.includes('"floor"'));
      const before = events.slice(0, checkpoint === -1 ? events.length : checkpoint);
      syncs += before.filter(({ kind, path }) => kind === 'sync-end' && path.endsWith('.log')).length;
    }
    expect(syncs).toBeGreaterThan(4);
  },
);
