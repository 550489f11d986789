/**
 * The large batches that sessions have begun and not yet committed, at most one each. They are replicated state, so a batch continues
 * on the next leader. Their values count as live from the start, and stay where they are when the batch is committed.
 */
import { PIECE_BYTES } from './key-index.js';
import { bytesOf, keyOf } from './key-map.js';
import { isLarge, type Location, lengthOf, MAX_BATCH, type Piece, placesOf, type OrderPoint } from './table-calls.js';
import type { ValueSpace } from './value-space.js';

/** The memory of a staged write besides two copies of its key. It is no less than the key will take in the index. */
const WRITE_BYTES = 200;
/** Bounds the size of a large value's location, which travels in one reply. */
const MAX_PIECES = 1024;
/** A batch is dropped this long after it began, since the log cannot be trimmed past it. */
const STAGING_MS = 10 * 60_000;

/** A put, or with the value null a deletion. */
export interface Write {
  readonly key: string;
  readonly value: Location | null;
  /** 0 for a key that does not expire. */
  readonly ttlMs: number;
  /** Only appends set this, and they are never staged. */
  readonly point?: OrderPoint | undefined;
}

type StoredWrite = readonly [key: Buffer, value: Location | null, ttlMs: number];

interface Progress {
  readonly firstOffset: number;
  readonly expiresAt: number;
  calls: number;
  /** The bytes of the keys and values. */
  bytes: number;
  memoryBytes: number;
}

export interface StagedBatch extends Progress {
  /** The writes of each `stage` call. A slice is replaced rather than changed, since a snapshot may share it. */
  readonly slices: (readonly Write[])[];
}

export type StagedPart = readonly ['staged', session: number, Progress, slice: StoredWrite[]];

export class StagedBatches {
  memoryBytes = 0;
  readonly #batches = new Map<number, StagedBatch>();
  readonly #space: ValueSpace;

  constructor(space: ValueSpace) {
    this.#space = space;
  }

  get firstOffset(): number {
    return this.#oldest?.firstOffset ?? Infinity;
  }

  get nextExpiry(): number {
    return this.#oldest?.expiresAt ?? Infinity;
  }

  get #oldest(): StagedBatch | undefined {
    return this.#batches.values().next().value;
  }

  begin(session: number, offset: number, time: number): void {
    this.drop(session);
    const progress = { firstOffset: offset, expiresAt: time + STAGING_MS, calls: 0, bytes: 0, memoryBytes: 0 };
    this.#batches.set(session, { ...progress, slices: [] });
  }

  /** Counts a call. @returns the session's batch, unless one of the calls before this one is missing */
  admit(session: number, number: number): StagedBatch | undefined {
    const batch = this.#batches.get(session);
    return batch !== undefined && batch.calls++ === number && batch.bytes <= MAX_BATCH.bytes ? batch : undefined;
  }

  addWrites(batch: StagedBatch, writes: readonly Write[]): void {
    batch.slices.push(writes);
    this.#count(batch, 0, WRITE_BYTES);
    for (const { key, value } of writes) {
      if (value !== null) this.#space.add(key, value);
      this.#count(batch, key.length + valueBytes(value), WRITE_BYTES + 2 * key.length);
    }
  }

  /** Extends the value of the batch's last write. @returns false unless that is a put of an empty or large value with room */
  addPiece(batch: StagedBatch, piece: Piece): boolean {
    const slice = batch.slices.at(-1)!;
    if (slice.length === 0) return false;
    const { key, value, ttlMs } = slice.at(-1)!;
    if (value === null || (isLarge(value) ? value.pieces.length === MAX_PIECES : valueBytes(value) > 0)) return false;
    this.#space.add(key, { pieces: [piece] });
    if (!isLarge(value)) this.#space.remove(key, value);
    const pieces = isLarge(value) ? [...value.pieces, piece] : [piece];
    batch.slices[batch.slices.length - 1] = slice.with(-1, { key, value: { pieces }, ttlMs });
    this.#count(batch, lengthOf(piece), PIECE_BYTES);
    return true;
  }

  /** Removes a batch whose values now belong to the index. */
  remove(session: number): void {
    this.memoryBytes -= this.#batches.get(session)?.memoryBytes ?? 0;
    this.#batches.delete(session);
  }

  /** Removes the session's batch, if it has one, and gives the space of its values back. */
  drop(session: number): void {
    for (const slice of this.#batches.get(session)?.slices ?? []) {
      for (const { key, value } of slice) if (value !== null) this.#space.remove(key, value);
    }
    this.remove(session);
  }

  dropExpired(time: number): void {
    for (const [session, { expiresAt }] of this.#batches) if (expiresAt <= time) this.drop(session);
  }

  /** The batches as they are at this call. */
  parts(): Iterable<StagedPart> {
    return partsOf(Array.from(this.#batches, ([session, batch]) => [session, { ...batch, slices: [...batch.slices] }]));
  }

  restore([, session, progress, slice]: StagedPart): void {
    if (!this.#batches.has(session)) {
      this.#batches.set(session, { ...progress, slices: [] });
      this.memoryBytes += progress.memoryBytes;
    }
    this.#batches.get(session)!.slices.push(slice.map(([key, value, ttlMs]) => ({ key: keyOf(key), value, ttlMs })));
  }

  #count(batch: StagedBatch, bytes: number, memoryBytes: number): void {
    batch.bytes += bytes;
    batch.memoryBytes += memoryBytes;
    this.memoryBytes += memoryBytes;
  }
}

function* partsOf(batches: readonly (readonly [number, StagedBatch])[]): Generator<StagedPart> {
  for (const [session, { slices, ...progress }] of batches) {
    for (const slice of slices)
      yield ['staged', session, progress, slice.map(({ key, value, ttlMs }) => [bytesOf(key), value, ttlMs])];
  }
}

function valueBytes(value: Location | null): number {
  return placesOf(value).reduce((sum, [, , length]) => sum + length, 0);
}
