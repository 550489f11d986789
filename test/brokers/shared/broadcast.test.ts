/**
 * One large message goes to many subscribers of each protocol. A tenth of them never read it, and a tenth read slowly.
 * `BROADCAST_SUBSCRIBERS=1000 BROADCAST_MIB=10` is the full size. With these variables the node has its own process,
 * so that all of its memory can be measured. Otherwise the test counts the distinct bytes that the node gives to its sockets.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync } from 'node:fs';
import { connect, Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import amqplib from 'amqplib';
import { beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import { WebSocket } from 'ws';
import { CreateTopics } from '../../../src/brokers/kafka/protocol/apis/admin.js';
import { Fetch } from '../../../src/brokers/kafka/protocol/apis/data.js';
import { listenHttp } from '../../../src/http/main.js';
import { BatchBuilder } from '../../../src/main.js';
import { Engine } from '../../../src/queue/engine/engine.js';
import { RawMqtt } from '../../clients/mqtt/raw-mqtt.mjs';
import { TestCluster, until } from '../../cluster/harness.js';
import { removeDirectory } from '../../temporary-directory.js';
import { OpenWireClient, topic } from '../activemq/openwire-client.js';
import { RawClient } from '../kafka/support/client.js';
import { produce } from '../kafka/support/records.js';
import { requireAddon } from '../../requirements.js';
import { ALL_MACHINES, DIALECTS } from './raw-clients.js';

const MIB = 2 ** 20;
const SUBSCRIBERS = Number(process.env['BROADCAST_SUBSCRIBERS'] ?? 10);
const BODY = Buffer.alloc(Number(process.env['BROADCAST_MIB'] ?? 1) * MIB, 'varve');
const MAX_RECORD_BYTES = 1_000_000;
const STOMP_CONNECT = 'CONNECT\naccept-version:1.2\n\n\0';
let pid = process.pid;
let ports: Record<string, number> = {};

beforeAll(() => (process.env['BROADCAST_SUBSCRIBERS'] === undefined ? startHere() : startProcess()));

async function startHere() {
  const options = {
    topics: [],
    queueShards: 1,
    heartbeatMs: 1000,
    electionMs: 5000,
    store: { journalFileBytes: 4 * MIB },
  };
  const cluster = await TestCluster.start(1, { machines: ALL_MACHINES, ...options });
  const [node] = cluster.nodes;
  for (const name of ['mqtt', 'amqp', 'stomp', 'openwire', 'kafka'])
    ports[`${name}Port`] = (await DIALECTS[name].listen(node, {})).port;
  // The budget has room for one response with messages.
  const http = await listenHttp(node, { maxTotalBytes: 32 * MIB });
  ports.httpPort = http.port;
  return () => Promise.resolve(http.close()).then(() => cluster.close());
}

async function startProcess() {
  const folder = mkdtempSync(`${tmpdir()}/varve-`);
  const listen = ['', 'mqtt-', 'amqp-', 'stomp-', 'openwire-', 'http-', 'kafka-'].map(
    (name) => `--${name}listen=127.0.0.1:0`,
  );
  const flags = ['--id=1', '--cluster-id=c', `--data=${folder}/n`, '--format-if-missing', '--amqp-allow-anonymous'];
  const command = ['--max-old-space-size=384', 'dist/src/cli/main.js', 'node', ...flags, ...listen];
  const node = spawn(process.execPath, command, { stdio: ['ignore', 'pipe', 'ignore'] });
  pid = node.pid;
  ports = JSON.parse((await once(node.stdout, 'data'))[0]);
  return async () => {
    if (node.kill('SIGKILL')) await once(node, 'exit');
    removeDirectory(folder);
  };
}

function owned(socket: Socket): Socket {
  onTestFinished(() => void socket.destroy());
  return socket.on('error', () => {});
}

async function amqpChannel() {
  const connection = await amqplib.connect(`amqp://127.0.0.1:${ports.amqpPort}?frameMax=8192&heartbeat=0`, {
    noDelay: true,
  });
  connection.on('error', () => {});
  return { channel: await connection.createConfirmChannel(), socket: owned(connection.connection.stream) };
}

async function amqpPublish(exchange: string, key: string, body = BODY): Promise<void> {
  const { channel } = await amqpChannel();
  channel.publish(exchange, key, body);
  await channel.waitForConfirms();
}

async function mqttClient(): Promise<RawMqtt> {
  const client = await RawMqtt.open(`127.0.0.1:${ports.mqttPort}`);
  owned(client.socket);
  return client;
}

let kafkaTopic: Promise<unknown> | undefined;

async function kafkaClient(name: string): Promise<RawClient> {
  const client = await RawClient.connect(ports.kafkaPort);
  owned(client.socket);
  const topics = [{ name, numPartitions: 1, replicationFactor: 1 }];
  kafkaTopic ??= client.send(CreateTopics, 5, { topics, timeoutMs: 60_000 });
  await kafkaTopic;
  return client;
}

const mqtt = (qos: number) => ({
  listener: 'mqtt',
  async subscribe(name: string) {
    const client = await mqttClient();
    await client.subscribe(name, { qos });
    return client.socket;
  },
  publish: async (name: string) => (await mqttClient()).publish(name, BODY),
});
const stompFrames = (name: string) => [STOMP_CONNECT, `SUBSCRIBE\nid:1\ndestination:/topic/${name}\nreceipt:1\n\n\0`];
const publishText = (name: string) =>
  owned(connect(ports.stompPort, '127.0.0.1')).write(`${STOMP_CONNECT}SEND\ndestination:/topic/${name}\n\n${BODY}\0`);

const PROTOCOLS = {
  'mqtt-qos1': mqtt(1),
  'mqtt-qos0': mqtt(0),
  'amqp-queues': {
    listener: 'amqp',
    async subscribe(name: string) {
      const { channel, socket } = await amqpChannel();
      const { queue } = await channel.assertQueue('', { exclusive: true });
      await channel.bindQueue(queue, 'amq.direct', name);
      await channel.consume(queue, () => {});
      return socket;
    },
    publish: (name: string) => amqpPublish('amq.direct', name),
  },
  'amqp-stream': {
    listener: 'amqp',
    async subscribe(name: string) {
      const { channel, socket } = await amqpChannel();
      await channel.assertQueue(name, { arguments: { 'x-queue-type': 'stream' } });
      await channel.prefetch(100);
      await channel.consume(name, () => {});
      return socket;
    },
    async publish(name: string) {
      for (let at = 0; at < BODY.length; at += MAX_RECORD_BYTES)
        await amqpPublish('', name, BODY.subarray(at, at + MAX_RECORD_BYTES));
    },
  },
  kafka: {
    listener: 'kafka',
    async subscribe(name: string) {
      const client = await kafkaClient(name);
      // Each fetch waits for one record.
      for (let fetchOffset = 0; fetchOffset * MAX_RECORD_BYTES < BODY.length; fetchOffset++) {
        const topics = [{ topic: name, partitions: [{ partition: 0, fetchOffset, partitionMaxBytes: 1 }] }];
        client.sendOnly(Fetch, 12, { maxWaitMs: 600_000, minBytes: 1, topics });
      }
      return client.socket;
    },
    async publish(name: string) {
      const client = await kafkaClient(name);
      for (let at = 0; at < BODY.length; at += MAX_RECORD_BYTES) {
        const builder = new BatchBuilder();
        builder.append(Date.now(), null, BODY.subarray(at, at + MAX_RECORD_BYTES));
        expect((await produce(client, name, builder.finish())).errorCode).toBe(0);
      }
    },
  },
  stomp: {
    listener: 'stomp',
    async subscribe(name: string) {
      const socket = owned(connect(ports.stompPort, '127.0.0.1'));
      for (const frame of stompFrames(name)) await Promise.all([once(socket, 'data'), socket.write(frame)]);
      return socket;
    },
    publish: publishText,
  },
  websocket: {
    listener: 'stomp',
    async subscribe(name: string) {
      const client = new WebSocket(`ws://127.0.0.1:${ports.stompPort}`).on('error', () => {});
      await once(client, 'open');
      for (const frame of stompFrames(name)) await Promise.all([once(client, 'message'), client.send(frame)]);
      return owned(client._socket);
    },
    publish: publishText,
  },
  openwire: {
    listener: 'openwire',
    async subscribe(name: string) {
      const client = await OpenWireClient.connect(ports.openwirePort);
      await client.consume(topic(name));
      return client.socket;
    },
    publish: publishText,
  },
};

/** Reads until the body's size has arrived or the socket closes, and resolves with the bytes read. */
function read(socket: Socket, isSlow: boolean): Promise<number> {
  let bytes = 0;
  return new Promise((resolve) => {
    socket.once('close', () => resolve(bytes));
    socket.on('data', ({ length }) => {
      bytes += length;
      if (bytes >= BODY.length) resolve(bytes);
      if (isSlow) setTimeout(() => socket.resume(), BODY.length / 100_000, socket.pause());
    });
    socket.resume();
  });
}

/** Checks the peak anonymous memory of the node's own process while `work` runs. */
async function expectWithinMemory(work: Promise<unknown>, annotate): Promise<void> {
  if (pid === process.pid) return void (await work);
  const usedMiB = () => Number(/RssAnon:\s+(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'))[1]) >> 10;
  let peak = 0;
  do peak = Math.max(peak, usedMiB());
  while (await Promise.race([work.then(() => false), sleep(20, true)]));
  await annotate(`${peak} MiB`);
  expect(peak).toBeLessThan(768);
}

/** @returns a function that gives the memory behind all writes of a listener in this process. Views of the same bytes count once. */
function watchWrites(port: number): () => number {
  const { write } = Socket.prototype;
  const ranges = new Map<ArrayBufferLike, [from: number, to: number][]>();
  const spy = vi.spyOn(Socket.prototype, 'write').mockImplementation(function (chunk, ...rest) {
    if (this.localPort === port) {
      const { buffer, byteOffset, length } = typeof chunk === 'string' ? Buffer.from(chunk, 'latin1') : chunk;
      if (!ranges.has(buffer)) ranges.set(buffer, []);
      ranges.get(buffer).push([byteOffset, byteOffset + length]);
    }
    return write.call(this, chunk, ...rest);
  });
  onTestFinished(() => spy.mockRestore());
  return () => {
    let bytes = 0;
    for (const views of ranges.values()) {
      let end = 0;
      for (const [from, to] of views.sort(([a], [b]) => a - b)) {
        bytes += Math.max(0, to - Math.max(from, end));
        end = Math.max(end, to);
      }
    }
    return bytes;
  };
}

test.for(Object.keys(PROTOCOLS))('%s: subscribers share one copy of a message', async (name, { annotate }) => {
  // Fetches share the mapped segment. The portable backend reads a copy for each.
  if (name === 'kafka') requireAddon();
  const { listener, subscribe, publish } = PROTOCOLS[name];
  const sockets: Socket[] = [];
  while (sockets.length < SUBSCRIBERS)
    sockets.push(...(await Promise.all(Array.from({ length: 10 }, () => subscribe(name)))));
  for (const socket of sockets) socket.removeAllListeners('data').removeAllListeners('readable');
  await sleep(0);
  const reading = Promise.all(
    sockets.flatMap((socket, i) => (socket.pause() && i % 10 === 0 ? [] : read(socket, i % 10 === 1))),
  );
  const writtenBytes = pid === process.pid ? watchWrites(ports[`${listener}Port`]) : undefined;
  await expectWithinMemory(Promise.all([publish(name), reading]), annotate);
  expect((await reading).filter((bytes) => bytes < BODY.length)).toEqual([]);
  if (writtenBytes !== undefined) {
    expect(writtenBytes()).toBeGreaterThanOrEqual(BODY.length);
    expect(writtenBytes()).toBeLessThan((SUBSCRIBERS / 2) * BODY.length);
  }
  const metrics = await (await fetch(`http://127.0.0.1:${ports.httpPort}/metrics`)).text();
  const charged = Number(new RegExp(`^varve_listener_peak_bytes{.*"${listener}".*} (.+)`, 'm').exec(metrics)[1]);
  expect(charged).toBeLessThan((SUBSCRIBERS / 2) * BODY.length);
});

test('http: clients that request a message and do not read it do not block other requests', async ({ annotate }) => {
  await (await amqpChannel()).channel.assertQueue('http');
  for (let i = 0; i < 3; i++) await amqpPublish('', 'http');
  const get = (path: string) => fetch(`http://127.0.0.1:${ports.httpPort}${path}`).then((response) => response.json());
  const body = JSON.stringify({ count: 1, ackmode: 'ack_requeue_true', encoding: 'base64' });
  const head = `Host: 127.0.0.1\r\nContent-Type: application/json\r\nContent-Length: ${body.length}`;
  const ask = async (): Promise<void> => {
    for (let i = 0; i < SUBSCRIBERS; i++) {
      owned(connect(ports.httpPort, '127.0.0.1'))
        .pause()
        .write(`POST /api/queues/%2F/http/get HTTP/1.1\r\n${head}\r\n\r\n${body}`.repeat(2));
      if (i % 10 === 9) expect(await get('/api/queues/%2F/http')).toMatchObject({ name: 'http' });
    }
  };
  if (pid !== process.pid) return expectWithinMemory(ask(), annotate);
  // The sockets' buffers would take a small response whole, so the responses stall in the engine instead.
  let resume: (nothing: undefined) => void;
  const begun = vi.spyOn(Engine.prototype, 'get').mockReturnValue(new Promise((resolve) => (resume = resolve)));
  onTestFinished(() => {
    begun.mockRestore();
    resume(undefined);
  });
  await ask();
  await until('a response has begun', () => begun.mock.calls.length > 0);
  expect(await get('/api/queues/%2F/http')).toMatchObject({ name: 'http' });
  expect(begun).toHaveBeenCalledOnce();
});
