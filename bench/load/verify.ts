/**
 * Compares what is in the log with what was sent: every record, every byte, in the order of the log.
 *
 * A record is identified by (run, producer, sequence), which determine its bytes (record-source.ts). So each record is compared
 * byte for byte, which is stronger than a hash and as cheap. The log may be read while the load runs. A record can then be read before
 * it is acknowledged, so the acknowledgements are compared only at the end.
 */
import { forEachRecord } from '../../src/record/decode.js';
import { BATCH_HEADER_BYTES, baseOffsetAt, isControlAt, lastOffsetAt } from '../../src/record/record-batch.js';
import { VarveError } from '../../src/errors/errors.js';
import type { RecordVisitor } from '../../src/record/record-visitor.js';
import type { Ledger } from './ledger.js';
import type { RecordIdentity, RecordSource } from '../payload/record-source.js';

export interface Verification {
  /** Records read back with the correct bytes. */
  readonly verified: number;
  /** Records that were acknowledged but are missing. */
  readonly lost: number;
  /** Records that were stored but never acknowledged, which is legal after a failure. */
  readonly unacknowledged: number;
  readonly duplicates: number;
  /** Records stored after a later record of the same producer. */
  readonly outOfOrder: number;
  /** Records with wrong bytes; a batch that does not decode or whose CRC is wrong counts once. */
  readonly corrupt: number;
  /** Stored records that this run never sent. */
  readonly foreign: number;
  /** Records stored at an offset other than the acknowledged one. */
  readonly misplaced: number;
  /** Offsets between the first and the last that no batch covers. */
  readonly holes: number;
  /** Descriptions of the first few violations. */
  readonly findings: readonly string[];
}

const FINDINGS_MAX = 5;

/** A load's ledger and the source of its expected bytes. */
export interface SentRun {
  readonly ledger: Ledger;
  readonly source: RecordSource;
  /** Called for each record when it is first read with the correct bytes. */
  readonly onRecord?: (identity: RecordIdentity) => void;
}

/** The batches that hold a run's records, with their bytes as stored, and as they would be without a codec. */
export interface BatchSizes {
  batches: number;
  storedBytes: number;
  plainBytes: number;
}

const NOT_FOUND = -1;

class RunTally {
  readonly source: RecordSource;
  readonly #ledger: Ledger;
  readonly #onRecord: SentRun['onRecord'];
  /** The offset at which each record was found, by producer and sequence. */
  readonly #offsets: number[][];
  /** The highest sequence found, by partition and producer, since order is checked per partition. */
  readonly #highest: number[][] = [];
  readonly findings: string[] = [];
  readonly sizes: BatchSizes = { batches: 0, storedBytes: 0, plainBytes: 0 };
  verified = 0;
  duplicates = 0;
  outOfOrder = 0;
  corrupt = 0;

  constructor({ ledger, source, onRecord }: SentRun) {
    this.#ledger = ledger;
    this.source = source;
    this.#onRecord = onRecord;
    this.#offsets = Array.from({ length: ledger.producers }, () => []);
  }

  beginLog(partition: number): void {
    this.#highest[partition] = this.#offsets.map(() => -1);
  }

  /** Tallies a record that was read back. Returns false if this run never sent it. */
  add(partition: number, offset: number, bytes: Buffer, start: number, identity: RecordIdentity): boolean {
    const { producer, sequence } = identity;
    const offsets = this.#offsets[producer];
    if (offsets === undefined || sequence >= this.#ledger.sentBy(producer)) return false;
    const at = (): string => `at offset ${offset}, record ${sequence} of producer ${producer}`;
    if (!this.source.matches(bytes, start, producer, sequence)) {
      this.corrupt += 1;
      this.note(`corrupt: ${at()}`);
      return true;
    }
    while (offsets.length <= sequence) offsets.push(NOT_FOUND);
    if (offsets[sequence] !== NOT_FOUND) {
      this.duplicates += 1;
      this.note(`duplicate: ${at()}`);
      return true;
    }
    offsets[sequence] = offset;
    this.verified += 1;
    const highest = this.#highest[partition]!;
    if (sequence < highest[producer]!) {
      this.outOfOrder += 1;
      this.note(`out of order: ${at()}`);
    } else {
      highest[producer] = sequence;
    }
    this.#onRecord?.(identity);
    return true;
  }

  /** Compares the records that were found with their acknowledgements. */
  countAgainstLedger(): Pick<Verification, 'lost' | 'unacknowledged' | 'misplaced'> {
    const counts = { lost: 0, unacknowledged: 0, misplaced: 0 };
    for (const [producer, offsets] of this.#offsets.entries()) {
      for (let sequence = 0; sequence < offsets.length; sequence += 1) {
        const offset = offsets[sequence];
        if (offset === NOT_FOUND) continue;
        const expected = this.#ledger.offsetOf(producer, sequence);
        if (!this.#ledger.isAcknowledged(producer, sequence)) counts.unacknowledged += 1;
        if (expected === undefined || expected === offset) continue;
        counts.misplaced += 1;
        this.note(
          `misplaced: at offset ${offset}, record ${sequence} of producer ${producer}, acknowledged at offset ${expected}`,
        );
      }
    }
    for (const { producer, sequence } of this.lost()) {
      counts.lost += 1;
      const offset = this.#ledger.offsetOf(producer, sequence);
      const where = offset === undefined ? '' : `, acknowledged at offset ${offset}`;
      this.note(`lost: record ${sequence} of producer ${producer}${where}`);
    }
    return counts;
  }

  *lost(): Generator<RecordIdentity> {
    for (const [producer, offsets] of this.#offsets.entries()) {
      for (let sequence = 0; sequence < this.#ledger.sentBy(producer); sequence += 1) {
        const isFound = (offsets[sequence] ?? NOT_FOUND) !== NOT_FOUND;
        if (!isFound && this.#ledger.isAcknowledged(producer, sequence)) yield { producer, sequence };
      }
    }
  }

  note(finding: string): void {
    if (this.findings.length < FINDINGS_MAX) this.findings.push(finding);
  }
}

/** Reads a log in order from an offset, and compares it with everything sent since. */
export class Verifier {
  readonly #runs: readonly RunTally[];
  /** The index of the run that the previous record belonged to. It is tried first for the next record. */
  #latest = 0;
  /** The partition of the batches that are being added. */
  #partition = 0;
  readonly #nextOffsets: number[] = [];
  #foreign = 0;
  #damaged = 0;
  #holes = 0;
  readonly #findings: string[] = [];

  constructor(runs: readonly SentRun[], firstOffset: number) {
    this.#runs = runs.map((run) => new RunTally(run));
    this.beginLog(0, firstOffset);
  }

  beginLog(partition: number, firstOffset: number): void {
    this.#nextOffsets[partition] = firstOffset;
    for (const run of this.#runs) run.beginLog(partition);
  }

  /** Verifies the CRCs and then every record of whole batches. Each partition's batches must be given in log order. */
  addBatches(batches: readonly Buffer[], partition = 0): void {
    this.#partition = partition;
    for (const batch of batches) {
      try {
        this.#addBatch(batch);
      } catch (error) {
        if (!(error instanceof VarveError)) throw error;
        this.#damaged += 1;
        this.#note(`a damaged batch from offset ${this.#nextOffset} on: ${error.message}`);
      }
    }
  }

  /** Verifies one record of the log. `addBatches` calls this for each record of each batch. */
  addRecord(offset: number, bytes: Buffer, start: number, length: number): void {
    const count = this.#runs.length;
    for (let i = 0; i < count; i += 1) {
      const index = (this.#latest + i) % count;
      const run = this.#runs[index] as RunTally;
      const identity = run.source.identify(bytes, start, length);
      if (identity === undefined) continue;
      this.#latest = index;
      if (run.add(this.#partition, offset, bytes, start, identity)) return;
      break;
    }
    this.#foreign += 1;
    this.#note(`foreign: at offset ${offset}`);
  }

  /** Marks the offsets [from, to) as present in the log, and reports any gap before them. */
  cover(from: number, to: number): void {
    if (from > this.#nextOffset) {
      this.#holes += from - this.#nextOffset;
      this.#note(`a hole: offsets ${this.#nextOffset} to ${from - 1} are in no batch`);
    }
    this.#nextOffsets[this.#partition] = Math.max(this.#nextOffset, to);
  }

  /** Returns each run's result. Undecodable batches, offset gaps and unknown records belong to no run, so they count in all. */
  finish(): Verification[] {
    return this.#runs.map((run) => ({
      ...run.countAgainstLedger(),
      verified: run.verified,
      duplicates: run.duplicates,
      outOfOrder: run.outOfOrder,
      corrupt: run.corrupt + this.#damaged,
      foreign: this.#foreign,
      holes: this.#holes,
      findings: [...this.#findings, ...run.findings].slice(0, FINDINGS_MAX),
    }));
  }

  /** A batch counts for the run of its last record. Control batches do not count. */
  sizesOf(run: number): Readonly<BatchSizes> {
    return this.#runs[run]!.sizes;
  }

  /** A run's acknowledged but missing records. Call after the whole log was added. */
  lostOf(run: number): Iterable<RecordIdentity> {
    return (this.#runs[run] as RunTally).lost();
  }

  get #nextOffset(): number {
    return this.#nextOffsets[this.#partition]!;
  }

  #addBatch(batch: Buffer): void {
    const first = baseOffsetAt(batch, 0);
    // Skip batches that were already verified, since a fetch may return a batch again.
    if (first < this.#nextOffset) return;
    this.cover(first, lastOffsetAt(batch, 0) + 1);
    if (isControlAt(batch, 0)) return;
    let plainBytes = batch.length;
    const visit: RecordVisitor = (offset, _time, bytes, _key, _keyLength, start, length) => {
      if (bytes !== batch) plainBytes = BATCH_HEADER_BYTES + bytes.length;
      this.addRecord(offset, bytes, start, length);
    };
    forEachRecord(batch, 0, batch.length, visit, { checkCrc: true });
    const { sizes } = this.#runs[this.#latest]!;
    sizes.batches += 1;
    sizes.storedBytes += batch.length;
    sizes.plainBytes += plainBytes;
  }

  #note(finding: string): void {
    if (this.#findings.length < FINDINGS_MAX) this.#findings.push(finding);
  }
}

/** Describes any violation in a run without faults. With acks=0, records may be missing but not wrong. */
export function findFault(found: Verification, acks: 0 | 1 | 'all'): string | undefined {
  const counts = Object.entries({
    lost: acks === 0 ? 0 : found.lost,
    duplicate: found.duplicates,
    'out of order': found.outOfOrder,
    corrupt: found.corrupt,
    foreign: found.foreign,
    misplaced: found.misplaced,
    'offsets in no batch': found.holes,
  }).filter(([, count]) => count > 0);
  if (counts.length === 0) return undefined;
  return `${counts.map(([what, count]) => `${count} ${what}`).join(', ')} (${found.findings.join('; ')})`;
}
