// Compares the native scan, on mutated batches, with a reference written from the format description alone.
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { scanBatches } from '../../src/disk/addon.js';
import { SCAN_STRIDE } from '../../src/disk/batch-scan.js';
import { BatchBuilder } from '../../src/record/batch-builder.js';
import { batchSizeAt, stampBatch } from '../../src/record/record-batch.js';
import { mutate, mutations, RUNS } from './mutations.js';
import { referenceCrc, referenceScan } from './reference-scan.js';

const ALL = 0x7fff_ffff;

/** Builds consecutive batches as a log stores them, with contiguous offsets and rising epochs. */
function run(sizes: readonly number[]): Buffer {
  const builder = new BatchBuilder();
  const batches: Buffer[] = [];
  let offset = 0;
  for (const [i, size] of sizes.entries()) {
    for (let record = 0; record <= i % 3; record++) builder.append(1000 + i, `k${record}`, 'v'.repeat(size));
    const batch = builder.finish();
    stampBatch(batch, 0, offset, Math.floor(i / 2));
    offset += (i % 3) + 1;
    batches.push(batch);
  }
  return Buffer.concat(batches);
}

/** Recomputes batch CRCs, so that the checks after the CRC are reached. */
function repair(bytes: Buffer): void {
  for (let at = 0; at + 61 <= bytes.length; ) {
    const size = batchSizeAt(bytes, at);
    if (size < 61 || at + size > bytes.length) return;
    bytes.writeUInt32BE(referenceCrc(bytes.subarray(at + 21, at + size)), at + 17);
    at += size;
  }
}

test('the native scan and the reference agree on every mutated sequence of batches', () => {
  const seen = new Set<string>();
  fc.assert(
    fc.property(
      fc.array(fc.integer({ min: 0, max: 300 }), { minLength: 1, maxLength: 8 }),
      mutations,
      fc.boolean(),
      fc.constantFrom(-1, 0, 5),
      fc.constantFrom(-1, 0, 1),
      (sizes, changes, repairs, expectedOffset, minEpoch) => {
        const bytes = mutate(run(sizes), changes);
        if (repairs) repair(bytes);
        const native = scanBatches(bytes, 0, bytes.length, expectedOffset, minEpoch, ALL);
        const rows = Array.from({ length: native.batches.length / SCAN_STRIDE }, (_, i) =>
          Array.from(native.batches.subarray(i * SCAN_STRIDE, (i + 1) * SCAN_STRIDE)),
        );
        const reference = referenceScan(bytes, 0, bytes.length, expectedOffset, minEpoch);
        expect({ end: native.end, validEnd: native.validEnd, batches: rows }).toEqual(reference);
        seen.add(reference.end);
      },
    ),
    // Add a fixed example in which only a record byte is changed, since random runs may miss that case.
    { numRuns: Math.max(RUNS, 300), examples: [[[10], [{ kind: 'flip', at: 0.99, mask: 1 }], false, -1, -1]] },
  );
  // The mutations must produce every verdict, or the test proves little.
  expect([...seen].sort()).toEqual(['bad-crc', 'complete', 'malformed', 'out-of-order', 'short']);
});
