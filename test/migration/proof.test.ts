// What a switch reads after `verify`, and what makes it read everything again.
import { expect, test } from 'vitest';
import { keepProofs, storedProofs } from '../../src/migration/proof.js';
import { openWriter, PROOF, targetTopic } from '../../src/migration/target.js';
import { emptied } from '../../src/record/empty-batch.js';
import { stampBatch } from '../../src/record/record-batch.js';
import { at, batch, changeBatches, hideTopicIds, intercept, partitionOf, useMigration } from './clusters.js';

const { from, to, clusters, migrate, copy, topicWith } = useMigration();
const LAPSED = 'has changed since it was verified';

async function proven(settings = {}, batches = ['a=0', 'b=1', 'c=2']) {
  const topic = await topicWith(settings, ...batches);
  await copy(topic.name);
  await migrate(0, 'verify', topic.name);
  return topic;
}

/** Only a comparison of everything can find this. */
const withOtherFirstRecord = (bytes: Buffer, offset: number) => (offset === 0 ? at(0, batch('a=other')) : bytes);

async function bytesOfSwitch(name: string): Promise<number> {
  let read = 0;
  const restore = changeBatches((bytes) => {
    read += bytes.length;
    return bytes;
  });
  await migrate(0, 'switch', name);
  restore();
  return read;
}

test.each(['delete', 'compact'])(
  'a switch reads no more of a topic with ten times the records (%s)',
  async (cleanup) => {
    const reads: number[] = [];
    for (const count of [10, 100]) {
      const { name, partition } = await proven({ cleanup }, Array(count).fill('a=old'));
      await partition.append(batch('a=new'));
      reads.push(await bytesOfSwitch(name));
    }
    expect(reads[1]).toBe(reads[0]);
  },
);

test('a rehearsal extends the proof', async () => {
  const { name, partition } = await proven();
  for (const records of [`d=${'x'.repeat(10_000)}`, 'e=4']) await partition.append(batch(records));
  await copy(name);
  await migrate(0, 'switch', name, '--dry-run');
  expect(await bytesOfSwitch(name)).toBeLessThan(1000);
});

test('a proof outlasts the compaction of its last batch', async () => {
  const { name, partition } = await proven({ cleanup: 'compact' });
  await partition.append(batch('c=3'));
  const read = new Set<number>();
  changeBatches((bytes, offset) => read.add(offset) && (offset === 2 ? emptied(bytes, 0) : bytes));
  await migrate(0, 'switch', name);
  expect([...read].sort()).toEqual([2, 3]);
});

test.each([
  ['missing', [], 'offset 3 is missing on Varve'],
  ['changed', at(3, batch('d=4')), 'offset 3 differs in its value'],
])('a switch fails for a %s record right after the proof', async (_, replacement, message) => {
  const { name, partition } = await proven();
  for (const records of ['d=3', 'e=4']) await partition.append(batch(records));
  const restore = changeBatches((bytes, offset) => (offset === 3 ? replacement : bytes));
  await copy(name);
  restore();
  expect(await migrate(1, 'switch', name)).toContain(message);
});

test('a proof lapses if the source has written its last batch again in another epoch', async () => {
  const { name } = await proven();
  changeBatches((bytes, offset) => {
    stampBatch(bytes, 0, offset, 99);
    return withOtherFirstRecord(bytes, offset);
  });
  expect(await migrate(1, 'switch', name)).toContain('offset 0 differs');
});

test("a proof lapses if the source's epoch ends before it", async () => {
  const { name } = await proven();
  intercept(
    (api, { topics }) => api === 'OffsetForLeaderEpoch' && Object.assign(topics[0].partitions[0], { endOffset: 2 }),
  );
  expect(await migrate(0, 'switch', name)).toContain(LAPSED);
});

test("a proof lapses if Varve's log has another epoch there", async () => {
  const { name } = await proven();
  const text = (await targetTopic(clusters.target, name)).properties[`${PROOF}.0`];
  expect(text).toMatch(/^delete 3:\d+:[1-9]\d*$/);
  await to.node().cluster.alterTopic(name, { properties: { [`${PROOF}.0`]: `${text}0` } });
  expect(await migrate(0, 'switch', name)).toContain(LAPSED);
});

test.each(['delete', 'compact'])(
  'without topic ids, a proof lapses for a new topic with the same tail (%s)',
  async (cleanup) => {
    intercept(hideTopicIds);
    const { name } = await proven({ cleanup });
    const { writer } = await openWriter(clusters.target, await targetTopic(clusters.target, name), 0);
    await writer.add(at(3, batch('c=3')));
    await writer.flush();
    await from.node().cluster.deleteTopic(name);
    await topicWith({ name, cleanup }, 'a=new', 'b=new', 'c=new', 'c=3');
    expect(await migrate(1, 'switch', name)).toContain('offset 0 differs');
  },
);

test('a proof lapses if the copy may have missed the tombstone of a proven record', async () => {
  const { name, partition } = await proven({ cleanup: 'compact' });
  for (const records of ['a', 'd=4']) await partition.append(batch(records));
  changeBatches((bytes, offset) => (offset === 0 || offset === 3 ? emptied(bytes, 0) : bytes));
  expect(await migrate(1, 'switch', name)).toContain('offset 0 is on Varve, but not on the source');
});

test('a proof lapses if only Varve has compacted the topic meanwhile', async () => {
  const { name } = await proven();
  await to.node().cluster.alterTopic(name, { cleanup: 'compact' });
  changeBatches(withOtherFirstRecord);
  expect(await migrate(1, 'switch', name)).toContain('offset 0 differs');
});

test('a switch fails if proven records were deleted on Varve', async () => {
  const { name } = await proven();
  await (await partitionOf(to, name)).deleteBefore(1);
  expect(await migrate(1, 'switch', name)).toContain('starts at offset 0 on the source, and at 1 on Varve');
});

test('verify trusts no proof, and withdraws one that it refutes', async () => {
  const { name } = await proven();
  changeBatches(withOtherFirstRecord);
  for (const step of ['verify', 'switch']) expect(await migrate(1, step, name)).toContain('offset 0 differs');
});

test('the proofs of 10,000 long partitions fit into a topic, and fewer replace them', async () => {
  const { name } = await proven();
  const original = await clusters.source.topic(name);
  for (const length of [10_000, 2]) {
    const proofs = Array.from({ length }, (_, i) =>
      i === 1 ? undefined : { offset: 1e12 + i, sourceEpoch: 9999, copyEpoch: 9999 },
    );
    await keepProofs(clusters, await targetTopic(clusters.target, name), { original, isCompacted: false, proofs });
    expect(storedProofs(await targetTopic(clusters.target, name)).proofs).toEqual(proofs);
  }
});
