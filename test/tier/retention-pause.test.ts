// A restored topic's records keep the retention that they had left at the backup, whichever node leads.
import { expect, test } from 'vitest';
import { RESTORING } from '../../src/cluster/partition-settings.js';
import { agedUntil, effectiveRetentionMs, pauseProperties } from '../../src/cluster/retention-pause.js';
import { sleep } from '../cluster/harness.js';
import { TieredCluster, TOPIC } from './tiered-cluster.js';

test('the pause ends one retention period after the restore, and an unfinished import deletes nothing by age', () => {
  const properties = pauseProperties(1000, 5000);
  expect([5000, 5099, 5100].map((now) => effectiveRetentionMs(properties, 100, now))).toEqual([4100, 4100, 100]);
  expect(effectiveRetentionMs(properties, -1, 5000)).toBe(-1);
  expect(effectiveRetentionMs({ ...properties, [RESTORING]: 'a test' }, 100, 9000)).toBe(-1);
  expect(effectiveRetentionMs({ [RESTORING]: 'a migration' }, 100, 9000)).toBe(100);
});

test('neither a backup from the future nor a mistyped property shortens the retention', () => {
  expect(effectiveRetentionMs(pauseProperties(9000, 5000), 100, 5000)).toBe(100);
  for (const text of ['-50', 'a day'])
    expect(effectiveRetentionMs({ ...pauseProperties(0, 5000), 'varve.retention-pause-ms': text }, 100, 5000)).toBe(
      100,
    );
});

test('a backup passes on a pause only while that is in effect', () => {
  const topic = { settings: { retentionMs: 100 }, properties: pauseProperties(1000, 5000) };
  expect([agedUntil(topic, 5030), agedUntil(topic, 5100)]).toEqual([1030, 5100]);
});

test.each([
  ['on disk', { localRetentionBytes: undefined }],
  ['in the object store', {}],
])('records %s outlast a change of leader, and expire when their time is up', async (_, settings) => {
  const tiered = await TieredCluster.start(3, { offsets: 'dense', ...settings });
  const { now } = tiered.cluster.runtime!.environment;
  await tiered.append();
  await tiered.roll();
  await sleep(60_000);
  const backedUpAt = Math.round(now());
  await sleep(130_000);
  const { node } = await tiered.leader();
  await node.cluster.alterTopic(TOPIC, {
    retentionMs: 120_000,
    properties: pauseProperties(backedUpAt, Math.round(now())),
  });
  await sleep(20_000);
  await tiered.transferTo((node.options.nodeId % 3) + 1);
  await sleep(25_000);
  expect((await tiered.leader()).partition.start).toBe(0);
  await sleep(55_000);
  expect((await tiered.leader()).partition.start).toBe(2);
});
