/**
 * Generates the options of Aedes and the steps of its clients. It leaves out what the references get wrong:
 *
 *   - In memory, a stored session is disconnected if a message matches two of its filters, if it gets a retained message with QoS 2,
 *     or if `authorizeForward` refuses one of several messages that arrive together.
 *   - In memory, a retained message is dropped if a plain one follows it in the same read from the socket.
 *   - In memory, a bridge's own will is stored for it, and a retained message above QoS 0 stays in its queue once it is acknowledged.
 *   - With Redis, a message is dropped if any later one overtakes it, as one of `$SYS` overtakes a will that is stored.
 *   - With Redis, retained messages have no determined order.
 *   - With Redis, sessions share the message id, the QoS and the retain flag of a packet.
 *   - With Redis, a stored session's SUBSCRIBE with several filters is not answered, and one that changes the QoS ends the subscription.
 */

const TOPICS = ['a', 'a/x', 'a/y', 'b/x', 'b/ü', 'c'];
const WITHHELD = [['puback', 'pubrec'], ['pubcomp']];
const DISJOINT_FILTERS = [['#'], ['a/#', 'b/+', 'c'], ['+/x', '+', 'a/y'], ['a/+', 'b/ü', 'a']];

export function generate(random, layout) {
  const isRedis = layout === 'redis';
  const servers = layout === 'single' ? 1 : random.between(2, 3);
  const options = {
    hasEmitter: servers > 1 || random.chance(0.6),
    hasFixedId: random.chance(0.2),
    watchesAcks: !isRedis && random.chance(0.3),
    hidesSecrets: !isRedis && random.chance(0.3),
    hasLongIds: !isRedis && random.chance(0.3),
    concurrency: random.pick([10, 100]),
  };
  const clients = random.several(3, 5, () => {
    const isStored = random.chance(0.6);
    return {
      isStored,
      isBridge: !isRedis && random.chance(0.2),
      filters: isStored || isRedis ? random.pick(DISJOINT_FILTERS) : DISJOINT_FILTERS.flat(),
    };
  });

  let number = 0;
  const client = () => random.below(clients.length);
  const hasBridge = clients.some(({ isStored, isBridge }) => isStored && isBridge);
  const retainedQos = () => (isRedis || hasBridge ? 0 : random.below(clients.some(({ isStored }) => isStored) ? 2 : 3));
  const message = () => ({
    number: ++number,
    topic: random.pick([...TOPICS, 'a/secret']),
    ...(random.chance(0.2) ? { retain: true, qos: retainedQos() } : { retain: false, qos: random.below(3) }),
    bytes: random.chance(0.003) ? 2_500_000 : random.pick([0, 10, 10, 10, 10, 10, 10, 3000]),
  });
  const pipelined = () => {
    const alike = random.chance(0.2) ? { retain: true, qos: retainedQos() } : { retain: false };
    return random.several(2, 12, () => ({ ...message(), topic: random.pick(TOPICS), bytes: 10, ...alike }));
  };
  const connect = (index) => ({
    step: 'connect',
    client: index,
    server: random.below(servers),
    clean: !clients[index].isStored || random.chance(0.1),
    bridgeMode: clients[index].isBridge,
    ...(!clients[index].isBridge &&
      random.chance(0.3) && { will: { ...message(), bytes: 10, ...(isRedis && { qos: 0, retain: false }) } }),
  });
  const fixedQos = (index) => (clients[index].isStored ? [2, 2, 0] : [1, 2, 0])[index % 3];
  const subscribe = (index) => ({
    step: 'subscribe',
    client: index,
    subscriptions: random.several(1, isRedis ? 1 : 3, () => ({
      topic: random.pick(clients[index].filters),
      qos: isRedis ? fixedQos(index) : random.pick([0, 1, 1, 2, 2]),
    })),
  });
  const unsubscribe = (index) => ({ step: 'unsubscribe', client: index, filter: random.pick(clients[index].filters) });
  const resume = (index) => ({ ...connect(index), clean: !clients[index].isStored, will: undefined });
  const subscribeAll = (index, qos = random.between(1, 2)) => ({
    step: 'subscribe',
    client: index,
    subscriptions: clients[index].filters.map((topic) => ({ topic, qos })),
  });
  const lasting = () => ({ ...message(), retain: false, qos: random.between(1, 2), bytes: 10 });
  const fromBrokers = (min, max) =>
    random.several(min, max, () => ({ step: 'brokerPublish', server: random.below(servers), messages: [lasting()] }));
  const leave = (index) => ({ step: random.pick(['drop', 'quit']), client: index });
  /** A backlog that is longer than a page, and whose order is not that of its keys. */
  const absence = (index, comeBack) => [
    resume(index),
    subscribeAll(index),
    leave(index),
    ...fromBrokers(12, 24),
    ...comeBack,
  ];
  /** A session replaces or ends its subscriptions before it leaves, so only the new ones may fill its backlog. */
  const changeOfMind = (index) => [
    resume(index),
    subscribeAll(index),
    subscribeAll(index, random.pick([0, 0, 1, 2])),
    ...random.several(0, 1, () => unsubscribe(index)),
    leave(index),
    ...fromBrokers(3, 5),
    resume(index),
  ];
  /** During the memory alarm, a client can still connect and work off its backlog. */
  const inAlarm = (index) => [{ step: 'raiseAlarm' }, resume(index), leave(index), resume(index), { step: 'endAlarm' }];
  /** The connection ends while messages are unacknowledged, or released and not completed. */
  const interruption = (index, answers, end) => [
    resume(index),
    subscribeAll(index, 2),
    { step: 'withhold', client: index, answers },
    ...fromBrokers(3, 5),
    end,
    ...fromBrokers(1, 3),
    resume(index),
  ];
  /** More retained messages than a page holds. */
  const manyRetained = (index) => [
    resume(index),
    {
      step: 'pipeline',
      client: index,
      messages: random.several(130, 140, (i) => ({
        ...message(),
        topic: `many/${i}`,
        retain: true,
        qos: 0,
        bytes: 10,
      })),
    },
    { step: 'subscribe', client: index, subscriptions: [{ topic: 'many/#', qos: 0 }] },
    { step: 'unsubscribe', client: index, filter: 'many/#' },
  ];
  /** A publisher loses its connection before it has released a message of QoS 2, and sends it again. */
  const repeat = (index) => {
    const publish = { step: 'publishUnreleased', client: index, messages: [{ ...lasting(), qos: 2 }] };
    return [resume(index), publish, leave(index), resume(index), { ...publish, isRepeat: true }];
  };
  const echo = (index) => [
    resume(index),
    subscribeAll(index),
    { step: 'publish', client: index, messages: [lasting(), lasting()] },
  ];
  const stored = () => {
    const indexes = [...clients.keys()].filter((i) => clients[i].isStored);
    return indexes.length === 0 ? client() : random.pick(indexes);
  };
  const stories = () => {
    const [away, other, bridge] = [stored(), stored(), clients.findIndex(({ isBridge }) => isBridge)];
    return [
      absence(away, random.chance(0.5) ? inAlarm(away) : [resume(away)]),
      interruption(away, random.pick(WITHHELD), { step: 'kill', client: away }),
      interruption(other, random.pick(WITHHELD), leave(other)),
      random.chance(0.25) ? manyRetained(client()) : [],
      repeat(stored()),
      changeOfMind(stored()),
      bridge < 0 ? [] : echo(bridge),
    ];
  };
  const step = () =>
    random.weighted(
      [8, () => ({ step: 'publish', client: client(), messages: random.several(1, isRedis ? 1 : 5, message) })],
      [!isRedis && 4, () => ({ step: 'pipeline', client: client(), messages: pipelined() })],
      [2, () => ({ step: 'brokerPublish', server: random.below(servers), messages: [message()] })],
      [1, () => ({ step: 'clientPublish', client: client(), messages: [{ ...message(), retain: false }] })],
      [4, () => subscribe(client())],
      [1, () => unsubscribe(client())],
      [!isRedis, () => ({ step: 'withhold', client: client(), answers: random.pick(WITHHELD) })],
      [3, () => ({ step: random.pick(['drop', 'quit']), client: client() })],
      [4, () => connect(client())],
    );
  const start = clients.flatMap((_, i) => [connect(i), subscribe(i)]);
  const middle = random.several(15, 25, step);
  for (const story of isRedis ? [] : stories()) middle.splice(random.below(middle.length), 0, story);
  const end = clients.map((_, i) => connect(i));
  if (!isRedis) end.push(...clients.map((_, i) => ({ ...resume(i), clean: true })), { step: 'inspect' });
  return {
    servers,
    options,
    hasRetainedOrder: !isRedis,
    steps: [...start, ...middle.flat(), ...end],
  };
}
