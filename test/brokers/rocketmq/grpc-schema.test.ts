import { expect, test } from 'vitest';
import { decode } from '../../../src/brokers/rocketmq/grpc/schema.js';
import { RequestBudget } from '../../../src/listener/request-budget.js';

function decodePacked(items: number) {
  const pool = { spares: () => true, add() {} };
  const budget = new RequestBudget({ pool, pacer: { add() {} }, counters: { refusals: 0 }, bytes: 0 });
  const length = [0x80 | (items & 0x7f), 0x80 | ((items >> 7) & 0x7f), items >> 14];
  const { acceptedTypes } = decode(
    'Queue',
    Buffer.concat([Buffer.of(0x2a, ...length), Buffer.alloc(items, 1)]),
    budget,
  );
  return { items: acceptedTypes.length, chargedBytes: budget.chargedBytes };
}

test('a packed list is charged by its items, and refused if it has too many', () => {
  const { items, chargedBytes } = decodePacked(20_000);
  expect(items).toBe(20_000);
  expect(chargedBytes).toBeGreaterThanOrEqual(8 * items);
  expect(() => decodePacked(1_000_000)).toThrow('too much work in one request for a list');
});
