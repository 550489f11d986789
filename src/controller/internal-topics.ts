/**
 * Internal topics hold the state of the queue engine and of the brokers' coordinators, and belong to them alone. A topic is one
 * if it has a reserved name and that name's state machine. Neither can change, so the attribute needs no migration: it holds
 * for every cluster and backup, at every feature level. A topic that had such a name before it was reserved stays ordinary.
 *
 * Commands are checked before they enter the controller's log, and never in `apply`, so old logs replay as they always did.
 */
import { VarveError } from '../errors/errors.js';
import type { ControllerCommand } from './commands.js';
import type { ControllerState } from './controller-state.js';
import type { TopicProperties, TopicRecord } from './records.js';

interface Owner {
  readonly machine: string;
  readonly holds: string;
  readonly instead: string;
  /** The property that holds the number of partitions in use. */
  readonly countProperty?: string;
}

export const SHARD_TOPIC = '__queue_shards';
/** The most queue shards, as in queue/shard/shard-commands.ts. */
export const MAX_QUEUE_SHARDS = 256;

/** These gain shards too, but only in the steps that their owner chooses. */
const KAFKA_COORDINATORS: readonly string[] = ['__consumer_offsets', '__transaction_state'];

const QUEUES = 'To remove messages, use "varve queue purge", or delete the queue with a client of its protocol';
const GROUPS = 'To change or remove a group, use "varve group"';

const OWNERS: ReadonlyMap<string, Owner> = new Map([
  [
    SHARD_TOPIC,
    { machine: 'queue-shard', holds: 'the messages of all queues', instead: QUEUES, countProperty: 'shards' },
  ],
  ['__queue_topology', { machine: 'queue-topology', holds: 'the definitions of all queues', instead: QUEUES }],
  ['__consumer_offsets', { machine: 'kafka-groups', holds: "Kafka's consumer groups", instead: GROUPS }],
  [
    '__transaction_state',
    {
      machine: 'kafka-transactions',
      holds: "Kafka's transactions",
      instead: 'To end a transaction, start a producer with its transactional id',
    },
  ],
  ['__rocketmq_groups', { machine: 'rocketmq-groups', holds: "RocketMQ's consumer groups", instead: GROUPS }],
  [
    '__mqtt',
    {
      machine: 'mqtt',
      holds: "MQTT's sessions and retained messages",
      instead: 'To remove one, connect with a clean session, or publish an empty retained message',
    },
  ],
  ['__share_group_state', { machine: 'share-groups', holds: 'the progress of share groups', instead: GROUPS }],
]);

/** Whether the name is that of an internal topic, which only its owner can create. */
export function isReservedTopicName(name: string): boolean {
  return OWNERS.has(name);
}

export function isInternal(name: string, machine: unknown): boolean {
  return machine !== undefined && OWNERS.get(name)?.machine === machine;
}

/** The history of the queues' shard count, with the current count last. */
export function shardCounts({ shards, addedShards }: TopicProperties): number[] {
  return [shards, ...(addedShards?.split(' ') ?? [])].map(Number);
}

/**
 * Refuses commands that would harm an internal topic.
 * @param from the sender; a node may own the topic, and so create it and set its properties
 * @throws VarveError INVALID_TOPIC
 */
export function guardInternal(command: ControllerCommand, state: ControllerState, from: 'client' | 'node'): void {
  if (command.type === 'create-topic') {
    const { name, settings } = command;
    if (!isReservedTopicName(name) || (from === 'node' && isInternal(name, settings['machine']))) return;
    const why = `is reserved for the internal topic that holds ${OWNERS.get(name)!.holds}`;
    throw new VarveError('INVALID_TOPIC', `"${name}" ${why}: choose another name`);
  }
  const topic = 'topicId' in command ? state.topicOf(command.topicId) : undefined;
  if (topic === undefined) return;
  const isOwned = isInternal(topic.name, topic.settings['machine']);
  const isGrownByOwner = from === 'node' && KAFKA_COORDINATORS.includes(topic.name);
  if (command.type === 'add-shards' && !(isOwned && (topic.name === SHARD_TOPIC || isGrownByOwner)))
    throw new VarveError('INVALID_TOPIC', `topic "${topic.name}" does not hold the shards of the queues`);
  if (!isOwned) return;
  if (command.type === 'delete-topic') throw internalRefusal(topic.name, 'it cannot be deleted');
  if (command.type === 'add-partitions' && command.partitions !== topic.partitions.length)
    throw internalRefusal(
      topic.name,
      'its partition count cannot be changed',
      topic.name === SHARD_TOPIC ? 'To add shards, use "varve queue shards"' : undefined,
    );
  if (command.type !== 'alter-topic') return;
  const [setting] = Object.entries(command.settings).find((change) => !isHarmless(...change)) ?? [];
  if (setting !== undefined) {
    const instead = 'Only targetReplicas can; to place its replicas, use "varve partition move"';
    throw internalRefusal(topic.name, `its ${setting} cannot be changed`, instead);
  }
  if (from === 'client' && Object.keys(command.properties ?? {}).some((name) => !isLost(name, topic)))
    throw internalRefusal(topic.name, 'its properties cannot be changed');
}

export function internalRefusal(name: string, what: string, instead = OWNERS.get(name)!.instead): VarveError {
  const { holds } = OWNERS.get(name)!;
  return new VarveError('INVALID_TOPIC', `topic "${name}" is internal and holds ${holds}: ${what}. ${instead}`);
}

/**
 * Whether a client may make this change to an internal topic. Restoring a default is allowed, since earlier releases
 * let clients change every setting. `segmentBytes` is an exception, since the topic's owner sets it.
 */
function isHarmless(setting: string, value: string | number | null): boolean {
  if (setting === 'targetReplicas') return true;
  return value === null ? setting !== 'segmentBytes' : setting === 'flush' && value === 'sync';
}

/**
 * Whether `property` holds the partition count that the internal topic's owner needs to start, and its value is invalid. A client of an
 * earlier release could overwrite it.
 */
function isLost(property: string, { name, properties, partitions }: TopicRecord): boolean {
  const count = Number(properties?.[property]);
  const isValid = Number.isInteger(count) && count >= 1 && count <= partitions.length;
  return property === OWNERS.get(name)!.countProperty && !isValid;
}
