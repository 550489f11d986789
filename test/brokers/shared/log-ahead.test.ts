/** The brokers' machines answer by their own clock, which a wrong clock has left a day ahead of the wall clock. */
import { expect, test } from 'vitest';
import { MqttMachine } from '../../../src/brokers/mqtt/machine.js';
import { GroupMachine, LOCK_MS } from '../../../src/brokers/rocketmq/storage/group-machine.js';
import { logTime, type MachineClock } from '../../../src/conventions/log-time.js';

const DAY = 86_400_000;
const entry = { offset: 0, time: DAY + 1000, version: 1, session: { id: 1, node: 1 }, effect() {} };
const clockAt = (wall: number): MachineClock => ({
  leadMs: DAY,
  now: () => logTime(wall + DAY),
  converter: () => (time) => time - DAY,
});

test("a retained MQTT message has the wall clock's dates", () => {
  const machine = new MqttMachine();
  machine.onMachineClock(clockAt(2000));
  machine.apply(['retain', '/\0state', new Uint8Array(1), 30_000, 9999], entry);
  const query = { vhost: '/', filter: 'state', stamp: machine.stamp, from: undefined };
  expect(machine.answer(['retained', query])).toMatchObject({ messages: [{ storedAt: 1000, expiresAt: 31_000 }] });
});

test("a RocketMQ lock ends by the machine's clock, whatever time the question carries", () => {
  const machine = new GroupMachine();
  machine.apply({ type: 'lock', group: 'g', client: 'a', queues: [['orders', 'id', 0]] }, entry);
  const hasLocksAt = (now: number): unknown => {
    machine.onMachineClock(clockAt(now));
    return machine.answer({ type: 'has-locks', group: 'g', now });
  };
  expect([hasLocksAt(LOCK_MS + 999), hasLocksAt(LOCK_MS + 1000)]).toEqual([true, false]);
});
