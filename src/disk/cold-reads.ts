/**
 * Keeps scans of old data from using up a volume's throughput quota. A rented volume that is over its quota holds back all requests,
 * so one reader at full speed stalls every fsync, however few requests it has in flight.
 *
 * Scans run unpaced until the journal's writes stall repeatedly. The read rate during those stalls is taken as the quota, and scans are
 * held below it for a while. A device that never stalls its writes, or a store that writes nothing, is never paced.
 */
import { setTimeout as delay } from 'node:timers/promises';

/** A write that waits this long has stalled. */
const STALL_MS = 25;
/** The rate is measured over this time, in which stalls and scans must recur within `GAP_MS`. One long stall says nothing about a quota. */
const SAMPLE_MS = 400;
const GAP_MS = 300;
/** Slower reads are not taken for the cause of a stall: 32 MiB/s. */
const MIN_BYTES_PER_MS = (32 * 2 ** 20) / 1000;
const QUOTA_PART = 0.7;
/** After this time the quota is measured again, which costs one sample's worth of stalls. */
const LIMIT_MS = 120_000;
/** Shorter reads are lookups, and never wait. */
const SCAN_BYTES = 256 * 1024;
/** Unused time that a scan may make up for. */
const CREDIT_MS = 50;
/** Bounds a wait when other work of the process has read much. */
const WAIT_MAX_MS = 1000;

export interface ReadMeter {
  now(): number;
  /** Bytes read from devices so far. Reads from the page cache do not count, and the kernel's read-ahead does. */
  readBytes(): number;
  sleep(ms: number): Promise<void>;
}

const PROCESS: ReadMeter = {
  now: () => performance.now(),
  readBytes: () => 512 * process.resourceUsage().fsRead,
  sleep: (ms) => delay(ms),
};

export class ColdReads {
  readonly #meter: ReadMeter;
  #stalledAtMs = Number.NEGATIVE_INFINITY;
  #scannedAtMs = Number.NEGATIVE_INFINITY;
  /** The start of the measurement of the rate. */
  #sample: { readonly atMs: number; readonly bytes: number } | undefined;
  #bytesPerMs = Number.POSITIVE_INFINITY;
  #limitEndMs = 0;
  /** The reads up to `#chargedBytes` are within the limit at `#dueMs`. */
  #chargedBytes = 0;
  #dueMs = 0;

  constructor(meter: ReadMeter = PROCESS) {
    this.#meter = meter;
  }

  /** An awaited write has become durable after `ms`. */
  onWrite(ms: number): void {
    if (ms < STALL_MS) return;
    const atMs = this.#meter.now();
    const continues = atMs - this.#stalledAtMs <= GAP_MS;
    this.#stalledAtMs = atMs;
    if (atMs < this.#limitEndMs || atMs - this.#scannedAtMs > GAP_MS) {
      this.#sample = undefined;
      return;
    }
    const bytes = this.#meter.readBytes();
    if (!continues || this.#sample === undefined) this.#sample = { atMs, bytes };
    const elapsedMs = atMs - this.#sample.atMs;
    if (elapsedMs < SAMPLE_MS) return;
    const rate = (bytes - this.#sample.bytes) / elapsedMs;
    this.#sample = undefined;
    if (rate < MIN_BYTES_PER_MS) return;
    this.#bytesPerMs = QUOTA_PART * rate;
    this.#limitEndMs = atMs + LIMIT_MS;
    this.#chargedBytes = bytes;
    this.#dueMs = atMs;
  }

  /** Runs a read of `length` bytes. Under a limit, it then waits for as long as the bytes that came from the device need. */
  async run(length: number, read: () => Promise<void>): Promise<void> {
    const meter = this.#meter;
    if (length < SCAN_BYTES) return read();
    this.#scannedAtMs = meter.now();
    if (this.#scannedAtMs >= this.#limitEndMs) return read();
    const before = meter.readBytes();
    await read();
    const [bytes, nowMs] = [meter.readBytes(), meter.now()];
    if (bytes === before) return;
    const dueMs = Math.max(this.#dueMs, nowMs - CREDIT_MS) + (bytes - this.#chargedBytes) / this.#bytesPerMs;
    this.#dueMs = Math.min(dueMs, nowMs + WAIT_MAX_MS);
    this.#chargedBytes = bytes;
    if (this.#dueMs > nowMs) await meter.sleep(this.#dueMs - nowMs);
  }
}
