/**
 * Limits what clients store in a coordinator. Its state is in the memory of every replica and is reloaded at each
 * restart, so too much of it would crash the nodes permanently. The leader checks the limit before it submits a
 * command; the state machine applies whatever is in its log. Unusually large additions are refused first and those of
 * existing groups and producers last, so that these survive a flood.
 */
import type { TopicView } from '../../../main.js';
import { type ErrorName, KafkaError } from '../protocol/errors.js';
import { HASHED_LENGTH_MAX } from '../protocol/reader.js';
import type { Broker } from '../server/contract.js';
import { GROUP_TOPIC, TRANSACTION_TOPIC } from './coordinator-topic.js';
import { countsOf, MIN_PARTITIONS } from './homes.js';
import { ORDINARY_LENGTH } from './short-names.js';

/** The share of `coordinatorMaxBytes` up to which each kind of addition is accepted. */
const SHARES = { large: 1 / 2, newId: 3 / 4, other: 1 };
/** The share of the memory limit that all the coordinators of a node may use by default. */
const MEMORY_SHARE = 3 / 4;
const LARGE_BYTES = 16 * 1024;
/** The bytes charged for an id too long for V8 to hash, since each such id slows down lookups of the others. */
const UNHASHED_ID_BYTES = 1024 * 1024;
const WARN_INTERVAL_MS = 60_000;

/** The estimated memory of an id in a coordinator's state. */
export function idBytes(id: string): number {
  return id.length > HASHED_LENGTH_MAX ? UNHASHED_ID_BYTES : 2 * id.length;
}

export interface Addition {
  readonly id: string;
  /** Whether the coordinator has no state for this id yet. */
  readonly isNew: boolean;
  readonly bytes: number;
  /** The number of group members among which the bytes are divided. Default 1. */
  readonly members?: number;
}

const mostReplicas = new WeakMap<TopicView, number>();
const warnedAt = new WeakMap<Broker, number>();

/** By default, new ids in all the coordinators of a node stay below the memory alarm, so they never block other clients. */
export function coordinatorMaxBytes({ options, node }: Broker): number {
  const { view } = node.cluster;
  const coordinators = mostOnOneNode(view.topic(GROUP_TOPIC.name)) + mostOnOneNode(view.topic(TRANSACTION_TOPIC.name));
  return options.coordinatorMaxBytes || Math.floor((MEMORY_SHARE * node.memory.limitBytes) / coordinators);
}

/** How many replicas of a coordinator's topic one node has, counted as six at least. A cluster that has shrunk has more. */
function mostOnOneNode(topic: TopicView | undefined): number {
  if (topic === undefined) return MIN_PARTITIONS;
  if (!mostReplicas.has(topic)) {
    const counts = new Map<number, number>();
    for (const { replicas } of topic.partitions.slice(0, countsOf(topic).at(-1)))
      for (const id of replicas) counts.set(id, (counts.get(id) ?? 0) + 1);
    mostReplicas.set(topic, Math.max(MIN_PARTITIONS, ...counts.values()));
  }
  return mostReplicas.get(topic)!;
}

/**
 * @param additionOf computes the state's growth; called only if the coordinator is nearly full
 * @throws KafkaError `refusal`; during the memory alarm COORDINATOR_LOAD_IN_PROGRESS, after which clients wait and retry
 */
export function checkCapacity(
  broker: Broker,
  storedBytes: number,
  refusal: ErrorName,
  additionOf: () => Addition,
): void {
  const maxBytes = coordinatorMaxBytes(broker);
  const { alarm, isFull } = broker.node.memory;
  if (alarm === undefined && storedBytes < maxBytes * SHARES.large) return;
  const { id, isNew, bytes, members = 1 } = additionOf();
  const isLarge = bytes > members * LARGE_BYTES || (isNew && id.length > ORDINARY_LENGTH);
  if (alarm !== undefined && (isNew || (isFull && isLarge)))
    throw new KafkaError('COORDINATOR_LOAD_IN_PROGRESS', alarm);
  if (bytes <= 0 || storedBytes + bytes <= maxBytes * SHARES[isLarge ? 'large' : isNew ? 'newId' : 'other']) return;
  const setting = broker.options.coordinatorMaxBytes ? 'coordinatorMaxBytes' : 'memoryLimitBytes';
  const message = `the coordinator holds ${storedBytes} of ${maxBytes} bytes: delete unused groups, use fewer ids, or raise ${setting}`;
  const now = broker.node.environment.monotonic();
  if (now >= (warnedAt.get(broker) ?? Number.NEGATIVE_INFINITY) + WARN_INTERVAL_MS) {
    warnedAt.set(broker, now);
    broker.event('warn', 'kafka-coordinator-full', { id: id.slice(0, ORDINARY_LENGTH), message });
  }
  throw new KafkaError(refusal, message);
}
