import { afterEach, beforeEach, describe, expect, test, vi } from 'vitest';
import { Load, type Measured } from '../../bench/load/load.js';
import type { TargetProducer } from '../../bench/load/target.js';
import type { SendCallback } from '../../src/client/options.js';
import { SOURCE } from './support.js';

const DEADLINE_MS = 60_000;

/** A producer that holds its sends until the test releases them. */
class HeldTarget implements TargetProducer {
  readonly held: { readonly value: Buffer; readonly done: SendCallback }[] = [];
  largest = 0;

  send(value: Buffer, done: SendCallback): void {
    this.held.push({ value, done });
    this.largest = Math.max(this.largest, this.held.length);
  }

  answer(count = this.held.length): void {
    for (const { done } of this.held.splice(0, count)) done(null, -1, 0);
  }

  async close(): Promise<void> {}
}

beforeEach(() => void vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval', 'performance'] }));
afterEach(() => void vi.useRealTimers());

/** Stops the load, and then answers what it has in flight. */
function drain(load: Load, target: HeldTarget): Promise<boolean> {
  const drained = load.drain(DEADLINE_MS);
  target.answer();
  return drained;
}

/** Measures while `ms` pass on the fake clock. */
function measure(load: Load, ms: number): Promise<Measured> {
  const measured = load.measure(0);
  vi.advanceTimersByTime(ms);
  return measured;
}

test('an open loop skips what is overdue beyond its backlog limit, and a closed loop can be slowed down', async () => {
  const [limited, slowed] = [new HeldTarget(), new HeldTarget()];
  const open = new Load([limited], SOURCE, 100, { perSecond: 1000, backlogMsMax: 10 });
  const closed = new Load([slowed], SOURCE, 100);
  vi.advanceTimersByTime(5000);
  closed.changeRate(1);
  limited.answer();
  slowed.answer();
  expect([limited.held.length, slowed.held.length]).toEqual([11, 1]);
  await Promise.all([open.drain(0), closed.drain(0)]);
});

describe('the closed loop', () => {
  test('keeps exactly the window in flight, each record different from the others', () => {
    const target = new HeldTarget();
    const load = new Load([target], SOURCE, 16);
    expect(target.held).toHaveLength(16);
    expect(new Set(target.held.map(({ value }) => value.toString())).size).toBe(16);
    target.answer(5);
    expect(target.held).toHaveLength(16);
    expect(target.largest).toBe(16);
    expect(load.ledger.sent).toBe(21);
    expect(load.ledger.acknowledged).toBe(5);
    target.answer(0);
  });

  test('sends nothing more once it is drained, and waits for every answer', async () => {
    const target = new HeldTarget();
    const load = new Load([target], SOURCE, 4);
    expect(await drain(load, target)).toBe(true);
    expect(load.ledger).toMatchObject({ sent: 4, acknowledged: 4 });
    expect(load.inFlight).toBe(0);
  });

  test('reports missing acknowledgements', async () => {
    const load = new Load([new HeldTarget()], SOURCE, 4);
    expect(await load.drain(1)).toBe(false);
    expect(load.ledger.pending).toBe(4);
  });

  test('counts errors separately from acknowledgements', async () => {
    const target = new HeldTarget();
    const load = new Load([target], SOURCE, 2);
    const { done } = target.held.shift()!;
    done(new Error('no'), -1, -1);
    expect(load).toMatchObject({ errors: 1, firstError: expect.objectContaining({ message: 'no' }) });
    expect(load.ledger).toMatchObject({ acknowledged: 0, failed: 1 });
    await drain(load, target);
  });

  test('does not starve the event loop when a target answers at once', async () => {
    const eager: TargetProducer = { send: (_value, done) => done(null, -1, 0), close: async () => {} };
    const load = new Load([eager], SOURCE, 8);
    await new Promise((resolve) => setImmediate(resolve));
    expect(load.ledger.acknowledged).toBeGreaterThan(8);
    expect(await load.drain(DEADLINE_MS)).toBe(true);
  });

  test('with acks=0, sends again only in the next turn of the event loop', async () => {
    const target = Object.assign(new HeldTarget(), { acks: 0 as const });
    const load = new Load([target], SOURCE, 8);
    target.answer(8);
    expect(load.inFlight).toBe(0);
    await new Promise((resolve) => setImmediate(resolve));
    expect(load.inFlight).toBe(8);
  });

  test('counts latency from the moment a slot became free, the wait of a stalled target included', async () => {
    const target = new HeldTarget();
    const load = new Load([target], SOURCE, 1);
    setInterval(() => target.answer(), 60);
    const measured = await measure(load, 200);
    expect(measured.records).toBe(3);
    expect(measured.latency.minNonZeroValue).toBeCloseTo(60_000, -3);
    await drain(load, target);
  });
});

describe('the open loop', () => {
  test('measures latency from when a record was due, even if a stalled target got it later', async () => {
    const target = new HeldTarget();
    // The window is one record, so records that fall due during the stall are sent after it.
    const load = new Load([target], SOURCE, 1, { perSecond: 100 });
    const endOfStall = performance.now() + 200;
    setInterval(() => performance.now() > endOfStall && target.answer(), 1);
    const measured = await measure(load, 400);
    expect(measured.records).toBeGreaterThan(10);
    expect(measured.latency.maxValue).toBeGreaterThan(150_000);
    expect(measured.latency.getValueAtPercentile(75)).toBeGreaterThan(20_000);
    await drain(load, target);
  });

  test('reports how many records it is behind its schedule', async () => {
    const target = new HeldTarget();
    const load = new Load([target], SOURCE, 1, { perSecond: 1000 });
    const measured = await measure(load, 100);
    expect(measured.behindRecords).toBeGreaterThan(50);
    expect(target.held).toHaveLength(1);
    await drain(load, target);
  });

  test('counts records that were due but never sent, with the time that they waited', async () => {
    const target = new HeldTarget();
    const load = new Load([target], SOURCE, 1, { perSecond: 1000 });
    const measured = await measure(load, 100);
    await drain(load, target);
    expect(load.ledger.sent).toBe(1);
    expect(measured.latency.totalCount).toBeGreaterThan(measured.behindRecords);
  });
});
