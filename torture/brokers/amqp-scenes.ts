/** The AMQP scenes of devices-workload.ts: what a client does before, while and after its node is frozen or isolated. */
import type { Arguments, Method } from '../../src/brokers/amqp/protocol/methods.js';
import { AmqpChannel, Refused } from './amqp-channel.js';
import { check, type ModelClient, Outage, unlessOutage } from './model-client.js';
import { type Scene, UNTIL_STALLED_MS } from './stall.js';

const TIMEOUT_MS = 3000;
/** The time-out of a client that outlasts every stall. */
const PATIENT_MS = 60_000;
/** A stall shorter than this must not make the cluster disconnect the stalled node's clients. */
const HARMLESS_MS = 5000;
/** This long after a stall has begun, the other nodes have missed the stalled node's heartbeats. */
const NOTICED_MS = 1200;
const MESSAGES = ['0', '1', '2', '3', '4', '5'];

/** Connects to one of the nodes and runs `work`, repeating both after an outage. @returns the channel, which is still open */
function withChannel(
  client: ModelClient,
  nodeIds: readonly number[],
  work: (channel: AmqpChannel) => Promise<unknown>,
  patienceMs = PATIENT_MS,
): Promise<AmqpChannel> {
  return client.retry(async () => {
    const channel = await AmqpChannel.open(client, client.random.pick(nodeIds), patienceMs);
    await work(channel).catch((error: unknown) => {
      channel.drop();
      throw error;
    });
    return channel;
  });
}

async function fill(channel: AmqpChannel, exchange: string, routingKey: string): Promise<void> {
  await channel.call('confirm.select');
  let isStored = true;
  for (const text of MESSAGES) channel.publish(exchange, routingKey, text, {}, (isAcked) => (isStored &&= isAcked));
  await channel.whenConfirmed();
  if (!isStored) throw new Outage('a message was not stored');
}

/** @returns how many messages are ready */
async function declare(
  channel: AmqpChannel,
  queue: string,
  more: Partial<Arguments<'queue.declare'>> = {},
): Promise<number> {
  return ((await channel.call('queue.declare', { queue, durable: true, ...more })) as Method<'queue.declare-ok'>)
    .messageCount;
}

/** Declares a new queue, publishes to it, and waits for the confirms. */
export async function roundTrip(client: ModelClient, nodeIds: readonly number[]): Promise<void> {
  await AmqpChannel.use(client, nodeIds, async (channel) => {
    await declare(channel, client.name);
    await fill(channel, '', client.name);
  });
}

/** The requests that destroy a part of a route. A route is an exchange bound to a queue; both have the routing key as their name. */
const DESTRUCTIVE: readonly ((channel: AmqpChannel, name: string) => Promise<unknown>)[] = [
  (channel, queue) => channel.call('queue.delete', { queue }),
  (channel, queue) => channel.call('queue.purge', { queue }),
  (channel, exchange) => channel.call('exchange.delete', { exchange }),
  (channel, name) => channel.call('queue.unbind', { queue: name, exchange: name, routingKey: name }),
];

async function declareRoute(channel: AmqpChannel, name: string): Promise<void> {
  await channel.call('exchange.declare', { exchange: name, type: 'direct', durable: true });
  await declare(channel, name);
  await channel.call('queue.bind', { queue: name, exchange: name, routingKey: name });
}

/**
 * A client gives up on a destructive request to the stalled node, and rebuilds its route through another node. The old request must not
 * destroy the new route, even if the old socket stays open. A purge is the exception: the client must close the old socket, since the
 * rebuilt route has the same queue, which a late purge would empty.
 */
const rebuiltRoute: Scene = async (client, stall) => {
  const { name, random } = client;
  const destroy = random.pick(DESTRUCTIVE);
  const first = await withChannel(client, [stall.node], (channel) => declareRoute(channel, name), TIMEOUT_MS);
  await stall.begin();
  if ((await destroy(first, name).catch(unlessOutage)) === undefined) stall.world.count('requests given up');
  if (destroy === DESTRUCTIVE[1] || random.chance(0.7)) first.drop();
  const second = await withChannel(client, stall.others, async (channel) => {
    await destroy(channel, name);
    await declareRoute(channel, name);
    await fill(channel, name, name);
  });
  await stall.settled;
  const survives = async (): Promise<boolean> => {
    const kept = await declare(second, name, { passive: true });
    await fill(second, name, name);
    return kept >= MESSAGES.length;
  };
  const why = await survives().then(
    (hasMessages) => (hasMessages ? undefined : 'its messages are gone'),
    (error: Error) => error.message,
  );
  check(why === undefined, `${name}: a request that was given up has destroyed the later route: ${why}`);
  for (const channel of [first, second]) channel.drop();
};

/** An exclusive queue serves as a lock. Its holder may close its socket during the stall, and take the lock again elsewhere. */
const lock: Scene = async (client, stall) => {
  const { name, random } = client;
  const take = (channel: AmqpChannel): Promise<unknown> =>
    declare(channel, name, { exclusive: true, autoDelete: true });
  const first = await withChannel(client, [stall.node], take);
  await stall.begin();
  await client.sleep(UNTIL_STALLED_MS + random.below(stall.ms));
  const hasLeft = random.chance(0.3);
  if (hasLeft) first.drop();
  const second = await withChannel(client, stall.others, take).catch((error: unknown) => {
    if (!(error instanceof Refused)) throw error;
  });
  check(!hasLeft || second !== undefined, `${name}: a client was refused the exclusive queue of its closed connection`);
  await stall.settled;
  const isHeld = (await first.call('basic.qos').catch(unlessOutage)) !== undefined;
  check(!isHeld || second === undefined, `${name}: an exclusive queue has two owners`);
  check(isHeld || hasLeft || stall.ms >= HARMLESS_MS, `${name}: a stall of ${stall.ms} ms has disconnected an owner`);
  if (!isHeld && !hasLeft) stall.world.count('owners disconnected');
  for (const channel of [first, second]) channel?.drop();
};

/**
 * A client publishes without confirms and then closes normally, so all its messages must be stored. It connects to the node after the
 * stall, or before the node is frozen.
 */
const unconfirmed: Scene = async (client, stall) => {
  const { name, random } = client;
  const queues = ['a', 'b', 'c'].map((each) => `${name}-${each}`);
  const earlier = await withChannel(client, [stall.node], async (channel) => {
    for (const queue of queues) await declare(channel, queue);
  });
  await stall.begin();
  const isEarly = stall.kind === 'frozen' && random.chance(0.3);
  await (isEarly ? client.sleep(UNTIL_STALLED_MS) : stall.ended.then(() => client.sleep(random.pick([0, 300, 3000]))));
  const publisher = isEarly ? earlier : await withChannel(client, [stall.node], async () => {});
  for (const queue of queues) for (const text of MESSAGES) publisher.publish('', queue, text);
  await publisher.call('connection.close').catch(unlessOutage);
  const reader = await withChannel(client, stall.others, async (channel) => {
    for (const queue of queues) {
      const stored = await declare(channel, queue);
      check(
        stored === MESSAGES.length,
        `${name}: a node that had returned stored ${stored} of ${MESSAGES.length} messages`,
      );
    }
  });
  for (const channel of [earlier, publisher, reader]) channel.drop();
};

/**
 * A consumer closes its socket to the stalled node, and consumes through another. Its old connection must neither lock it out nor hold
 * back messages so that they arrive out of order.
 */
const returningConsumer: Scene = async (client, stall) => {
  const { name: queue, random } = client;
  const exclusive = random.chance(0.5);
  const consume = async (channel: AmqpChannel): Promise<void> => {
    await channel.call('basic.qos', { prefetchCount: 2 });
    await channel.call('basic.consume', { queue, exclusive });
  };
  const first = await withChannel(client, [stall.node], async (channel) => {
    await declare(channel, queue);
    await channel.call('queue.purge', { queue });
    await fill(channel, '', queue);
    await consume(channel);
  });
  await stall.begin();
  // Short stalls are skipped: the scene is about a client that gives up after the other nodes have noticed the stall.
  if (stall.ms < 2 * NOTICED_MS) return first.drop();
  await client.sleep(NOTICED_MS + random.below(stall.ms - NOTICED_MS - UNTIL_STALLED_MS));
  first.drop();
  const second = await withChannel(client, stall.others, consume).catch((error: unknown) => {
    check(!(error instanceof Refused), `${queue}: an exclusive consumer was refused because of its closed connection`);
    throw error;
  });
  for (const expected of MESSAGES) {
    const delivery = await second.delivery(PATIENT_MS);
    check(
      delivery?.text === expected,
      `${queue}: message ${delivery?.text} came before ${expected}, which a closed connection held`,
    );
    second.send('basic.ack', { deliveryTag: delivery.deliveryTag });
  }
  second.drop();
};

export const AMQP_SCENES: Readonly<Record<string, Scene>> = { rebuiltRoute, lock, unconfirmed, returningConsumer };
