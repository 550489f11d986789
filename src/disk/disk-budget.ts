/**
 * Keeps reads of old data from delaying writes. Consumers, catch-up, uploads, backups and the scrubber of one store share a rate, which
 * follows the time that the journal takes to write and fsync.
 *
 * - There is no limit until the journal's latency rises well above its baseline, which is the latency without such reads.
 * - The rate is then cut while the journal stays slow, and raised while it is not, until it is high enough to be lifted.
 * - A rate alone does not help a write that arrives behind a large read. So limited reads go to the disk one small piece at a time,
 *   without the kernel's read-ahead. Readers take turns by piece.
 * - The rate has a floor, which exceeds the rate of writes, so a reader that lags can always catch up.
 *
 * The stores of one disk all see its latency, so they need no messages to divide it. They divide the floor and the bytes in flight. And
 * they measure the baseline together, at fixed times of the clock: otherwise each would take the others' reads for the disk's own latency.
 *
 * Data in the page cache is neither charged nor delayed. The budget has no timer unless a read waits.
 */
import type { Environment, Timer } from '../system/environment.js';
import type { JournalStats, SegmentFile } from './disk.js';

const KIB = 1024;
const MIB = 1024 * KIB;

/** The shortest time between two adjustments. A window also lasts until it has seen an fsync. */
const WINDOW_MS = 100;
/** After this long without an fsync, there are no writes to protect. */
const NO_WRITES_MS = 5000;
/** Reads may add the baseline to the journal's mean latency, and always this much, so that they do not slow down on a fast disk. */
const MIN_DELAY_MS = 2;
/** While the baseline matters, it is measured at least this often, in one window at the floor rate. */
const PROBE_MS = 5000;
/** A probe on a shared disk. All stores slow down within its first window, and each then measures a window of its own. */
const JOINT_PROBE_MS = 3 * WINDOW_MS;
/** The weight of a new measurement of the baseline. It is high, since measurements are rare. */
const BASELINE_WEIGHT = 0.75;
const CUT = 0.7;
const RAISE = 1.1;
/** The raise after a window in which reads added almost no latency. */
const FAST_RAISE = 1.25;
/** Rates are in bytes per millisecond. */
const MIN_RATE = (8 * MIB) / 1000;
/** At this rate a piece is as large as the kernel's read-ahead, so the limit is lifted. */
const MAX_RATE = (512 * MIB) / 1000;
/** Stores that divide this rate evenly raise it as fast as a single store would. */
const TYPICAL_RATE = (64 * MIB) / 1000;
const MIN_PIECE_BYTES = 256 * KIB;
/** The bytes in flight without a limit. Further reads wait here, where a new limit still applies to them. */
const UNLIMITED_PIECE_BYTES = 8 * MIB;

export type JournalTimes = Pick<JournalStats, 'syncs' | 'syncMsTotal' | 'writeMsTotal' | 'payloadBytes'>;

/** A segment, which may be closed, truncated or mapped anew between two pieces. */
export interface LoadedSegment {
  readonly isClosed: boolean;
  readonly length: number;
  readonly file: Pick<SegmentFile, 'touch' | 'isCached'>;
}

interface Waiter {
  readonly bytes: number;
  readonly resolve: (granted: number) => void;
}

export class DiskBudget {
  readonly #environment: Environment;
  readonly #journal: () => JournalTimes;
  readonly #stores: () => number;
  /** The rate that the latency allows; Infinity if there is no limit. */
  #target = Number.POSITIVE_INFINITY;
  /** The rate in force, which is the floor during a probe. */
  #rate = Number.POSITIVE_INFINITY;
  #baselineMs: number | undefined;
  #baselineAtMs: number;
  #window: { readonly fromMs: number; readonly journal: JournalTimes; readBytes: number };
  #adjustAtMs = 0;
  /** Whether the previous window was slow. A single slow window often has another cause, so it cuts no existing limit. */
  #wasSlow = false;
  /** The time at which the rate will have covered all bytes granted so far. */
  #paidAtMs = 0;
  #inflightBytes = 0;
  readonly #waiting = new Set<Waiter>();
  #timer: Timer | undefined;

  /** @param stores the number of stores on the disk, including this one */
  constructor(environment: Environment, journal: () => JournalTimes, stores: () => number = () => 1) {
    this.#stores = stores;
    this.#environment = environment;
    this.#journal = journal;
    this.#baselineAtMs = environment.monotonic();
    this.#window = { fromMs: this.#baselineAtMs, journal: { syncs: 0, syncMsTotal: 0, payloadBytes: 0 }, readBytes: 0 };
  }

  /** Loads a range of a segment into the page cache. @see SegmentFile.touch */
  load(segment: LoadedSegment, position: number, length: number): Promise<void> {
    this.#adjust();
    if (this.#isLimited || this.#waiting.size > 0 || this.#inflightBytes + length > this.#pieceBytes) {
      return this.#loadPieces(segment, position, position + length);
    }
    const loading = segment.file.touch(position, length);
    const release = (): void => this.#release(length);
    this.#grant(length);
    loading.then(release, release);
    return loading;
  }

  /** Waits for the turn of a read that bypasses the segment's mapping, and charges all of it. */
  async take(bytes: number): Promise<void> {
    this.#adjust();
    const granted = this.#isLimited ? await this.#turn(bytes) : 0;
    this.#charge(bytes - granted);
    this.#release(granted);
  }

  /** Lifts the limit for good, so that waiting reads find their segments closed. */
  close(): void {
    this.#adjustAtMs = this.#rate = Number.POSITIVE_INFINITY;
    this.#serve();
  }

  async #loadPieces(segment: LoadedSegment, from: number, to: number): Promise<void> {
    const restFrom = (at: number): number => (segment.isClosed ? 0 : Math.min(to, segment.length) - at);
    for (let at = from; restFrom(at) > 0; ) {
      const cached = [restFrom(at), Math.min(restFrom(at), this.#pieceBytes)].find((bytes) =>
        segment.file.isCached?.(at, bytes),
      );
      const granted = cached === undefined ? await this.#turn(restFrom(at)) : 0;
      const bytes = cached ?? Math.min(granted, restFrom(at));
      try {
        if (bytes > 0) await segment.file.touch(at, bytes, this.#isLimited);
      } finally {
        this.#release(granted);
      }
      if (bytes <= 0) return;
      at += bytes;
    }
  }

  get #isLimited(): boolean {
    return this.#rate !== Number.POSITIVE_INFINITY;
  }

  /** How much reads may add to the journal's mean latency. */
  get #delayMs(): number {
    return Math.max(MIN_DELAY_MS, this.#baselineMs ?? 0);
  }

  /** A write waits for half of a piece on average. */
  get #pieceBytes(): number {
    const mostUnits = Math.floor(UNLIMITED_PIECE_BYTES / MIN_PIECE_BYTES / this.#stores());
    const units = Math.floor((2 * this.#delayMs * this.#rate) / MIN_PIECE_BYTES);
    return Math.max(1, Math.min(units, mostUnits)) * MIN_PIECE_BYTES;
  }

  #hasRoomFor(bytes: number): boolean {
    return this.#inflightBytes === 0 || this.#inflightBytes + bytes <= this.#pieceBytes;
  }

  /** Resolves with the size of the next piece, which the caller must release. */
  #turn(bytes: number): Promise<number> {
    return new Promise((resolve) => {
      this.#waiting.add({ bytes, resolve });
      this.#serve();
    });
  }

  #serve(): void {
    this.#environment.cancel(this.#timer);
    this.#timer = undefined;
    for (const waiter of this.#waiting) {
      this.#adjust();
      const bytes = Math.min(waiter.bytes, this.#pieceBytes);
      if (!this.#hasRoomFor(bytes)) return;
      const waitMs = this.#isLimited ? this.#paidAtMs - this.#environment.monotonic() : 0;
      if (waitMs > 0) {
        // On a shared disk, windows must end on time to fall within a probe.
        const sleepMs =
          this.#stores() > 1 ? Math.min(waitMs, this.#adjustAtMs - this.#environment.monotonic()) : waitMs;
        this.#timer = this.#environment.after(Math.max(1, Math.ceil(sleepMs)), () => this.#serve());
        return;
      }
      this.#waiting.delete(waiter);
      this.#grant(bytes);
      waiter.resolve(bytes);
    }
  }

  #grant(bytes: number): void {
    this.#inflightBytes += bytes;
    this.#charge(bytes);
  }

  #release(bytes: number): void {
    this.#inflightBytes -= bytes;
    if (this.#waiting.size > 0) this.#serve();
  }

  /** A little unused time is kept as credit, since timers fire late. */
  #charge(bytes: number): void {
    this.#window.readBytes += bytes;
    this.#paidAtMs = Math.max(this.#paidAtMs, this.#environment.monotonic() - MIN_DELAY_MS) + bytes / this.#rate;
  }

  /** Ends the window if it is due, and sets the rate of the next. */
  #adjust(): void {
    const nowMs = this.#environment.monotonic();
    if (nowMs < this.#adjustAtMs) return;
    this.#adjustAtMs = nowMs + WINDOW_MS;
    const { fromMs, journal: before, readBytes } = this.#window;
    const [journal, elapsedMs] = [this.#journal(), nowMs - fromMs];
    const syncs = journal.syncs - before.syncs;
    if (elapsedMs <= 0 || (syncs === 0 && elapsedMs < NO_WRITES_MS)) return;
    this.#window = { fromMs: nowMs, journal, readBytes: 0 };
    if (syncs === 0) {
      this.#rate = this.#target = Number.POSITIVE_INFINITY;
      return;
    }

    const latencyMs = (busyMs(journal) - busyMs(before)) / syncs;
    const readRate = readBytes / elapsedMs;
    const stores = this.#stores();
    const floor = MIN_RATE / stores + (2 * (journal.payloadBytes - before.payloadBytes)) / elapsedMs;
    // Latency that remains at the floor has another cause, and becomes the baseline.
    const isAtFloor = this.#rate < this.#target || Math.min(readRate, this.#rate / FAST_RAISE) <= floor;
    const phaseMs = this.#environment.now() % PROBE_MS;
    const isWithinProbe = phaseMs - elapsedMs >= WINDOW_MS && phaseMs < JOINT_PROBE_MS + WINDOW_MS / 2;
    const isQuiet = isAtFloor && (stores === 1 || isWithinProbe);
    // A store on a shared disk cannot measure before the next probe, so it begins with a guess.
    this.#baselineMs ??= isAtFloor ? latencyMs : stores === 1 ? 0 : MIN_DELAY_MS;
    if (isQuiet) this.#baselineMs += BASELINE_WEIGHT * (latencyMs - this.#baselineMs);
    if (isQuiet || latencyMs <= MIN_DELAY_MS) this.#baselineAtMs = nowMs;

    const addedMs = isQuiet ? 0 : latencyMs - this.#baselineMs;
    const isSlow = addedMs > this.#delayMs;
    // Rates on a shared disk even out only while they move, so they rise until they are cut. A probe says nothing about them.
    const mayRaise = stores === 1 ? addedMs <= this.#delayMs / 2 : !isSlow && this.#rate === this.#target;
    let target = this.#target;
    if (isSlow && !this.#isLimited) target = CUT * Math.min(readRate, MAX_RATE);
    else if (isSlow && this.#wasSlow) target *= CUT;
    else if (mayRaise) target = raised(target, addedMs <= this.#delayMs / 8 ? FAST_RAISE : RAISE, stores);
    target = Math.max(floor, target);
    this.#wasSlow = isSlow;
    this.#target = target < MAX_RATE ? target : Number.POSITIVE_INFINITY;
    const ageMs = nowMs - this.#baselineAtMs;
    const isProbing =
      stores === 1 ? ageMs >= PROBE_MS : phaseMs < JOINT_PROBE_MS && (this.#isLimited || ageMs >= PROBE_MS / 2);
    this.#rate = isProbing ? floor : this.#target;
  }
}

/**
 * Stores that all cut and raise by the same factors would keep their ratio, so the first to read would keep most of the disk. A raise
 * by the square root favors the slower ones, and the rates converge.
 */
function raised(rate: number, factor: number, stores: number): number {
  return stores === 1 ? rate * factor : rate + (factor - 1) * Math.sqrt((rate * TYPICAL_RATE) / stores);
}

/** A direct write waits in the device's queue, and its fsync then does not, so both count. */
function busyMs({ syncMsTotal, writeMsTotal = 0 }: JournalTimes): number {
  return syncMsTotal + writeMsTotal;
}
