// Partitions that a release has left in the middle of a recovery come out whole. recovery-data.mjs describes the fixtures.
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { freePorts } from '../../harness/free-ports.js';
import * as varve from '../../src/main.js';
import { sized } from '../size.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { lead, produce, readPartition } from './cluster-data.mjs';
import { startHealing, TOPIC } from './recovery-data.mjs';
import { unpackFixture } from './release.mjs';

const [SURVIVOR, PARTNER] = [1, 2];
const eventually = (check) => vi.waitFor(check, { timeout: 45_000, interval: 200 });

async function upgraded(stage, { emptied, absent, release = 'ff6b3ee6' } = {}) {
  const folder = temporaryDirectory();
  const expected = unpackFixture(release, `recovery-${stage}-killed`, folder);
  if (emptied) rmSync(join(folder, `node-${emptied}`), { recursive: true });
  const ids = [1, 2, 3].filter((id) => id !== absent);
  // A transfer of leadership fails after one election timeout, which a busy machine's fsyncs can exceed.
  const cluster = await startHealing(varve, folder, await freePorts(3), ids, { electionMs: 2500 });
  onTestFinished(async () => void (await cluster.close()));
  return { ...cluster, ...expected };
}

/** Waits for two healthy voters, each of which must then serve these records, and take another. */
async function expectWhole(cluster, records) {
  const voters = await eventually(async () => {
    const { replicas, advice } = await cluster.admin.describePartition(TOPIC, 0);
    expect(advice).toEqual([]);
    expect(replicas.map(({ role }) => role)).toEqual(['voter', 'voter']);
    return replicas;
  });
  const all = [...records];
  for (const { node } of voters) {
    await lead(cluster.admin, TOPIC, 0, node);
    const [offset] = await produce(cluster, TOPIC, [{ value: 'new' }]);
    all.push(expect.objectContaining({ offset, value: 'new' }));
    expect((await readPartition(cluster, TOPIC, 0)).records, `node ${node}`).toEqual(all);
  }
}

/** Does what the partition's description advises. */
async function recover({ admin }, allow) {
  await eventually(async () => {
    expect((await admin.describePartition(TOPIC, 0)).advice.join()).toContain(`--allow ${allow}`);
    expect(await admin.recoverPartitions({ topic: TOPIC, allow })).toMatchObject([{ outcome: 'recovered' }]);
  });
}

test.each([
  ['fenced', 'the partner returns', {}],
  ['refilling', 'the partner returns', {}],
  ['refilling', 'the partner returns to an attempt of 0.5.0', { release: 'bd36b829' }],
  ['refilling', 'the partner returns to an attempt of 0.6.0', { release: 'fcf866be' }],
  ['refilling', 'the partner returns to an attempt of 0.7.0', { release: 'af88ea51' }],
  ['refilling', 'the partner returns to an attempt of 0.8.0', { release: '0377c0e6' }],
  ['fenced', 'the partner stays away', { absent: PARTNER }],
  ...sized(
    [],
    [
      ['fenced', 'the partner has lost its disk', { emptied: PARTNER }],
      ['refilling', 'the partner has lost its disk', { emptied: PARTNER }],
      ['refilling', 'the partner stays away', { absent: PARTNER }],
      ['fenced', 'the partner returns to an attempt of 0.5.0', { release: 'bd36b829' }],
      ['fenced', 'the partner returns to an attempt of 0.6.0', { release: 'fcf866be' }],
      ['fenced', 'the partner returns to an attempt of 0.7.0', { release: 'af88ea51' }],
      ['fenced', 'the partner returns to an attempt of 0.8.0', { release: '0377c0e6' }],
      ['refilling', 'the partner stays away from an attempt of 0.5.0', { release: 'bd36b829', absent: PARTNER }],
    ],
  ),
])('a partition that was %s heals by itself when %s', async (stage, _, faults) => {
  const cluster = await upgraded(stage, faults);
  await expectWhole(cluster, [...cluster.onBoth, ...cluster.onSurvivor]);
});

test.each(sized(['refilling'], ['refilling', 'fenced']))(
  "a partition that was %s continues from the partner's log when the survivor has lost its disk",
  async (stage) => {
    const cluster = await upgraded(stage, { emptied: SURVIVOR });
    await recover(cluster, 'longest-log');
    await expectWhole(cluster, cluster.onBoth);
  },
);
