/** One node's group coordinator: finds the leader of a group for each request, and cleans up the partitions that it leads. */
import { MAX_TIMER_MS } from '../../../concurrency/timer-limit.js';
import type { RunningMachine } from '../../../main.js';
import { groupConfigOf } from '../configs/broker-configs.js';
import { checkCapacity } from '../coordinator/capacity.js';
import { CoordinatorTopic, coordinatorError, GROUP_TOPIC } from '../coordinator/coordinator-topic.js';
import { type StoredTopic, storedTopic } from '../../../topic-access/stored-topic.js';
import { Errors, KafkaError } from '../protocol/errors.js';
import type { AclOperation, Broker, RequestContext } from '../server/contract.js';
import { cleanUp } from './clean-up.js';
import { GroupLeader } from './group-leader.js';
import type { GroupMachine } from './machine/group-machine.js';
import { additionOf, type Growth } from './machine/sizes.js';

/** How soon a new leader starts its session timers if no request reaches it. */
const ADOPT_INTERVAL_MS = 1000;
const SYNC_WAIT_MS = 3000;

export class GroupCoordinator {
  readonly #broker: Broker;
  readonly #topic: CoordinatorTopic<GroupMachine>;
  /** By partition, the state machine for which this node has already created a `GroupLeader`. */
  readonly #adopted = new Map<number, GroupMachine>();
  /** The leaders that are cleaning up, and whether another round is due after that. */
  readonly #cleaning = new Map<GroupLeader, boolean>();

  constructor(broker: Broker) {
    this.#broker = broker;
    this.#topic = new CoordinatorTopic(broker.node, GROUP_TOPIC);
    const { environment } = broker.node;
    const timers = [
      environment.every(ADOPT_INTERVAL_MS, () => this.#loadedLeaders()),
      environment.every(Math.min(broker.options.offsetsRetentionCheckMs, MAX_TIMER_MS), () => this.#cleanUpAll()),
    ];
    for (const timer of timers) timer.unref();
    const unwatch = environment.testClock?.watch(() => this.#cleanUpAll());
    broker.closing.addEventListener('abort', () => {
      unwatch?.();
      for (const timer of timers) environment.cancel(timer);
      for (const machine of this.#adopted.values()) machine.observer?.resigned();
    });
  }

  /** @throws KafkaError a coordinator error */
  async leaderOf(groupId: string): Promise<GroupLeader> {
    return this.#leaderAt(await this.#topic.indexOf(groupId), groupId);
  }

  /** The leaders of all partitions that this node leads. @throws KafkaError a coordinator error */
  leaders(): Promise<GroupLeader[]> {
    return Promise.all(this.#topic.led.map((index) => this.#leaderAt(index)));
  }

  /**
   * Updates this node's view of the topics, which may be behind. Call it before treating a topic as missing.
   * @throws KafkaError a coordinator error
   */
  async syncTopics(): Promise<void> {
    try {
      await this.#broker.node.cluster.sync({ timeoutMs: SYNC_WAIT_MS });
    } catch (error) {
      throw coordinatorError(error);
    }
  }

  /**
   * Updates these groups' offsets to the topic ids in this node's view, except those of deleted topics.
   * @returns the ids of the deleted topics
   * @throws KafkaError a coordinator error
   */
  async resolveTopics(leader: GroupLeader, groupIds: Iterable<string>): Promise<string[]> {
    const { view } = this.#broker.node.cluster;
    const unknown = new Map<string, StoredTopic>();
    for (const groupId of groupIds) {
      for (const offset of leader.machine.groups.get(groupId)?.offsets.all() ?? []) {
        if (view.topicById(offset.topicId) === undefined) unknown.set(offset.topicId, offset);
      }
    }
    if (unknown.size > 0) await this.syncTopics();
    const deleted: string[] = [];
    const ids: [string, string][] = [];
    for (const [before, stored] of unknown) {
      const after = storedTopic(view, stored)?.topicId;
      if (after === undefined) deleted.push(before);
      else if (after !== before) ids.push([before, after]);
    }
    if (ids.length > 0) await leader.submit({ type: 'replace-topic-ids', ids });
    return deleted;
  }

  async #leaderAt(index: number, groupId?: string): Promise<GroupLeader> {
    await this.#topic.loaded(index);
    return this.#adopt(index, this.#topic.leading(index, groupId));
  }

  #adopt(index: number, running: RunningMachine<GroupMachine>): GroupLeader {
    if (this.#broker.closing.aborted) throw new KafkaError('NOT_COORDINATOR');
    const { machine } = running;
    if (machine.observer instanceof GroupLeader) return machine.observer;
    this.#adopted.set(index, machine);
    const { node, options } = this.#broker;
    return new GroupLeader(
      index,
      running,
      node.environment,
      (groupId, type) =>
        groupConfigOf(node.cluster.view, groupId, `${type}.session.timeout.ms`) ?? options.consumerSessionTimeoutMs,
    );
  }

  #loadedLeaders(): GroupLeader[] {
    return this.#topic.led.flatMap((index) => {
      const { local } = this.#topic.handle(index);
      return local?.isLeading === true ? [this.#adopt(index, local)] : [];
    });
  }

  #cleanUpAll(): void {
    for (const leader of this.#loadedLeaders()) {
      this.#cleanUp(leader).catch((error: unknown) => {
        // A Kafka error is ignored, since the next round tries again.
        if (!(error instanceof KafkaError)) throw error;
      });
    }
  }

  async #cleanUp(leader: GroupLeader): Promise<void> {
    if (this.#cleaning.has(leader)) return void this.#cleaning.set(leader, true);
    try {
      do {
        this.#cleaning.set(leader, false);
        await cleanUp(this.#broker, this, leader);
      } while (this.#cleaning.get(leader));
    } finally {
      this.#cleaning.delete(leader);
    }
  }
}

export function groupCoordinator(broker: Broker): GroupCoordinator {
  return new GroupCoordinator(broker);
}

export function authorizeGroup(context: RequestContext, operation: AclOperation, groupId: string): void {
  if (!context.allowed(operation, 'group', groupId)) throw new KafkaError('GROUP_AUTHORIZATION_FAILED');
}

/** Like `leaderFor`, for the requests that refuse an empty group id. */
export function leaderForNamed(
  context: RequestContext,
  operation: AclOperation,
  groupId: string,
): Promise<GroupLeader> {
  authorizeGroup(context, operation, groupId);
  if (groupId === '') throw new KafkaError('INVALID_GROUP_ID', 'the group id is empty');
  return leaderFor(context, operation, groupId);
}

/** @throws KafkaError GROUP_AUTHORIZATION_FAILED, which is checked first; a coordinator error */
export function leaderFor(context: RequestContext, operation: AclOperation, groupId: string): Promise<GroupLeader> {
  authorizeGroup(context, operation, groupId);
  return context.broker.service(groupCoordinator).leaderOf(groupId);
}

/**
 * Submits a command that may make a group grow.
 * @throws KafkaError INVALID_COMMIT_OFFSET_SIZE or GROUP_MAX_SIZE_REACHED if the coordinator is too full; a coordinator error
 */
export function store(context: RequestContext, leader: GroupLeader, command: Growth): Promise<number> {
  const { machine } = leader;
  const refusal = command.type === 'commit' ? 'INVALID_COMMIT_OFFSET_SIZE' : 'GROUP_MAX_SIZE_REACHED';
  checkCapacity(context.broker, machine.bytes, refusal, () => additionOf(command, machine.groups.get(command.group)));
  return leader.submit(command);
}

/** Throws the KafkaError for a command's result code, unless that is NONE. */
export function check(errorCode: number): void {
  if (errorCode === Errors.NONE) return;
  const name = (Object.keys(Errors) as (keyof typeof Errors)[]).find((each) => Errors[each] === errorCode)!;
  throw new KafkaError(name);
}

/** A random id in UUID form. */
export function randomId({ node }: RequestContext): string {
  return node.environment
    .randomBytes(16)
    .toString('hex')
    .replace(/(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-');
}

/** The client's host in Kafka's format. */
export function clientHostOf(context: RequestContext): string {
  return `/${context.connection.remote.host}`;
}
