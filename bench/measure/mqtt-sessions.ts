/**
 * `npm run measure -- mqtt-sessions`: what idle MQTT sessions add to the anonymous memory of each node. They are spread over
 * the nodes, and each is connected and has a will and a subscription.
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
import { inParallel } from '../../src/concurrency/in-parallel.js';
import { integerArgument } from '../../src/input/argument.js';
import { startServer } from '../peers/server.js';

const MIB = 2 ** 20;
const LIMIT_BYTES_EACH = (150 * MIB) / 10_000;
const AT_ONCE = 200;
const IDLE_MS = 10_000;

const { count, nodes, clean } = script('measure mqtt-sessions', 'memory of idle MQTT sessions')
  .option('--count <n>', 'sessions', integerArgument(1, 16_000), 10_000)
  .option('--nodes <n>', 'size of the cluster', integerArgument(1, 5), 3)
  .option('--clean', 'sessions that end with their connection')
  .parse()
  .opts<{ count: number; nodes: number; clean?: true }>();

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
  const free = await freePorts(2 * nodes);
  const ports = free.slice(nodes);
  const peers = ports.map((_, i) => `${i + 1}@127.0.0.1:${free[i]}`);
  const servers = ports.map((port, i) => {
    const flags = `node --id ${i + 1} --cluster-id measure --data data --format-if-missing --peers ${peers}`;
    const addresses = `--listen 127.0.0.1:${free[i]} --mqtt-listen 127.0.0.1:${port}`;
    const args = [compiled('src/cli/main.js'), ...`${flags} ${addresses}`.split(' ')];
    return startServer({ name: `varve-${i + 1}`, command: process.execPath, args, folder: cleanup.folder() }, cleanup);
  });
  await Promise.all(servers.map((server) => server.logged('"ready"')));
  for (const port of ports) await openSession(port, `first-${port}`);
  const before = servers.map(({ pid }) => memoryBytes(pid!));
  await inParallel([...Array(count).keys()], AT_ONCE, (i) => openSession(ports[i % nodes]!, `device-${i}`));
  await delay(IDLE_MS);
  const added = servers.map(({ pid }, i) => memoryBytes(pid!) - before[i]!);
  console.log(`${count} sessions add ${added.map((bytes) => Math.round(bytes / MIB)).join(', ')} MiB`);
  if (Math.max(...added) > count * LIMIT_BYTES_EACH) process.exitCode = 1;
} finally {
  await cleanup.finish();
}
