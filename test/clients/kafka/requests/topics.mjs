/** Creating, growing and deleting topics; leaders, replicas and log directories. */
import { batch } from './batches.mjs';
import {
  AlterPartitionReassignments,
  CreatePartitions,
  CreateTopics,
  DeleteTopics,
  DescribeLogDirs,
  ElectLeaders,
  Errors,
  ListPartitionReassignments,
  Metadata,
  Produce,
} from './protocol.mjs';
import { errorsOf, missingTopic, NODES, succeeded } from './session.mjs';

const timeoutMs = 30_000;

export async function creation(s, v) {
  const existing = await s.topic('a.b');
  const valid = { name: s.name('t'), numPartitions: 1, replicationFactor: 3 };
  const send = (label, topics, validateOnly) =>
    s.show(
      label,
      CreateTopics,
      v(2, 7),
      { topics, validateOnly },
      { omit: ['configs', ...(validateOnly ? ['topicId'] : [])] },
    );
  const show = (label, fields) => send(label, [{ ...valid, ...fields }], true);
  const assigned = (...lists) => ({
    numPartitions: -1,
    replicationFactor: -1,
    assignments: lists.map((brokerIds, partitionIndex) => ({ partitionIndex, brokerIds })),
  });
  await show('valid', {});
  await show('exists', { name: existing.name });
  await show('collides', { name: s.name('a_b') });
  for (const name of ['', '.', '..', 'a b', 'a/b', 'é', '__cluster_metadata']) await show(`named "${name}"`, { name });
  for (const length of [249, 250]) await show(`name of ${length}`, { name: 'x'.repeat(length) });
  for (const numPartitions of [0, -1, -2, 2 ** 31 - 1]) await show(`${numPartitions} partitions`, { numPartitions });
  for (const replicationFactor of [0, -1, -2, 1, 2, 4])
    await show(`${replicationFactor} replicas`, { replicationFactor });
  await show('assigned', assigned([1, 2], [2, 3]));
  await show('assigned and counted', { assignments: assigned([1]).assignments });
  await show('assigned to nobody', assigned([]));
  await show('assigned twice', assigned([1, 1]));
  await show('assigned to an unknown node', assigned([9]));
  await show('assigned unevenly', assigned([1, 2], [1]));
  await show('assigned from partition 1', { ...assigned(), assignments: [{ partitionIndex: 1, brokerIds: [1] }] });
  await show('null config', { configs: [{ name: 'retention.ms', value: null }] });
  await show('unknown config', { configs: [{ name: 'other', value: '1' }] });
  await send('twice', [valid, valid]);
  await send('none', []);
  await send('one of two', [valid, { ...valid, name: existing.name }]);
  const longest = s.name('').padEnd(249, 'x');
  await send('longest name', [{ ...valid, name: longest }]);
}

export async function growth(s, v) {
  const topic = await s.topic('t', { partitions: 2 });
  const send = (label, topics, validateOnly) =>
    s.show(label, CreatePartitions, v(0, 3), { topics, timeoutMs, validateOnly });
  const grow = (count, ...lists) => ({
    name: topic.name,
    count,
    assignments: lists.length > 0 ? lists.map((brokerIds) => ({ brokerIds })) : null,
  });
  for (const count of [-1, 1, 2, 3]) await send(`to ${count}, validated`, [grow(count)], true);
  await send('missing topic', [{ ...grow(3), name: s.name('missing') }]);
  await send('twice', [grow(3), grow(4)]);
  await send('too few assignments', [grow(4, [1, 2, 3])]);
  await send('too few replicas', [grow(3, [1])]);
  await send('unknown node', [grow(3, [1, 2, 9])]);
  await send('a node twice', [grow(3, [1, 2, 2])]);
  await send('assigned', [grow(3, [3, 2, 1])]);
  const until = (response) => response.topics[0].partitions.length === 3;
  const { topics } = await s.send(Metadata, 12, topic.metadataRequest, { until });
  s.print(
    'replicas of the new partition',
    topics[0].partitions.find(({ partitionIndex }) => partitionIndex === 2).replicaNodes,
  );
}

export async function removal(s, v) {
  const [topic, other, missing] = [await s.topic('t'), await s.topic('other'), missingTopic(s)];
  const byName = (label, ...topicNames) =>
    s.show(label, DeleteTopics, v(1, 6), { topicNames, topics: topicNames.map((name) => ({ name })), timeoutMs });
  const byId = (label, ...topics) => s.show(label, DeleteTopics, 6, { topics, timeoutMs });
  await byName('missing', missing.name);
  await byName('invalid name', 'a b');
  await byName('twice', topic.name, topic.name);
  await byName('none');
  await byId('unknown id', { topicId: missing.id });
  await byId('name and id', { name: other.name, topicId: other.id });
  await byId('neither', {});
  await byId('by id', { topicId: other.id });
  await topic.fill(batch());
  await byName('by name', topic.name);
  const until = (response) => errorsOf(response).includes(Errors.UNKNOWN_TOPIC_OR_PARTITION);
  for (const to of NODES) await s.send(Metadata, 12, topic.metadataRequest, { to, until });
  const again = await s.topic('t');
  await again.showLog('created again');
  await s.show('to the old id', Produce, 13, topic.produceRequest(batch()), { to: again.to });
}

export async function replicas(s, v) {
  const topic = await s.topic('t', { assignments: [{ brokerIds: [1, 2, 3] }] });
  const missing = s.name('missing');
  const elect = (label, electionType, name, partition = 0, options = {}) =>
    s.show(
      label,
      ElectLeaders,
      v(1, 2),
      { electionType, topicPartitions: [{ topic: name, partitions: [partition] }] },
      options,
    );
  const isNotNeeded = { until: (response) => !succeeded(response) };
  await elect('preferred', 0, topic.name, 0, isNotNeeded);
  await elect('unclean', 1, topic.name);
  await elect('partition 1', 0, topic.name, 1);
  await elect('missing topic', 0, missing);
  await s.show('v0, no topics', ElectLeaders, 0, { topicPartitions: [] });

  const move = (label, replicas, { name = topic.name, partitionIndex = 0, ...fields } = {}) =>
    s.show(label, AlterPartitionReassignments, v(0, 1), {
      topics: [{ name, partitions: [{ partitionIndex, replicas }] }],
      ...fields,
    });
  await move('nothing to cancel', null);
  for (const nodes of [[], [1, 1], [1, 9], [-1]]) await move(`to [${nodes}]`, nodes);
  await move('partition 1', [1], { partitionIndex: 1 });
  await move('missing topic', [1], { name: missing });
  if (v(false, true)) await move('fewer replicas, not allowed', [1, 2], { allowReplicationFactorChange: false });
  await move('to [2,1]', [2, 1]);
  const topics = [topic.name, missing].map((name) => ({ name, partitionIndexes: [0] }));
  await s.show(
    'done',
    ListPartitionReassignments,
    0,
    { topics },
    { until: (response) => response.topics.length === 0 },
  );
  const until = (response) => response.topics[0].partitions[0].replicaNodes.length === 2;
  s.print(
    'replicas',
    (await s.send(Metadata, 12, topic.metadataRequest, { until })).topics[0].partitions[0].replicaNodes,
  );
  await elect('after the move', 0, topic.name, 0, isNotNeeded);
  s.print(
    'leader',
    (
      await s.send(Metadata, 12, topic.metadataRequest, {
        until: (response) => response.topics[0].partitions[0].leaderId === 2,
      })
    ).topics[0].partitions[0].leaderId,
  );
}

export async function logDirs(s, v) {
  const topic = await s.topic('t');
  await topic.fill(batch());
  const show = (label, topics, edit) => s.show(label, DescribeLogDirs, v(1, 5), { topics }, { to: topic.to, edit });
  await show('one', [{ topic: topic.name, partitions: [0, 1] }]);
  await show('missing topic', [{ topic: s.name('missing'), partitions: [0] }]);
  await show('none', []);
  await show(
    'all',
    null,
    ({ results: [result] }) => (result.topics = result.topics.filter(({ name }) => name === topic.name)),
  );
}
