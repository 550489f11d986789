/** Three Socket.IO processes with real clients, while the process that leads their topic is killed or frozen. */
import { io } from 'socket.io-client';
import { expect, onTestFinished, test } from 'vitest';
import { decode } from '../../src/adapters/host-values.js';
import { Admin, Consumer } from '../../src/main.js';
import { Table } from '../../src/table/main.js';
import { eventually, freePorts, until } from '../cluster/harness.js';
import { sized } from '../size.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { Hosts, IDS } from './hosts.mjs';

test('every client gets every stored broadcast once and in the order of its server, through kills and freezes', async () => {
  const script = new URL('./socket-io-host.mjs', import.meta.url);
  const hosts = new Hosts({ script, directory: temporaryDirectory(), ports: await freePorts(6) });
  onTestFinished(() => hosts.close());
  await Promise.all(IDS.map((id) => hosts.start(id)));
  const { brokers } = hosts;
  const connects = { fresh: 0, recovered: 0 };
  const received = Array.from({ length: 9 }, (_, i) => {
    let attempt = i;
    const nextUrl = () => `http://127.0.0.1:${hosts.portOf(IDS[attempt++ % 3])}`;
    const socket = io(nextUrl(), { transports: ['websocket'], forceNew: true, reconnectionDelay: 100 });
    onTestFinished(() => void socket.close());
    socket.io.on('reconnect_attempt', () => Object.assign(socket.io, { uri: nextUrl() }));
    const numbers: number[] = [];
    socket
      .on('number', (n) => numbers.push(n))
      .on('connect', () => connects[socket.recovered ? 'recovered' : 'fresh']++);
    return numbers;
  });
  await using sessions = new Table({ brokers, name: 'socket.io-sessions' });
  await eventually(async () => expect(await sessions.keys().all()).toHaveLength(received.length));

  let sent = 0;
  const senders = new Map<number, object>();
  let victim: object | undefined;
  const timer = setInterval(() => {
    for (const host of hosts.processes.values()) {
      if (host === victim) continue;
      senders.set(++sent, host);
      host.send(sent);
    }
  }, 20);
  onTestFinished(() => clearInterval(timer));
  const flowing = (from = sent) =>
    until('all clients get new broadcasts', () => received.every((all) => all.at(-1)! > from));
  await flowing();
  await using admin = new Admin({ brokers });
  for (let round = 0; round < sized(1, 5); round++) {
    const leader = await admin.waitForLeader('socket.io', 0);
    // Clients that miss an unstored broadcast start anew, so the victim stops sending first. The others send on.
    victim = hosts.processes.get(leader);
    const last = [...senders.keys()].findLast((n) => senders.get(n) === victim);
    await until('its broadcasts are stored', () => received.every((all) => all.includes(last)));
    await hosts.kill(leader);
    await flowing();
    await hosts.start(leader);
    await hosts.freeze(await admin.waitForLeader('socket.io', 0));
    await flowing();
  }
  clearInterval(timer);

  const stored: number[] = [];
  await using consumer = new Consumer({ brokers, topic: 'socket.io' });
  for await (const { value } of consumer) {
    const number = decode<{ data?: { packet?: { data: number[] } } }>(value!).data?.packet?.data[1];
    if (number !== undefined) stored.push(number);
    if (number === sent) break;
  }
  await until('all clients have all broadcasts', () => received.every((all) => stored.every((n) => all.includes(n))));
  expect(new Set(stored).size).toBe(stored.length);
  for (const host of new Set(senders.values())) {
    const ofHost = (numbers: number[]) => numbers.filter((n) => senders.get(n) === host);
    for (const got of received.map(ofHost)) expect(got).toEqual(ofHost([...senders.keys()]).slice(0, got.length));
  }
  expect(connects.fresh).toBe(received.length);
  expect(connects.recovered).toBeGreaterThanOrEqual(3);
}, 300_000);
