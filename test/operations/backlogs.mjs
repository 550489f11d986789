/**
 * Three processes with a small heap, and each kind of backlog: it grows until the memory alarm, all nodes are killed and restarted,
 * and consuming it must end the alarm and yield every confirmed message.
 *
 * On two cores, `delayed` takes about a quarter of an hour to fill, and longer to drain; `--limit` shortens it.
 */
import assert from 'node:assert/strict';
import { randomInt } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import amqp from 'amqplib';
import { Argument } from 'commander';
import mqtt from 'mqtt';
import { startServer } from '../../dist/bench/peers/server.js';
import { Cleanup } from '../../dist/harness/cleanup.js';
import { freePorts } from '../../dist/harness/free-ports.js';
import { compiled } from '../../dist/harness/package-root.js';
import { script } from '../../dist/harness/script.js';
import { integerArgument } from '../../dist/src/input/argument.js';

const STALL_MS = 120_000;
const times = (length, make) => Promise.all(Array.from({ length }, (_, i) => make(i)));

/** Every message goes through `amq.topic` to all `queues`. A delayed one waits in an exchange before that. */
const KINDS = {
  plain: { queues: 1 },
  delayed: { queues: 1, isDelayed: true },
  'fan-out': { queues: 200 },
  'offline-sessions': { queues: 200, isMqtt: true },
  unacknowledged: { queues: 20, isHeld: true },
};

const program = script('backlogs', 'fill three nodes until the memory alarm, restart them and drain them')
  .addArgument(new Argument('[kinds...]').choices(Object.keys(KINDS)))
  .option('--heap <MiB>', 'of each node', integerArgument(64), 256)
  .option('--limit <size>', 'a lower memory limit than the default, for a quick run')
  .option('--delay <seconds>', 'of delayed messages; it must outlast the filling', integerArgument(1), 1800)
  .parse();
const options = program.opts();
let progress = '';
setInterval(() => console.log(`  ${progress}`), 30_000).unref();

async function startNodes(cleanup) {
  const ports = await freePorts(12);
  const [own, amqps, mqtts, metrics] = [0, 3, 6, 9].map((at) =>
    ports.slice(at, at + 3).map((port) => `127.0.0.1:${port}`),
  );
  const servers = own.map((address, i) => {
    const flags = [
      `node --id ${i + 1} --cluster-id backlogs --data data --format-if-missing --listen ${address}`,
      `--peers ${own.map((each, at) => `${at + 1}@${each}`)} --metrics-listen ${metrics[i]}`,
      `--amqp-listen ${amqps[i]} --amqp-guest --mqtt-listen ${mqtts[i]}`,
      ...(options.limit ? [`--memory-limit-bytes ${options.limit}`] : []),
    ];
    const args = [`--max-old-space-size=${options.heap}`, compiled('src/cli/main.js'), ...flags.join(' ').split(' ')];
    return startServer({ name: `varve-${i + 1}`, command: process.execPath, args, folder: cleanup.folder() }, cleanup);
  });
  /** Fetches each node's readiness. Rejects if a node has died. */
  const health = () => times(3, async (i) => (await fetch(`http://${metrics[i]}/readyz`)).json());
  return {
    servers,
    whenReady: () =>
      until('all are ready', () =>
        health().then(
          (all) => all.every(({ ready }) => ready),
          () => false,
        ),
      ),
    alarms: async () =>
      (await health()).flatMap(({ warnings = [] }) => warnings.filter((text) => /^memory/.test(text))),
    async channel(i) {
      const connection = await amqp.connect(`amqp://${amqps[i % 3]}?heartbeat=0`);
      return connection.on('error', () => {}).createConfirmChannel();
    },
    session: (i) =>
      mqtt
        .connect(`mqtt://${mqtts[i % 3]}`, {
          clientId: `q${i}`,
          clean: false,
          keepalive: 0,
          reconnectOnConnackError: true,
        })
        .on('error', () => {}),
  };
}

async function until(what, condition, limitMs = STALL_MS) {
  for (const began = Date.now(); !(await condition()); await delay(250)) {
    assert(Date.now() - began < limitMs, `timed out waiting until ${what}`);
  }
}

/** @returns how many messages were confirmed when the publisher was blocked */
async function fill(nodes, { queues, isDelayed, isMqtt, isHeld }) {
  const [channel, holder] = await times(2, nodes.channel);
  await channel.assertExchange('later', 'x-delayed-message', { arguments: { 'x-delayed-type': 'fanout' } });
  await channel.bindExchange('amq.topic', 'later', '');
  await times(queues, async (i) => {
    if (isMqtt) {
      const session = nodes.session(i);
      await session.subscribeAsync('all', { qos: 1 });
      return session.endAsync();
    }
    await channel.bindQueue((await channel.assertQueue(`q${i}`)).queue, 'amq.topic', 'all');
    if (isHeld) await holder.consume(`q${i}`, () => {});
  });
  let isBlocked = false;
  channel.connection.on('blocked', (why) => (isBlocked = /low on memory \(/.test(why)));
  channel.connection.on('unblocked', () => (isBlocked = false));
  const dueAt = Date.now() + 1000 * options.delay;
  for (let confirmed = 0, burst = Math.max(options.limit ? 25 : 100, 1000 / queues); ; confirmed += burst) {
    for (let i = 0; i < burst; i++) {
      // Irregular sizes and times take the most memory, so the backlog is as short as it can be.
      const body = Buffer.alloc(randomInt(4, 200));
      body.writeUInt32BE(confirmed + i);
      const headers = isDelayed ? { 'x-delay': dueAt - Date.now() + randomInt(10_000) } : undefined;
      channel.publish(isDelayed ? 'later' : 'amq.topic', 'all', body, {
        persistent: true,
        expiration: randomInt(1e9, 3e11),
        headers,
      });
    }
    progress = `${confirmed * queues} messages stored`;
    const confirms = channel.waitForConfirms();
    while ((await Promise.race([confirms, delay(2000, 'late')])) === 'late') {
      if (isBlocked && (await nodes.alarms()).length === 3) return confirmed;
    }
    assert(!isDelayed || Date.now() < dueAt, 'the messages became due before the alarm: raise --delay');
  }
}

async function drain(nodes, { queues, isDelayed, isMqtt }, confirmed) {
  const channels = await times(3, nodes.channel);
  const sessions = [];
  /** Each channel's last delivery in this turn. One multiple acknowledgement saves the client most of its work. */
  const unacknowledged = new Map();
  const acknowledge = () => {
    for (const [channel, message] of unacknowledged) channel.ack(message, true);
    unacknowledged.clear();
  };
  let missing = queues * confirmed;
  await times(queues, async (i) => {
    const channel = channels[i % 3];
    const seen = new Uint8Array(confirmed);
    const receive = (body) => {
      if (seen[body.readUInt32BE()]++ === 0) missing--;
    };
    if (isMqtt) return void sessions.push(nodes.session(i).on('message', (_, body) => receive(body)));
    await channel.consume(`q${i}`, (message) => {
      receive(message.content);
      if (unacknowledged.size === 0) setImmediate(acknowledge);
      unacknowledged.set(channel, message);
    });
  });
  const limitMs = STALL_MS + (isDelayed ? 1000 * options.delay : 0);
  for (let before = missing; missing > 0; before = missing) {
    progress = `${missing} messages to consume`;
    await until(`the last ${missing} messages arrive`, async () => (await nodes.alarms()) && missing < before, limitMs);
    await delay(1000);
  }
  for (const session of sessions) session.end(true);
}

for (const name of program.args.length > 0 ? program.args : Object.keys(KINDS)) {
  const [kind, cleanup, began] = [KINDS[name], new Cleanup(), Date.now()];
  const say = (text) => console.log(`${name}, ${Math.round((Date.now() - began) / 1000)} s: ${text}`);
  try {
    const nodes = await startNodes(cleanup);
    await nodes.whenReady();
    const confirmed = await fill(nodes, kind);
    assert(confirmed > 0, 'the alarm came before any message: raise the limit');
    say(`blocked at ${confirmed * kind.queues} messages; ${(await nodes.alarms())[0]}`);
    await Promise.all(nodes.servers.map((server) => server.kill()));
    for (const server of nodes.servers) server.start();
    await nodes.whenReady();
    // A node reports shards that are still replaying only when its first probe has gone unanswered for 5 s.
    await delay(6000);
    await nodes.whenReady();
    say(`restarted; ${(await nodes.alarms())[0] ?? 'below the alarm'}`);
    await drain(nodes, kind, confirmed);
    await until('the alarm ends', async () => (await nodes.alarms()).length === 0);
    say('all consumed, and the alarm has ended');
  } finally {
    await cleanup.finish();
  }
}
