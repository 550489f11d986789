/** What the kafkajs clients of a run share: their settings, the history, and a loop that replaces a client after each failure. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Kafka, RetryOptions } from 'kafkajs';
import type { Prng } from '../../../harness/prng.js';
import { RunError } from '../../outcome/outcome.js';
import type { ProcessCluster } from '../cluster/process-cluster.js';
import type { HistoryRecorder } from '../load/history-recorder.js';

export type Place = ProcessCluster['partitions'][number];

/** Shorter than the longer faults, so that clients give up on requests that may still take effect. */
export const REQUEST_TIMEOUT_MS = 3000;
export const RETRY = { retries: 8, initialRetryTime: 100, maxRetryTime: 500 } satisfies RetryOptions;
/** kafkajs waits at least this long before it repeats a request. */
export const SHORTEST_BACKOFF_MS = RETRY.initialRetryTime * 0.75;

/** kafkajs's names of the error codes that no fault explains. */
const UNEXPLAINED: ReadonlySet<unknown> = new Set([
  'UNKNOWN',
  'CORRUPT_MESSAGE',
  'INVALID_RECORD',
  'INVALID_REQUEST',
  'OFFSET_OUT_OF_RANGE',
  'OUT_OF_ORDER_SEQUENCE_NUMBER',
  'UNKNOWN_PRODUCER_ID',
  'UNSUPPORTED_VERSION',
]);

export interface Run {
  readonly kafka: Kafka;
  readonly cluster: ProcessCluster;
  readonly history: HistoryRecorder;
  readonly random: Prng;
  readonly tally: { acknowledged: number; unknown: number; failed: number; read: number };
  /** Counts what happened, for the report. */
  count(what: string): void;
  onBroken(error: Error): void;
}

export function nameOf({ topic, partition }: Place): string {
  return `${topic}-${partition}`;
}

/** Runs one session of a client after another. A session ends when it fails, so it never builds on an unknown outcome. */
export class Sessions {
  isStopping = false;
  /** For messages about a client that makes no progress. */
  lastError = '';
  readonly #running: Promise<void>;

  /** @param session is given a name that is new each time */
  constructor(run: Run, client: string, session: (name: string) => Promise<void>) {
    this.#running = this.#loop(run, client, session);
  }

  stop(): Promise<void> {
    this.isStopping = true;
    return this.#running;
  }

  async #loop(run: Run, client: string, session: (name: string) => Promise<void>): Promise<void> {
    for (let generation = 1; ; generation++) {
      await delay(generation === 1 ? 0 : RETRY.initialRetryTime);
      if (this.isStopping) return;
      await session(`${client}.${generation}`).catch((error: Error) => {
        this.lastError = ` (last error of ${client}: ${error.message})`;
        for (let cause: unknown = error; cause instanceof Error; cause = cause.cause) {
          if (!UNEXPLAINED.has((cause as { type?: string }).type)) continue;
          run.onBroken(new RunError('correctness', `${client} got an error that no fault explains: ${cause.message}`));
        }
      });
    }
  }
}

/** Connects, and afterwards disconnects without waiting: a broker that is cut off would delay the next session. */
export async function connected(
  client: { connect(): Promise<void>; disconnect(): Promise<void> },
  use: () => Promise<void>,
): Promise<void> {
  try {
    await client.connect();
    await use();
  } finally {
    client.disconnect().catch(() => {});
  }
}
