/** Socket.IO servers and Aedes brokers with real clients, which all end with their test. */
import { once } from 'node:events';
import { createServer as createHttpServer } from 'node:http';
import { promisify } from 'node:util';
import { Aedes } from 'aedes';
import { Server } from 'socket.io';
import { io } from 'socket.io-client';
import { onTestFinished } from 'vitest';
import * as aedesAdapters from '../../src/exports/aedes.js';
import * as socketIoAdapters from '../../src/exports/socket-io.js';
import { until } from '../cluster/harness.js';
import { MqttClient } from './programs/mqtt-client.mjs';

/** Has recovery. It puts each new socket into 'room', and sends it an event, so that the client has an offset. */
export async function startServer(where: object, { createAdapter } = socketIoAdapters) {
  const errors: Error[] = [];
  const http = createHttpServer().listen(0, '127.0.0.1');
  await once(http, 'listening');
  const adapter = createAdapter({ ...where, onError: (error) => errors.push(error) });
  const server = new Server(http, { adapter, connectionStateRecovery: {} });
  onTestFinished(() => server.close());
  for (const nsp of [server.of('/'), server.of('/other')]) {
    nsp.on('connection', (socket) => {
      if (!socket.recovered) void socket.join('room');
      socket.emit('welcome');
    });
  }
  const join = async (auth = {}, nsp = '/') => {
    const socket = io(`http://127.0.0.1:${http.address().port}${nsp}`, {
      transports: ['websocket'],
      forceNew: true,
      reconnection: false,
      auth,
    });
    onTestFinished(() => void socket.close());
    const got: unknown[] = [];
    socket.on('m', (value) => got.push(value)).on('who', (ack) => ack(socket.id));
    await once(socket, 'welcome');
    const remote = server.of(nsp).sockets.get(socket.id!)!;
    /** What the client would present to recover. */
    const ticket = () => ({ pid: socket._pid, offset: socket._lastOffset });
    const drop = async () => {
      socket.io.engine.close();
      await until('the server has noticed', () => remote.disconnected);
      return ticket();
    };
    return { socket, remote, got, ticket, drop };
  };
  const knows = (count: number, nsp = '/') =>
    until('the servers know each other', async () => (await server.of(nsp).adapter.serverCount()) === count);
  return { server, errors, join, knows };
}

export async function startBroker(where: object, options = {}, { createEmitter, createPersistence } = aedesAdapters) {
  const errors: Error[] = [];
  const persistence = createPersistence(where);
  const mq = createEmitter({ ...where, onError: (error) => errors.push(error) });
  const aedes = await Aedes.createBroker({ persistence, mq, ...options });

  const close = () => new Promise((resolve) => aedes.close(() => resolve(persistence.destroy())));
  onTestFinished(close);
  /** Subscribes to 't' if `qos` is given. */
  const join = async (clientId: string, { clean = false, qos = undefined, withheld = [], will = undefined } = {}) => {
    const packets = [];
    const client = new MqttClient(aedes, (packet) => packet.cmd === 'publish' && packets.push(packet));
    client.withheld = withheld;
    await client.send({ cmd: 'connect', clientId, clean, will });
    if (qos !== undefined) await client.send({ cmd: 'subscribe', subscriptions: [{ topic: 't', qos }] });
    const leave = async () => {
      await client.send({ cmd: 'disconnect' });
      await until('the broker has noticed', () => aedes.clients[clientId] === undefined);
    };
    return { client, packets, leave, got: () => packets.map(({ payload }) => `${payload}`) };
  };
  const publish = (payload: unknown, fields = {}) =>
    promisify(aedes.publish).call(aedes, { topic: 't', qos: 1, payload, ...fields });
  return { aedes, persistence, errors, join, publish, close };
}
