/**
 * A node's client of the group state machine. Commands take effect in call order, and queries see earlier commands,
 * because clients commit without waiting for a response and then unlock, leave or query.
 */
import { NO_CLIENT, type Origin } from '../../../concurrency/change-origin.js';
import {
  type Channel,
  ensureInternalTopic,
  type GroupOffset,
  type GroupStore,
  type MachineHandle,
  type MachineSession,
  type Node,
  Pacer,
  type Partition,
  type Timer,
  type TopicView,
  VarveError,
} from '../../../main.js';
import { storedTopic } from '../../../topic-access/stored-topic.js';
import { RemotingError, Status } from '../protocol/codes.js';
import type { Committed, GroupCommand, GroupMachine, GroupQuestion, GroupSettings, QueueRef } from './group-machine.js';
import type { MessageQueue } from './message-queue.js';

export const GROUP_MACHINE = 'rocketmq-groups';
const GROUP_TOPIC = '__rocketmq_groups';
/** How often the offsets that pulls carry are committed, in one batch. They are also committed before any other call. */
const COMMIT_MS = 200;
const PRUNE_MS = 60_000;
/** The limit on groups, since all their names must fit one answer of the state machine. */
const MAX_GROUPS = 50_000;
/** RocketMQ's default settings of a subscription group. */
export const DEFAULT_SETTINGS: GroupSettings = { isOrdered: false, maxRetries: 16 };
const ignore = (): void => {};

export class Groups implements GroupStore {
  readonly protocol = 'rocketmq';
  readonly #node: Node;
  readonly #handle: MachineHandle<GroupMachine>;
  readonly #changes: Channel<string, null>;
  readonly #cleanups: (() => void)[];
  #session: MachineSession<GroupMachine>;
  #lastCommand: Promise<unknown> = Promise.resolve();
  readonly #unwritten = new Map<string, Map<Partition, number>>();
  #commitTimer: Timer | undefined;
  #isClosed = false;

  private constructor(node: Node, onMembersChanged: (group: string) => void) {
    this.#node = node;
    this.#handle = node.machine<GroupMachine>(GROUP_TOPIC, 0);
    this.#session = this.#handle.session();
    this.#changes = node.channel('rocketmq-members');
    const pruner = node.environment.every(PRUNE_MS, () => this.#prune().catch(ignore));
    pruner.unref();
    const unserve = this.#changes.serve((group) => {
      onMembersChanged(group);
      return null;
    });
    this.#cleanups = [() => node.environment.cancel(pruner), unserve, node.addGroupStore(this)];
  }

  /** Opens the group state machine, creating its topic if no node has yet. */
  static async open(node: Node, onMembersChanged: (group: string) => void): Promise<Groups> {
    await ensureInternalTopic(node.cluster, GROUP_TOPIC, { machine: GROUP_MACHINE });
    return new Groups(node, onMembersChanged);
  }

  /** Removes this node's members. */
  close(): Promise<void> {
    this.#writeOffsets();
    this.#isClosed = true;
    for (const cleanup of this.#cleanups.splice(0)) cleanup();
    return this.#session.close();
  }

  /**
   * Enforces the group limit, if this node has a replica. Call it before a command that may create a group.
   * @throws RemotingError
   */
  admit(group: string): string {
    const machine = this.#handle.local?.machine;
    if (machine === undefined || machine.has(group)) return group;
    const { alarm } = this.#node.memory;
    if (alarm !== undefined) throw new RemotingError(Status.ServiceNotAvailable, `a new group cannot start: ${alarm}`);
    if (machine.size < MAX_GROUPS) return group;
    const remark = `the cluster has ${MAX_GROUPS} consumer groups: remove unused ones with "varve group delete"`;
    throw new RemotingError(Status.SystemError, remark);
  }

  async changeMembers(command: Extract<GroupCommand, { type: 'join' | 'leave' }>): Promise<void> {
    const nodes = await this.#submit<number[]>(command.type === 'join' ? { ...command, keepsOthers: true } : command);
    // A client that misses this notification rebalances by itself within 20 s.
    for (const node of nodes) this.#changes.request(node, command.group).catch(ignore);
  }

  members(group: string): Promise<string[]> {
    return this.#ask({ type: 'members', group });
  }

  async settings(group: string): Promise<GroupSettings> {
    return (await this.#ask<GroupSettings | undefined>({ type: 'settings', group })) ?? DEFAULT_SETTINGS;
  }

  /** The groups that have been given settings. */
  async configured(): Promise<Map<string, GroupSettings>> {
    return new Map(await this.#ask<[string, GroupSettings][]>({ type: 'configured' }));
  }

  /** @param settings null removes the group's settings @throws RemotingError */
  async configure(group: string, settings: GroupSettings | null, origin: Origin): Promise<void> {
    await this.#change({ type: 'configure', group, settings }, origin);
  }

  /** The groups that have an offset in this topic. */
  readers({ topicId }: TopicView): Promise<string[]> {
    return this.#ask({ type: 'readers', topicId });
  }

  /** @returns the indexes of the partitions that the client holds */
  lock(group: string, client: string, partitions: readonly Partition[]): Promise<number[]> {
    return this.#submit({ type: 'lock', group, client, queues: partitions.map(refOf), ticks: true });
  }

  unlock(group: string, client: string, partitions: readonly Partition[]): Promise<unknown> {
    return this.#submit({ type: 'unlock', group, client, queues: partitions.map(refOf) });
  }

  hasLocks(group: string): Promise<boolean> {
    return this.#ask({ type: 'has-locks', group, now: this.#node.environment.now() });
  }

  offset(group: string, topic: TopicView, partition: Partition): Promise<number | undefined> {
    const formerIds = topic.properties['formerIds']?.split(' ') ?? [];
    return this.#ask({ type: 'offset', group, queue: refOf(partition), formerIds });
  }

  commitNow(group: string, partition: Partition, offset: number, origin: Origin): Promise<unknown> {
    return this.#change({ type: 'commit', group, offsets: [[refOf(partition), offset]] }, origin);
  }

  commitSoon(group: string, partition: Partition, offset: number): void {
    const offsets = this.#unwritten.get(group) ?? new Map<Partition, number>();
    this.#unwritten.set(group, offsets.set(partition, offset));
    if (this.#commitTimer !== undefined) return;
    this.#commitTimer = this.#node.environment.after(COMMIT_MS, () => this.#writeOffsets());
    this.#commitTimer.unref();
  }

  async numberOf(queue: MessageQueue): Promise<number> {
    queue.number ??= await this.#submit<number>({ type: 'number', queue: refOf(queue.partition) });
    return queue.number;
  }

  /** The queue with this number; undefined if there is none, or its topic is gone. */
  async queueOf(number: number): Promise<{ readonly topic: TopicView; readonly queueId: number } | undefined> {
    const queue = await this.#ask<QueueRef | undefined>({ type: 'queue', number });
    if (queue === undefined) return undefined;
    if (this.#topicOf(queue) === undefined) await this.#node.cluster.sync();
    const topic = this.#topicOf(queue);
    return topic && { topic, queueId: queue[2] };
  }

  names(): Promise<string[]> {
    return this.#ask({ type: 'names' });
  }

  async offsets(group: string): Promise<GroupOffset[]> {
    const offsets = await this.#ask<Committed[]>({ type: 'offsets', group });
    await this.#node.cluster.sync();
    return this.#named(offsets);
  }

  async commit(group: string, given: readonly GroupOffset[], origin = NO_CLIENT): Promise<void> {
    await this.#node.cluster.sync();
    const offsets = given.map(
      ({ topic, partition, offset }): Committed => [refOf(this.#node.partition(topic, partition)), offset],
    );
    if (!(await this.#change({ type: 'reset', group, offsets }, origin))) throw inUse(group);
  }

  async delete(group: string, origin = NO_CLIENT): Promise<void> {
    if (!(await this.#change({ type: 'delete', group }, origin))) throw inUse(group);
  }

  *led(): Iterable<[string, GroupOffset[]]> {
    const { local } = this.#handle;
    if (local?.isLeading !== true) return;
    for (const group of local.machine.names()) yield [group, this.#named(local.machine.offsets(group))];
  }

  /** After a restore, a partition can have offsets under both a former and the current topic id. The later one wins. */
  #named(offsets: readonly Committed[]): GroupOffset[] {
    const current = offsets.filter(([queue]) => this.#topicOf(queue) !== undefined);
    return [
      ...new Map(
        current.map(([[topic, _topicId, partition], offset]) => [
          `${topic} ${partition}`,
          { topic, partition, offset },
        ]),
      ).values(),
    ];
  }

  #topicOf([topic, topicId]: QueueRef): TopicView | undefined {
    return storedTopic(this.#node.cluster.view, { topic, topicId });
  }

  /** Drops what is kept about deleted topics. */
  async #prune(): Promise<void> {
    const { local } = this.#handle;
    if (local?.isLeading !== true) return;
    const isGone = (queue: QueueRef): boolean => this.#topicOf(queue) === undefined;
    const suspects = await new Pacer(this.#node.environment).filter(local.machine.queues(), isGone);
    if (suspects.length === 0) return;
    await this.#node.cluster.sync();
    await this.#submit({
      type: 'forget',
      topicIds: [...new Set(suspects.filter(isGone).map(([, topicId]) => topicId))],
    });
  }

  #writeOffsets(): void {
    this.#node.environment.cancel(this.#commitTimer);
    this.#commitTimer = undefined;
    for (const [group, unwritten] of this.#unwritten) {
      const offsets = Array.from(unwritten, ([partition, offset]): Committed => [refOf(partition), offset]);
      this.#send({ type: 'commit', group, offsets }).catch(ignore);
    }
    this.#unwritten.clear();
  }

  #submit<Answer>(command: GroupCommand): Promise<Answer> {
    this.#writeOffsets();
    return this.#send(command) as Promise<Answer>;
  }

  /**
   * Submits an administrator's change after this node's earlier commands. It bypasses the state machine session, which would keep
   * resending the change after its client has gone.
   */
  async #change(command: GroupCommand, origin: Origin): Promise<unknown> {
    if (origin === NO_CLIENT) return this.#submit(command);
    this.#writeOffsets();
    await this.#lastCommand;
    return this.#handle.submitChange(command, origin);
  }

  #send(command: GroupCommand): Promise<unknown> {
    // The members of an expired session return with their next heartbeat.
    if (this.#session.ended !== undefined && !this.#isClosed) this.#session = this.#handle.session();
    const answer = this.#session.submit(command);
    this.#lastCommand = answer.catch(ignore);
    return answer;
  }

  async #ask<Answer>(question: GroupQuestion): Promise<Answer> {
    this.#writeOffsets();
    await this.#lastCommand;
    return this.#handle.ask(question) as Promise<Answer>;
  }
}

function refOf({ topic, topicId, index }: Partition): QueueRef {
  return [topic, topicId, index];
}

function inUse(group: string): VarveError {
  return new VarveError('GROUP_IN_USE', `RocketMQ group "${group}" has members: stop its consumers first`);
}
