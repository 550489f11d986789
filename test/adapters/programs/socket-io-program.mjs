/** Generates a Socket.IO application: its options, its clients, and steps. The calls of one step are made in one turn on one server. */

const ROOMS = ['red', 'green', 'a,b', 'ü#'];
/** No session expires by itself during a program: the step `expire` does that. */
export const KEEP_MS = 3_600_000;

export const VALUES = {
  text: () => 'grüße 🎉',
  numbers: () => [0, -1.5, 2 ** 53 - 1, Number.NaN],
  nested: () => ({ list: [null, undefined, { deep: true }], absent: undefined, constructor: 1 }),
  bytes: () => ({ buffer: Buffer.of(1, 2), empty: Buffer.alloc(0) }),
  date: () => new Date(1e12),
  large: () => Buffer.alloc(2_500_000, 'large'),
  converted: () => [
    { secret: 1, toJSON: () => 'public' },
    new Map([[1, 2]]),
    new Date(Number.NaN),
    Object(1e300),
    () => {},
  ],
  prototypes: () => JSON.parse('{"__proto__":{"__proto__":[1]},"__proto_":2}'),
  surrogates: () => ({ '\ud83c': ['\udf89', `${'long'.repeat(50)}\ud83c`], bytes: Buffer.of(1), date: new Date(1e12) }),
  views: () => [Uint16Array.of(1, 258), Uint8Array.of(3).buffer],
};

export function generate(random, layout) {
  const isRedis = layout === 'redis';
  const servers = layout === 'single' ? 1 : random.between(2, 3);
  const hasRecovery = !isRedis && random.chance(0.75);
  const options = {
    ...(hasRecovery && {
      connectionStateRecovery: { skipMiddlewares: random.chance(0.5), maxDisconnectionDuration: KEEP_MS },
    }),
    // The in-memory adapter forgets its sessions with their namespace.
    cleanupEmptyChildNamespaces: !hasRecovery && random.chance(0.6),
  };
  const namespaces = random.several(1, 2, () => random.pick(['/', '/', '/fixed', '/dynamic-1', '/dynamic-2']));
  const clients = random.several(3, 5, () => ({
    nsp: random.pick(namespaces),
    transport: random.chance(0.1) ? 'polling' : 'websocket',
  }));

  let number = 0;
  const client = () => random.below(clients.length);
  const rooms = () => random.several(1, 2, () => random.pick(ROOMS));
  /** A number stands for the id of that client's socket. */
  const target = () => (random.chance(0.25) ? client() : random.pick(ROOMS));
  const audience = () => ({
    nsp: random.pick(namespaces),
    ...(random.chance(0.25) && { from: client() }),
    to: random.several(0, 2, target),
    except: random.chance(0.3) ? [target()] : [],
    isLocal: layout !== 'spread' && random.chance(0.15),
  });
  const small = [
    'text',
    'numbers',
    'nested',
    'bytes',
    'date',
    ...(isRedis ? [] : ['converted', 'views', 'prototypes', 'surrogates']),
  ];
  const event = () => ({ number: ++number, value: random.chance(0.005) ? 'large' : random.pick(small) });

  const bulk = () =>
    random.weighted(
      [4, () => ({ call: 'socketsJoin', ...audience(), rooms: rooms() })],
      [3, () => ({ call: 'socketsLeave', ...audience(), rooms: rooms() })],
    );
  const call = () =>
    random.weighted(
      [8, () => ({ call: 'broadcast', ...audience(), ...event(), compress: random.chance(0.8) })],
      [3, () => ({ call: 'emit', client: client(), ...event() })],
      [4, () => ({ call: 'join', client: client(), rooms: rooms() })],
      [3, () => ({ call: 'leave', client: client(), room: random.pick(ROOMS) })],
      [1, () => ({ call: 'setData', client: client(), number: ++number })],
      [1, () => ({ call: 'emitWithAck', client: client(), ...event() })],
      [layout === 'single', () => ({ call: 'broadcastToChildren', ...event() })],
      // The Redis adapter makes these calls later than the others, so there they get a step of their own.
      [!isRedis && 3, bulk],
      [!isRedis && 2, request],
    );
  const request = () =>
    random.weighted(
      [2, () => ({ call: 'fetchSockets', ...audience() })],
      // With Redis, a local one waits for the other servers until it times out.
      [2, () => ({ call: 'broadcastWithAck', ...audience(), ...(isRedis && { isLocal: false }), ...event() })],
      [isRedis, () => ({ call: 'serverSideEmit', number: ++number })],
    );
  const farewell = () => [
    { call: 'broadcast', ...audience(), ...event() },
    random.chance(0.5)
      ? { call: 'disconnect', client: client() }
      : { call: 'disconnectSockets', ...audience(), to: [target()], close: random.chance(0.5) },
  ];
  const onServer = (calls) => ({ step: 'calls', server: random.below(servers), calls });
  const connect = (index) => ({
    step: 'connect',
    client: index,
    server: random.below(servers),
    rooms: rooms(),
    middleware: random.pick(['pass', 'pass', 'join', 'slow', ...(hasRecovery ? [] : ['refuse'])]),
  });
  /** Broadcasts that a client misses, many of which name it or its rooms as exceptions. */
  const missedBy = (index) => {
    const aimed = () => ({
      call: 'broadcast',
      nsp: clients[index].nsp,
      to: random.several(0, 2, () => random.pick([index, ...ROOMS])),
      except: random.several(0, 2, () => random.pick([index, ...ROOMS])),
      ...event(),
    });
    const volatile = onServer([{ ...aimed(), to: [index], except: [], isVolatile: true }]);
    return [...random.several(1, 2, () => onServer(random.several(2, 6, aimed))), volatile];
  };
  const moveRooms = (index) => ({ step: 'move', client: index, join: rooms(), leave: random.pick(ROOMS) });
  const absence = (index, ...meanwhile) => [
    connect(index),
    moveRooms(index),
    { step: 'drop', client: index },
    ...missedBy(index),
    ...meanwhile,
    connect(index),
  ];
  const expire = (alsoConnected) => ({ step: 'expire', alsoConnected });
  /** The connection is dead, and its server has not noticed when the client returns. The socket changes rooms meanwhile. */
  const vanish = (index) => [
    connect(index),
    { step: 'vanish', client: index },
    ...missedBy(index),
    ...random.several(0, 4, () => moveRooms(index)),
    connect(index),
  ];
  /** A client presents a session that was ended on purpose. It is a new one, since the in-memory adapter keeps any that it has restored. */
  const insist = (index) => {
    const [quit, fresh] = [{ step: 'quit', client: index }, connect(index)];
    const kick = { step: 'calls', server: fresh.server, calls: [{ call: 'disconnect', client: index }] };
    return [connect(index), quit, fresh, random.pick([quit, kick]), { ...connect(index), insists: true }];
  };
  const forge = (index) => [
    { step: 'drop', client: index },
    { ...connect(index), forgedOffset: 'no offset' },
  ];
  /** A killed server's sessions last longer than those in memory, so all of its clients return before any can expire. */
  const kill = (index) => [
    connect(index),
    moveRooms(index),
    { step: 'kill', client: index },
    ...missedBy(index),
    ...connectAll(),
    ...(hasRecovery ? absence(index, expire(false)) : []),
  ];
  const connectAll = () => clients.map((_, i) => connect(i));
  const step = () =>
    random.weighted(
      [hasRecovery && 3, () => absence(client())],
      [hasRecovery, () => forge(client())],
      [10, () => onServer(random.several(1, 8, call))],
      [2, () => onServer([bulk()])],
      [2, () => onServer([request()])],
      [1, () => onServer([{ call: 'useFetched', ...audience(), ...event(), rooms: rooms() }])],
      // A volatile event is dropped while a transport is busy, which one that polls may be at any time.
      [
        clients.every(({ transport }) => transport === 'websocket'),
        () => onServer([{ call: 'broadcast', ...audience(), ...event(), isVolatile: true }]),
      ],
      [2, () => onServer(farewell())],
      [3, () => ({ step: 'drop', client: client() })],
      [1, () => ({ step: 'quit', client: client() })],
      [6, () => connect(client())],
    );
  const outage = (index) => [connect(index), expire(true), ...absence(index)];
  const middle = random.several(15, 25, step);
  for (const story of isRedis ? [] : hasRecovery ? [kill, vanish, vanish, outage, insist] : [kill])
    middle.splice(random.below(middle.length), 0, story(client()));
  return { servers, options, clients, steps: [...connectAll(), ...middle.flat(), ...connectAll()] };
}
