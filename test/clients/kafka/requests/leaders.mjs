/** What producers and consumers ask after a partition's leader has changed. */
import { batch } from './batches.mjs';
import {
  AlterPartitionReassignments,
  ElectLeaders,
  Fetch,
  InitProducerId,
  ListOffsets,
  Metadata,
  OffsetForLeaderEpoch,
  Produce,
} from './protocol.mjs';
import { NODES } from './session.mjs';

export async function leaderChange(s, v) {
  const topic = await s.topic('t', { assignments: [{ brokerIds: [1, 2, 3] }] });
  const { name } = topic;
  const { producerId } = await s.send(InitProducerId, 4, { transactionalId: null });
  const numbered = (sequence) => batch(2, { producerId, producerEpoch: 0, sequence });
  await topic.fill(numbered(0), numbered(2));
  const { leaderEpoch: oldEpoch, leaderId: oldLeader } = await topic.partition(0);
  const to = (oldLeader % NODES.length) + 1;
  const replicas = [to, ...NODES.filter((node) => node !== to)];
  const untilKnown = async (holds) => {
    const until = ({ topics }) => holds(topics[0].partitions[0]);
    for (const node of NODES) await s.send(Metadata, 12, topic.metadataRequest, { to: node, until });
  };
  await s.send(AlterPartitionReassignments, 0, { topics: [{ name, partitions: [{ replicas }] }] });
  await untilKnown(({ replicaNodes }) => replicaNodes[0] === to);
  await s.send(ElectLeaders, 2, { topicPartitions: [{ topic: name, partitions: [0] }] });
  await untilKnown(({ leaderId }) => leaderId === to);

  const fetch = (label, offset, partition, version = v(9, 18)) =>
    s.show(label, Fetch, version, topic.fetchRequest(offset, partition), { to });
  const endOf = (label, partition) =>
    s.show(
      label,
      OffsetForLeaderEpoch,
      v(2, 4),
      { replicaId: -1, topics: [{ topic: name, partitions: [partition] }] },
      { to },
    );
  const produce = (label, records, options) =>
    s.show(label, Produce, v(3, 13), topic.produceRequest(records), { to, omit: ['logAppendTimeMs'], ...options });
  await s.show('end', ListOffsets, v(1, 11), topic.offsetsRequest(-1), { to });
  await fetch('at the end', 4);
  await produce('resent', numbered(2));
  await produce('at the old leader', numbered(4), { to: oldLeader, isFinal: true });
  await produce('next', numbered(4));
  await fetch('across the change', 3);
  await fetch('old current epoch', 0, { currentLeaderEpoch: oldEpoch });
  await fetch('past the end of its epoch', 5, { lastFetchedEpoch: oldEpoch }, v(12, 18));
  await s.show('old current epoch', ListOffsets, v(4, 11), topic.offsetsRequest(-1, { currentLeaderEpoch: oldEpoch }), {
    to,
  });
  await endOf('old epoch', { leaderEpoch: oldEpoch });
  await endOf('old current epoch', { leaderEpoch: oldEpoch, currentLeaderEpoch: oldEpoch });
}
