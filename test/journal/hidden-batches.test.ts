import fc from 'fast-check';
import { expect, test } from 'vitest';
import { HiddenBatches } from '../../src/journal/hidden-batches.js';
import { ControlKind, encodeControlBatch } from '../../src/record/control-batch.js';

const stamped = (offset: number, stamp?: number) =>
  encodeControlBatch(ControlKind.LeaderChange, Buffer.alloc(0), offset, 1, 0, stamp);

test('offset translation around hidden batches matches a simple count, after any deletion, truncation and checkpoint', () => {
  fc.assert(
    fc.property(fc.array(fc.boolean(), { maxLength: 40 }), fc.nat(40), fc.nat(40), (isHidden, a, b) => {
      const written = new HiddenBatches();
      for (const [offset, hidden] of isHidden.entries()) {
        const batch = stamped(offset, hidden ? written.count : undefined);
        expect(written.check(batch, 0, batch.length, 'log')).toBe(hidden);
        // Recovery may see a batch twice.
        for (const _ of [1, 2]) written.noteBatches(batch, 0, batch.length);
      }
      const [start, end] = [Math.min(a, b, isHidden.length), Math.min(Math.max(a, b), isHidden.length)];
      written.trimStart(start);
      written.truncateTo(end);
      const map = new HiddenBatches(JSON.parse(JSON.stringify(written.row())).hidden);
      for (let raw = start; raw <= end; raw++) {
        const dense = isHidden.slice(0, raw).filter((hidden) => !hidden).length;
        expect(map.toDense(raw)).toBe(dense);
        if (raw === end || !isHidden[raw]) expect(map.toRaw(dense)).toBe(raw);
      }
    }),
  );
});

test('a batch whose hidden-batch count contradicts the log fails an invariant check', () => {
  const map = new HiddenBatches([3, 10]);
  for (const stamp of [3, 5]) {
    const batch = stamped(20, stamp);
    expect(() => map.check(batch, 0, batch.length, 'log')).toThrow(/follows . hidden batches, but this log has 4/);
  }
});
