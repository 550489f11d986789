/**
 * Reads a table's values from the bodies of their commands.
 *
 * Finding a body means checking the CRC of its whole batch. Keys that are neighbours were seldom written together, so a scan comes back
 * to thousands of bodies again and again. They are therefore all kept for a moment, which costs little since most are views of the log.
 */
import { isMapped } from '../disk/mapped-buffers.js';
import { type Environment, type Timer, turn } from '../system/environment.js';
import { VarveError } from '../errors/errors.js';
import { KEEP_MS } from '../machine/command-reader.js';
import { scanStep, warmStep } from '../machine/committed-records.js';
import type { CommittedLog } from '../machine/machine-log.js';
import { lengthOf, offsetOf, type Place, positionOf } from '../table-state/table-calls.js';

const CACHE_BYTES = 32 * 1024 * 1024;
/** The memory of a cached body besides its bytes. */
const BODY_BYTES = 160;
/** The log copies a short read instead of mapping it. A longer one counts with this share, which bounds the mapped bytes too. */
const MAPPED = { minBytes: 4096, share: 1 / 64 };
/** A body that has another wanted one at most this many offsets after it is read together with what follows. */
const READ_AHEAD = { offsets: 8, bytes: 32 * 1024 };
const CHECKED_BYTES_PER_TURN = 4 * 1024 * 1024;
/** Keeps the compiler from dropping reads whose result nobody needs. */
const PREFETCHED = new Uint8Array(1);

export class ValueReader {
  readonly #log: CommittedLog;
  readonly #environment: Environment;
  readonly #bodies = new Map<number, Buffer>();
  #cachedBytes = 0;
  #expiry: Timer | undefined;

  constructor(log: CommittedLog, environment: Environment) {
    this.#log = log;
    this.#environment = environment;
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
    this.#environment.cancel(this.#expiry);
    this.#expiry = undefined;
    this.#bodies.clear();
    this.#cachedBytes = 0;
  }

  async #read<T>(places: readonly Place[], valueAt: (body: Buffer, place: Place) => T): Promise<T[]> {
    const bodies = places.map((place) => this.#bodyWith(place));
    prefetch(places, bodies);
    const values = new Array<T>(places.length);
    const missing: { place: Place; index: number }[] = [];
    places.forEach((place, index) => {
      const body = bodies[index];
      if (body === undefined) missing.push({ place, index });
      else values[index] = valueAt(body, place);
    });
    missing.sort((a, b) => offsetOf(a.place) - offsetOf(b.place));
    let checkedBytes = 0;
    for (const [i, { place, index }] of missing.entries()) {
      const [offset] = place;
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
      if (checkedBytes < CHECKED_BYTES_PER_TURN) continue;
      await turn(this.#environment);
      checkedBytes = 0;
    }
    return values;
  }

  #bodyWith(place: Place): Buffer | undefined {
    const body = this.#bodies.get(offsetOf(place));
    return body !== undefined && endOf(place) <= body.length ? body : undefined;
  }

  /** @returns the bytes of the bodies that were checked and cached */
  #load(offset: number, maxBytes: number): number {
    if (this.#cachedBytes > CACHE_BYTES) this.clear();
    this.#expiry ??= this.#environment.after(KEEP_MS, () => this.clear());
    this.#expiry.unref();
    let loaded = 0;
    scanStep(this.#log, offset, maxBytes, (at, _time, bytes, start, length) => {
      if (length <= 0) return;
      const isView = bytes.length > MAPPED.minBytes && isMapped(bytes);
      this.#bodies.set(at, bytes.subarray(start, start + length));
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
