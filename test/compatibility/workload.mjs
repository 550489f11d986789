/** What the embedded and the cluster fixtures share: records, a state machine, and the form in which records are compared. */
import { createHash } from 'node:crypto';

const CENTURY_MS = 100 * 365 * 86_400_000;

/** Fixtures are opened years after they were written, so nothing in them may expire or be compacted on its own. */
export const LOG_OPTIONS = {
  segmentBytes: 1 << 20,
  segmentMs: CENTURY_MS,
  producerIdExpirationMs: CENTURY_MS,
  deleteRetentionMs: CENTURY_MS,
  minCleanableDirtyRatio: 1,
};

/** No periodic checkpoint: what is written after the last explicit one has to be recovered from the journal. */
export const STORE_OPTIONS = { journalFileBytes: 1 << 20, reserveBytes: 0, checkpointIntervalMs: 3_600_000 };

export const CODECS = ['none', 'gzip', 'snappy', 'lz4', 'zstd'];
export const FIRST_TIMESTAMP = 1_700_000_000_000;

/** Null and empty fields, binary data, repeated headers, unordered timestamps, and a value that every codec compresses. */
export function variedRecords(label, round) {
  const timestamp = FIRST_TIMESTAMP + round * 1000;
  const headers = [
    { key: 'trace', value: Buffer.from(label) },
    { key: 'trace', value: Buffer.alloc(0) },
    { key: 'größe', value: null },
  ];
  return [
    { key: `${label}-${round}`, value: `${label} `.repeat(200), timestamp: timestamp + 5, headers },
    { key: null, value: Buffer.from([0, 255, 128, round]), timestamp },
    { key: '', value: '', timestamp: timestamp + 9 },
    { key: '鍵', value: null, timestamp: timestamp + 7 },
  ];
}

/** Returns a record so large that three fill a segment. */
export function largeRecord(label) {
  return { key: label, value: Buffer.alloc(300_000, label), timestamp: FIRST_TIMESTAMP };
}

function comparableBytes(bytes) {
  if (bytes === null) return null;
  return bytes.length > 64 ? createHash('sha256').update(bytes).digest('hex') : Buffer.from(bytes).toString('latin1');
}

export function comparable({ offset, timestamp, key, value, headers, epoch }) {
  return {
    offset,
    timestamp,
    key: comparableBytes(key),
    value: comparableBytes(value),
    headers: headers.map((header) => [header.key, comparableBytes(header.value)]),
    ...(epoch !== undefined && { epoch }),
  };
}

/** Remembers each command with its offset, time and rules version, so that its state shows any change in how it is replayed. */
export class Ledger {
  version = 2;
  entries = [];

  apply(command, { offset, time, version }) {
    return this.entries.push({ command, offset, time, version });
  }

  snapshot() {
    return this.entries;
  }

  restore(entries) {
    this.entries = entries;
  }
}

/** Writes commands before and after a snapshot. Those before it are deleted from the log. */
export async function writeLedger(running, round) {
  await running.submit({ round, text: 'größe', bytes: Buffer.from([0, 255]), list: [1.5, -1, 2 ** 40, null, true] });
  if (round === 0) await running.upgrade();
  await running.snapshot();
  await running.submit(`after snapshot ${round}`);
}

export function readLedger(running) {
  const tagBytes = function (key, value) {
    return this[key] instanceof Uint8Array ? { bytes: [...this[key]] } : value;
  };
  return running.query((ledger) => JSON.parse(JSON.stringify(ledger.entries, tagBytes)));
}
