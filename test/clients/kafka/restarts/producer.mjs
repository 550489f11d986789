/**
 * Sends numbered records until it is stopped, and prints the number of each acknowledged one. Every call spans all partitions.
 * Arguments: the client, the bootstrap servers, the topic, and the folder in which @platformatic/kafka is installed.
 */
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import kafkajs from 'kafkajs';
import { clientSettings } from '../../../../dist/bench/clients/client-settings.js';
import { pastedKafkajs } from '../pasted-kafkajs.mjs';

const RECORDS_PER_CALL = 20;
const CALLS_AT_ONCE = 2;
const PAUSE_MS = 200;
const [client, servers, topic, folder] = process.argv.slice(2);
const kafka = new kafkajs.Kafka({ brokers: servers.split(','), logLevel: kafkajs.logLevel.NOTHING });

/** The producer of the manual's first program. @param more further options */
function manualProducer(more) {
  const { Producer, stringSerializers } = createRequire(join(folder, '/'))('@platformatic/kafka');
  const page = readFileSync(new URL('../../../../docs/reference/kafka.md', import.meta.url), 'utf8');
  const [, cluster, options] = /^const cluster = (.*);\nconst producer = new Producer\((.*)\);/m.exec(page);
  const documented = new Function('stringSerializers', `const cluster = ${cluster}; return ${options};`)(
    stringSerializers,
  );
  const producer = new Producer({ ...documented, ...more, bootstrapBrokers: servers.split(',') });
  return (messages) => producer.send({ messages: messages.map((message) => ({ ...message, topic })) });
}

/** Each returns a function that sends messages. */
const CLIENTS = {
  manual: () => manualProducer({}),
  idempotent: () => manualProducer({ idempotent: true }),
  printed: async () => (await pastedKafkajs(clientSettings('kafkajs', {}).text, kafka, topic)).send,
  async defaults() {
    const producer = kafka.producer();
    await producer.connect();
    return (messages) => producer.send({ topic, messages });
  },
};

/** @platformatic/kafka wraps the errors of its attempts. */
const reasonOf = ({ message, errors }) => (errors?.length ? reasonOf(errors.at(-1)) : message);

const send = await CLIENTS[client]();
let next = 0;

async function keepSending() {
  for (; ; await sleep(PAUSE_MS)) {
    const numbers = Array.from({ length: RECORDS_PER_CALL }, () => `${next++}`);
    await send(numbers.map((number) => ({ key: number, value: number }))).then(
      () => console.log(numbers.join('\n')),
      (error) => console.log(`rejected: ${reasonOf(error)}`),
    );
  }
}

await Promise.all(Array.from({ length: CALLS_AT_ONCE }, keepSending));
