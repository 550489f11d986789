/** Finds the consumer groups and tables in a stopped node's data directory, by replaying the logs that hold them. */
import { OfflineNode, openOffline, replay } from '../backup/offline-node.js';
import { GroupMachine as KafkaGroups } from '../brokers/kafka/groups/machine/group-machine.js';
import { GroupMachine as RocketmqGroups } from '../brokers/rocketmq/storage/group-machine.js';
import { CONTROLLER_LOG, POSITIONS_LOG } from '../cluster/node-options.js';
import { ControllerState } from '../controller/controller-state.js';
import { NATIVE_PROTOCOL, PositionState } from '../controller/position-state.js';
import { VarveError } from '../errors/errors.js';
import type { Log } from '../log/log.js';
import { ShareMachine } from '../share/share-machine.js';
import { TABLE_MACHINE } from '../conventions/topic-name.js';
import type { KnownReaders, ReaderOffset } from './reports/reader-report.js';

type ReadOffsets = (log: Log) => AsyncIterable<ReaderOffset>;

const OFFSETS_BY_MACHINE: ReadonlyMap<unknown, ReadOffsets> = new Map([
  ['kafka-groups', kafkaOffsets],
  ['rocketmq-groups', rocketmqOffsets],
  ['share-groups', shareOffsets],
]);

/** The directory must have passed the checks of `continueFromSurvivor`. */
export async function storedReaders(dataDirectory: string): Promise<KnownReaders> {
  const known: KnownReaders = { offsets: [], tables: [], isComplete: true };
  const collect = async (log: Log, read: ReadOffsets): Promise<void> => {
    try {
      for await (const offset of read(log)) known.offsets.push(offset);
    } catch (error) {
      if (!(error instanceof VarveError)) throw error;
      known.isComplete = false;
    }
  };
  const store = await openOffline(dataDirectory);
  try {
    const node = new OfflineNode(store, dataDirectory);
    const state = await node.withLog(node.nameOf(CONTROLLER_LOG), {}, (log) => replay(log, new ControllerState()));
    await node.withLog(node.nameOf(POSITIONS_LOG), {}, (log) => collect(log, nativeOffsets));
    for (const { name, topicId, settings, partitions } of state.topics.values()) {
      if (settings['machine'] === TABLE_MACHINE) known.tables.push(name);
      const read = OFFSETS_BY_MACHINE.get(settings['machine']);
      if (read === undefined) continue;
      const stored = store.listLogs().filter((each) => each.topicId === topicId);
      if (stored.length < partitions.length) known.isComplete = false;
      for (const each of stored) await node.withLog(each, settings, (log) => collect(log, read));
    }
  } finally {
    await store.close();
  }
  return known;
}

async function* nativeOffsets(log: Log): AsyncIterable<ReaderOffset> {
  const state = await replay(log, new PositionState());
  for (const name of state.namesAfter('', Infinity))
    for (const [topic, partition, offset] of state.positionsOf(name))
      yield { protocol: NATIVE_PROTOCOL, name, topic, partition, offset };
}

async function* kafkaOffsets(log: Log): AsyncIterable<ReaderOffset> {
  const state = await replay(log, new KafkaGroups());
  for (const name of state.groups.keys())
    for (const [topic, _topicId, partition, offset] of state.offsetRows(name))
      yield { protocol: 'kafka', name, topic, partition, offset };
}

async function* rocketmqOffsets(log: Log): AsyncIterable<ReaderOffset> {
  const state = await replay(log, new RocketmqGroups());
  for (const name of state.names())
    for (const [[topic, _topicId, partition], offset] of state.offsets(name))
      yield { protocol: 'rocketmq', name, topic, partition, offset };
}

async function* shareOffsets(log: Log): AsyncIterable<ReaderOffset> {
  const state = await replay(log, new ShareMachine());
  for (const id of state.groups('')) {
    const space = id.indexOf(' ');
    for (const { topic, partition, start } of state.describe(id))
      yield { protocol: id.slice(0, space), name: id.slice(space + 1), topic, partition, offset: start };
  }
}
