/** Fetch with its limits and sessions, ListOffsets, OffsetForLeaderEpoch and DeleteRecords. */
import { Attribute, batch, T0 } from './batches.mjs';
import { DeleteRecords, Fetch, ListOffsets, OffsetForLeaderEpoch } from './protocol.mjs';
import { missingTopic } from './session.mjs';

/** Offsets 0 to 6, whose timestamps are T0 plus 0, 10, 20, 100, 110, 50 and 60. */
const LOG = [
  batch(3),
  batch(2, { attributes: Attribute.GZIP, firstTimestamp: T0 + 100 }),
  batch(2, { firstTimestamp: T0 + 50 }),
];

export async function fetch(s, v) {
  const topic = await s.topic('t');
  const show = (label, offset, partition, fields, options) =>
    s.show(label, Fetch, v(4, 18), topic.fetchRequest(offset, partition, fields), { to: topic.to, ...options });
  await show('empty', 0);
  await show('empty, after waiting', 0, {}, { maxWaitMs: 50, minBytes: 1 });
  await topic.fill(...LOG);
  for (const offset of [0, 1, 3, 6, 7, 8, -1]) await show(`offset ${offset}`, offset);
  const two = LOG[0].length + LOG[1].length;
  for (const [label, bytes] of [
    ['0', 0],
    ['1', 1],
    ['two batches - 1', two - 1],
    ['two batches', two],
  ]) {
    await show(`partition limit ${label}`, 0, { partitionMaxBytes: bytes });
    await show(`response limit ${label}`, 0, {}, { maxBytes: bytes });
  }
  await show('negative wait', 7, {}, { maxWaitMs: -1, minBytes: 1 });
  await show('more than there is', 5, {}, { maxWaitMs: 50, minBytes: 10_000 });
  await show('read committed', 5, {}, { isolationLevel: 1 });
  await show('an error ends the wait', 8, {}, { maxWaitMs: 600_000, minBytes: 1 });
  for (const partition of [1, -1]) await show(`partition ${partition}`, 0, { partition });
  await show('no topics', 0, {}, { topics: [], maxWaitMs: 600_000, minBytes: 1 });
  await s.show('missing topic', Fetch, v(4, 18), missingTopic(s).fetchRequest(0));
  await s.show('at a follower', Fetch, 10, topic.fetchRequest(0), { to: topic.follower, isFinal: true });
  const { leaderEpoch } = await topic.partition(0);
  await show('current epoch', 5, { currentLeaderEpoch: leaderEpoch });
  await show('future epoch', 5, { currentLeaderEpoch: leaderEpoch + 100 });
  const waiting = show('woken by a write', 7, {}, { maxWaitMs: 600_000, minBytes: 1 });
  await topic.fill(batch());
  await waiting;
}

export async function sessions(s, v) {
  const assignments = [0, 1].map((partitionIndex) => ({ partitionIndex, brokerIds: [1, 2, 3] }));
  const topic = await s.topic('t', { partitions: 2, assignments });
  await topic.fill(batch(2));
  const named = { topic: topic.name, topicId: topic.id };
  const at = (...offsets) => [
    {
      ...named,
      partitions: offsets.map(([partition, fetchOffset]) => ({ partition, fetchOffset, partitionMaxBytes: 1000 })),
    },
  ];
  const show = (label, body) => s.show(label, Fetch, v(7, 18), body, { to: topic.to });
  const { sessionId } = await show('open', { sessionEpoch: 0, topics: at([0, 0], [1, 0]) });
  await show('same offset', { sessionId, sessionEpoch: 1 });
  await show('nothing new', { sessionId, sessionEpoch: 2, topics: at([0, 2]) });
  await show('old epoch', { sessionId, sessionEpoch: 2 });
  await show('future epoch', { sessionId, sessionEpoch: 9 });
  await topic.fill(batch());
  await show('new records', { sessionId, sessionEpoch: 3 });
  await show('forget', { sessionId, sessionEpoch: 4, forgottenTopicsData: [{ ...named, partitions: [0] }] });
  await show('add with an error', { sessionId, sessionEpoch: 5, topics: at([0, 9]) });
  await show('the error repeats', { sessionId, sessionEpoch: 6 });
  await show('close', { sessionId, sessionEpoch: -1, topics: at([1, 0]) });
  await show('closed', { sessionId, sessionEpoch: 7 });
  await show('open without partitions', { sessionEpoch: 0 });
  await show('epoch without a session', { sessionEpoch: 3 });
}

export async function offsets(s, v) {
  const topic = await s.topic('t');
  const show = (label, timestamp, partition, options) =>
    s.show(label, ListOffsets, v(1, 11), topic.offsetsRequest(timestamp, partition), { to: topic.to, ...options });
  for (const special of [-1, -2, -3, 0]) await show(`empty, ${special}`, special);
  await topic.fill(...LOG);
  for (const special of [-1, -2, -3, -4, -5, -6, -7, 0]) await show(`${special}`, special);
  for (const ms of [0, 1, 20, 21, 55, 110, 111]) await show(`T0+${ms}`, T0 + ms);
  await show('partition 1', -1, { partitionIndex: 1 });
  await show('at a follower', -1, {}, { to: topic.follower, isFinal: true });
  await s.show('missing topic', ListOffsets, v(1, 11), missingTopic(s).offsetsRequest(-1));
  const twice = { replicaId: -1, topics: [{ name: topic.name, partitions: [{ timestamp: -1 }, { timestamp: -2 }] }] };
  await s.show('a partition twice', ListOffsets, v(1, 11), twice, { to: topic.to });
  const { leaderEpoch } = await topic.partition(0);
  await show('future epoch', -1, { currentLeaderEpoch: leaderEpoch + 100 });

  const endOf = (label, partition, options, name = topic.name) =>
    s.show(
      label,
      OffsetForLeaderEpoch,
      v(2, 4),
      { replicaId: -1, topics: [{ topic: name, partitions: [partition] }] },
      { to: topic.to, ...options },
    );
  await endOf('current', { leaderEpoch });
  await endOf('future', { leaderEpoch: leaderEpoch + 100 });
  await endOf('undefined', { leaderEpoch: -1 });
  await endOf('future current epoch', { leaderEpoch, currentLeaderEpoch: leaderEpoch + 100 });
  await endOf('partition 1', { leaderEpoch, partition: 1 });
  await endOf('at a follower', { leaderEpoch }, { to: topic.follower, isFinal: true });
  await endOf('missing topic', { leaderEpoch }, {}, s.name('missing'));
}

export async function deletion(s, v) {
  const topic = await s.topic('t');
  await topic.fill(...LOG);
  const { to } = topic;
  const show = (label, offset, { name = topic.name, partitionIndex = 0, ...options } = {}) =>
    s.show(
      label,
      DeleteRecords,
      v(0, 2),
      { topics: [{ name, partitions: [{ partitionIndex, offset }] }], timeoutMs: 30_000 },
      { to, ...options },
    );
  for (const offset of [0, 8, -2, 1]) await show(`offset ${offset}`, offset);
  await show('below the start', 0);
  for (const offset of [0, 1]) await s.show(`offset ${offset}`, Fetch, 12, topic.fetchRequest(offset), { to });
  for (const timestamp of [-2, 0])
    await s.show(`${timestamp}`, ListOffsets, 7, topic.offsetsRequest(timestamp), { to });
  await show('everything', -1);
  await s.show('at the end', Fetch, 12, topic.fetchRequest(7), { to });
  for (const timestamp of [-2, -1])
    await s.show(`${timestamp}, emptied`, ListOffsets, 7, topic.offsetsRequest(timestamp), { to });
  await show('partition 1', 0, { partitionIndex: 1 });
  await show('missing topic', 0, { name: s.name('missing') });
  await show('at a follower', 0, { to: topic.follower, isFinal: true });
  const compacted = await s.topic('compacted', { configs: { 'cleanup.policy': 'compact' } });
  await show('compacted', 0, { name: compacted.name, to: compacted.to });
}
