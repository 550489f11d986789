// Three real nodes have a session timeout of 30 s, and clients of several listeners on each. Each node in turn pauses for 20 s, which must
// end nothing. Then one is killed, which must end its clients' sessions. Exits with 1 otherwise.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import amqp from 'amqplib';
import mqtt from 'mqtt';
import { Cleanup } from '../../dist/harness/cleanup.js';
import { launchCluster } from '../../dist/harness/cluster/launcher.js';
import { freePorts } from '../../dist/harness/free-ports.js';
import { untilReady } from '../../dist/harness/server-process.js';
import { RawStomp } from '../clients/activemq/raw-stomp.mjs';

const PAUSE_MS = 20_000;
/** By then a node that has resumed has told its clients what they have lost. */
const SETTLE_MS = 5000;
const LISTENERS = ['amqp', 'mqtt', 'stomp', 'metrics'];
const IDS = [1, 2, 3];

const cleanup = new Cleanup();
const ports = await freePorts(IDS.length * LISTENERS.length);
const addressOf = (id, listener) => `127.0.0.1:${ports[(id - 1) * LISTENERS.length + LISTENERS.indexOf(listener)]}`;
/** Everything that a client has lost, and each will that has arrived. */
const losses = [];
const received = new Set();

async function startClients(id) {
  const connection = await amqp.connect(`amqp://${addressOf(id, 'amqp')}`);
  connection.on('error', () => {}).on('close', () => losses.push(`AMQP connection ${id}`));
  const channel = (await connection.createConfirmChannel()).on('error', () => {});
  for (const queue of [`jobs-${id}`, `exclusive-${id}`]) {
    await channel.assertQueue(queue, { exclusive: queue.startsWith('exclusive') });
    // The messages stay unacknowledged, so a consumer that ended unseen would show as a redelivery.
    await channel.consume(queue, (message) => {
      if (message === null || message.fields.redelivered) losses.push(`consumer of ${queue}`);
      else received.add(`${queue} ${message.content}`);
    });
  }

  const will = { topic: 'wills', payload: `will ${id}`, qos: 1 };
  const options = { clientId: `device-${id}`, protocolVersion: 5, reconnectPeriod: 0, will };
  const device = await mqtt.connectAsync(`mqtt://${addressOf(id, 'mqtt')}`, options);
  device.on('error', () => {}).on('close', () => losses.push(`MQTT connection ${id}`));
  device.on('message', (topic, text) =>
    topic === 'wills' ? losses.push(`${text}`) : received.add(`device-${id} ${text}`),
  );
  await device.subscribeAsync(['wills', 'news'], { qos: 1 });

  const stomp = await RawStomp.open(addressOf(id, 'stomp'));
  await stomp.ask('SUBSCRIBE', { id: 1, destination: `/queue/stomp-${id}` });
  stomp.socket.on('close', () => losses.push(`STOMP connection ${id}`));
  stomp.socket.on('data', (frames) => {
    for (const [text] of frames.matchAll(/round \d/g)) received.add(`stomp-${id} ${text}`);
  });
  return { connection, channel, device, stomp };
}

/** Sends a message to every client, and waits until all have arrived. */
async function reachAll({ channel, device, stomp }, text) {
  const queues = IDS.flatMap((id) => [`jobs-${id}`, `exclusive-${id}`]);
  for (const queue of queues) channel.sendToQueue(queue, Buffer.from(text));
  for (const id of IDS) stomp.send('SEND', { destination: `/queue/stomp-${id}` }, text);
  await device.publishAsync('news', text, { qos: 1 });
  const all = [...queues, ...IDS.flatMap((id) => [`device-${id}`, `stomp-${id}`])];
  while (losses.length === 0 && !all.every((name) => received.has(`${name} ${text}`))) await sleep(100);
  assert.deepEqual(losses, []);
}

setTimeout(() => assert.fail(`not done after five minutes; received: ${[...received]}`), 300_000).unref();
try {
  const { nodes } = await launchCluster({
    folder: cleanup.folder(),
    cleanup,
    flags: ['--session-timeout-ms=30s', '--amqp-guest'],
    ownFlags: IDS.map((id) => LISTENERS.map((name) => `--${name}-listen=${addressOf(id, name)}`)),
  });
  await untilReady('the nodes', nodes, async () => {
    for (const id of IDS) assert((await fetch(`http://${addressOf(id, 'metrics')}/readyz`)).ok);
  });
  const clients = await Promise.all(IDS.map(startClients));
  await reachAll(clients[0], 'round 0');

  for (const [i, node] of nodes.entries()) {
    node.pause();
    // These are sent into the pause, through the paused node and through another.
    const reached = [i, (i + 1) % IDS.length].map((from, n) => reachAll(clients[from], `round ${3 * i + n + 1}`));
    await Promise.all([...reached, sleep(PAUSE_MS).then(() => node.resume())]);
    await sleep(SETTLE_MS);
    await reachAll(clients[i], `round ${3 * i + 3}`);
    console.log(`ok      node ${i + 1} has paused for ${PAUSE_MS} ms, and no client has lost anything`);
  }

  const will = once(clients[1].device, 'message');
  await nodes[0].kill();
  // The declaration must wait for the whole timeout, and not be refused before.
  await clients[1].channel.assertQueue('exclusive-1', { exclusive: true });
  assert.equal(`${(await will)[1]}`, 'will 1');
  console.log('ok      node 1 was killed: its will is published, and another client gets its exclusive queue');
} finally {
  await cleanup.finish();
}
