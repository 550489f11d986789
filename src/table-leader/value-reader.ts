/**
 * Reads a table's values from the bodies of their commands.
 *
 * Finding a body means checking the CRC of its whole batch. Keys that are neighbours were seldom written together, so a scan comes back
 * to thousands of bodies again and again. They are therefore all kept for a moment, which costs little since most are views of the log.
 *
 * A large body also leaves its block checksums, which last. So after the first read of it, a single value costs the same however large its
 * batch was. A body that is read often is still checked whole and kept, which is then cheaper.
 */
import { isMapped } from '../disk/mapped-buffers.js';
import { type Environment, type Timer, turn } from '../system/environment.js';
import { VarveError } from '../errors/errors.js';
import type { Log } from '../log/log.js';
import { KEEP_MS } from '../machine/command-reader.js';
import { scanStep, warmStep } from '../machine/committed-records.js';
import type { CommittedLog } from '../machine/machine-log.js';
import { lengthOf, offsetOf, type Place, positionOf } from '../table-state/table-calls.js';
import { areIntact, BLOCK_BYTES, BlockChecksums, type CheckedBody } from './block-checksums.js';

const CACHE_BYTES = 32 * 1024 * 1024;
/** The memory of a cached body besides its bytes. */
const BODY_BYTES = 160;
/** The log copies a short read instead of mapping it. A longer one counts with this share, which bounds the mapped bytes too. */
const MAPPED = { minBytes: 4096, share: 1 / 64 };
/** A body that has another wanted one at most this many offsets after it is read together with what follows. */
const READ_AHEAD = { offsets: 8, bytes: 32 * 1024 };
/** A smaller body gets no block checksums, since checking it whole costs no more. */
const LARGE_BODY_BYTES = 4 * BLOCK_BYTES;
/** Reading one value by its blocks costs about as much as checking this many more bytes of a whole body. */
const BLOCK_READ_BYTES = 64 * 1024;
const CHECKED_BYTES_PER_TURN = 4 * 1024 * 1024;
/** Keeps the compiler from dropping reads whose result nobody needs. */
const PREFETCHED = new Uint8Array(1);

export interface ValueHost {
  readonly environment: Environment;
  readonly memory: { readonly limitBytes: number };
  readonly log: Pick<Log, 'positionOf' | 'uncheckedBytes' | 'warmBytes'>;
}

/** A value that no cached body has, and its index among those that are read. */
interface Missing {
  readonly place: Place;
  readonly index: number;
}

export class ValueReader {
  readonly #log: CommittedLog;
  readonly #segments: ValueHost['log'];
  readonly #environment: Environment;
  readonly #bodies = new Map<number, Buffer>();
  readonly #checksums: BlockChecksums;
  #cachedBytes = 0;
  #expiry: Timer | undefined;

  constructor(log: CommittedLog, host: ValueHost) {
    this.#log = log;
    this.#segments = host.log;
    this.#environment = host.environment;
    this.#checksums = new BlockChecksums(host.memory);
  }

  /** @returns copies of the values @throws VarveError OFFSET_OUT_OF_RANGE if the log has no such place; CORRUPT_LOG and other read errors */
  read(places: readonly Place[]): Promise<Buffer[]> {
    return this.#read(places, bytesAt);
  }

  /** Like `read`, but decodes UTF-8 straight from the log. */
  readText(places: readonly Place[]): Promise<string[]> {
    return this.#read(places, textAt);
  }

  clear(): void {
    this.#dropBodies();
    this.#checksums.clear();
  }

  #dropBodies(): void {
    this.#environment.cancel(this.#expiry);
    this.#expiry = undefined;
    this.#bodies.clear();
    this.#cachedBytes = 0;
  }

  async #read<T>(places: readonly Place[], valueAt: (body: Buffer, place: Place) => T): Promise<T[]> {
    const bodies = places.map((place) => this.#bodyWith(place));
    prefetch(places, bodies);
    const values = new Array<T>(places.length);
    const missing: Missing[] = [];
    places.forEach((place, index) => {
      const body = bodies[index];
      if (body === undefined) missing.push({ place, index });
      else values[index] = valueAt(body, place);
    });
    missing.sort((a, b) => offsetOf(a.place) - offsetOf(b.place));
    let checkedBytes = 0;
    for (let i = 0; i < missing.length; i++) {
      if (checkedBytes >= CHECKED_BYTES_PER_TURN) {
        await turn(this.#environment);
        checkedBytes = 0;
      }
      const { place, index } = missing[i]!;
      const offset = offsetOf(place);
      const checked = this.#bodies.has(offset) ? undefined : this.#chooseBlocks(missing, i);
      if (checked !== undefined) {
        const from = positionOf(place) - (positionOf(place) % BLOCK_BYTES);
        const length = Math.min(checked.length, Math.ceil(endOf(place) / BLOCK_BYTES) * BLOCK_BYTES) - from;
        const warming = this.#segments.warmBytes(offset, checked.position + from, length);
        // An error surfaces in the read itself.
        if (warming !== undefined) await warming.catch(() => {});
        const blocks = this.#segments.uncheckedBytes(offset, checked.position + from, length);
        checkedBytes += length;
        if (blocks !== undefined && areIntact(checked, from, blocks)) {
          values[index] = valueAt(blocks, [offset, positionOf(place) - from, lengthOf(place)]);
          continue;
        }
        // The body was trimmed, corrupted, or moved by a repair. Reading its whole batch tells which.
        this.#checksums.delete(offset);
      }
      if (!this.#bodies.has(offset)) {
        const [nextOffset] = missing[i + 1]?.place ?? [Infinity];
        const maxBytes = nextOffset - offset <= READ_AHEAD.offsets ? READ_AHEAD.bytes : 1;
        await warmStep(this.#log, offset, maxBytes, false);
        try {
          checkedBytes += this.#load(offset, maxBytes);
        } catch (error) {
          // The corruption may be in a batch that nobody wants.
          if (maxBytes === 1 || (error as VarveError).code !== 'CORRUPT_LOG') throw error;
          checkedBytes += this.#load(offset, 1);
        }
      }
      const body = this.#bodyWith(place);
      if (body === undefined) throw new VarveError('OFFSET_OUT_OF_RANGE', `offset ${offset} holds no such value`);
      values[index] = valueAt(body, place);
    }
    return values;
  }

  /**
   * Counts a read of `missing[i]`, and decides how it is checked. Blocks are used until they would cost as much as the whole body, for the
   * time that a body is kept.
   * @param missing sorted by offset
   * @returns the body's checksums, or undefined to check it whole
   */
  #chooseBlocks(missing: readonly Missing[], i: number): CheckedBody | undefined {
    const { place } = missing[i]!;
    const checked = this.#checksums.get(offsetOf(place));
    if (checked === undefined || endOf(place) > checked.length) return undefined;
    const now = this.#environment.monotonic();
    if (now - checked.sinceMs > KEEP_MS) {
      checked.sinceMs = now;
      checked.reads = 0;
    }
    const readsLeft = Math.ceil(checked.length / BLOCK_READ_BYTES) - checked.reads++;
    if (readsLeft <= 0) return undefined;
    const beyond = missing[i + readsLeft];
    return beyond !== undefined && offsetOf(beyond.place) === offsetOf(place) ? undefined : checked;
  }

  #bodyWith(place: Place): Buffer | undefined {
    const body = this.#bodies.get(offsetOf(place));
    return body !== undefined && endOf(place) <= body.length ? body : undefined;
  }

  /** @returns the bytes of the bodies that were checked and cached */
  #load(offset: number, maxBytes: number): number {
    if (this.#cachedBytes > CACHE_BYTES) this.#dropBodies();
    this.#expiry ??= this.#environment.after(KEEP_MS, () => this.#dropBodies());
    this.#expiry.unref();
    let loaded = 0;
    /** The view that begins with the batch of `offset`. */
    let firstView: Buffer | undefined;
    scanStep(this.#log, offset, maxBytes, (at, _time, bytes, start, length) => {
      firstView ??= bytes;
      if (length <= 0) return;
      const isView = bytes.length > MAPPED.minBytes && isMapped(bytes);
      const body = bytes.subarray(start, start + length);
      this.#bodies.set(at, body);
      if (length > LARGE_BODY_BYTES && bytes === firstView && this.#checksums.get(at) === undefined)
        this.#checksums.add(at, this.#segments.positionOf(offset) + start, body, this.#log.start);
      this.#cachedBytes += BODY_BYTES + (isView ? MAPPED.share * length : length);
      loaded += length;
    });
    return loaded;
  }
}

/** Each value of a scan misses the processor's caches. In so short a loop the misses overlap, which they would not between copies. */
function prefetch(places: readonly Place[], bodies: readonly (Buffer | undefined)[]): void {
  let bits = 0;
  for (let i = 0; i < places.length; i++) {
    const place = places[i]!;
    const body = bodies[i];
    if (body !== undefined) bits |= body[positionOf(place)]! | body[endOf(place) - 1]!;
  }
  PREFETCHED[0] = bits;
}

function bytesAt(body: Buffer, place: Place): Buffer {
  const value = Buffer.allocUnsafe(lengthOf(place));
  body.copy(value, 0, positionOf(place), endOf(place));
  return value;
}

function textAt(body: Buffer, place: Place): string {
  return body.toString(undefined, positionOf(place), endOf(place));
}

function endOf(place: Place): number {
  return positionOf(place) + lengthOf(place);
}
