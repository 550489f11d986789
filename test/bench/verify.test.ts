import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { Ledger } from '../../bench/load/ledger.js';
import { RecordSource } from '../../bench/payload/record-source.js';
import { findFault, Verifier } from '../../bench/load/verify.js';
import { CLEAN } from './canned-result.js';
import { recordOf, SOURCE, TEMPLATES } from './support.js';

const PRODUCERS = 3;
const EACH = 40;

interface StoredRecord {
  offset: number;
  bytes: Buffer;
}

/** Returns a ledger of acknowledged records and the matching log, in which the producers take turns. */
function acknowledgedLog() {
  const ledger = new Ledger(PRODUCERS);
  const log: StoredRecord[] = [];
  for (let i = 0; i < PRODUCERS * EACH; i += 1) {
    const producer = i % PRODUCERS;
    const sequence = ledger.send(producer);
    ledger.acknowledge(producer, sequence, i);
    log.push({ offset: i, bytes: recordOf(producer, sequence) });
  }
  return { ledger, log };
}

function verify(ledger: Ledger, log: readonly StoredRecord[]) {
  const verifier = new Verifier([{ ledger, source: SOURCE }], 0);
  for (const { offset, bytes } of log) {
    verifier.cover(offset, offset + 1);
    verifier.addRecord(offset, bytes, 0, bytes.length);
  }
  return verifier.finish()[0]!;
}

/** Gives the records consecutive offsets, as a log does. */
function renumber(log: StoredRecord[]): StoredRecord[] {
  return log.map((record, offset) => ({ ...record, offset }));
}

describe('a log that holds exactly what was acknowledged', () => {
  test('is verified whole, and no fault is found', () => {
    const { ledger, log } = acknowledgedLog();
    const found = verify(ledger, log);
    expect(found).toEqual({ ...CLEAN, verified: PRODUCERS * EACH });
    expect(findFault(found, 'all')).toBeUndefined();
  });
});

describe('every single fault is reported, wherever it is', () => {
  const LAST = PRODUCERS * EACH - 1;

  /** Runs `check` on a new log for many positions from 0 to `max`. */
  function atAnyUpTo(max: number, check: (at: number, sent: ReturnType<typeof acknowledgedLog>) => void): void {
    fc.assert(fc.property(fc.integer({ min: 0, max }), (at) => check(at, acknowledgedLog())));
  }

  test('a missing record, with the later records moved up', () => {
    atAnyUpTo(LAST, (at, { ledger, log }) => {
      const found = verify(ledger, renumber(log.toSpliced(at, 1)));
      expect(found.lost).toBe(1);
      expect(found.misplaced).toBe(PRODUCERS * EACH - 1 - at);
      expect(findFault(found, 1)).toMatch(/1 lost/);
    });
  });

  test('a record that is missing, its offset left empty', () => {
    atAnyUpTo(LAST - 1, (at, { ledger, log }) => {
      const found = verify(ledger, log.toSpliced(at, 1));
      expect([found.lost, found.holes, found.misplaced]).toEqual([1, 1, 0]);
    });
  });

  test('a duplicated record', () => {
    atAnyUpTo(LAST, (at, { ledger, log }) => {
      const found = verify(ledger, renumber([...log, log[at]!]));
      expect([found.duplicates, found.lost]).toEqual([1, 0]);
      expect(findFault(found, 0)).toMatch(/1 duplicate/);
    });
  });

  test('two records of one producer that changed places', () => {
    atAnyUpTo(PRODUCERS * (EACH - 1) - 1, (at, { ledger, log }) => {
      const swapped = [...log];
      [swapped[at], swapped[at + PRODUCERS]] = [log[at + PRODUCERS]!, log[at]!];
      const found = verify(ledger, renumber(swapped));
      expect([found.outOfOrder, found.misplaced, found.lost]).toEqual([1, 2, 0]);
      expect(findFault(found, 0)).toMatch(/out of order/);
    });
  });

  test('a record of which one bit flipped', () => {
    fc.assert(
      fc.property(fc.integer({ min: 0, max: LAST }), fc.integer({ min: 0, max: 799 }), (at, bit) => {
        const { ledger, log } = acknowledgedLog();
        const bytes = Buffer.from(log[at]!.bytes);
        bytes[bit >> 3] = (bytes[bit >> 3] as number) ^ (1 << (bit & 7));
        log[at]!.bytes = bytes;
        const found = verify(ledger, log);
        // A flip in the record's id counts it as foreign, and any other flip as corrupt. Either way the record is lost.
        expect(found.corrupt + found.foreign).toBe(1);
        expect(found.lost).toBe(1);
        expect(findFault(found, 'all')).toBeDefined();
      }),
    );
  });

  test('a record of another run', () => {
    const { ledger, log } = acknowledgedLog();
    const stranger = recordOf(0, 0, new RecordSource(TEMPLATES, 'deadbeef'));
    const found = verify(ledger, [...log, { offset: log.length, bytes: stranger }]);
    expect([found.foreign, found.lost]).toEqual([1, 0]);
  });

  test('a record that was never sent', () => {
    const { ledger, log } = acknowledgedLog();
    const found = verify(ledger, [...log, { offset: log.length, bytes: recordOf(0, EACH) }]);
    expect(found.foreign).toBe(1);
  });
});

describe('records without an acknowledgement', () => {
  test('may be present or absent: they are counted, and are not a fault', () => {
    const { ledger, log } = acknowledgedLog();
    const failed = ledger.send(0);
    ledger.fail(0, failed);
    ledger.send(1);
    const found = verify(ledger, [...log, { offset: log.length, bytes: recordOf(0, failed) }]);
    expect([found.unacknowledged, found.lost]).toEqual([1, 0]);
    expect(findFault(found, 'all')).toBeUndefined();
  });

  test('under acks 0, which gives no offsets, a missing record is counted but not reported as a fault', () => {
    const ledger = new Ledger(1);
    ledger.acknowledge(0, ledger.send(0), -1);
    const found = verify(ledger, []);
    expect(found.lost).toBe(1);
    expect(findFault(found, 0)).toBeUndefined();
    expect(findFault(found, 1)).toMatch(/1 lost/);
  });
});

describe('a log that holds the records of several runs', () => {
  test('gets a separate verdict for each run', () => {
    const runs = ['0badcafe', 'deadbeef'].map((id) => ({
      ledger: new Ledger(1),
      source: new RecordSource(TEMPLATES, id),
    }));
    const log: Buffer[] = [];
    for (let i = 0; i < 20; i += 1) {
      const { ledger, source } = runs[i % 2]!;
      const sequence = ledger.send(0);
      ledger.acknowledge(0, sequence, i);
      log.push(recordOf(0, sequence, source));
    }
    const verifier = new Verifier(runs, 0);
    for (const [offset, bytes] of log.entries()) {
      verifier.cover(offset, offset + 1);
      // The second run lost its third record.
      if (offset !== 5) verifier.addRecord(offset, bytes, 0, bytes.length);
    }
    const [first, second] = verifier.finish();
    expect(findFault(first!, 'all')).toBeUndefined();
    expect(findFault(second!, 'all')).toMatch(/^1 lost \(lost: record 2 of producer 0, acknowledged at offset 5\)$/);
    expect([first!.verified, second!.verified]).toEqual([10, 9]);
  });
});
