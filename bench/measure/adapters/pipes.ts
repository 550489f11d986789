/** Pairs of hosts in this process, joined by Varve or by Redis. Messages enter the first host, and reach a client of the second. */
import { once } from 'node:events';
import { createServer as createHttpServer } from 'node:http';
import { createRequire } from 'node:module';
import { type AddressInfo, createServer, type Server as Listener, type Socket } from 'node:net';
import { Aedes } from 'aedes';
import { connectAsync, type MqttClient } from 'mqtt';
import { Server } from 'socket.io';
import { io } from 'socket.io-client';
import { createEmitter, createPersistence } from '../../../src/exports/aedes.js';
import { createAdapter } from '../../../src/exports/socket-io.js';

const HOST = '127.0.0.1';
const PAYLOAD = 'x'.repeat(100);

export class Pipe {
  readonly name: string;
  readonly #send: () => void;
  #missing = 0;
  #onArrived = (): void => {};

  constructor(name: string, send: () => void) {
    this.name = name;
    this.#send = send;
  }

  /** Sends the messages in one turn, and resolves when all have arrived. */
  pass(count: number): Promise<void> {
    return new Promise((resolve) => {
      this.#missing = count;
      this.#onArrived = resolve;
      for (let i = 0; i < count; i++) this.#send();
    });
  }

  readonly receive = (): void => {
    if (--this.#missing === 0) this.#onArrived();
  };
}

/** For each load, a function that opens its pipes, Varve's first. */
export function pipesOf(brokers: string[], port: number, packages: string): Record<string, () => Promise<Pipe>[]> {
  const require = createRequire(packages);
  const address = { host: HOST, port, enableAutoPipelining: true };
  const clients = Object.entries({
    ioredis: async () => new (require('ioredis'))(address),
    'node-redis': () =>
      require('redis')
        .createClient({ url: `redis://${HOST}:${port}` })
        .connect(),
  });
  const recovering = { connectionStateRecovery: {} };
  const mqtt = (qos: 0 | 1): Promise<Pipe>[] => [
    aedesPipe('Varve', qos, () => ({
      mq: createEmitter({ brokers, topic: `messages-${qos}` }),
      persistence: createPersistence({ brokers, name: `state-${qos}` }),
    })),
    aedesPipe('Redis, ioredis', qos, () => ({
      mq: require('mqemitter-redis')(address),
      persistence: require('aedes-persistence-redis')(address),
    })),
  ];
  return {
    'Socket.IO': () => [
      socketIoPipe('Varve', async () => ({ adapter: createAdapter({ brokers, topic: 'plain' }) })),
      ...clients.map(([key, connect]) =>
        socketIoPipe(`Redis, ${key}`, async () => ({
          adapter: require('@socket.io/redis-adapter').createAdapter(await connect(), await connect(), { key }),
        })),
      ),
    ],
    'Socket.IO with recovery': () => [
      socketIoPipe('Varve', async () => ({ adapter: createAdapter({ brokers, topic: 'recovering' }), ...recovering })),
      ...clients.map(([streamName, connect]) =>
        socketIoPipe(`Streams, ${streamName}`, async () => ({
          adapter: require('@socket.io/redis-streams-adapter').createAdapter(await connect(), {
            streamName,
            readCount: 1000,
          }),
          ...recovering,
        })),
      ),
    ],
    'Aedes, QoS 0': () => mqtt(0),
    'Aedes, QoS 1 to a stored session': () => mqtt(1),
  };
}

async function listen(listener: Listener): Promise<number> {
  await once(listener.listen(0, HOST), 'listening');
  return (listener.address() as AddressInfo).port;
}

async function socketIoPipe(name: string, options: () => Promise<object>): Promise<Pipe> {
  const sender = new Server(await options());
  const http = createHttpServer();
  new Server(http, await options()).on('connection', (socket) => socket.join('room'));
  const pipe = new Pipe(name, () => sender.to('room').emit('message', PAYLOAD));
  const client = io(`http://${HOST}:${await listen(http)}`, { transports: ['websocket'] }).on('message', pipe.receive);
  await new Promise<void>((connected) => client.once('connect', connected));
  return pipe;
}

async function aedesPipe(name: string, qos: 0 | 1, options: () => object): Promise<Pipe> {
  const join = async (clientId: string, clean: boolean): Promise<MqttClient> => {
    const broker = await Aedes.createBroker(options());
    const port = await listen(createServer({ noDelay: true }, (socket) => broker.handle(socket)));
    const client = await connectAsync({ host: HOST, port, clientId, clean });
    (client.stream as Socket).setNoDelay();
    return client;
  };
  const topic = `load/${qos}`;
  const publisher = await join(`publisher-${qos}`, true);
  const subscriber = await join(`subscriber-${qos}`, qos === 0);
  const pipe = new Pipe(name, () => publisher.publish(topic, PAYLOAD, { qos }));
  await subscriber.on('message', pipe.receive).subscribeAsync(topic, { qos });
  return pipe;
}
