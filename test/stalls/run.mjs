// Freezes one of three real nodes. A client of each interface sends it a destructive request, gives up, and goes on elsewhere. Exits with
// 1 if the node undoes anything when it resumes.
//
//   node test/stalls/run.mjs [seconds ...]   default: 2 7 40
import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import amqp from 'amqplib';
import mqtt from 'mqtt';
import { freePorts } from '../../dist/harness/free-ports.js';
import { DeleteRecords, DeleteTopics } from '../../dist/src/brokers/kafka/protocol/apis/admin.js';
import { encodeRequest } from '../../dist/src/brokers/kafka/protocol/frames.js';
import { Admin, Producer } from '../../dist/src/main.js';
import { ROOT } from '../compatibility/release.mjs';

const LISTENERS = ['listen', 'kafka-listen', 'amqp-listen', 'mqtt-listen', 'http-listen'];
const PROGRAM = join(process.env.VARVE ?? ROOT, 'dist/src/cli/main.js');
const PATIENCE_MS = 700;
/** A node that has resumed has carried out what it held after this time. */
const SETTLE_MS = 6000;

const stalls = process.argv.length > 2 ? process.argv.slice(2).map(Number) : [2, 7, 40];
const folder = mkdtempSync(join(tmpdir(), 'varve-stalls-'));
const ports = await freePorts(3 * LISTENERS.length);
const portOf = (id, listener) => ports[(id - 1) * LISTENERS.length + LISTENERS.indexOf(listener)];
const addressOf = (id, listener = 'listen') => `127.0.0.1:${portOf(id, listener)}`;
const ignore = () => {};

const nodes = [1, 2, 3].map((id) => {
  const peers = [1, 2, 3].map((peer) => `${peer}@${addressOf(peer)}`);
  const flags = `--id ${id} --cluster-id stalls --peers ${peers} --format-if-missing --amqp-guest --http-allow-anonymous --enforce-acls off`;
  const listeners = LISTENERS.flatMap((listener) => [`--${listener}`, addressOf(id, listener)]);
  const args = [PROGRAM, 'node', ...flags.split(' '), ...listeners, '--data', join(folder, `${id}`)];
  return spawn(process.execPath, args, { stdio: 'ignore' });
});
process.on('exit', () => {
  for (const node of nodes) node.kill('SIGKILL');
  rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
});
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(130));
setTimeout(() => assert.fail('not done after ten minutes'), 600_000).unref();

async function untilReady() {
  for (const id of [1, 2, 3])
    while (!(await fetch(`http://${addressOf(id, 'http-listen')}/readyz`).catch(ignore))?.ok) await sleep(200);
}

async function sendAndLeave(port, bytes) {
  const socket = connect(port, '127.0.0.1').on('error', ignore);
  socket.write(bytes);
  await sleep(PATIENCE_MS);
  socket.destroy();
}

function httpRequest(method, path, fields = {}) {
  const body = JSON.stringify(fields);
  return `${method} ${path} HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: ${body.length}\r\n\r\n${body}`;
}

const kafkaRequest = (api, version, body) =>
  Buffer.concat(encodeRequest(api, { version, correlationId: 1, clientId: 'stalls' }, body));

/** Each trial prepares on a healthy cluster, and returns what it does during the freeze and what it expects afterwards. */
function trialsOf({ frozen, healthy, admin, producer }) {
  const toFrozen = (listener, bytes) => sendAndLeave(portOf(frozen, listener), bytes);
  const ruleOf = (name) => ({ who: `User:${name}`, may: 'consume', on: 'topic', name, isPrefix: false });
  const hasRule = async (name) => (await admin.describeAccess()).rules.some((rule) => rule.name === name);
  const readyIn = async (queue) =>
    (await (await fetch(`http://${addressOf(healthy, 'http-listen')}/v1/queue?queue=${queue}`)).json()).counts?.ready;
  const recreatedTopic = (abandon) => async (name) => {
    await admin.createTopic(name);
    return {
      abandon: () => abandon(name),
      goOn: () => admin.deleteTopic(name).then(() => admin.createTopic(name, { replicas: 1 })),
      holds: async () => (await admin.listTopics()).some((topic) => topic.name === name),
    };
  };
  const refilledQueue = (prepare) => async (name) => {
    await admin.createQueue(name);
    await admin.publishToQueue(name, { body: 'old' });
    return {
      abandon: await prepare(name),
      // A queue's change is never repeated by the client, and this one may meet the frozen node.
      goOn: () =>
        fetch(`http://${addressOf(healthy, 'http-listen')}/v1/queue/publish`, {
          method: 'POST',
          headers: { 'content-type': 'application/json' },
          body: JSON.stringify({ queue: name, body: { encoding: 'utf8', data: 'new' } }),
        }),
      holds: async () => (await readyIn(name)) >= 1,
    };
  };
  const onChannel = (act) =>
    refilledQueue(async (name) => {
      const connection = (await amqp.connect(`amqp://${addressOf(frozen, 'amqp-listen')}`)).on('error', ignore);
      const channel = (await connection.createChannel()).on('error', ignore);
      return async () => {
        act(channel, name).catch(ignore);
        await sleep(PATIENCE_MS);
        connection.connection.stream.destroy();
      };
    });

  return {
    async "Varve's client"(name) {
      const operator = new Admin({ brokers: [addressOf(frozen)], requestTimeoutMs: PATIENCE_MS });
      while (!(await operator.describeAccess().catch(ignore)));
      return {
        abandon: () => operator.changeAccess([{ type: 'add-rule', rule: ruleOf(name) }]).catch(ignore),
        goOn: () => admin.changeAccess([{ type: 'remove-rule', rule: ruleOf(name) }]),
        holds: () => operator.close().then(async () => !(await hasRule(name))),
      };
    },
    async 'the CLI'(name) {
      const brokers = [frozen, healthy].map((id) => addressOf(id)).join();
      const flags = `--who User:${name} --may consume --topics ${name} --broker ${brokers}`.split(' ');
      const acl = (verb) => promisify(execFile)(process.execPath, [PROGRAM, 'acl', verb, ...flags]);
      return {
        abandon: ignore,
        goOn: () => acl('add').then(() => acl('remove')),
        holds: async () => !(await hasRule(name)),
      };
    },
    'HTTP, a topic': recreatedTopic((topic) =>
      toFrozen('http-listen', httpRequest('POST', '/v1/topic/delete', { topic })),
    ),
    'HTTP, a queue': refilledQueue(
      (queue) => () => toFrozen('http-listen', httpRequest('POST', '/v1/queue/purge', { queue })),
    ),
    "RabbitMQ's HTTP API": refilledQueue(
      (queue) => () => toFrozen('http-listen', httpRequest('DELETE', `/api/queues/%2F/${queue}`)),
    ),
    'Kafka, a topic': recreatedTopic((name) =>
      toFrozen('kafka-listen', kafkaRequest(DeleteTopics, 5, { topicNames: [name] })),
    ),
    async 'Kafka, records'(name) {
      await admin.createTopic(name, { assignments: [[frozen]], offsets: 'dense' });
      await producer.send({ topic: name, value: 'kept' });
      const request = kafkaRequest(DeleteRecords, 2, {
        topics: [{ name, partitions: [{ partitionIndex: 0, offset: -1 }] }],
      });
      return {
        abandon: () => toFrozen('kafka-listen', request),
        goOn: ignore,
        holds: async () => (await admin.listOffsets(name, 0, 'earliest')).offset === 0,
      };
    },
    'AMQP, a purge': onChannel((channel, name) => channel.purgeQueue(name)),
    'AMQP, a deletion': onChannel((channel, name) => channel.deleteQueue(name)),
    async MQTT(clientId) {
      const session = { clientId, protocolVersion: 5, properties: { sessionExpiryInterval: 3600 }, reconnectPeriod: 0 };
      const open = (id, options) =>
        mqtt.connect(`mqtt://${addressOf(id, 'mqtt-listen')}`, { ...session, ...options }).on('error', ignore);
      const connected = async (options) => {
        for (;;) {
          const client = open(healthy, options);
          const isOpen = await new Promise((resolve) =>
            client.once('connect', () => resolve(true)).once('close', () => resolve(false)),
          );
          if (isOpen) return client;
        }
      };
      return {
        abandon: () =>
          new Promise((resolve) => open(frozen, { clean: true, connectTimeout: PATIENCE_MS }).once('close', resolve)),
        async goOn() {
          const device = await connected({ clean: true });
          await device.subscribeAsync(clientId, { qos: 1 });
          await device.endAsync();
        },
        async holds() {
          const sender = await connected({ clientId: `${clientId}-sender` });
          await sender.publishAsync(clientId, 'command', { qos: 1 });
          const device = open(healthy, { clean: false });
          const hasCommand = await Promise.race([once(device, 'message').then(() => true), sleep(20_000, false)]);
          await Promise.all([sender.endAsync(), device.endAsync()]);
          return hasCommand;
        },
      };
    },
  };
}

let failures = 0;
for (const seconds of stalls) {
  await untilReady();
  const anywhere = new Admin({ brokers: [addressOf(1)] });
  const { controller: healthy } = await anywhere.describeCluster();
  await anywhere.close();
  const frozen = (healthy % 3) + 1;
  const options = { brokers: [addressOf(healthy)], requestTimeoutMs: 60_000 };
  const [admin, producer] = [new Admin(options), new Producer(options)];
  const trials = [];
  for (const [what, prepare] of Object.entries(trialsOf({ frozen, healthy, admin, producer })))
    trials.push({ what, ...(await prepare(`stall-${seconds}-${trials.length}`)) });

  nodes[frozen - 1].kill('SIGSTOP');
  const stalled = sleep(1000 * seconds);
  await sleep(100);
  await Promise.all(trials.map(({ abandon }) => abandon()));
  const resumed = stalled.then(() => nodes[frozen - 1].kill('SIGCONT'));
  await Promise.all([resumed, ...trials.map(({ goOn }) => goOn())]);
  await sleep(SETTLE_MS);
  for (const { what, holds } of trials) {
    const isKept = await holds();
    if (!isKept) failures++;
    console.log(`${seconds} s, ${what}: ${isKept ? 'nothing was undone' : 'FAILED'}`);
  }
  await Promise.all([admin.close(), producer.close()]);
}
process.exit(failures === 0 ? 0 : 1);
