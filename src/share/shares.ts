/** One node's access to the share groups of one protocol, which consume partitions record by record. */
import { NO_CLIENT, type Origin } from '../concurrency/change-origin.js';
import {
  ensureInternalTopic,
  type GroupOffset,
  type GroupStore,
  type Metric,
  type Node,
  Pacer,
  type Partition,
  turn,
  VarveError,
} from '../main.js';
import { PageCache } from './page-cache.js';
import type { ShareRow } from './share-machine.js';
import { hashOf, SHARDS, SHARE_MACHINE, SHARE_TOPIC, ShareShard } from './share-shard.js';
import { SharedPartition, type ShareHost } from './shared-partition.js';

const SWEEP_MS = 60_000;
/** The limit on cached `SharedPartition`s. */
const MAX_CACHED = 50_000;

/** A group's progress in a partition. Its lag is the end of the log − `end` + `pending`. */
export type ShareProgress = Omit<ShareRow, 'topicId'>;

export class Shares {
  readonly #node: Node;
  readonly #protocol: string;
  readonly #host: ShareHost;
  readonly #shards: ShareShard[];
  readonly #cleanups: (() => void)[];
  /** Cached partitions: those used since the last sweep, and in `#older` those used in the period before. */
  #recent = new Map<string, SharedPartition>();
  #older = new Map<string, SharedPartition>();
  #creating: Promise<unknown> | undefined;

  /** @param protocol keeps these groups apart from others of the same name, and is shown with them */
  constructor(node: Node, protocol: string) {
    const { environment } = node;
    this.#node = node;
    this.#protocol = protocol;
    const counts = { acquire: 0, redeliver: 0, accept: 0, release: 0, reject: 0, renew: 0 };
    this.#host = { node, counts, pages: new PageCache(environment), decoding: new Pacer(environment) };
    this.#shards = Array.from({ length: SHARDS }, (_, index) => new ShareShard(node, index, () => this.#createTopic()));
    const sweeper = environment.every(SWEEP_MS, () => this.#sweep());
    sweeper.unref();
    this.#cleanups = [() => environment.cancel(sweeper), node.addMetrics(() => this.#metrics())];
  }

  /** Closes this node's handles, without releasing held records. */
  async close(): Promise<void> {
    for (const cleanup of this.#cleanups.splice(0)) cleanup();
    await Promise.all(this.#shards.map((shard) => shard.close()));
  }

  /** @throws VarveError UNKNOWN_TOPIC, UNKNOWN_PARTITION */
  partition(group: string, topic: string, index: number): SharedPartition {
    const partition: Partition = this.#node.partition(topic, index, { forward: true });
    const name = `${partition.topicId}${index} ${group}`;
    let shared = this.#recent.get(name);
    if (shared === undefined) {
      shared =
        this.#older.get(name) ?? new SharedPartition(this.#host, this.#shardOf(group), this.#idOf(group), partition);
      if (this.#recent.size >= MAX_CACHED) [this.#older, this.#recent] = [this.#recent, new Map()];
      this.#recent.set(name, shared);
    }
    return shared;
  }

  /** Waits after an acquisition found nothing. Resolves when another may succeed, after `maxWaitMs`, or on abort. */
  async wait(partitions: readonly SharedPartition[], maxWaitMs: number, signal?: AbortSignal): Promise<void> {
    const { environment } = this.#node;
    if (signal?.aborted) return;
    await new Promise<void>((resolve) => {
      const end = (): void => {
        environment.cancel(timer);
        signal?.removeEventListener('abort', end);
        for (const stop of stops) stop();
        resolve();
      };
      const timer = environment.after(Math.max(0, Math.ceil(maxWaitMs)), end);
      const stops = partitions.map((partition) => partition.watch(end));
      signal?.addEventListener('abort', end);
    });
    // Always yield a turn, so that a caller's loop cannot starve the event loop.
    await turn(environment);
  }

  /** The groups that have state in some partition. */
  async groups(): Promise<string[]> {
    const prefix = this.#idOf('');
    const lists = await Promise.all(this.#shards.map((shard) => shard.ask<string[]>({ type: 'groups', prefix })));
    return lists.flatMap((ids = []) => ids.map((id) => id.slice(prefix.length)));
  }

  async describe(group: string): Promise<ShareProgress[]> {
    const rows = (await this.#shardOf(group).ask<ShareRow[]>({ type: 'describe', group: this.#idOf(group) })) ?? [];
    if (!rows.every((row) => this.#exists(row))) await this.#node.cluster.sync();
    return this.#current(rows);
  }

  /**
   * Resets a group to these offsets, dropping its locks and delivery counts.
   * @throws VarveError UNKNOWN_TOPIC, UNKNOWN_PARTITION
   */
  async reset(group: string, offsets: readonly GroupOffset[], origin: Origin): Promise<void> {
    if (offsets.length === 0) return;
    await this.#node.cluster.sync();
    const positions = offsets.map(({ topic, partition, offset }) => {
      if (!Number.isSafeInteger(offset + 1) || offset < 0)
        throw new VarveError('INVALID_ARGUMENT', `invalid offset ${offset}: expected an integer from 0`);
      const { topicId } = this.#node.partition(topic, partition);
      return { topic, topicId, partition, partitions: this.#node.cluster.view.topic(topic)!.partitions.length, offset };
    });
    await this.#shardOf(group).submit({ type: 'reset', group: this.#idOf(group), positions }, origin);
  }

  /** Removes the group's state in one topic, or in all. */
  async delete(group: string, topic: string | undefined, origin: Origin): Promise<void> {
    if ((await this.describe(group)).length === 0) return;
    await this.#shardOf(group).submit({ type: 'delete', group: this.#idOf(group), topic: topic ?? null }, origin);
  }

  /** The adapter for `Node.addGroupStore`. It reports a group's first unfinished record as its committed offset. */
  store(isInUse?: (group: string) => Promise<boolean>): GroupStore {
    const protocol = this.#protocol;
    const offsetsOf = (rows: readonly ShareProgress[]): GroupOffset[] =>
      rows.map(({ topic, partition, start }) => ({ topic, partition, offset: start }));
    const checkIdle = async (group: string): Promise<void> => {
      if (await isInUse?.(group))
        throw new VarveError('GROUP_IN_USE', `${protocol} group "${group}" has members: stop its consumers first`);
    };
    return {
      protocol,
      names: () => this.groups(),
      offsets: async (group) => offsetsOf(await this.describe(group)),
      commit: (group, offsets, origin: Origin = NO_CLIENT) =>
        checkIdle(group).then(() => this.reset(group, offsets, origin)),
      delete: (group, origin: Origin = NO_CLIENT) => checkIdle(group).then(() => this.delete(group, undefined, origin)),
      led: () => this.#led().map(([group, rows]) => [group, offsetsOf(rows)]),
    };
  }

  #idOf(group: string): string {
    return `${this.#protocol} ${group}`;
  }

  #shardOf(group: string): ShareShard {
    return this.#shards[hashOf(group) % SHARDS]!;
  }

  async #createTopic(): Promise<void> {
    const { cluster } = this.#node;
    const topic = { machine: SHARE_MACHINE, partitions: SHARDS };
    this.#creating ??= ensureInternalTopic(cluster, SHARE_TOPIC, topic).finally(() => {
      this.#creating = undefined;
    });
    await this.#creating;
  }

  #exists({ topic, topicId }: Pick<ShareRow, 'topic' | 'topicId'>): boolean {
    const named = this.#node.cluster.view.topic(topic);
    return named?.topicId === topicId || named?.properties['formerIds']?.includes(topicId) === true;
  }

  /** After a restore, a partition can have state under both a former and the current topic id. The later one wins. */
  #current(rows: readonly ShareRow[]): ShareProgress[] {
    const current = rows.filter((row) => this.#exists(row));
    return [...new Map(current.map(({ topicId: _, ...row }) => [`${row.topic} ${row.partition}`, row])).values()];
  }

  #led(): [group: string, rows: ShareProgress[]][] {
    const prefix = this.#idOf('');
    return this.#shards.flatMap(({ isLeading, local }) =>
      (isLeading ? local!.groups(prefix) : []).map((id): [string, ShareProgress[]] => [
        id.slice(prefix.length),
        this.#current(local!.describe(id)),
      ]),
    );
  }

  #sweep(): void {
    [this.#older, this.#recent] = [this.#recent, new Map()];
    this.#host.pages.trim();
    for (const shard of this.#shards) {
      this.#forgetDeletedTopics(shard).catch((error: unknown) => {
        // Ignore a VarveError: the next sweep tries again.
        if (!(error instanceof VarveError)) throw error;
      });
    }
  }

  async #forgetDeletedTopics(shard: ShareShard): Promise<void> {
    const suspects = shard.isLeading
      ? await new Pacer(this.#node.environment).filter(shard.local!.shares(), (share) => !this.#exists(share))
      : [];
    if (suspects.length === 0) return;
    await this.#node.cluster.sync();
    const topicIds = new Set(suspects.filter((share) => !this.#exists(share)).map(({ topicId }) => topicId));
    await shard.submit({ type: 'forget', topicIds: [...topicIds] }, NO_CLIENT);
  }

  #metrics(): Metric[] {
    const protocol = this.#protocol;
    const led = this.#led();
    const gauge = (field: 'pending' | 'held', help: string): Metric => ({
      name: `varve_share_${field}_records`,
      type: 'gauge',
      help,
      samples: led.map(([group, rows]) => [rows.reduce((sum, row) => sum + row[field], 0), { protocol, group }]),
    });
    return [
      {
        name: 'varve_share_records_total',
        type: 'counter',
        help: 'Records that consumers of share groups acquired or settled through this node.',
        samples: Object.entries(this.#host.counts).map(([event, count]) => [count, { protocol, event }]),
      },
      gauge('pending', 'Records that a share group has begun and not finished.'),
      gauge('held', 'Records that consumers of a share group hold.'),
    ];
  }
}
