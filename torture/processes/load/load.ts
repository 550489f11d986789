/** The protocol-independent interface of a run's clients. Waits throw RunError liveness on timeout. */
import type { Prng } from '../../../harness/prng.js';
import type { ProcessCluster } from '../cluster/process-cluster.js';
import type { Probes } from './probes.js';
import type { HistoryRecorder } from './history-recorder.js';
import type { QueueChecker } from './queue-checker.js';

export interface LoadOptions {
  readonly cluster: ProcessCluster;
  readonly history: HistoryRecorder;
  readonly random: Prng;
  /** Records per second, over all producers. */
  readonly recordsPerSecond: number;
  /** Counts what happened, for the report. */
  readonly count: (what: string) => void;
}

export interface BrokerRun extends LoadOptions {
  readonly tally: Tally;
  readonly onBroken: (error: Error) => void;
}

export class Tally {
  /** The number of acknowledged records, excluding acks=0. */
  acknowledged = 0;
  unknown = 0;
  failed = 0;
  read = 0;
}

export interface Load {
  readonly tally: Tally;
  /** Called when a client gets an error that is not expected under faults. */
  onBroken: (error: Error) => void;
  /** The probes, which only a broker's load has. */
  readonly probes?: Probes;
  /** While set, all records go to this partition. Only Varve's own clients support this. */
  focus?: ProcessCluster['partitions'][number] | undefined;
  /** While set, producers ignore the rate and are limited only by their in-flight windows. Only Varve's own clients support this. */
  isFlooding?: boolean;
  /** Waits until this many more records are acknowledged. */
  more(records: number): Promise<void>;
  /** Waits until every producer works again. */
  reachesAll(): Promise<void>;
  /** Stops the producers, and waits for their last outcomes. */
  stop(): Promise<void>;
  /** Waits until the consumers, and a new one from the beginning, have read everything. */
  readAll(): Promise<void>;
  close(): Promise<void>;
}

/** Waits for `records` more acknowledgements. The timeout restarts with each. */
export async function acknowledged(cluster: ProcessCluster, tally: Tally, records: number): Promise<void> {
  const enough = tally.acknowledged + records;
  while (tally.acknowledged < enough) {
    const before = tally.acknowledged;
    await cluster.until('an acknowledgement', async () => tally.acknowledged > before);
  }
}

export abstract class BrokerLoad {
  readonly tally = new Tally();
  onBroken: (error: Error) => void = () => {};
  protected readonly run: BrokerRun;

  constructor(options: LoadOptions) {
    this.run = { ...options, tally: this.tally, onBroken: (error) => this.onBroken(error) };
  }

  /** The first call also waits for deliveries, so that the first fault hits a live workload. */
  async more(records: number): Promise<void> {
    await this.until('a first delivery', () => this.tally.read > 0);
    await acknowledged(this.run.cluster, this.tally, records);
  }

  /** The clients' last errors, for the message of a wait that timed out. */
  protected abstract lastErrors(): string;

  protected until(what: string, isDone: () => boolean): Promise<void> {
    return this.run.cluster.until(
      () => what + this.lastErrors(),
      async () => isDone(),
    );
  }

  /** Waits for all deliveries. On timeout, missing messages are lost if the queues are empty, and stuck otherwise. */
  protected async untilDelivered(checker: QueueChecker, depth: () => Promise<number | undefined>): Promise<void> {
    try {
      await this.until('every confirmed message to be delivered', () => checker.owed === 0);
    } catch (error) {
      throw !this.run.cluster.isGivenUp && (await depth()) === 0 ? checker.losses() : error;
    }
  }
}
