/** Generated AMQP programs, and the RabbitMQ node that they are compared with. Each uses a random half of the features. */
import { pickWeighted } from '../programs/execution.mjs';
import { restartable } from '../programs/varve.mjs';
import { startSingleRabbitmq } from '../single-rabbitmq.mjs';
import { freePorts } from '../../../dist/harness/free-ports.js';
import differences from './differences.mjs';
import { ProgramSession } from './program-session.mjs';

const FEATURES = [
  ...[
    'quorum',
    'classic',
    'temporary',
    'deadLetters',
    'length',
    'overflow',
    'ttl',
    'deliveryLimit',
    'priority',
    'single',
  ],
  ...['exchanges', 'headers', 'alternate', 'chains', 'confirms', 'transactions', 'get', 'prefetch', 'globalPrefetch'],
  ...['consumerPriority', 'recover', 'close', 'purge', 'delete', 'oddValues', 'carbonCopies'],
];
const KEYS = ['a', 'a', 'b', 'a.b', 'a.b.c'];
const PATTERNS = [...KEYS, '#', '*', 'a.*', 'a.#', '#.b', 'a.#.c'];
/** Unusual values that decide where a message goes. */
const ODD = {
  keys: ['', '.', 'a.', '.a', 'a..b', '*', '#', 'A', 'é', 'k'.repeat(255)],
  patterns: ['*.*', '#.#', '*.#', '#.*.#', 'a*'],
  /** Encoded fields: 1 as a byte, an integer, a double, a boolean and a byte array; no value; an empty string. */
  fields: ['6201', '4900000001', '643ff0000000000000', '7401', '780000000131', '56', '5300000000'].map((hex) => ({
    hex,
  })),
};

const some = (count, make) => Array.from({ length: count }, () => make());

/** `$` in a name stands for the program's name. Channels 0 and 1 share a connection, and channel 2 has its own. */
function generate(random, hasKill) {
  const pick = (...items) => random.pick(items);
  const on = Object.fromEntries(
    FEATURES.map((name) => [name, random.chance(/global|transactions/.test(name) ? 0.2 : 0.5)]),
  );
  const may = (feature, chance = 0.5) => (on[feature] && random.chance(chance)) || undefined;
  const queues = ['$q0', '$q1', '$q2'].slice(0, pick(1, 2, 2, 3));
  const exchanges = on.exchanges ? ['$x0', '$x1', '$x2'].slice(0, pick(1, 2, 3)) : [];
  const channels = pick([0], [0, 1], [0, 1, 2]);
  const [queue, exchange, channel] = [queues, exchanges, channels].map((items) => () => random.pick(items));
  const key = () => random.pick(may('oddValues', 0.3) ? ODD.keys : KEYS);
  const pattern = () => random.pick(may('oddValues', 0.4) ? [...ODD.keys, ...ODD.patterns] : PATTERNS);
  const field = () => random.pick(may('oddValues') ? ODD.fields : ['1', '2', 1]);
  const headers = () =>
    Object.fromEntries(['g', 'h', 'x-h'].filter(() => random.chance(0.4)).map((name) => [name, field()]));
  const target = () => (may('exchanges', 0.6) ? { exchange: exchange(), routingKey: key() } : { routingKey: queue() });

  function declareQueue(name) {
    const isQuorum = on.quorum && (!on.classic || random.chance(0.5));
    const deadLetters = may('deadLetters', 0.7) && target();
    const overflows = ['drop-head', 'reject-publish', isQuorum ? 'reject-publish' : 'reject-publish-dlx'];
    return {
      op: 'queue.declare',
      queue: name,
      durable: true,
      ...(!isQuorum && may('temporary') && pick({ exclusive: true }, { autoDelete: true }, { durable: false })),
      arguments: {
        'x-queue-type': isQuorum ? 'quorum' : 'classic',
        'x-dead-letter-exchange': deadLetters && (deadLetters.exchange ?? ''),
        'x-dead-letter-routing-key': deadLetters?.routingKey,
        ...(may('length') && pick({ 'x-max-length': pick(0, 1, 2, 3) }, { 'x-max-length-bytes': pick(10, 25) })),
        'x-overflow': may('overflow') && random.pick(overflows),
        'x-message-ttl': may('ttl', 0.3) && pick(0, 600_000),
        'x-delivery-limit': isQuorum ? may('deliveryLimit', 0.7) && pick(0, 1, 1, 2, -1) : undefined,
        'x-max-priority': isQuorum ? undefined : may('priority', 0.7) && pick(1, 3, 10),
        'x-single-active-consumer': may('single'),
      },
    };
  }
  const declareExchange = (name) => ({
    op: 'exchange.declare',
    exchange: name,
    type: may('headers') ? 'headers' : pick('direct', 'fanout', 'topic', 'topic'),
    durable: true,
    autoDelete: may('temporary', 0.3),
    arguments: { 'alternate-exchange': may('alternate') && exchange() },
  });

  const bindings = [];
  function bind() {
    const ends = may('chains', 0.35)
      ? { op: 'exchange.bind', source: exchange(), destination: exchange() }
      : { op: 'queue.bind', exchange: exchange(), queue: queue() };
    const match = may('headers', 0.8) && { ...headers(), 'x-match': pick('all', 'any', 'all-with-x', 'any-with-x') };
    bindings.push({ ...ends, routingKey: pattern(), arguments: match });
    return bindings.at(-1);
  }
  function unbind() {
    const binding = random.pick(bindings);
    return { ...binding, op: binding.op.replace('bind', 'unbind') };
  }

  let published = 0;
  const otherKeys = ({ exchange }) => may('carbonCopies', 0.25) && some(pick(1, 2), exchange ? key : queue);
  const publish = (to = target()) => ({
    op: 'publish',
    ...to,
    ids: Array.from({ length: pick(1, 1, 2, 4) }, () => `m${++published}`),
    mandatory: random.chance(0.3) || undefined,
    deliveryMode: pick(2, 2, 1),
    headers: { ...(on.headers && headers()), CC: otherKeys(to), BCC: otherKeys(to) },
    priority: may('priority') && pick(0, 1, 2, 5, 9),
    expiration: may('ttl', 0.2) && pick('0', '600000'),
  });

  const consumers = [];
  const readers = [0];
  function consume(name = queue()) {
    consumers.push({
      op: 'basic.consume',
      channel: channel(),
      queue: name,
      consumerTag: `c${consumers.length}`,
      noAck: random.chance(0.15) || undefined,
      exclusive: may('temporary', 0.15),
      arguments: { 'x-priority': may('consumerPriority') && pick(-1, 1, 5) },
    });
    readers.push(consumers.at(-1).channel);
    return consumers.at(-1);
  }
  function cancel() {
    const { channel, consumerTag } = random.pick(consumers);
    return { op: 'basic.cancel', channel, consumerTag };
  }
  function get() {
    readers.push(channel());
    return { op: 'basic.get', channel: readers.at(-1), queue: queue(), noAck: random.chance(0.2) || undefined };
  }
  /** Settles the channel's unacknowledged message of this rank, or all of them. */
  const settle = () => ({
    op: 'settle',
    channel: random.pick(readers),
    how: pick('ack', 'ack', 'requeue', 'requeue', 'reject'),
    rank: pick(0, 0, 1, 2, 'all'),
  });
  const prefetch = () => ({ op: 'basic.qos', prefetchCount: pick(0, 1, 1, 2, 3), global: may('globalPrefetch') });
  const openChannels = () =>
    channels.flatMap((channel) => [
      ...(may('transactions', 0.6)
        ? [{ op: 'tx.select', channel }]
        : may('confirms', 0.9)
          ? [{ op: 'confirm.select', channel }]
          : []),
      ...(may('prefetch', 0.8) || hasKill ? [{ ...prefetch(), channel }] : []),
    ]);

  const declarations = [...exchanges.map(declareExchange), ...queues.map(declareQueue)];
  const next = () => ({
    channel: channel(),
    ...pickWeighted(random, [
      [6, publish],
      [6, settle],
      [2, consume],
      [consumers.length > 0, cancel],
      [4 * on.get, get],
      [on.prefetch, prefetch],
      [on.recover, () => ({ op: 'basic.recover', requeue: true })],
      [3 * on.transactions, () => ({ op: pick('tx.commit', 'tx.commit', 'tx.rollback') })],
      [1.5 * on.close, () => ({ op: pick('channel.close', 'channel.close', 'connection.close', 'drop') })],
      [0.7 * on.purge, () => ({ op: 'queue.purge', queue: queue() })],
      [0.7 * on.delete, () => ({ op: 'queue.delete', queue: queue() })],
      [0.4 * on.delete * on.exchanges, () => ({ op: 'exchange.delete', exchange: exchange() })],
      [on.delete, () => random.pick(declarations)],
      [on.exchanges, bind],
      [on.exchanges, unbind],
    ]),
  });

  const steps = [
    ...declarations,
    ...some(2 * exchanges.length, bind),
    ...openChannels(),
    ...some(pick(0, 1, 2), consume),
  ];
  steps.push(...some(pick(6, 12, 20), next));
  if (hasKill) {
    const backlog = { ...publish(), exchange: '', routingKey: queues[0], ids: some(5, () => `m${++published}`) };
    steps.push(consume(queues[0]), backlog);
    const recovery = [{ op: 'kill' }, ...declarations, ...openChannels()];
    steps.push(...recovery.map((step) => ({ ...step, isHurried: true })), consume(queues[0]), ...some(8, next));
  }
  // At the end, see what every queue holds once the consumers are gone.
  steps.push(...channels.map((channel) => ({ op: 'channel.close', channel })));
  return [...steps, ...queues.map((queue, i) => ({ op: 'basic.consume', queue, consumerTag: `end${i}`, noAck: true }))];
}

export default {
  generate,
  differences,
  listener: 'amqp',
  flags: ['--amqp-guest'],
  connect:
    ({ addresses }) =>
    (name) =>
      new ProgramSession(addresses, name),

  /**
   * A restarted quorum queue serves new consumers before it has learnt that its old ones are gone, so their messages return at a random
   * moment. RabbitMQ's answers are taken once no queue has a consumer. Varve must give the same ones without that wait.
   */
  hasReferenceRecovered: (line) => !/=\d+\/[1-9]/.test(line),

  async startReference(context) {
    const address = `127.0.0.1:${await freePorts(1)}`;
    const server = await startSingleRabbitmq(context, [`listeners.tcp.1 = ${address}`], []);
    return restartable(server, address, (starts) => server.logged('Server startup complete', starts));
  },
};
