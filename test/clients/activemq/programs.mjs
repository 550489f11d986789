/** Generated JMS programs, which Programs.java performs, and the ActiveMQ broker that they are compared with. */
import { join } from 'node:path';
import { ACTIVEMQ_CLIENT, activemq, startActiveMq } from '../../../dist/bench/peers/activemq.js';
import { install, JAVA } from '../../../dist/bench/peers/install.js';
import { pickWeighted } from '../programs/execution.mjs';
import { connectJava, JVM_FLAGS } from '../programs/java.mjs';
import { restartable } from '../programs/varve.mjs';
import differences from './differences.mjs';

const QUEUE = ['queue://$.a'];
const VIRTUAL = ['A', 'B'].map((name) => `queue://Consumer.${name}.VirtualTopic.$`);

/**
 * Where each kind of program sends, and what each of its consumers may read. `$` stands for the program's name. Two consumers of one queue
 * are told apart by a selector, a priority or exclusiveness, since no broker promises in which order they take turns.
 */
const KINDS = {
  queue: { to: QUEUE, from: [QUEUE] },
  scheduled: { to: QUEUE, from: [QUEUE] },
  temporary: { to: ['temporary'], from: [['temporary']] },
  selectors: { to: QUEUE, from: [QUEUE, QUEUE] },
  exclusive: { to: QUEUE, from: [0, 1].map(() => ['queue://$.a?consumer.exclusive=true']) },
  groups: { to: QUEUE, from: [5, 4].map((priority) => [`queue://$.a?consumer.priority=${priority}`]) },
  virtual: { to: ['topic://VirtualTopic.$'], from: VIRTUAL.map((queue) => [queue]) },
  topic: { to: ['topic://$.a', 'topic://$.b'], from: [['topic://$.a'], ['topic://$.b', 'topic://$.a,$.b']] },
  durable: {
    to: ['topic://$.a', 'topic://$.a', 'topic://$.b'],
    from: [['topic://$.a'], ['topic://$.a', 'topic://$.*']],
  },
  composite: {
    to: ['queue://$.a,$.b', 'queue://$.a,topic://$.t', 'queue://$.b', 'topic://$.t,queue://$.b'],
    from: [QUEUE, ['queue://$.b', 'topic://$.t']],
  },
  wildcard: {
    to: ['topic://$.a', 'topic://$.a.b', 'topic://$.b.b', 'topic://$', 'topic://$.a.b.c'],
    from: [0, 1].map(() => ['topic://$.*', 'topic://$.>', 'topic://$.*.b', 'topic://$.a.>']),
  },
};
const MODES = ['transacted', 'transacted', 'auto', 'client', 'dups-ok', 'individual'];

function generate(random, hasKill) {
  const pick = (...items) => random.pick(items);
  const kind = pick('queue', 'queue', ...Object.keys(KINDS));
  const { to, from } = KINDS[kind];
  const isShared = kind === 'exclusive' || kind === 'groups';
  const [usesPriority, usesExpiry] = [random.chance(0.2), random.chance(0.25)];
  const start = {
    op: 'start',
    kind,
    prefetch: isShared ? 1000 : pick(0, 1, 3, 1000),
    maxRedeliveries: pick(0, 1, 2, 6),
    failover: hasKill || random.chance(0.5),
  };
  const open = new Set();
  let sent = 0;
  let isInBatch = false;

  const send = () => ({
    op: 'send',
    number: ++sent,
    to: random.pick(to),
    isInBatch,
    colour: pick('red', 'blue'),
    priority: usesPriority ? pick(0, 4, 4, 9) : 4,
    ttlMs: usesExpiry ? pick(0, 0, 1, 600_000) : 0,
    isTransient: (kind !== 'durable' && random.chance(0.1)) || undefined,
    group: kind === 'groups' ? pick('g1', 'g2', 'g3') : undefined,
    ...(kind === 'scheduled' && !isInBatch && random.chance(0.3) && { repeat: pick(0, 1), ttlMs: 0 }),
  });
  function beginOrEndBatch() {
    isInBatch = !isInBatch;
    return isInBatch ? send() : { op: 'end batch', commits: random.chance(0.75) };
  }
  function openConsumer(consumer) {
    open.add(consumer);
    const selector =
      kind === 'selectors' ? `colour = '${['red', 'blue'][consumer]}'` : pick("colour = 'red'", 'number % 2 = 0');
    const hasSelector = kind === 'selectors' || (!isShared && random.chance(0.3));
    return {
      op: 'open',
      consumer,
      mode: pick(...MODES),
      from: random.pick(from[consumer]),
      ...(hasSelector && { selector }),
    };
  }
  function close(consumer) {
    open.delete(consumer);
    return { op: 'close', consumer };
  }
  function reconnect() {
    open.clear();
    return { op: 'reconnect' };
  }
  function next() {
    const consumer = random.below(from.length);
    const isOpen = open.has(consumer);
    return pickWeighted(random, [
      [26, send],
      [isInBatch ? 10 : 4, beginOrEndBatch],
      [30 * !isOpen, () => openConsumer(consumer)],
      [8 * (!isOpen && kind === 'durable'), () => ({ op: 'unsubscribe', consumer })],
      [32 * isOpen, () => ({ op: 'receive', consumer })],
      [8 * isOpen, () => ({ op: 'settle', consumer })],
      [9 * isOpen, () => ({ op: 'undo', consumer })],
      [7 * isOpen, () => close(consumer)],
      [2 * (kind !== 'temporary'), reconnect],
      [3 * (to === QUEUE && start.prefetch > 0), () => ({ op: 'browse', from: QUEUE[0] })],
    ]);
  }
  const some = (count, step) => Array.from({ length: count }, () => step());
  const consumers = from.map((_, consumer) => consumer);

  const steps = [start, ...consumers.map(openConsumer), ...some(3, send), ...some(pick(10, 20, 30), next)];
  if (hasKill) {
    // The kill finds a backlog, part of which is in the clients' buffers.
    if (isInBatch) steps.push(beginOrEndBatch());
    steps.push(...consumers.filter((consumer) => !open.has(consumer)).map(openConsumer), ...some(6, send));
    steps.push(...consumers.map((consumer) => ({ op: 'settle', consumer })), { op: 'kill' });
    for (const consumer of consumers)
      steps.push(
        ...some(5, () => [
          { op: 'receive', consumer },
          { op: 'settle', consumer },
        ]).flat(),
      );
    steps.push(...some(8, next));
  }
  const queues = new Set(from.flat().flatMap((name) => (name.startsWith('topic') ? [] : name.split('?')[0])));
  steps.push(...[...open].map(close), ...[...queues].map((name) => ({ op: 'drain', from: name })));
  // A receive makes room in a small buffer, for which the next message must not race with a later one of higher priority.
  const mayRace = usesPriority && (start.prefetch === 1 || start.prefetch === 3);
  return [
    ...steps.map((step) => ({ ...step, settles: step.op !== 'receive' || mayRace || undefined })),
    { op: 'dead letters', isQuery: true },
  ];
}

const sendOf = (number, to) => ({ op: 'send', number, to, priority: 4, ttlMs: 0 });
const openOf = (consumer, from, mode) => ({ op: 'open', consumer, from, mode });
const RECEIVE = { op: 'receive', consumer: 0 };
const [CRASHED, CLOSED, RETRIED] = ['queue://crashed', 'queue://closed', 'queue://retried'];

/** A worker gets a message and acknowledges nothing. Its successor allows no retry, and must still see the messages, marked. */
const written = {
  'crashed-worker': [
    [{ op: 'start', kind: 'queue', prefetch: 10, maxRedeliveries: 0, failover: false }],
    [openOf(0, CRASHED, 'client')],
    [sendOf(1, CRASHED)],
    [sendOf(2, CRASHED)],
    [RECEIVE, `m1 ${CRASHED}`],
    [{ op: 'kill' }],
  ],
  successor: [
    [{ op: 'start', kind: 'queue', prefetch: 10, maxRedeliveries: 0, failover: true }],
    [{ op: 'kill' }],
    [openOf(0, CRASHED, 'transacted')],
    [RECEIVE, `m1 ${CRASHED} delivery=2`],
    [RECEIVE, `m2 ${CRASHED} delivery=2`],
  ],
  'closed-with-two-consumers': [
    [{ op: 'start', kind: 'queue', prefetch: 10, maxRedeliveries: 0, failover: false }],
    [openOf(0, CLOSED, 'client')],
    [openOf(1, `${CLOSED}.other`, 'client')],
    [sendOf(1, CLOSED)],
    [RECEIVE, `m1 ${CLOSED}`],
    [sendOf(2, `${CLOSED}.other`)],
    [{ ...RECEIVE, consumer: 1 }, `m2 ${CLOSED}.other`],
    [{ op: 'reconnect' }],
    [openOf(0, CLOSED, 'client')],
    [RECEIVE, `m1 ${CLOSED} delivery=2`],
  ],
  // The closing connection names the other consumer's message as the last one seen. ActiveMQ then delivers m1 three times.
  'one-retry-across-connections': [
    [{ op: 'start', kind: 'queue', prefetch: 10, maxRedeliveries: 1, failover: false }],
    [openOf(0, RETRIED, 'individual')],
    [openOf(1, `${RETRIED}.other`, 'auto')],
    [sendOf(1, RETRIED)],
    [RECEIVE, `m1 ${RETRIED}`],
    [sendOf(2, `${RETRIED}.other`)],
    [{ ...RECEIVE, consumer: 1 }, `m2 ${RETRIED}.other`],
    [{ op: 'reconnect' }],
    [openOf(0, RETRIED, 'transacted')],
    [RECEIVE, `m1 ${RETRIED} delivery=2`],
    [{ op: 'close', consumer: 0 }],
    [{ op: 'drain', from: RETRIED }, '[]'],
    [{ op: 'dead letters', isQuery: true }, `[m1 queue://ActiveMQ.DLQ from=${RETRIED}]`],
  ],
};

export default {
  generate,
  written,
  differences,
  needs: JAVA,
  listener: 'openwire',
  connect: (broker, context) =>
    connectJava(join(import.meta.dirname, 'Programs.java'), ACTIVEMQ_CLIENT, broker, context),

  async startReference(context) {
    const home = install(activemq.server, context.say);
    const { openwire, server } = await startActiveMq(home, context, [...JVM_FLAGS, '-DallFeatures=true']);
    return restartable(server, openwire, (starts) => server.logged('broker ready', starts));
  },
};
