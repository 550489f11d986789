/** Generated MQTT programs, and the Mosquitto broker that they are compared with. */
import { writeFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { condaPackage, install } from '../../../dist/bench/peers/install.js';
import { startServer } from '../../../dist/bench/peers/server.js';
import { freePorts } from '../../../dist/harness/free-ports.js';
import { pickWeighted } from '../programs/execution.mjs';
import { restartable } from '../programs/varve.mjs';
import differences, { LONE_TOPIC } from './differences.mjs';
import { ProgramSession } from './program-session.mjs';

const MOSQUITTO = condaPackage('mosquitto', '2.0.20', 'mosquitto');
const TOPICS = ['a', 'a/x', 'a/y', 'b/x', 'b/x/y'];
const FILTERS = [...TOPICS, '#', 'a/#', 'a/+', '+/x', 'b/#'];

/** Three clients, each of which keeps its protocol version. Topics and client ids get the program's name as a prefix. */
function generate(random, hasKill) {
  const pick = (...items) => random.pick(items);
  const clients = [0, 1, 2].map((client) => ({ client, version: pick(4, 5), filters: [], isConnected: false }));
  let published = 0;
  const message = () => ({
    topic: pick(...TOPICS),
    payload: `m${++published}`,
    qos: pick(0, 1, 1),
    retain: random.chance(0.2),
  });

  /** If the client is connected, this takes its session over. */
  function connect(state, isClean = random.chance(0.2)) {
    state.isConnected = true;
    const { client, version } = state;
    const isKept = version === 4 ? !isClean : random.chance(0.85);
    return {
      op: 'connect',
      client,
      version,
      isClean,
      isKept,
      acknowledges: random.chance(0.6),
      will: random.chance(0.3) ? message() : undefined,
    };
  }
  function subscribe({ client, version, filters }) {
    filters.push(pick(...FILTERS));
    const options = version === 5 && { nl: random.chance(0.2), rap: random.chance(0.3), rh: pick(0, 0, 1, 2) };
    return { op: 'subscribe', client, topic: filters.at(-1), qos: pick(0, 1, 1), ...options };
  }
  function leave(state) {
    state.isConnected = false;
    return { op: pick('disconnect', 'drop'), client: state.client };
  }
  function next() {
    const state = random.pick(clients);
    const { client, filters } = state;
    if (!state.isConnected) return connect(state);
    return pickWeighted(random, [
      [10, () => ({ op: 'publish', client, ...message() })],
      [0.5, () => ({ op: 'publish', client, ...message(), payload: '', retain: true })],
      [4, () => subscribe(state)],
      [filters.length > 0, () => ({ op: 'unsubscribe', client, topic: random.pick(filters) })],
      [2, () => ({ op: 'acknowledge', client })],
      [3, () => leave(state)],
      [1, () => connect(state)],
    ]);
  }
  /** A client gets a retained message whose topic has no other message, and does not acknowledge it. */
  function holdRetained(state) {
    const { client } = state;
    return [
      { ...connect(state, false), acknowledges: false },
      { op: 'publish', client, ...message(), topic: LONE_TOPIC, qos: 1, retain: true },
      { op: 'subscribe', client, topic: LONE_TOPIC, qos: 1 },
    ];
  }
  const some = (count) => Array.from({ length: count }, next);

  const steps = [...clients.map((state) => connect(state)), ...clients.slice(1).map(subscribe), ...some(30)];
  if (hasKill) {
    steps.push(...holdRetained(random.pick(clients)), { op: 'kill', isHurried: true });
    steps.push(...clients.map((state) => connect(state, false)), ...some(10));
  }
  return [...steps, ...clients.map((state) => connect(state, false))];
}

export default {
  generate,
  differences,
  listener: 'mqtt',
  connect:
    ({ addresses }) =>
    (name) =>
      new ProgramSession(addresses, name),

  async startReference({ folder, cleanup, say }) {
    const [port] = await freePorts(1);
    const settings = [
      ...[`listener ${port} 127.0.0.1`, 'allow_anonymous true', `user ${userInfo().username}`, 'set_tcp_nodelay true'],
      ...['persistence true', `persistence_location ${folder}/`, 'autosave_interval 1', 'max_inflight_messages 0'],
      'queue_qos0_messages true',
    ];
    writeFileSync(join(folder, 'mosquitto.conf'), `${settings.join('\n')}\n`);
    const command = join(install(MOSQUITTO, say), 'sbin', 'mosquitto');
    const server = startServer({ name: 'mosquitto', command, args: ['-c', 'mosquitto.conf'], folder }, cleanup);
    return restartable(server, `127.0.0.1:${port}`);
  },
};
