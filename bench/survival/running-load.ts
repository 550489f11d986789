/** One cell's load during a fault, and its measurements. */
import { bufferBytesFor, CellProducer, producerOptions } from '../clients/cell-producer.js';
import type { BenchCluster } from '../cluster/cluster.js';
import { inTime } from '../../harness/failure.js';
import { isSustained } from '../load/arrivals.js';
import { Load } from '../load/load.js';
import type { RecordSource } from '../payload/record-source.js';
import type { CellSettings } from '../plan/plan.js';
import type { PacedStrike } from '../plan/strikes.js';
import { settledEnd } from '../cluster/settle.js';
import { type SentRun, Verifier } from '../load/verify.js';
import { SendTimes } from './send-times.js';

const WAIT_MS = 60_000;
const PRODUCERS = 2;
const BACKLOG_MS = 100;
/** The window holds this much of the load. That is longer than a leader is isolated, so the window never bounds a loss. */
const WINDOW_SECONDS = 2;

export class RunningLoad {
  readonly cell: CellSettings;
  readonly load: Load;
  readonly run: SentRun;
  readonly times = new SendTimes(PRODUCERS);
  readonly #offeredPerSecond: number;
  #sample: { readonly atMs: number; readonly records: number };
  #recordsPerSecond: number | undefined;
  #acknowledgedBefore = 0;
  #inFlightThen = 0;
  #takenAgain: Promise<number> = Promise.resolve(0);
  #takenAgainAt = 0;

  constructor(
    cell: CellSettings,
    source: RecordSource,
    { rate, perSecond }: PacedStrike,
    brokers: readonly string[],
    topic: string,
  ) {
    // Batching is compared on one producer, whose batches then hold all of the load.
    const length = rate === 'moderate' ? 1 : PRODUCERS;
    const window = Math.ceil((WINDOW_SECONDS * perSecond) / length);
    const settings = producerOptions(cell, brokers, bufferBytesFor(window, source.maxRecordBytes));
    this.cell = cell;
    this.#offeredPerSecond = perSecond;
    const producers = Array.from({ length }, () => new CellProducer(settings, topic, cell.partitions));
    this.load = new Load(producers, source, window, { perSecond, backlogMsMax: BACKLOG_MS }, this.times);
    this.run = { ledger: this.load.ledger, source };
    this.#sample = { atMs: performance.now(), records: 0 };
  }

  /** Begins the interval over which the reached rate is measured. */
  beginSample(): void {
    this.#sample = { atMs: performance.now(), records: this.#recordsOnTime };
  }

  /** Fixes the reached rate, unless that has been done. */
  endSample(): void {
    this.#recordsPerSecond ??= this.#reachedPerSecond;
  }

  /** Whether the load is at its rate: neither below it, nor above it while it works off a backlog. */
  get isSteady(): boolean {
    const reached = this.#reachedPerSecond;
    return isSustained(reached, this.#offeredPerSecond) && isSustained(this.#offeredPerSecond, reached);
  }

  get #reachedPerSecond(): number {
    return (1000 * (this.#recordsOnTime - this.#sample.records)) / (performance.now() - this.#sample.atMs);
  }

  /** The acknowledged records, and those that only wait out their linger. */
  get #recordsOnTime(): number {
    const lingering = (this.#offeredPerSecond * (this.cell.lingerMs ?? 0)) / 1000;
    return this.load.ledger.acknowledged + Math.min(this.load.inFlight, lingering);
  }

  /** Records the counters just before the fault. */
  before(): void {
    this.endSample();
    this.#acknowledgedBefore = this.load.ledger.acknowledged;
    this.#inFlightThen = this.load.inFlight;
    this.#takenAgain = this.load.nextAcknowledgement();
  }

  /** Resolves after `records` more acknowledgements. */
  async after(records: number): Promise<void> {
    // With acks=0, a completed send does not show that the cluster is available again.
    if (this.cell.acks !== 0) this.#takenAgainAt = await this.#takenAgain;
    await this.load.acknowledged(this.load.ledger.acknowledged + records);
  }

  /** @param leaderAt when a leader was available again; used as the recovery time for acks=0 */
  counts(leaderAt: number) {
    return {
      acknowledgedBeforeKill: this.#acknowledgedBefore,
      acknowledged: this.load.ledger.acknowledged,
      inFlightAtKill: this.#inFlightThen,
      recordsPerSecond: this.#recordsPerSecond ?? 0,
      takenAgainAt: this.cell.acks === 0 ? leaderAt : this.#takenAgainAt,
    };
  }
}

/** Reads each partition from its offset in `starts` on the current leader, and verifies each load's records. */
export async function verifyLoads(
  cluster: BenchCluster,
  topic: string,
  starts: readonly number[],
  running: readonly RunningLoad[],
): Promise<Verifier> {
  const runs = running.map((one) => one.run);
  const hasUnacknowledged = running.some((one) => one.load.ledger.highestOffset < 0);
  // Sends may have failed, so no offset tells that the log is complete. A quiet period does.
  const expected = { least: 0, isExact: false, hasUnacknowledged };
  const verifier = new Verifier(runs, starts[0]!);
  const read = async (start: number, partition: number): Promise<void> => {
    verifier.beginLog(partition, start);
    const end = await settledEnd(cluster, topic, expected, partition);
    await cluster.readBatches(topic, start, end, (batches) => verifier.addBatches(batches, partition), partition);
  };
  await Promise.all(starts.map(read));
  return verifier;
}

/** Waits for all loads, with a descriptive timeout error. */
export function allInTime(
  running: readonly RunningLoad[],
  wait: (one: RunningLoad) => Promise<void>,
  what: string,
): Promise<unknown> {
  return inTime(Promise.all(running.map(wait)), WAIT_MS, what);
}
