/** Runs a generated program on real Aedes brokers, and records what their clients get. */
import { createHash } from 'node:crypto';
import { finished } from 'node:stream/promises';
import { setImmediate } from 'node:timers/promises';
import { promisify } from 'node:util';
import { Aedes } from 'aedes';
import memory from 'aedes-persistence';
import { Table } from '../../../dist/src/table/main.js';
import { until } from './comparison.mjs';
import { MqttClient } from './mqtt-client.mjs';

export { generate } from './aedes-program.mjs';

/** More turns of the event loop than a packet takes between Aedes and a client. */
const TURNS = 5;
const UNRELEASED_ID = 60_000;
/** The calls after which Aedes may send something. */
const AWAITED = ['outgoingUpdate', 'outgoingClearMessageId', 'outgoingStream', 'createRetainedStreamCombi', 'delWill'];

/**
 * Repairs the reference in two places. It takes any two PUBRELs for the same packet, since neither has a `brokerId`. And Aedes 1.0 never
 * calls `cleanIncoming`, so a clean session would drop a message of QoS 2 whose id an earlier session had not released.
 */
export function inMemory() {
  const persistence = memory();
  const update = persistence.outgoingUpdate.bind(persistence);
  persistence.outgoingUpdate = (client, packet) =>
    update(client, packet.cmd === 'pubrel' ? { ...packet, brokerId: Symbol() } : packet);
  const clean = persistence.cleanSubscriptions.bind(persistence);
  persistence.cleanSubscriptions = (client) => Promise.all([clean(client), persistence.cleanIncoming(client)]);
  return { persistence };
}

/** @param memory that of the cluster's only node, which no other program may be using */
export const onVarve =
  ({ createEmitter, createPersistence }, client, topic, memory) =>
  async (onError, { hasEmitter }, isRestart) => {
    const location = { ...client, name: `${topic}-state` };
    const withTable = (use) => {
      const table = new Table(location);
      return use(table).finally(() => table.close());
    };
    if (!isRestart) await withTable((table) => table.clear());
    return {
      storage: {
        memory,
        /** The keys of packets and subscriptions. */
        sessionKeys: () =>
          withTable(async (table) => (await table.keys().all()).filter((key) => /^[pqomnis]./.test(key))),
      },
      persistence: createPersistence(location),
      ...(hasEmitter && { mq: createEmitter({ ...client, topic, onError }) }),
    };
  };

export const onRedis = (require, port) => async () => {
  const address = { port, host: '127.0.0.1' };
  const mq = require('mqemitter-redis')(address);
  await mq.pubConn.flushall();
  return { mq, persistence: require('aedes-persistence-redis')(address) };
};

export class Run {
  #program;
  #backend;
  #servers = [];
  /** By index: the client, and the broker's end of its connection. */
  #clients = [];
  #remotes = [];
  #step;
  #seen = {};
  /** The brokers' calls that have not ended, and a count of all that has happened. */
  #pending = 0;
  #events = 0;
  /** The brokers that have published since their last marker. */
  #senders = new Set();
  /** By client: the index of the server that the program chose. */
  #homes = [];
  /** Set for a backend that outlives its brokers. */
  #storage;
  #endAlarm;
  #messageIds = new Map();

  constructor(program, backend) {
    this.#program = program;
    this.#backend = backend;
  }

  async start() {
    for (let i = 0; i < this.#program.servers; i++) await this.#startServer(i, false);
  }

  async #startServer(i, isRestart) {
    const { options } = this.#program;
    const onError = (error) => this.#see('errors', error.message);
    const { storage, ...backend } = await this.#backend(onError, options, isRestart);
    this.#storage = storage;
    const broker = await Aedes.createBroker({
      ...backend,
      ...(options.hasFixedId && { id: `broker-${i}` }),
      concurrency: options.concurrency,
      authorizeForward: (_, packet) => (options.hidesSecrets && packet.topic === 'a/secret' ? null : packet),
    });
    broker.on('error', onError).on('client', (client) => (this.#remotes[Number.parseInt(client.id, 10)] = client));
    if (options.watchesAcks)
      broker.on('ack', (packet, { id }) => this.#see(`acks of ${id} (any order)`, `${packet?.cmd} ${packet?.topic}`));
    await promisify(broker.subscribe).call(broker, '$marker', (_, done) => done(void this.#pending--));

    this.#servers[i] = { broker, publish: broker.publish.bind(broker) };
    this.#countCalls(broker);
  }

  async take(step) {
    this.#step = step;
    const client = this.#clients[step.client];
    const remote = this.#remotes[step.client];
    const server = this.#servers[step.server % this.#servers.length];
    const packets = step.messages?.map(packetOf);
    const leave = async (how) => {
      how();
      await until('the broker has noticed', () => !remote.connected);
    };
    const steps = {
      connect: async () => {
        // When a connection is taken over, whether its will reaches its successor is a race.
        if (remote?.will) await steps.drop().then(() => this.#settle());
        this.#homes[step.client] = step.server;
        await this.#connect(server, step);
        await until('the former connection has ended', () => client?.socket.destroyed !== false);
      },
      subscribe: () => client.send({ cmd: 'subscribe', subscriptions: step.subscriptions }),
      unsubscribe: () => client.send({ cmd: 'unsubscribe', unsubscriptions: [step.filter] }),
      publish: async () => {
        for (const packet of packets) await client.send(packet, { cmd: 'pingreq' });
      },
      pipeline: () => client.send(...packets),
      publishUnreleased: async () => {
        client.withheld = step.isRepeat ? [] : ['pubrel'];
        await client.send({ ...packets[0], messageId: UNRELEASED_ID, dup: step.isRepeat === true });
      },
      kill: () => this.#kill(this.#homes[step.client]),
      raiseAlarm: () => this.#setAlarm(true),
      endAlarm: () => this.#setAlarm(false),
      inspect: async () => {
        await this.#flush();
        this.#see('left over', `${(await this.#storage?.sessionKeys()) ?? ''}`);
      },
      brokerPublish: () => server.broker.publish(packets[0], () => {}),
      clientPublish: () => remote.connected && promisify(remote.publish).call(remote, packets[0]),
      withhold: () => (client.withheld = step.answers),
      drop: () => leave(() => client.socket.destroy()),
      quit: () => leave(() => client.send({ cmd: 'disconnect' })),
    };
    await steps[step.step]();
    await this.#settle();
    const seen = this.#seen;
    this.#seen = {};
    for (const who in seen) if (who.endsWith('(any order)')) seen[who].sort();
    return seen;
  }

  async close() {
    this.#endAlarm?.();
    for (const client of this.#clients) client.socket.destroy();
    await until('the brokers have noticed', () => this.#remotes.every(({ connected }) => !connected));
    await this.#settle();
    for (const { broker } of this.#servers) await stop(broker);
  }

  /**
   * On the reference, the broker's clients only lose their connections. On Varve, the persistence does not learn of that, so it leaves the
   * sessions as a killed process would, and a new broker takes its place. Wills are left out, since they would come minutes later.
   */
  async #kill(index) {
    const { broker } = this.#servers[index % this.#servers.length];
    const victims = [...this.#homes.keys()].filter((i) => this.#homes[i] === index);
    await this.#flush();
    if (this.#storage) broker.removeAllListeners('clientDisconnect');
    for (const i of victims) {
      this.#remotes[i].will = null;
      this.#clients[i].socket.destroy();
    }
    await until('the broker has noticed', () => victims.every((i) => !this.#remotes[i].connected));
    if (!this.#storage) return;
    await this.#settle();
    await stop(broker);
    await this.#startServer(index, true);
  }

  /** Reading a queue waits for the acknowledgements that a persistence stores in the background. */
  async #flush() {
    for (const { broker } of this.#servers) await broker.persistence.outgoingStream({ id: 'nobody' }).toArray();
  }

  async #setAlarm(isRaised) {
    const memory = this.#storage?.memory;
    if (memory === undefined) return;
    await this.#flush();
    if (isRaised) this.#endAlarm = memory.track('ballast', () => memory.limitBytes);
    else this.#endAlarm();
    await until('the alarm has changed', () => (memory.alarm !== undefined) === isRaised);
  }

  async #connect({ broker }, { client: index, clean, will, bridgeMode }) {
    const client = new MqttClient(broker, (packet) => this.#receive(index, packet));
    this.#clients[index] = client;
    await client.send({
      cmd: 'connect',
      clientId: `${index}`.padEnd(this.#program.options.hasLongIds ? 300 : 0, '"'),
      clean,
      bridgeMode,
      ...(will && { will: packetOf(will) }),
    });
  }

  #receive(index, { cmd, topic, payload, qos, retain, messageId, sessionPresent, granted }) {
    if (cmd !== 'pingresp') this.#events++;
    if (cmd === 'connack' || cmd === 'suback' || cmd === 'pubrel')
      this.#see(`answers to ${index}`, `${cmd} ${sessionPresent ?? granted}`);
    if (cmd !== 'publish') return;
    const text = `${topic} ${payload.subarray(0, 10)} ${createHash('sha1').update(payload).digest('hex').slice(0, 6)} qos ${qos}`;
    if (qos === 2 && !retain) this.#noteMessageId(index, text, messageId);
    if (retain) this.#see(`retained for ${index}${this.#program.hasRetainedOrder ? '' : ' (any order)'}`, text);
    else this.#see(`client ${index}${this.#laneOf(qos, payload)}`, text);
  }

  /** A client recognizes the repeat of a QoS 2 message only by its id. */
  #noteMessageId(index, text, messageId) {
    const key = `${index} ${text}`;
    const former = this.#messageIds.get(key);
    // Messages without a payload cannot be told apart.
    if (former !== undefined && text.includes('q2')) this.#see(`repeats for ${index}`, former === messageId);
    this.#messageIds.set(key, messageId);
  }

  /** Order is compared within a lane. A client has several only where QoS 2 waits for its message id to be stored: see the guide. */
  #laneOf(qos, payload) {
    const { step, messages = [] } = this.#step;
    const mayOvertake = qos === 0 && messages.some((message) => message.qos === 2);
    const mayBeOvertaken = (step === 'pipeline' || step === 'connect') && payload.includes('q2');
    return `${mayOvertake ? ', delivered with QoS 0' : ''}${mayBeOvertaken ? ', published with QoS 2' : ''}`;
  }

  #countCalls(broker) {
    const { persistence, publish } = broker;
    const begin = () => {
      this.#events++;
      this.#pending++;
      return () => void this.#pending--;
    };
    for (const name of AWAITED) {
      const method = persistence[name].bind(persistence);
      persistence[name] = (...args) => {
        const result = method(...args);
        const end = begin();
        (result.pipe ? finished(result) : result).then(end, end);
        return result;
      };
    }
    broker.publish = (...args) => {
      this.#senders.add(broker);
      const end = begin();
      publish.call(broker, ...args.slice(0, -1), (error) => args.at(-1)(error, end()));
    };
  }

  /** Sends markers after the brokers' messages, until a round passes in which nothing else happens. */
  async #settle() {
    const turns = async () => {
      for (let i = 0; i < TURNS; i++) await setImmediate();
    };
    for (let before; before !== this.#events; ) {
      await turns();
      before = this.#events;
      await until('the brokers are idle', () => this.#pending === 0);
      for (const { broker, publish } of this.#servers) {
        if (!this.#senders.delete(broker) || this.#servers.length === 1) continue;
        this.#pending += this.#servers.length;
        publish({ topic: '$marker' }, () => {});
      }
      await until('the brokers have the markers', () => this.#pending === 0);
      await turns();
    }
  }

  #see(who, what) {
    this.#seen[who] ??= [];
    this.#seen[who].push(what);
  }
}

async function stop(broker) {
  await promisify(broker.close).call(broker);
  await broker.persistence.destroy();
}

function packetOf({ number, topic, qos, retain, bytes }) {
  return { cmd: 'publish', topic, qos, retain, payload: Buffer.alloc(bytes, `${number}q${qos} `) };
}
