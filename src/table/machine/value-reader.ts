/**
 * Reads a table's values from the bodies of their commands.
 *
 * Finding a body means checking the CRC of its whole batch. Keys that are neighbours were seldom written together, so a scan comes back
 * to thousands of bodies again and again. They are therefore all kept for a moment, which costs little since most are views of the log.
 */
import { isMapped } from '../../disk/mapped-buffers.js';
import { type Environment, type Timer, turn } from '../../environment.js';
import { VarveError } from '../../errors.js';
import { KEEP_MS } from '../../machine/command-reader.js';
import { scanStep, warmStep } from '../../machine/committed-records.js';
import type { CommittedLog } from '../../machine/machine-log.js';
import type { Place } from './table-calls.js';

const CACHE_BYTES = 32 * 1024 * 1024;
/** The memory of a cached body besides its bytes. */
const BODY_BYTES = 160;
/** The log copies a short read instead of mapping it. A longer one counts with this share, which bounds the mapped bytes too. */
const MAPPED = { minBytes: 4096, share: 1 / 64 };
/** A body that has another wanted one at most this many offsets after it is read together with what follows. */
const READ_AHEAD = { offsets: 8, bytes: 32 * 1024 };
const CHECKED_BYTES_PER_TURN = 4 * 1024 * 1024;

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

  /**
   * @returns copies of the values, which share one buffer
   * @throws VarveError OFFSET_OUT_OF_RANGE if the log has no such place; CORRUPT_LOG and other read errors
   */
  async read(places: readonly Place[]): Promise<Buffer[]> {
    const copies = Buffer.allocUnsafe(places.reduce((bytes, place) => bytes + place[2], 0));
    const missing: { place: Place; value: Buffer }[] = [];
    let end = 0;
    const values = places.map((place) => {
      const value = copies.subarray(end, end + place[2]);
      end += value.length;
      if (!this.#copy(place, value)) missing.push({ place, value });
      return value;
    });
    missing.sort((a, b) => a.place[0] - b.place[0]);
    let checkedBytes = 0;
    for (const [i, { place, value }] of missing.entries()) {
      if (this.#copy(place, value)) continue;
      if (checkedBytes > CHECKED_BYTES_PER_TURN) {
        await turn(this.#environment);
        checkedBytes = 0;
      }
      const [offset] = place;
      const nextOffset = missing[i + 1]?.place[0] ?? Infinity;
      const maxBytes = nextOffset - offset <= READ_AHEAD.offsets ? READ_AHEAD.bytes : 1;
      await warmStep(this.#log, offset, maxBytes, false);
      checkedBytes += this.#load(offset, maxBytes);
      if (!this.#copy(place, value))
        throw new VarveError('OFFSET_OUT_OF_RANGE', `offset ${offset} holds no such value`);
    }
    return values;
  }

  clear(): void {
    this.#environment.cancel(this.#expiry);
    this.#expiry = undefined;
    this.#bodies.clear();
    this.#cachedBytes = 0;
  }

  /** @returns false unless a cached body has the place */
  #copy([offset, position, length]: Place, target: Buffer): boolean {
    const body = this.#bodies.get(offset);
    if (body === undefined || position + length > body.length) return false;
    body.copy(target, 0, position, position + length);
    return true;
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
