// When an offline session ends: only for a limit that its client or the operator has set.
import { expect, onTestFinished, test } from 'vitest';
import { MqttMachine } from '../../../src/brokers/mqtt/machine.js';
import { mqttMachines, startMqtt } from '../../../src/exports/mqtt.js';
import { RawMqtt } from '../../clients/mqtt/raw-mqtt.mjs';
import { temporaryDirectory } from '../../temporary-directory.js';

const HOUR_MS = 3_600_000;

async function start(options) {
  const expired = [];
  const onEvent = ({ event, details }) => event === 'mqtt-session-expired' && expired.push(details);
  const broker = await startMqtt({ authenticationTimeoutMs: 600_000, onEvent, ...options });
  onTestFinished(() => broker.close());
  const open = async (clientId, fields = { protocolVersion: 4 }) => {
    const client = await RawMqtt.open(broker.brokers[0], { clientId, clean: false, ...fields });
    onTestFinished(() => void client.socket.destroy());
    return client;
  };
  const leave = async (...args) => {
    const client = await open(...args);
    await client.subscribe('commands');
    await client.disconnect();
  };
  return { broker, expired, open, leave };
}

test("a session without a limit outlasts a year, and one with its client's limit is logged when it expires", async () => {
  const { broker, expired, open, leave } = await start({});
  await leave('lamp');
  await leave('meter', { properties: { sessionExpiryInterval: 3600 } });
  await (await open('sender', { clean: true })).publish('commands', 'on');
  await broker.advanceTime(365 * 24 * HOUR_MS);
  await expect.poll(() => expired).toMatchObject([{ queue: 'mqtt-subscription-meterqos1' }]);
  const lamp = await open('lamp');
  expect([lamp.connack.sessionPresent, (await lamp.receive()).payload]).toEqual([true, 'on']);
});

test('a limit that is set later ends the sessions that have been offline for longer, and no others', async () => {
  const dataDirectory = temporaryDirectory();
  const before = await start({ dataDirectory });
  await before.leave('old');
  await before.broker.advanceTime(2 * HOUR_MS);
  await before.leave('recent');
  await before.broker.close();

  const { broker, expired, open } = await start({ dataDirectory, maxSessionExpiryMs: HOUR_MS });
  await broker.advanceTime(60_000);
  await expect.poll(() => expired.map(({ queue }) => queue)).toEqual(['mqtt-subscription-oldqos1']);
  expect(expired[0].offlineMs).toBeGreaterThanOrEqual(2 * HOUR_MS);
  expect((await open('recent')).connack.sessionPresent).toBe(true);
  expect((await open('old')).connack.sessionPresent).toBe(false);
});

test("an expiry is logged even before the leader's duties have begun", () => {
  const events = [];
  const machine = mqttMachines.mqtt.create({ node: { options: { onEvent: (event) => events.push(event) } } });
  const entry = { time: 1, session: { id: 1, node: 1 }, effect: (run) => run() };
  const { connection } = machine.apply(['connect', 'lamp', false, HOUR_MS, undefined], entry);
  machine.apply(['disconnect', 'lamp', connection, HOUR_MS, false], entry);
  machine.wake({ ...entry, time: 1 + HOUR_MS });
  expect(events).toMatchObject([{ event: 'mqtt-session-expired', details: { queue: 'lamp', offlineMs: HOUR_MS } }]);
});

test('the command that ends a session spares a client that has connected since', () => {
  const machine = new MqttMachine();
  const apply = (...command) => machine.apply(command, { time: 1, session: { id: 1, node: 1 }, effect() {} });
  const connect = () => apply('connect', 'lamp', false, HOUR_MS, undefined).connection;
  const first = connect();
  expect(apply('expire', 'lamp', first)).toBe('replaced');
  apply('disconnect', 'lamp', first, HOUR_MS, false);
  const second = connect();
  apply('disconnect', 'lamp', second, HOUR_MS, false);
  expect([apply('expire', 'lamp', first), machine.sessions.size]).toEqual(['replaced', 1]);
  expect([apply('expire', 'lamp', second), machine.sessions.size]).toEqual([true, 0]);
});
