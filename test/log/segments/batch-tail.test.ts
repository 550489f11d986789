import assert from 'node:assert/strict';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { BatchTail } from '../../../src/log/segments/batch-tail.js';

test('the ring of recent batches is correct after any appends and truncations', () => {
  fc.assert(
    fc.property(
      fc.array(
        fc.oneof(
          {
            weight: 5,
            arbitrary: fc.record({ push: fc.integer({ min: 1, max: 1500 }), size: fc.integer({ min: 1, max: 9 }) }),
          },
          { weight: 1, arbitrary: fc.record({ cut: fc.double({ min: 0, max: 1, noNaN: true }) }) },
        ),
        { maxLength: 12 },
      ),
      (steps) => {
        const tail = new BatchTail();
        let batches: { offset: number; place: number }[] = [];
        let offset = 0;
        let place = 0;
        for (const step of steps) {
          if ('push' in step) {
            for (let i = 0; i < step.push; i++) {
              tail.push(offset, place);
              batches.push({ offset, place });
              offset += step.size;
              place += step.size * 70;
            }
          } else {
            const keep = Math.floor(batches.length * step.cut);
            const at = batches[keep];
            if (at === undefined) continue;
            tail.truncate(at.offset);
            batches = batches.slice(0, keep);
            offset = at.offset;
            place = at.place;
          }
        }
        for (const [i, batch] of batches.entries()) {
          const end = batches[i + 1]?.offset ?? offset;
          const slot = tail.slotOf(end - 1);
          if (slot < 0) continue;
          // `expect` is too slow for 100,000 batches.
          assert.equal(tail.offsetAt(slot), batch.offset);
          assert.equal(tail.placeAt(slot), batch.place);
          assert.ok(tail.placeAt(tail.lastSlotUpTo(batch.place + 100, slot)) <= batch.place + 100);
        }
        const known = batches.filter((batch) => tail.slotOf(batch.offset) >= 0);
        // Only the oldest batches may be missing from the ring.
        assert.deepEqual(known, batches.slice(batches.length - known.length));
        if (steps.every((step) => 'push' in step)) expect(known.length).toBe(Math.min(4096, batches.length));
      },
    ),
    { numRuns: 50 },
  );
});

test('the ring tracks batches that compaction moved, and forgets those that it rewrote', () => {
  const tail = new BatchTail();
  for (let offset = 0; offset < 40; offset++) tail.push(offset, offset * 100);
  tail.moved(30, -2500);
  expect(tail.slotOf(29)).toBe(-1);
  expect(tail.placeAt(tail.slotOf(30))).toBe(500);
  expect(tail.placeAt(tail.slotOf(39))).toBe(1400);
  tail.push(40, 1500);
  expect(tail.lastSlotUpTo(700, tail.slotOf(30))).toBe(tail.slotOf(32));
});

test('the ring holds 4,096 batches of a busy log, and 64 of a slow one', () => {
  const tail = new BatchTail();
  let offset = 0;
  let timeMs = 0;
  for (const [everyMs, kept] of [
    [100, 64],
    [0.1, 4096],
    [1000, 64],
  ]) {
    for (let i = 0; i < 10_000; i++, offset++, timeMs += everyMs) tail.push(offset, 10 * offset, timeMs);
    expect(tail.placeAt(tail.slotOf(offset - kept))).toBe(10 * (offset - kept));
    expect(tail.slotOf(offset - kept - 1)).toBe(-1);
  }
});
