/**
 * Sends numbered records until its input ends, and prints the number of each acknowledged one. Every call spans all partitions.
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
const PAUSE_MS = 50;
const [client, servers, topic, folder] = process.argv.slice(2);
const kafka = new kafkajs.Kafka({ brokers: servers.split(','), logLevel: kafkajs.logLevel.NOTHING });

/** Each returns a function that sends messages. */
const CLIENTS = {
  manual() {
    const { Producer, stringSerializers } = createRequire(join(folder, '/'))('@platformatic/kafka');
    const page = readFileSync(new URL('../../../../docs/reference/kafka.md', import.meta.url), 'utf8');
    const [lines] = /^const cluster = .*\nconst producer = .*$/m.exec(page);
    const setUp = lines.replace("['127.0.0.1:9092']", JSON.stringify(servers.split(',')));
    const producer = new Function('Producer', 'stringSerializers', `${setUp}\nreturn producer;`)(
      Producer,
      stringSerializers,
    );
    return (messages) => producer.send({ messages: messages.map((message) => ({ ...message, topic })) });
  },
  printed: async () => (await pastedKafkajs(clientSettings('kafkajs', {}).text, kafka, topic)).send,
  async defaults() {
    const producer = kafka.producer();
    await producer.connect();
    return (messages) => producer.send({ topic, messages });
  },
};

const send = await CLIENTS[client]();
let next = 0;
process.stdin.resume();

async function keepSending() {
  for (; !process.stdin.readableEnded; await sleep(PAUSE_MS)) {
    const numbers = Array.from({ length: RECORDS_PER_CALL }, () => `${next++}`);
    await send(numbers.map((number) => ({ key: number, value: number }))).then(
      () => console.log(numbers.join('\n')),
      (error) => console.log(`rejected: ${error.message}`),
    );
  }
}

await Promise.all(Array.from({ length: CALLS_AT_ONCE }, keepSending));
process.stdout.write('', () => process.exit());
