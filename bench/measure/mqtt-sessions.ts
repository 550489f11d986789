/**
 * `npm run measure -- mqtt-sessions`: what idle MQTT sessions add to the anonymous memory of one node, which has all connections and
 * every replica. Each session is connected, and has a subscription and a will.
 */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import type { Packet } from 'mqtt-packet';
import { Cleanup } from '../../harness/cleanup.js';
import { freePorts } from '../../harness/free-ports.js';
import { compiled } from '../../harness/package-root.js';
import { memoryBytes } from '../../harness/process-cost.js';
import { script } from '../../harness/script.js';
import { decode, encode } from '../../src/brokers/mqtt/packets.js';
import { inParallel } from '../../src/in-parallel.js';
import { integerArgument } from '../../src/input/argument.js';
import { startServer } from '../peers/server.js';

const MIB = 2 ** 20;
const LIMIT_BYTES_EACH = (150 * MIB) / 10_000;
const AT_ONCE = 200;
/** V8 gives back the garbage of the connecting once the process has been idle for a while. */
const IDLE_MS = 30_000;

const { count, clean } = script('measure mqtt-sessions', 'memory of idle MQTT sessions')
  .option('--count <n>', 'sessions', integerArgument(1, 16_000), 10_000)
  .option('--clean', 'sessions that end with their connection')
  .parse()
  .opts<{ count: number; clean?: true }>();

async function openSession(port: number, clientId: string): Promise<void> {
  const socket = connect(port, '127.0.0.1');
  const ask = async (packet: Packet): Promise<Packet> => {
    socket.write(encode(packet, 4));
    return decode((await once(socket, 'data'))[0], 4);
  };
  const will = { topic: `devices/${clientId}/state`, payload: 'offline' };
  const connack = await ask({ cmd: 'connect', clientId, clean: clean === true, keepalive: 3600, will });
  assert.equal(connack.cmd === 'connack' && connack.returnCode, 0);
  const suback = await ask({
    cmd: 'subscribe',
    messageId: 1,
    subscriptions: [{ topic: `devices/${clientId}/commands`, qos: 1 }],
  });
  assert.deepEqual(suback.cmd === 'suback' && suback.granted, [1]);
  socket.unref();
}

const cleanup = new Cleanup();
try {
  const [own, port] = (await freePorts(2)) as [number, number];
  const flags = `node --id 1 --cluster-id measure --data data --format-if-missing --listen 127.0.0.1:${own} --mqtt-listen 127.0.0.1:${port}`;
  const args = [compiled('src/cli/main.js'), ...flags.split(' ')];
  const server = startServer({ name: 'varve', command: process.execPath, args, folder: cleanup.folder() }, cleanup);
  await server.logged('"ready"');
  await openSession(port, 'first');
  const before = memoryBytes(server.pid!, 'RssAnon');
  await inParallel([...Array(count).keys()], AT_ONCE, (i) => openSession(port, `device-${i}`));
  const atFirst = memoryBytes(server.pid!, 'RssAnon') - before;
  await delay(IDLE_MS);
  const added = memoryBytes(server.pid!, 'RssAnon') - before;
  console.log(
    `${count} sessions: ${Math.round(added / MIB)} MiB more than the ${Math.round(before / MIB)} MiB before (${Math.round(atFirst / MIB)} at first)`,
  );
  if (added > count * LIMIT_BYTES_EACH) process.exitCode = 1;
} finally {
  await cleanup.finish();
}
