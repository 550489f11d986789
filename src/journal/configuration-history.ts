/**
 * Membership history of one partition's log: each Raft configuration with its offset. A configuration is a control batch
 * (ControlKind.Configuration) and is in effect from the moment it is appended, committed or not, until a later one is appended or a
 * truncation removes it (Raft dissertation §4.1).
 *
 * The history is derived from the batches: the checkpoint stores it, and recovery adds later entries from the journal and the log's
 * tail. A configuration's value is opaque here.
 *
 * Invariants: offsets grow strictly; all but the first entry lie above the log start, since the newest entry at or below
 * the log start is the configuration that the log begins with, whose batch may have been deleted. A truncation never
 * reaches below the log start, so what is forgotten is never needed to undo one.
 */
import { ControlKind, decodeControlBatch } from '../record/control-batch.js';
import { BATCH_HEADER_BYTES, baseOffsetAt, batchSizeAt, isControlAt } from '../record/record-batch.js';

/** A membership configuration stored in the log. */
export interface Configuration {
  /** The offset of the configuration's control batch. */
  readonly offset: number;
  /** A copy of the appended value. Do not modify it. */
  readonly value: Buffer;
}

/** A configuration as a checkpoint stores it: its offset, and its value in base64. */
export type ConfigurationRow = readonly [offset: number, value: string];

export function isConfigurationRow(value: unknown): value is ConfigurationRow {
  return (
    Array.isArray(value) &&
    value.length === 2 &&
    Number.isSafeInteger(value[0]) &&
    value[0] >= 0 &&
    typeof value[1] === 'string' &&
    Buffer.from(value[1], 'base64').toString('base64') === value[1]
  );
}

export class ConfigurationHistory {
  /** This array is replaced and never changed, so callers may keep it. */
  #entries: readonly Configuration[] = [];
  #version = 0;

  static fromRows(rows: readonly ConfigurationRow[] = []): ConfigurationHistory {
    const history = new ConfigurationHistory();
    for (const [offset, value] of rows) history.add(offset, Buffer.from(value, 'base64'));
    return history;
  }

  get entries(): readonly Configuration[] {
    return this.#entries;
  }

  rows(): ConfigurationRow[] {
    return this.#entries.map(({ offset, value }) => [offset, value.toString('base64')] as const);
  }

  /** A counter that increases with every change of the history. */
  get version(): number {
    return this.#version;
  }

  /** Adds any configuration batches in bytes[start, end) to the history, after an append or during recovery. */
  noteBatches(bytes: Buffer, start: number, end: number): void {
    for (const pos of batchesOf(bytes, start, end)) {
      const value = configurationAt(bytes, pos);
      if (value !== undefined) this.add(baseOffsetAt(bytes, pos), value);
    }
  }

  /** Adds a configuration. An offset that is already known is ignored, since recovery sees some batches twice. */
  add(offset: number, value: Buffer): void {
    const at = this.#entries.findIndex((entry) => entry.offset >= offset);
    if (this.#entries[at]?.offset === offset) return;
    const before = at < 0 ? this.#entries : this.#entries.slice(0, at);
    const behind = at < 0 ? [] : this.#entries.slice(at);
    this.#replace([...before, { offset, value: Buffer.from(value) }, ...behind]);
  }

  truncateTo(end: number): void {
    this.#replace(this.#entries.filter(({ offset }) => offset < end));
  }

  /** Drops the configurations at or below the new log start, except the latest of them. */
  trimStart(start: number): void {
    const first = this.#entries.findLastIndex(({ offset }) => offset <= start);
    if (first > 0) this.#replace(this.#entries.slice(first));
  }

  /** Replaces the history after the log was emptied. */
  reset(rows: readonly ConfigurationRow[]): void {
    this.#entries = [];
    this.#version++;
    for (const [offset, value] of rows) this.add(offset, Buffer.from(value, 'base64'));
  }

  #replace(entries: readonly Configuration[]): void {
    if (entries.length === this.#entries.length) return;
    this.#entries = entries;
    this.#version++;
  }
}

/** True when one of the batches [start, end) is a configuration. */
export function holdsConfiguration(bytes: Buffer, start: number, end: number): boolean {
  for (const pos of batchesOf(bytes, start, end)) if (configurationAt(bytes, pos) !== undefined) return true;
  return false;
}

/** Yields the position of each batch, up to the first malformed one. */
export function* batchesOf(bytes: Buffer, start: number, end: number): Generator<number> {
  for (let pos = start; pos + BATCH_HEADER_BYTES <= end; ) {
    const size = batchSizeAt(bytes, pos);
    if (size < BATCH_HEADER_BYTES) return;
    yield pos;
    pos += size;
  }
}

/** A view of a configuration batch's value. Undefined for any other batch, including foreign control batches. */
function configurationAt(bytes: Buffer, pos: number): Buffer | undefined {
  if (!isControlAt(bytes, pos)) return undefined;
  try {
    const { type, value } = decodeControlBatch(bytes, pos);
    return type === ControlKind.Configuration ? value : undefined;
  } catch {
    return undefined;
  }
}
