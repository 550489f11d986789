/**
 * amqplib and MQTT.js meet one node of Varve, of RabbitMQ or of Mosquitto, without Nagle's delay. The other two keep these messages in
 * memory. Varve fsyncs all but those of QoS 0, and the rows where it does have a †.
 */
import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import { join } from 'node:path';
import { connect } from 'amqplib';
import { connectAsync, type MqttClient } from 'mqtt';
import { freePorts } from '../../../harness/free-ports.js';
import { findProgram } from '../../../harness/programs.js';
import { say } from '../../machine/workspace.js';
import { rabbitmq, startRabbitMq } from '../../peers/rabbitmq.js';
import { startServer } from '../../peers/server.js';
import { startNode } from '../adapters/backends.js';
import { PEERS } from './peers.js';
import { Arrivals, type Row, type Side, type Sides, type Stage } from './rounds.js';

const BODY = randomBytes(100);
const BURST = 500;

async function transientMessage(url: string, { atEnd }: Stage): Promise<Side> {
  const openChannel = async () => {
    const connection = await connect(url, { noDelay: true });
    atEnd(() => connection.close());
    return connection.createChannel();
  };
  const publisher = await openChannel();
  const consumer = await openChannel();
  const messages = new Arrivals();
  const { queue } = await consumer.assertQueue('transient', { exclusive: true, durable: false });
  await consumer.consume(queue, messages.add, { noAck: true });
  return { run: () => Promise.all([messages.expect(1), publisher.sendToQueue(queue, BODY)]) };
}

async function startAmqp(stage: Stage): Promise<Sides> {
  const [port] = await freePorts(1);
  await startNode(stage.cleanup, ['--amqp-listen', `127.0.0.1:${port}`, '--amqp-guest']);
  const { address } = await startRabbitMq(rabbitmq.find()!, { ...stage, say }, 1);
  return {
    varve: await transientMessage(`amqp://guest:guest@127.0.0.1:${port}`, stage),
    peer: await transientMessage(address, stage),
  };
}

async function connectMqtt(port: number): Promise<MqttClient> {
  const client = await connectAsync(`mqtt://127.0.0.1:${port}`, { reconnectPeriod: 0 });
  (client.stream as Socket).setNoDelay();
  return client;
}

function besideMosquitto(side: (port: number, stage: Stage) => Promise<Side>): Row['start'] {
  return async (stage) => {
    const { folder, cleanup } = stage;
    const [own, other] = (await freePorts(2)) as [number, number];
    await startNode(cleanup, ['--mqtt-listen', `127.0.0.1:${own}`]);
    const settings = `listener ${other} 127.0.0.1
allow_anonymous true
max_queued_messages 0
set_tcp_nodelay true
connection_messages false
`;
    const file = join(folder, 'mosquitto.conf');
    writeFileSync(file, settings);
    const command = findProgram('mosquitto')!;
    const server = startServer({ name: 'mosquitto', command, args: ['-c', file], folder }, cleanup);
    await server.logged(' running');
    return { varve: await side(own, stage), peer: await side(other, stage) };
  };
}

function mqttMessages(qos: 0 | 1, count: number): Row['start'] {
  return besideMosquitto(async (port, { atEnd }) => {
    const publisher = await connectMqtt(port);
    const subscriber = await connectMqtt(port);
    atEnd(() => Promise.all([publisher.endAsync(), subscriber.endAsync()]));
    const messages = new Arrivals();
    await subscriber.on('message', messages.add).subscribeAsync('readings', { qos });
    const publish = () => publisher.publishAsync('readings', BODY, { qos });
    return { run: () => Promise.all([messages.expect(count), ...Array.from({ length: count }, publish)]) };
  });
}

async function mqttVisit(port: number): Promise<Side> {
  let devices = 0;
  return {
    async run() {
      const client = await connectMqtt(port);
      await client.subscribeAsync(`devices/${devices++}`, { qos: 1 });
      await client.endAsync();
    },
  };
}

export const BROKER_ROWS: readonly Row[] = [
  { name: 'amqp', operation: 'One transient AMQP message†', peer: PEERS.rabbitmq, target: 3.7, start: startAmqp },
  {
    name: 'mqtt',
    operation: 'One MQTT message of QoS 1†',
    peer: PEERS.mosquitto,
    target: 7.3,
    start: mqttMessages(1, 1),
  },
  {
    name: 'mqtt-connect',
    operation: 'MQTT: connect, subscribe and leave†',
    peer: PEERS.mosquitto,
    target: 5,
    start: besideMosquitto(mqttVisit),
  },
  {
    name: 'mqtt-burst',
    operation: 'MQTT: a burst of 500 messages of QoS 0',
    peer: PEERS.mosquitto,
    target: 1.2,
    start: mqttMessages(0, BURST),
  },
];
