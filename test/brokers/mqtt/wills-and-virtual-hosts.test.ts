import { expect, onTestFinished, test, vi } from 'vitest';
import { Broker } from '../../../src/brokers/mqtt/broker.js';
import { type MqttCommand, MqttMachine } from '../../../src/brokers/mqtt/machine.js';
import { startMqtt } from '../../../src/exports/mqtt.js';
import { Reason } from '../../../src/brokers/mqtt/packets.js';
import { listenHttp } from '../../../src/http/main.js';
import { type Entry, qualifyName } from '../../../src/main.js';
import { RawMqtt } from '../../clients/mqtt/raw-mqtt.mjs';

function setUp(packet = new Uint8Array(1)) {
  const machine = new MqttMachine();
  const entry = { time: 1, session: { id: 1, node: 1 }, effect: () => {} } as unknown as Entry;
  const apply = (...command: MqttCommand) => machine.apply(command, entry);
  const connect = (vhost: string, clientId: string) => {
    const client = qualifyName(vhost, clientId);
    const answer = apply('connect', client, true, 1000, { vhost, clientId, packet, delayMs: 0 });
    return typeof answer === 'object' && (() => apply('disconnect', client, answer.connection, 1000, true));
  };
  return { machine, entry, apply, connect };
}

test('a deleted virtual host leaves no session, and none of its wills is published or retained', () => {
  const { machine, apply, connect } = setUp();
  for (const vhost of ['a', 'ab']) connect(vhost, 'gone')();
  const leaveLate = connect('a', 'closing');
  apply('delete-vhost', 'a');
  leaveLate();
  for (const vhost of ['a', 'ab']) apply('retain', `${vhost}\0t`, new Uint8Array(1), 9, 9999, `@${vhost}/gone`);
  expect([...machine.sessions.keys()]).toEqual(['@ab/gone']);
  expect(Array.from(machine.dueWills(), ({ client }) => client)).toEqual(['@ab/gone']);
  expect(machine.retained.all.map(({ key }) => key)).toEqual(['ab\0t']);
});

test("when a node is lost, its clients' wills become due, and those on other nodes do not", () => {
  const { machine, entry, connect } = setUp();
  const lost = entry.session;
  connect('/', 'on-lost-node');
  Object.assign(entry, { session: { id: 2, node: 2 } });
  connect('/', 'elsewhere');
  expect([...machine.dueWills()]).toEqual([]);
  machine.sessionEnded(lost, entry);
  expect(Array.from(machine.dueWills(), ({ client }) => client)).toEqual([qualifyName('/', 'on-lost-node')]);
});

test('while too many wills are unpublished, only clients without a will can connect', () => {
  const { machine, apply, connect } = setUp(new Uint8Array(2 ** 20));
  for (let i = 0; i < 128; i++) connect('/', `${i}`)();
  expect(connect('/', 'more')).toBe(false);
  expect(apply('connect', 'plain', true, 0, undefined)).toHaveProperty('connection');
  const due = [...machine.dueWills()];
  expect(due).toHaveLength(128);
  apply('published', due[0].client, due[0].connection);
  expect(connect('/', 'more')).not.toBe(false);
});

test('a virtual host that is deleted and created again is empty; a refused will gets the reason "quota exceeded"', async () => {
  const broker = await startMqtt({ authenticationTimeoutMs: 600_000 });
  onTestFinished(() => broker.close());
  const http = await listenHttp(broker.node);
  onTestFinished(() => http.close());
  const call = async (method: string, vhost: string) => {
    const headers = { 'content-type': 'application/json', connection: 'close' };
    const response = await fetch(`http://127.0.0.1:${http.port}/api/vhosts/${vhost}`, { method, headers, body: '{}' });
    expect(response.ok, await response.text()).toBe(true);
  };
  const open = async (vhost: string, fields = {}) => {
    const client = await RawMqtt.open(broker.brokers[0], { username: `${vhost}:user`, ...fields });
    onTestFinished(() => void client.socket.destroy());
    return client;
  };
  for (const vhost of ['a', 'ab']) {
    await call('PUT', vhost);
    await (await open(vhost)).publish('1', 'old', { retain: true });
  }
  await call('DELETE', 'a');
  await call('PUT', 'a');
  for (const [vhost, first] of Object.entries({ a: 'new', ab: 'old' })) {
    const client = await open(vhost);
    await client.publish('2', 'new', { retain: true });
    await client.subscribe('#');
    expect((await client.receive()).payload).toBe(first);
  }

  const { submit } = Broker.prototype;
  const spy = vi.spyOn(Broker.prototype, 'submit').mockImplementation(function (command) {
    return command[0] === 'connect' ? Promise.resolve(false) : submit.call(this, command);
  });
  onTestFinished(() => spy.mockRestore());
  expect((await open('a', { will: { topic: 'w', payload: 'x' } })).connack.reasonCode).toBe(Reason.quotaExceeded);
});
