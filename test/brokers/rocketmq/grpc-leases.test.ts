import { setImmediate } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { Leases } from '../../../src/brokers/rocketmq/grpc/leases.js';
import type { Settlement } from '../../../src/share/main.js';

test('a lease is renewed with one command, and without the messages that were settled through another node', async () => {
  let tick = (): void => {};
  const every = (_: number, onTick: () => void) => (tick = onTick);
  const leases = new Leases({ monotonic: () => 0, every, cancel() {} } as never);
  const commands: string[] = [];
  const settle = async (_: string, renewals: Settlement[]) => {
    commands.push(renewals.map(({ first }) => first).join(''));
    return renewals.every(({ first }) => first !== 2);
  };
  leases.add({ session: {}, shared: { settle }, holder: 'h', offsets: new Set([1, 2, 3]) } as never);
  for (let i = 0; i < 2; i++) await setImmediate(tick());
  expect(commands).toEqual(['123', '1', '2', '3', '13']);
});
