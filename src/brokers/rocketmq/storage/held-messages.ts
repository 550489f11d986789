/**
 * Messages that wait in the queue engine before they enter their partition, exactly once. Delayed messages and retries
 * have one queue per topic, since a partition without a leader blocks the queues that send to it. Half messages have
 * one queue per producer group.
 */
import { type Node, type Partition, type TopicView, VarveError } from '../../../main.js';
import {
  type DeadLetter,
  type DeadLetterRoute,
  halfMessageQueue,
  type Message as EngineMessage,
  outcomeOf,
  type Queue,
  type QueueEngine,
} from '../../../queue/main.js';
import { storedTopic } from '../../../topic-access/stored-topic.js';
import { formatProperties, type Message, parseProperties, SysFlag } from '../protocol/message.js';
import { delayQueue, ROUTER } from './delay-queues.js';
import { groupOf, RETRY_PREFIX } from './names.js';
import { encodeEnvelope, openEnvelope, toRecord } from './records.js';
import { mayUseTopic } from './topic-rights.js';

export const HALF_PREFIX = '@rocketmq:half:';

/** A delayed or half message, and its destination. */
export interface HeldMessage {
  readonly message: Message;
  /** The topic's name as clients know it. */
  readonly topic: string;
  readonly partition: Pick<Partition, 'topic' | 'topicId' | 'index'>;
  /** The sender's principal. Earlier releases stored none. */
  readonly principal: string | undefined;
}

export interface CheckSettings {
  readonly transactionTimeoutMs: number;
  readonly transactionCheckIntervalMs: number;
  readonly transactionCheckMax: number;
}

export class HeldMessages {
  readonly engine: QueueEngine;
  readonly #node: Node;
  readonly #settings: CheckSettings;

  constructor(node: Node, engine: QueueEngine, settings: CheckSettings) {
    this.engine = engine;
    this.#node = node;
    this.#settings = settings;
    engine.route(ROUTER, (letter) => this.#route(letter));
  }

  /** The reason why the disks accept no message, if any. The memory alarm stops only delayed and half messages. */
  get diskAlarm(): string | undefined {
    const { blocked } = this.engine;
    return blocked === this.#node.memory.alarm ? undefined : blocked;
  }

  /** @throws VarveError OVERLOADED during the memory alarm. A retry is part of consuming, so it is accepted up to the memory limit. */
  async delay(held: HeldMessage, delayMs: number): Promise<void> {
    if (!held.topic.startsWith(RETRY_PREFIX) || this.#node.memory.isFull) this.#checkMemory();
    const queue = delayQueue(this.engine, held.topic, held.partition);
    await this.engine.publish([queue instanceof Promise ? await queue : queue], pack(held, delayMs));
  }

  /** Stores a half message. Its first check is due after `checkAfterMs`, or else the transaction timeout. */
  async prepare(group: string, held: HeldMessage, checkAfterMs?: number): Promise<{ queue: Queue; ticket: number }> {
    this.#checkMemory();
    const { transactionTimeoutMs, transactionCheckIntervalMs, transactionCheckMax } = this.#settings;
    const settings = {
      ...halfMessageQueue(ROUTER),
      backoffMs: [transactionCheckIntervalMs],
      // The extra delivery sends no check: it only ends the wait for an answer to the last check.
      maxDeliveries: transactionCheckMax + 1,
    };
    const queue = this.halfQueue(group) ?? (await this.engine.declare(HALF_PREFIX + group, settings)).queue;
    return { queue, ticket: await this.engine.deposit(queue, pack(held, checkAfterMs ?? transactionTimeoutMs)) };
  }

  halfQueue(group: string): Queue | undefined {
    return this.engine.topology.queue(HALF_PREFIX + group);
  }

  #checkMemory(): void {
    const { alarm } = this.#node.memory;
    if (alarm !== undefined) throw new VarveError('OVERLOADED', alarm);
  }

  /**
   * Checks that a held message's sender may still produce to its topic. If not, the engine moves the message to `<queue>/refused`.
   * @throws Error if the sender has lost the right
   */
  async #checkRight({ principal, topic, partition }: HeldMessage): Promise<void> {
    if (principal === undefined) return;
    await this.#node.access.whenCurrent();
    const access = this.#node.security.accessOfPrincipal(principal, 'rocketmq');
    const [group, resource] = [groupOf(topic), { type: 'topic', name: partition.topic } as const];
    if (mayUseTopic(access, 'produce', resource, group)) return;
    access.denied('produce', resource);
    throw new Error(`its sender may no longer produce to topic "${partition.topic}"`);
  }

  /** The producer may have committed its own transaction. So, as in RocketMQ, an operator can have the message checked again. */
  async #keepUndecided({ queue, message }: DeadLetter): Promise<DeadLetterRoute> {
    const name = `${queue.name}/refused`;
    const refused = this.engine.topology.queue(name) ?? (await this.engine.declare(name)).queue;
    return { queues: [refused], message, atLeastOnce: true };
  }

  async #route(letter: DeadLetter): Promise<DeadLetterRoute> {
    const [stored, outcome] = [letter.message, outcomeOf(letter)];
    const dropped = { queues: [], message: stored };
    if (stored.protocol !== ROUTER) return dropped;
    if (outcome === 'abandoned') return this.#keepUndecided(letter);
    const held = unpack(stored);
    const { message, partition } = held;
    const find = (): TopicView | undefined => storedTopic(this.#node.cluster.view, partition);
    if (partition.index >= (find()?.partitions.length ?? 0)) await this.#node.cluster.sync();
    const topic = find();
    if (topic === undefined) return dropped;
    await this.#checkRight(held);
    const timestamp = this.#node.environment.now();
    const { properties } = message;
    if (properties.has('TIMER_OUT_MS') && !properties.has('TIMER_DEQUEUE_MS'))
      properties.set('TIMER_DEQUEUE_MS', `${timestamp}`);
    const isCommit = outcome === 'committed';
    const sysFlag = isCommit ? (message.sysFlag & ~SysFlag.Rollback) | SysFlag.Commit : message.sysFlag;
    return {
      partition: this.#node.partition(topic.name, partition.index, { forward: true }),
      record: { timestamp, ...toRecord({ ...message, sysFlag }) },
    };
  }
}

function pack({ message, topic, partition, principal }: HeldMessage, delayMs: number): EngineMessage {
  return {
    protocol: ROUTER,
    body: message.body,
    header: encodeEnvelope(message),
    delayMs,
    properties: {
      topic,
      varveTopic: partition.topic,
      topicId: partition.topicId,
      queueId: partition.index,
      properties: formatProperties(message.properties),
      ...(principal !== undefined && { principal }),
    },
  };
}

export function unpack({ body, header, properties: stored }: EngineMessage): HeldMessage {
  const { topic, varveTopic, topicId, queueId, properties, principal } = stored!;
  return {
    message: openEnvelope(header!, parseProperties(properties as string), body),
    topic: topic as string,
    partition: { topic: varveTopic as string, topicId: topicId as string, index: queueId as number },
    principal: principal as string | undefined,
  };
}
