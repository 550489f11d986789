/**
 * Divides a node's memory among the unsettled deliveries from its shards, which enforce the quotas
 * (shard/session-holds.ts).
 *
 * Each shard has a fixed share. A consumer that acknowledges in batches needs its whole batch to make progress, so
 * shards that use their share also split the node's free memory. They stay below the memory alarm, which would block
 * publishers.
 */
import type { Node } from '../../main.js';
import { TIMES_FREE } from '../shard/session-holds.js';
import type { HoldQuota } from '../shard/shard-commands.js';
import { SHARD_TOPIC } from './shard-reader.js';
import type { ShardSession } from './shard-session.js';

/**
 * Fractions of the memory limit. Deliveries may raise total usage to `ceiling`, and may always use `floor`, since they
 * drain backlogs. Consumers with a prefetch may use `prefetch` on top.
 */
const LIMITS = { ceiling: 0.7, floor: 1 / 8, prefetch: 1 / 16 };
/** The fraction of a delivery's memory that a quota counts. The rest is the delivery's record in the shard's replica. */
const COUNTED = 0.75;
/** A quota change below this fraction is not worth a command to the shard. */
const TOLERANCE = 1 / 32;
const WARN_INTERVAL_MS = 600_000;

interface QuotaUser {
  readonly index: number;
  readonly deliveryBytes: number;
  readonly lastSession: ShardSession | undefined;
}

export class HoldQuotas {
  readonly #node: Node;
  readonly #shards: readonly QuotaUser[];
  readonly #sent = new WeakMap<ShardSession, HoldQuota>();
  #warnedAt = -Infinity;

  constructor(node: Node, shards: readonly QuotaUser[]) {
    this.#node = node;
    this.#shards = shards;
  }

  /** Tells a shard how much this node's consumers may hold, if that has changed. */
  update({ index, deliveryBytes, lastSession: session }: QuotaUser): void {
    const { cluster, memory } = this.#node;
    const { view } = cluster;
    if (session === undefined) return;
    const shareBytes = shardShareBytes(this.#node);
    const grownBytes = deliveryBytes > shareBytes / 2 ? deliveryBytes + this.#spareBytes(shareBytes) : 0;
    const bytes = Math.max(shareBytes, Math.floor(grownBytes));
    const prefetchBytes = bytes + (memory.alarm === undefined ? Math.floor(LIMITS.prefetch * memory.limitBytes) : 0);
    const withBodies = !view.topic(SHARD_TOPIC)?.partitions[index]?.replicas.includes(view.nodeId);
    const sent = this.#sent.get(session);
    if (sent?.withBodies === withBodies && isNear(sent.bytes, bytes) && isNear(sent.prefetchBytes, prefetchBytes)) {
      if (deliveryBytes >= TIMES_FREE * (sent.bytes - deliveryBytes)) this.#warn(deliveryBytes);
      return;
    }
    const quota = { bytes, prefetchBytes, withBodies };
    this.#sent.set(session, quota);
    session.send<'quota'>(['quota', quota]);
  }

  /** The extra bytes for each shard that is using its share. Negative if the shards hold too much. */
  #spareBytes(shareBytes: number): number {
    const { usedBytes, limitBytes } = this.#node.memory.usage();
    const held = this.#shards.map(({ deliveryBytes }) => deliveryBytes);
    const belowFloor = held.reduce((rest, bytes) => rest - bytes, LIMITS.floor * limitBytes);
    const belowCeiling = COUNTED * (LIMITS.ceiling * limitBytes - usedBytes);
    return Math.max(belowFloor, belowCeiling) / held.filter((bytes) => bytes > shareBytes / 2).length;
  }

  #warn(heldBytes: number): void {
    const { environment, options } = this.#node;
    if (environment.monotonic() - this.#warnedAt < WARN_INTERVAL_MS) return;
    this.#warnedAt = environment.monotonic();
    const message = 'consumers get more messages only as they acknowledge: set a prefetch, or raise memoryLimitBytes';
    options.onEvent({ level: 'warn', event: 'deliveries-held-back', details: { heldBytes, message } });
  }
}

/** One shard's share of a quarter of the node's memory limit. It applies separately to unsettled deliveries and to unpacked blocks. */
export function shardShareBytes({ memory, cluster }: Node): number {
  return Math.floor(memory.limitBytes / 4 / (cluster.view.topic(SHARD_TOPIC)?.partitions.length ?? 1));
}

function isNear(sentBytes: number, bytes: number): boolean {
  return Math.abs(bytes - sentBytes) <= TOLERANCE * sentBytes;
}
