import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { BASIC_TOOLS, SUITES } from './suites.js';

test('the suites name files that exist, and none twice', () => {
  const all = Object.values(SUITES).flat();
  expect([...all, ...BASIC_TOOLS].filter((file) => !existsSync(join(import.meta.dirname, '..', file)))).toEqual([]);
  expect(all.filter((file, i) => all.indexOf(file) !== i)).toEqual([]);
});

test("the README's tests cover the addon, Raft, recovery, the clients, each listener, the benchmark and the torture tool", () => {
  const listeners = ['activemq', 'amqp', 'kafka', 'mqtt', 'rocketmq'].map((name) => `brokers/${name}/`);
  const subjects = ['disk/native-', 'raft/', 'store/recovery/', 'client/', ...listeners, 'bench/', 'torture/'];
  expect(subjects.filter((subject) => !SUITES.product.some((file) => file.startsWith(`test/${subject}`)))).toEqual([]);
});
