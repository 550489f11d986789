/**
 * Pastes the benchmark's advice into a real producer, whose connection then breaks five times between a request and its response.
 * The topic takes batches of only 64 KiB, and the load ends with a burst that exceeds that.
 * Arguments: the client's name and, for Java, the command that starts a JVM with the client.
 */
import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import kafkajs from 'kafkajs';
import { CLIENT_DEFAULTS, clientSettings, withinLimit } from '../../../dist/bench/clients/client-settings.js';
import { KafkaClient } from '../../../dist/bench/remote/kafka-client.js';
import { encodeResponse, readRequestHeader } from '../../../dist/src/brokers/kafka/protocol/frames.js';
import { decodeBatch } from '../../../dist/src/record/decode.js';
import { batchSizeAt, compressionOf, readBatchHeader } from '../../../dist/src/record/record-batch.js';
import { pastedKafkajs } from './pasted-kafkajs.mjs';
import { decodeResponse, Metadata, Produce } from './requests/protocol.mjs';
import { Session } from './requests/session.mjs';
import { brokers, prefix, print } from './scenario.mjs';

const LIMIT_BYTES = 65_536;
const BREAKS = 5;
const RESPONSES_PER_BREAK = 8;
const BURST_RECORDS = 150;
const GAP_MS = 40;
const [client, ...jvm] = process.argv.slice(2, -2);
const nodes = brokers.map((one) => one.split(':')).map(([host, port]) => ({ host, port: Number(port) }));
const session = new Session(brokers, prefix, 'advice');

function onFrames(socket, take) {
  let buffer = Buffer.alloc(0);
  socket.on('data', (data) => {
    buffer = Buffer.concat([buffer, data]);
    while (!socket.destroyed && buffer.length >= 4 && buffer.length >= 4 + buffer.readInt32BE()) {
      const end = 4 + buffer.readInt32BE();
      take(buffer.subarray(0, end));
      buffer = buffer.subarray(end);
    }
  });
}

/** Starts a proxy for each node. Metadata names the proxies, so that the client cannot go around them. */
async function breakingLink() {
  const link = { breaks: 0, responses: 0 };
  const proxies = nodes.map((node) =>
    createServer({ noDelay: true }, (producer) => {
      const broker = connect({ ...node, noDelay: true });
      const cut = () => [producer.destroy(), broker.destroy()];
      for (const socket of [producer, broker]) socket.on('error', cut).on('close', cut);
      const requests = [];
      onFrames(producer, (frame) => {
        requests.push(readRequestHeader(frame).header);
        broker.write(frame);
      });
      onFrames(broker, (frame) => {
        const { key, version, correlationId } = requests.shift();
        if (key === Produce.key && link.breaks < BREAKS && ++link.responses % RESPONSES_PER_BREAK === 0) {
          link.breaks += 1;
          cut();
        } else if (key === Metadata.key) {
          const metadata = decodeResponse(Metadata, version, frame);
          for (const one of metadata.brokers)
            Object.assign(one, { host: '127.0.0.1', port: proxies[one.nodeId - 1].address().port });
          producer.write(Buffer.concat(encodeResponse(Metadata, version, correlationId, metadata)));
        } else producer.write(frame);
      });
    }).unref(),
  );
  await Promise.all(proxies.map((proxy) => once(proxy.listen(0, '127.0.0.1'), 'listening')));
  return Object.assign(link, { address: `127.0.0.1:${proxies[0].address().port}` });
}

/** A program that sends each line of its input, and exits with 0 only if all were acknowledged. */
function lineProducer(program, ...args) {
  const child = spawn(program, args, { stdio: ['pipe', 'ignore', 'inherit'] });
  const exited = once(child, 'exit').then(([code]) => {
    if (code !== 0) throw new Error(`${client} failed a send`);
  });
  return { send: (value) => child.stdin.write(`${value}\n`), close: () => child.stdin.end() && exited };
}

const PRODUCERS = {
  java: (address, topic, text) =>
    lineProducer(...jvm, 'LineProducer.java', topic, `bootstrap.servers=${address}\n${text}`),
  librdkafka: (address, topic, text) =>
    lineProducer('kcat', '-P', '-E', '-b', address, '-t', topic, ...text.split('\n').flatMap((line) => ['-X', line])),
  async kafkajs(address, topic, text) {
    const kafka = new kafkajs.Kafka({
      brokers: [address],
      logLevel: 0,
      connectionTimeout: 30_000,
      retry: { retries: 10 },
    });
    const { producer, send } = await pastedKafkajs(text, kafka, topic);
    const sends = [];
    return {
      send: (value) => sends.push(send([{ value }])),
      close: () => Promise.all(sends).then(() => producer.disconnect()),
    };
  },
};

async function follow(step, text) {
  const { name } = await session.topic(step, { configs: { 'max.message.bytes': `${LIMIT_BYTES}` } });
  const link = await breakingLink();
  const producer = await PRODUCERS[client](link.address, name, text);
  const unseen = new Set();
  const send = () => {
    const value = createHash('shake256', { outputLength: 1000 }).update(`${unseen.size}`).digest('hex');
    unseen.add(value);
    producer.send(value);
  };
  for (; link.breaks < BREAKS; await delay(GAP_MS)) send();
  for (let i = 0; i < BURST_RECORDS; i++) send();
  await producer.close();

  const reader = await KafkaClient.connect(nodes, {});
  const codecs = new Set();
  await reader.readBatches(name, 0, await reader.endOffset(name), (buffers) => {
    for (const buffer of buffers) {
      for (let at = 0; at < buffer.length; at += batchSizeAt(buffer, at)) {
        const { codec, isControl, recordCount } = readBatchHeader(buffer, at);
        if (isControl || recordCount === 0) continue;
        codecs.add(compressionOf(codec));
        for (const { value } of decodeBatch(buffer, at)) unseen.delete(`${value}`);
      }
    }
  });
  await reader.close();
  print(`${step} step`, `${unseen.size} acknowledged records lost, stored as`, [...codecs]);
}

const from = CLIENT_DEFAULTS[client] ?? CLIENT_DEFAULTS.varve;
const compressed = { ...from, compression: 'zstd' };
const lingering = { ...compressed, lingerMs: 100, batchBytes: withinLimit(262_144, LIMIT_BYTES) };
const load = { ratePerSecond: 1000 / GAP_MS, producers: 1, partitions: 1, valueBytes: 2000, maxRecordBytes: 2009 };
const { text, secondStep } = clientSettings(
  client,
  { ...load, isSticky: true, limitBytes: LIMIT_BYTES },
  { from, settings: compressed },
  { from: compressed, settings: lingering },
);
// KafkaJS's second step is code for the application to write. The others have a batch size of their own, which must survive.
if (client === 'kafkajs') await follow('first', text);
else await Promise.all([follow('first', `batch.size=60000\n${text}`), follow('second', `${text}\n${secondStep.text}`)]);
// After a broken connection, KafkaJS can leave a socket open.
process.exit();
