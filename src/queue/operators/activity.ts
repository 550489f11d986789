/** Reports queue activity for operators: this node's consumers, and statistics of the queues whose shards it leads. */
import { type ActivitySource, type ConsumerActivity, type Environment, Pacer, type QueueActivity } from '../../main.js';
import { LocalConsumer } from '../consumers/consumer.js';
import type { Hold } from '../shard/holders.js';
import type { HolderRow } from '../shard/shard-machine.js';
import type { Shard, Shards } from '../sessions/shards.js';
import type { DateOf, WallTime } from '../../conventions/log-time.js';

export function queueActivity(shards: Shards, environment: Environment): ActivitySource {
  const pacer = new Pacer(environment);
  return {
    consumers: async () => (await Promise.all(shards.all.map((shard) => consumersOf(shard, pacer)))).flat(),
    queues: async () => (await Promise.all(shards.all.map((shard) => ledQueues(shard, pacer)))).flat(),
  };
}

export function consumerId(shard: number, session: number, consumer: number): string {
  return `${shard}.${session}.${consumer}`;
}

async function consumersOf({ index, handle, lastSession }: Shard, pacer: Pacer): Promise<ConsumerActivity[]> {
  const session = lastSession?.id;
  const consumers = [...(lastSession?.receivers ?? [])].filter(([, each]) => each instanceof LocalConsumer);
  if (session === undefined || consumers.length === 0) return [];
  const rows = handle.leader === 0 ? undefined : await handle.ask(['holders', { session }]).catch(() => undefined);
  const holders = Array.isArray(rows) ? new Map((rows as HolderRow[]).map((row) => [row[0], row])) : undefined;
  return pacer.map(consumers, ([id, receiver]) => {
    const { queue, prefetch, origin } = receiver as LocalConsumer;
    const [, held = 0, since = null] = holders?.get(id) ?? [];
    return {
      id: consumerId(index, session, id),
      queue: queue.name,
      tag: origin?.tag ?? '',
      client: origin?.client ?? null,
      prefetch,
      unacknowledged: holders === undefined ? null : held,
      heldSince: since,
    };
  });
}

async function ledQueues({ handle: { local, epoch } }: Shard, pacer: Pacer): Promise<QueueActivity[]> {
  if (local?.isLeading !== true) return [];
  const dateOf = local.clock.converter();
  return pacer.map(
    [...local.machine.state.queues.values()],
    ({ queue, stats, published, delivered, acknowledged, holds }) => [
      queue.name,
      queue.id,
      epoch,
      stats.ready,
      stats.readyBytes,
      stats.unacknowledged,
      stats.delayed,
      stats.consumers,
      stats.oldestAt === undefined ? null : dateOf(stats.oldestAt),
      published,
      delivered,
      acknowledged,
      firstOf(holds.values(), dateOf),
    ],
  );
}

function firstOf([hold]: Iterable<Hold>, dateOf: DateOf): [delivery: number, storedAt: WallTime] | null {
  return hold === undefined ? null : [hold.number, dateOf(hold.message.storedAt)];
}
