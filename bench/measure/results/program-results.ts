/** What the programs behind the results page write with `--json`. */

export interface ReconnectOutcome {
  readonly connected: number;
  readonly attempts: number;
  readonly seconds: number;
  readonly perSecond: number;
  /** The CPU time of the server that the devices connect to. */
  readonly cpuMsPerDevice: number;
}

export interface ReconnectResult {
  readonly devices: number;
  readonly userEach: boolean;
  readonly varve: ReconnectOutcome;
  readonly bare: ReconnectOutcome | undefined;
}

export interface PerfTestSample {
  /** Messages consumed per second. */
  readonly rate: number;
  /** CPU time per message. */
  readonly serverUs: number;
  readonly clientUs: number;
  /** The p99 latency from publish to delivery. */
  readonly p99Ms: number;
}

export interface PerfTestResult {
  readonly rounds: number;
  readonly seconds: number;
  readonly results: readonly {
    readonly system: 'rabbitmq' | 'varve';
    readonly full: PerfTestSample;
    readonly paced: PerfTestSample | undefined;
  }[];
}

export interface JobsLoad {
  readonly concurrency: number;
  /** The figures of each round. BullMQ is the first system. */
  readonly systems: readonly { readonly name: string; readonly rates: number[]; readonly p99s: number[] }[];
}

export interface JobsResult {
  readonly peer: string;
  readonly roundMs: number;
  readonly loads: readonly JobsLoad[];
  /** How much a node's memory grew when the idle workers had started. */
  readonly idleBytes: number;
}

export interface OperationTimes {
  readonly operation: string;
  readonly peer: string;
  /** The mean time of the operation in each round. */
  readonly varveMs: readonly number[];
  readonly peerMs: readonly number[];
  /** Whether each system had two successive warm-up rounds that agreed. */
  readonly isWarm: boolean;
}

export interface OperationsResult {
  readonly roundMs: number;
  readonly rows: readonly OperationTimes[];
  /** The operations whose peer was missing, or that failed. */
  readonly skipped: readonly string[];
}
