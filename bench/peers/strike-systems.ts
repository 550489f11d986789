/**
 * The systems into which `varve bench peers --faults` injects faults: their settings, and what their own documentation guarantees for
 * each. The configurations of a system run side by side on the same servers, each on its own topic.
 */
import { FAULT_NAMES, type Fault } from '../plan/fault.js';
import { activemq } from './activemq.js';
import type { Broker } from './broker.js';
import type { Fields } from './driver-process.js';
import { kafka } from './kafka.js';
import { rabbitmq } from './rabbitmq.js';
import { rocketmq } from './rocketmq.js';
import type { DocumentedPromise } from './strike-result.js';
import { varveAmqp, varveKafka, varveOpenWire, varveRocketmq } from './varve-brokers.js';

export interface StrikeRow {
  readonly settings: string;
  /** Options for the driver's `create`. */
  readonly options: Fields;
  readonly promise: DocumentedPromise;
  /** The topic lives on one node of the cluster, so writes resume only when that node is back. */
  readonly isUnreplicated?: boolean;
}

export interface StrikeSystem {
  /** The display name. Entries with the same title are one system with different server settings. */
  readonly title: string;
  readonly broker: Broker;
  readonly nodes: 1 | 3;
  readonly rows: readonly StrikeRow[];
  /**
   * The load of the speed measurement, with options that replace those of the rows. Default: one producer with 1,000 records in
   * flight.
   */
  readonly load?: { readonly producers: number; readonly window: number; readonly options: Fields };
}

const noLoss = (source: string): DocumentedPromise => ({ text: 'no loss', covers: FAULT_NAMES, source });
const none = (source: string): DocumentedPromise => ({ text: 'none', covers: [], source });
const OF_THE_LEADER: readonly Fault[] = ['kill-leader', 'power-leader', 'cut-off'];

const VARVE = 'docs/reference/durability.md';
const KAFKA_ACKS = 'https://kafka.apache.org/documentation/#producerconfigs_acks';
const KAFKA_FLUSH = 'https://kafka.apache.org/documentation/#topicconfigs_flush.messages';
const RABBITMQ = 'https://www.rabbitmq.com/docs/confirms#when-publishes-are-confirmed';
const ROCKETMQ = 'https://github.com/apache/rocketmq/blob/develop/docs/en/Feature.md#message-reliability';
const ACTIVEMQ = 'https://activemq.apache.org/what-is-the-difference-between-persistent-and-non-persistent-delivery';

function kafkaRow(acks: string, promise: DocumentedPromise, flushes = false): StrikeRow {
  return {
    settings: `acks=${acks}${flushes ? ', flush.messages=1' : ''}`,
    options: { acks, 'linger.ms': 5, replicas: 3, 'min.insync.replicas': 2, ...(flushes && { 'flush.messages': 1 }) },
    promise,
  };
}

const QUORUM_QUEUE = { settings: 'quorum queue', options: { type: 'quorum' } };
const PERSISTENT = { settings: 'persistent', options: { consumers: 0 } };
/** ActiveMQ handles the sends of one connection one after the other. */
const JMS_LOAD = { producers: 32, window: 1, options: { consumers: 4 } };
/** Fault tests use the client's default linger, which keeps a fixed-rate load from sending a request per record. */
const KAFKA_LOAD = { producers: 1, window: 1000, options: { 'linger.ms': 0 } };

export const STRIKE_SYSTEMS: readonly StrikeSystem[] = [
  {
    title: 'Kafka',
    broker: kafka,
    nodes: 3,
    load: KAFKA_LOAD,
    rows: [
      kafkaRow('0', none(KAFKA_ACKS)),
      kafkaRow('1', none(KAFKA_ACKS)),
      kafkaRow('all', { text: 'if a replica lives', covers: OF_THE_LEADER, source: KAFKA_ACKS }),
      kafkaRow('0', none(KAFKA_ACKS), true),
      kafkaRow('1', none(KAFKA_ACKS), true),
      kafkaRow('all', noLoss(KAFKA_FLUSH), true),
    ],
  },
  {
    title: 'Varve for Kafka',
    broker: varveKafka,
    nodes: 3,
    load: KAFKA_LOAD,
    // Only flush=sync is tested: a node has one journal, so the fsyncs for these topics would hide the loss on a topic with a relaxed
    // flush mode.
    rows: [kafkaRow('0', none(VARVE)), kafkaRow('1', none(VARVE)), kafkaRow('all', noLoss(VARVE))].map((row) => ({
      ...row,
      settings: `${row.settings}, flush=sync`,
    })),
  },
  {
    title: 'RabbitMQ',
    broker: rabbitmq,
    nodes: 3,
    rows: [
      {
        settings: 'classic queue',
        options: { type: 'classic' },
        isUnreplicated: true,
        promise: {
          ...noLoss(RABBITMQ),
          exception: {
            faults: ['power-leader', 'power-all'],
            why: 'A classic queue writes a message to its file before it confirms it, but does not fsync the file (`sync` in rabbit_classic_queue_store_v2.erl). RabbitMQ says so in https://www.rabbitmq.com/blog/2025/01/17/how-are-the-messages-stored, which recommends quorum queues.',
          },
        },
      },
      { ...QUORUM_QUEUE, promise: noLoss(RABBITMQ) },
    ],
  },
  {
    title: 'Varve for AMQP',
    broker: varveAmqp,
    nodes: 3,
    rows: [{ ...QUORUM_QUEUE, promise: noLoss('docs/reference/amqp.md') }],
  },
  {
    title: 'RocketMQ',
    broker: { ...rocketmq, start: (home, context) => rocketmq.start(home, context, 'ASYNC_FLUSH') },
    nodes: 1,
    rows: [{ settings: 'ASYNC_FLUSH', options: {}, promise: { text: 'a small loss', covers: [], source: ROCKETMQ } }],
  },
  {
    title: 'RocketMQ',
    broker: rocketmq,
    nodes: 1,
    rows: [{ settings: 'SYNC_FLUSH', options: {}, promise: noLoss(ROCKETMQ) }],
  },
  {
    title: 'Varve for RocketMQ',
    broker: varveRocketmq,
    nodes: 1,
    rows: [{ settings: 'flush=sync', options: {}, promise: noLoss('docs/reference/rocketmq.md') }],
  },
  {
    title: 'ActiveMQ',
    broker: activemq,
    nodes: 1,
    load: JMS_LOAD,
    rows: [
      { settings: 'non-persistent', options: { consumers: 0, persistent: 'false' }, promise: none(ACTIVEMQ) },
      { ...PERSISTENT, promise: noLoss(ACTIVEMQ) },
    ],
  },
  {
    title: 'Varve for OpenWire',
    broker: varveOpenWire,
    nodes: 1,
    load: JMS_LOAD,
    rows: [{ ...PERSISTENT, promise: noLoss('docs/reference/activemq.md') }],
  },
];
