/** Reports queue activity for operators: this node's consumers, and the workers and queue statistics of the shards that it leads. */
import { type ActivitySource, type ConsumerActivity, type Environment, Pacer, type QueueActivity } from '../../main.js';
import { LocalConsumer } from '../consumers/consumer.js';
import type { Hold } from '../shard/holders.js';
import type { HolderRow } from '../shard/shard-machine.js';
import type { Shard, Shards } from '../sessions/shards.js';
import type { DateOf, WallTime } from '../../conventions/log-time.js';

export function queueActivity(shards: Shards, environment: Environment): ActivitySource {
  const pacer = new Pacer(environment);
  return {
    consumers: async () =>
      (await Promise.all(shards.all.flatMap((shard) => [consumersOf(shard, pacer), workersOf(shard, pacer)]))).flat(),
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

/** A client's worker belongs to no node, so its shard's leader reports it. */
async function workersOf({ index, handle: { local }, leases }: Shard, pacer: Pacer): Promise<ConsumerActivity[]> {
  if (local?.isLeading !== true || local.machine.state.workers.size === 0) return [];
  const { workers, sessions, queues, holds } = local.machine.state;
  const dateOf = local.clock.converter();
  const oldest = new Map<string, Hold>();
  for (const hold of holds.values()) {
    if (workers.withId(hold.session) === undefined) continue;
    const id = consumerId(index, hold.session, hold.id);
    if (!oldest.has(id)) oldest.set(id, hold);
  }
  const consumers = [...workers.values()].flatMap((worker) => {
    const client = {
      listener: 'varve',
      address: leases.of(local, worker).address,
      user: worker.user || null,
      name: '',
    };
    return Array.from(sessions.get(worker.id)!.consumers.values(), (consumer) => {
      return { consumer, client, queue: queues.get(consumer.queue)!.queue.name };
    });
  });
  return pacer.map(consumers, ({ consumer, client, queue }) => {
    const id = consumerId(index, consumer.session, consumer.id);
    const hold = oldest.get(id);
    const heldSince = hold === undefined ? null : dateOf(hold.deliveredAt);
    return { id, queue, tag: '', client, prefetch: consumer.prefetch, unacknowledged: consumer.held, heldSince };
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
