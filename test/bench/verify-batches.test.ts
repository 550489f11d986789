import { describe, expect, test } from 'vitest';
import { Ledger } from '../../bench/load/ledger.js';
import { Verifier } from '../../bench/load/verify.js';
import { BatchBuilder } from '../../src/record/batch-builder.js';
import { encodeControlBatch } from '../../src/record/control-batch.js';
import { stampBatch } from '../../src/record/record-batch.js';
import { COMPRESSIONS, type Compression } from '../../src/record/types.js';
import { recordOf, SOURCE } from './support.js';

const BATCHES = 4;
const EACH = 25;

/** A log of batches with a control batch in the middle, and a verifier that knows what was acknowledged. */
async function storedLog(compression: Compression) {
  const ledger = new Ledger(1);
  const batches: Buffer[] = [];
  let offset = 100;
  for (let b = 0; b < BATCHES; b += 1) {
    const builder = new BatchBuilder();
    for (let i = 0; i < EACH; i += 1) {
      const sequence = ledger.send(0);
      builder.append(0, null, recordOf(0, sequence));
      ledger.acknowledge(0, sequence, offset + i);
    }
    const batch = await builder.finishCompressed(compression);
    stampBatch(batch, 0, offset, 1);
    batches.push(batch);
    offset += EACH;
    if (b !== 1) continue;
    batches.push(encodeControlBatch(1000, Buffer.alloc(0), offset, 2, 0));
    offset += 1;
  }
  return { batches, verifier: new Verifier([{ ledger, source: SOURCE }], 100) };
}

describe.each(COMPRESSIONS)('batches as a log holds them (%s)', (compression) => {
  test('are verified record by record, skipping control batches and batches seen before', async () => {
    const { batches, verifier } = await storedLog(compression);
    verifier.addBatches(batches.slice(0, 2));
    verifier.addBatches(batches.slice(1));
    expect(verifier.finish()[0]!).toMatchObject({
      verified: BATCHES * EACH,
      lost: 0,
      duplicates: 0,
      holes: 0,
      findings: [],
    });
    const ratio = verifier.sizesOf(0).plainBytes / verifier.sizesOf(0).storedBytes;
    if (compression === 'none') expect(ratio).toBe(1);
    else expect(ratio).toBeGreaterThan(1.3);
  });

  test('are reported if damaged, and later batches are still verified', async () => {
    const { batches, verifier } = await storedLog(compression);
    const damaged = Buffer.from(batches[1]!);
    damaged[damaged.length - 1] = (damaged[damaged.length - 1] as number) ^ 0x40;
    verifier.addBatches(batches.with(1, damaged));
    const found = verifier.finish()[0]!;
    expect(found).toMatchObject({ verified: (BATCHES - 1) * EACH, corrupt: 1, lost: EACH });
    expect(found.findings[0]).toMatch(/damaged batch/);
  });

  test('are reported as a hole if one is missing', async () => {
    const { batches, verifier } = await storedLog(compression);
    verifier.addBatches(batches.toSpliced(3, 1));
    expect(verifier.finish()[0]!).toMatchObject({ holes: EACH, lost: EACH, corrupt: 0 });
  });
});
