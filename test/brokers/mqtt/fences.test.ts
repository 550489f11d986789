/** The replicated state refuses what a replaced connection submits late. The simulator's workload `devices` covers the listener. */
import { connect as dial } from 'node:net';
import { generate } from 'mqtt-packet';
import { expect, onTestFinished, test, vi } from 'vitest';
import { type MqttCommand, MqttMachine } from '../../../src/brokers/mqtt/machine.js';
import { startMqtt } from '../../../src/exports/mqtt.js';
import { BrokerConnection } from '../../../src/listener/connection.js';
import { HeldUpOrigin } from '../../../src/listener/request-origin.js';
import { RawMqtt } from '../../clients/mqtt/raw-mqtt.mjs';

const PACKET = new Uint8Array(1);

function setUp() {
  const machine = new MqttMachine();
  const entry = { time: 1, session: { id: 1, node: 1 }, effect: () => {} };
  const apply = (...command: MqttCommand) => machine.apply(command, entry);
  const connect = ({ isClean = false, will = undefined, claim = undefined, stamp = machine.stamp } = {}) =>
    apply('connect', 'device', isClean, 1000, will, claim, stamp);
  const leave = ({ connection }, isReleased = true) =>
    apply('disconnect', 'device', connection, 1000, true, isReleased);
  const retain = ({ connection }, willOf = undefined) =>
    apply('retain', 'state', PACKET, 9, 9999, willOf, ['device', connection]);
  return { machine, entry, apply, connect, leave, retain };
}

test('a CONNECT that was sent before the latest connection leaves its session alone, and may be repeated', () => {
  const { machine, connect } = setUp();
  const { stamp } = machine;
  const later = connect();
  expect(connect({ isClean: true, stamp })).toBe(later.connection);
  expect(machine.sessions.get('device')).toMatchObject({ id: later.session, connection: later.connection });
  expect(connect({ stamp: later.connection })).toMatchObject({ session: later.session });
});

test('a replaced connection may finish its retained messages until its successor fences it, and changes nothing else', () => {
  const { apply, connect, retain } = setUp();
  const [old, current] = [connect(), connect()];
  expect(apply('bare', 'device', old.session, true, old.connection)).toBe('replaced');
  expect(apply('fence', 'device', old.connection)).toBe('replaced');
  expect(retain(old)).toBe(true);
  apply('fence', 'device', current.connection);
  expect([retain(old), retain({ connection: 0 }), retain(current)]).toEqual(['replaced', 'replaced', true]);
});

test('a client whose CONNECT was dropped may retain a message, unless it has connected since', () => {
  const { apply, connect, leave } = setUp();
  const earlier = connect();
  leave(earlier);
  const retain = () => apply('retain', 'state', PACKET, 9, 9999, undefined, ['device', 0, earlier.connection]);
  expect(retain()).toBe(true);
  connect();
  expect(retain()).toBe('replaced');
});

test('a connection whose node was given up cannot overwrite its will, and a published will is not retained again', () => {
  const { machine, entry, apply, connect, leave, retain } = setUp();
  const will = { vhost: '/', clientId: 'device', packet: PACKET, delayMs: 0 };
  const lost = connect({ will });
  machine.sessionEnded(entry.session, entry);
  expect([retain(lost), retain(lost, 'device')]).toEqual(['replaced', true]);
  apply('published', 'device', lost.connection);
  leave(connect({ will }));
  expect(retain(lost, 'device')).toBe('replaced');
});

test('a session is contested unless its last connection has left in order', () => {
  const { machine, entry, connect, leave } = setUp();
  leave(connect());
  const second = connect();
  leave(second, false);
  const third = connect();
  machine.sessionEnded(entry.session, entry);
  const rest = [connect(), connect()];
  expect([second, third, ...rest].map(({ isContested }) => isContested)).toEqual([undefined, true, true, true]);
});

test('a device with new credentials replaces its session, if that is disconnected and has no subscription', () => {
  const { apply, connect, leave } = setUp();
  const as = (user: string, mayOwn = true) => connect({ claim: { user, mayTake: false, mayOwn } });
  const subscriber = as('old');
  leave(subscriber);
  expect(as('new')).toBe('owned');
  const publisher = as('old');
  apply('bare', 'device', publisher.session, true, publisher.connection);
  expect(as('new')).toBe('owned');
  leave(publisher);
  expect(as('without rights', false)).toBe('owned');
  const { session, connection, isBare } = as('new');
  expect([session, isBare]).toEqual([connection, undefined]);
});

test('a device with a session that publishes and closes without waiting loses no message when its CONNECT is dropped', async () => {
  const broker = await startMqtt({ authenticationTimeoutMs: 600_000 });
  onTestFinished(() => broker.close());
  const [address] = broker.brokers;
  // On a busy machine, the first connections would count as held up too.
  const isHeldUp = vi.spyOn(HeldUpOrigin.prototype, 'isHeldUp', 'get').mockReturnValue(false);
  onTestFinished(() => isHeldUp.mockRestore());
  const device = { protocolVersion: 4, clientId: 'device', clean: false };
  const [subscriber, earlier] = [await RawMqtt.open(address), await RawMqtt.open(address, device)];
  await Promise.all([subscriber.subscribe('state'), earlier.subscribe('commands')]);
  await earlier.disconnect();

  isHeldUp.mockRestore();
  const hasGivenUp = vi.spyOn(BrokerConnection.prototype, 'hasGivenUp').mockResolvedValue(true);
  onTestFinished(() => hasGivenUp.mockRestore());
  const packets = [
    { cmd: 'connect', ...device },
    { cmd: 'publish', topic: 'state', payload: 'retained', retain: true },
    { cmd: 'publish', topic: 'state', payload: 'plain' },
  ];
  const [host, port] = address.split(':');
  dial({ host, port })
    .end(Buffer.concat(packets.map((packet) => generate(packet))))
    .resume();
  expect(await subscriber.receiveUntil('plain')).toMatchObject([{ payload: 'retained' }]);
  hasGivenUp.mockResolvedValue(false);
  const later = await RawMqtt.open(address);
  await later.subscribe('state');
  expect(await later.receiveUntil('retained')).toEqual([]);
  await later.disconnect();
  expect(hasGivenUp).toHaveBeenCalled();
  await subscriber.disconnect();
});
