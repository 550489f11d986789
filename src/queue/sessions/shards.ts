/**
 * This node's handles on the shards, and the placement of queues on them.
 *
 * A queue is created on the shard that its name hashes to, and stays there when shards are added. So a name has one possible
 * shard for each past shard count, and is looked for on the earlier ones first. That also fences them: they create no more queues
 * for a node that has yet to hear of the new number, so two shards never have the same name.
 */
import { WorkerLeases } from './worker-leases.js';
import { NO_CLIENT, type Origin } from '../../concurrency/change-origin.js';
import { type MachineHandle, type Node, type TopicView, VarveError } from '../../main.js';
import { invalid } from '../../errors/arguments.js';
import { idOf } from '../contract/arguments.js';
import type { Departures } from './departures.js';
import { HoldQuotas } from './hold-quotas.js';
import { AbsentSessions } from './lost-connections.js';
import { type Declared, hashOf, shardOf } from '../shard/shard-commands.js';
import type { ShardMachine } from '../shard/shard-machine.js';
import { SHARD_TOPIC, ShardReader } from './shard-reader.js';
import { ShardSession } from './shard-session.js';
import type { Queue, QueueAdjustment, QueueSettings } from '../contract/types.js';
import type { Lifetime } from '../contract/waiting.js';
import { SAME_DATE } from '../../conventions/log-time.js';
import { type DatedStats, datedStats, type StoredStats } from '../shard/stored-stats.js';

/** How far apart the clocks of two nodes can be. */
const CLOCK_SKEW_MS = 2000;

const REPLICA_POLL_MS = 1000;

export class Shard {
  readonly index: number;
  readonly handle: MachineHandle<ShardMachine>;
  readonly reader: ShardReader;
  readonly absent: AbsentSessions;
  readonly leases: WorkerLeases;
  lastSession: ShardSession | undefined;
  /** Tells the shard how much this node's consumers may hold, unless the shard already knows. */
  readonly sendQuota: () => void;
  readonly #lifetime: Lifetime;
  readonly #onError: (error: Error) => void;

  constructor(
    node: Node,
    index: number,
    quotas: HoldQuotas,
    departures: Departures,
    lifetime: Lifetime,
    onError: (error: Error) => void,
  ) {
    this.index = index;
    this.sendQuota = () => quotas.update(this);
    this.handle = node.machine(SHARD_TOPIC, index);
    this.reader = new ShardReader(node, index, lifetime);
    this.absent = new AbsentSessions(node, index, departures, lifetime);
    this.leases = new WorkerLeases(this.handle, lifetime);
    this.#lifetime = lifetime;
    this.#onError = onError;
  }

  /** This node's session on the shard, which is opened if there is none. @throws VarveError CLOSED */
  get session(): ShardSession {
    if (this.lastSession === undefined || this.lastSession.isEnded) {
      this.#lifetime.check();
      this.lastSession = new ShardSession(
        this.handle,
        this.reader,
        this.#lifetime,
        this.#onError,
        this.sendQuota,
        () => this.session,
      );
    }
    return this.lastSession;
  }

  /** The memory of this node's unsettled deliveries. */
  get deliveryBytes(): number {
    const session = this.lastSession;
    if (session?.id === undefined || session.isEnded) return 0;
    return this.handle.local?.machine.state.sessions.get(session.id)?.holds.bytes ?? session.heldBytes;
  }
}

type NewQueue = readonly [
  name: string,
  settings: QueueSettings,
  owner: string | undefined,
  adjustment?: QueueAdjustment,
];

export class Shards {
  /** All shards. None is ever removed. */
  readonly all: Shard[] = [];
  readonly #node: Node;
  readonly #quotas: HoldQuotas;
  readonly #departures: Departures;
  readonly #lifetime: Lifetime;
  readonly #onError: (error: Error) => void;
  /** The history of shard counts, with the current one last. */
  #counts: readonly number[] = [];
  readonly #awaited = new Map<Shard, (() => void)[]>();
  #onAdded: (shard: Shard) => void = () => {};

  constructor(node: Node, departures: Departures, lifetime: Lifetime, onError: (error: Error) => void) {
    this.#departures = departures;
    this.#node = node;
    this.#quotas = new HoldQuotas(node, this.all);
    this.#lifetime = lifetime;
    this.#onError = onError;
    this.#update();
  }

  /** Calls back for each shard, now and when one is added. */
  follow(onAdded: (shard: Shard) => void): void {
    this.#onAdded = onAdded;
    for (const shard of this.all) onAdded(shard);
    for (const source of [this.#node.cluster, this.#node.memory]) {
      const unwatch: () => void = source.watch(() => (this.#lifetime.isClosed ? unwatch() : this.#update()));
    }
  }

  /** Resolves when this node knows a shard that another node has referred to. @throws VarveError TIMEOUT, CLOSED */
  async whenKnown(index: number): Promise<void> {
    if (index >= this.all.length) await this.#catchUp();
  }

  /** Resolves when this node has a replica of the shard, or the engine closes. All waits share one timer, however many shards there are. */
  whenHosted(shard: Shard): Promise<void> {
    return new Promise((resolve) => {
      const isWatching = this.#awaited.size > 0;
      this.#awaited.set(shard, [...(this.#awaited.get(shard) ?? []), resolve]);
      if (!isWatching) void this.#watchReplicas();
    });
  }

  async #watchReplicas(): Promise<void> {
    while (this.#awaited.size > 0) {
      await this.#lifetime.wait(REPLICA_POLL_MS);
      for (const [shard, waiters] of this.#awaited) {
        if (!this.#lifetime.isClosed && shard.handle.local === undefined) continue;
        this.#awaited.delete(shard);
        for (const resolve of waiters) resolve();
      }
    }
  }

  /** Declares a queue on its shard. @param known the topology's queue with the same name, if any */
  async declare(queue: NewQueue, known: Queue | undefined, origin: Origin): Promise<Declared> {
    const [name, settings, owner, adjustment] = queue;
    // This form of `declare` omits the shard count. If shards were added, it finds an existing queue but cannot create one.
    const withoutCount = ['declare', ...queue] as const;
    let declared =
      known === undefined || origin !== NO_CLIENT
        ? null
        : await this.of(known).session.submitIfNeeded<'declare'>(withoutCount, origin);
    // Only the first attempt carries the client's change id. A shard would take a second attempt with that id for a duplicate, and repeat
    // its first answer.
    for (let identified = origin; declared === null; identified = NO_CLIENT) {
      const count = this.all.length;
      const homes = this.#counts.map((each) => this.all[hashOf(name) % each]!);
      const home = homes.at(-1)!;
      const earlier = [...new Set(homes)].filter((shard) => shard !== home);
      const answers = earlier.map(({ session }) => session.submit<'locate'>(['locate', name, count]));
      const holder = earlier.length === 0 ? undefined : earlier[(await Promise.all(answers)).indexOf(true)];
      const shard = holder ?? home;
      const needsCount = holder === undefined && homes.length > 1;
      if (origin !== NO_CLIENT) await shard.handle.confirm(origin);
      const command = needsCount ? (['declare', name, settings, owner, adjustment, count] as const) : withoutCount;
      declared = await shard.session.submitChange<'declare'>(command, identified);
      // Null means that the located queue was deleted meanwhile or, if none was located, that this node's shard count is stale.
      if (declared === null && holder === undefined) await this.#catchUp(count);
    }
    return declared;
  }

  /**
   * Converts the statistics in the answer to a command, which the leader cannot do, since every replica must give the same answer. The
   * local replica knows the log's time. Without one, the leader is asked if the date shows that the log's time is ahead.
   */
  async dated(queue: Queue, stored: StoredStats): Promise<DatedStats> {
    const { handle } = this.of(queue);
    const stats = datedStats(stored, handle.local?.clock.converter() ?? SAME_DATE);
    const now = this.#lifetime.environment.now();
    if ((stats.oldestAt ?? now) <= now + CLOCK_SKEW_MS) return stats;
    // The command has taken effect, so it must not fail for lack of a date.
    const asked = (await handle.ask(['stats', [queue.id]]).catch(() => [])) as (DatedStats | undefined)[];
    return { ...stats, oldestAt: asked[0]?.oldestAt ?? now };
  }

  /** Whether dead letters or failed jobs would go to a queue of this name. Only the shards know the targets that revisions have set. */
  async isTarget(name: string): Promise<boolean> {
    return (await Promise.all(this.all.map(({ handle }) => handle.ask(['isTarget', name])))).includes(true);
  }

  /** @throws VarveError INVALID_ARGUMENT */
  of(queue: Queue): Shard {
    const shard = this.all[shardOf(idOf(queue))];
    if (shard === undefined) throw invalid('queue', queue, 'a queue of this cluster');
    return shard;
  }

  /** Groups the queues' ids by shard, without duplicates. @throws VarveError INVALID_ARGUMENT */
  group(queues: readonly Queue[]): (readonly [Shard, number[]])[] {
    if (!Array.isArray(queues)) throw invalid('queues', queues, 'an array');
    const groups = new Map<Shard, Set<number>>();
    for (const queue of queues) {
      const shard = this.of(queue);
      groups.set(shard, (groups.get(shard) ?? new Set<number>()).add(queue.id));
    }
    return Array.from(groups, ([shard, ids]) => [shard, [...ids]]);
  }

  /** Refreshes the list of shards. @param outdated a shard count that is known to be stale */
  async #catchUp(outdated = this.all.length): Promise<void> {
    await this.#node.cluster.sync();
    this.#update();
    if (this.all.length > outdated) return;
    throw new VarveError('INVALID_CONFIG', `topic "${SHARD_TOPIC}" has lost shards: restore a backup`);
  }

  #update(): void {
    const topic = this.#node.cluster.view.topic(SHARD_TOPIC);
    const counts = topic === undefined ? [] : shardCounts(topic);
    // Update the quotas, since the replicas or the memory alarm may have changed.
    for (const shard of this.all) if (shard.lastSession?.receivers.size) shard.sendQuota();
    if (counts.length <= this.#counts.length) return;
    this.#counts = counts;
    while (this.all.length < counts.at(-1)!) {
      this.all.push(
        new Shard(this.#node, this.all.length, this.#quotas, this.#departures, this.#lifetime, this.#onError),
      );
      this.#onAdded(this.all.at(-1)!);
    }
  }
}

/**
 * The history of shard counts, from the topic's properties. The number of partitions is not used, since a client of an earlier release
 * could raise it.
 */
export function shardCounts({ properties: { shards, addedShards } }: TopicView): number[] {
  return [shards, ...(addedShards?.split(' ') ?? [])].map(Number);
}
