/** Shared code of a run's kafkajs clients: their settings, the history, and the detection of unexpected errors. */
import type { Consumer, ConsumerRunConfig, Kafka, RetryOptions } from 'kafkajs';
import { RunError } from '../../outcome/outcome.js';
import type { ProcessCluster } from '../cluster/process-cluster.js';
import type { BrokerRun } from '../load/load.js';
import { ClientSessions } from '../load/client-sessions.js';
import type { Ledger } from './ledger.js';

export type Place = ProcessCluster['partitions'][number];

/** The request timeout. It is shorter than the longer faults, so that clients give up on requests that may still take effect. */
export const REQUEST_TIMEOUT_MS = 3000;
export const RETRY = { retries: 8, initialRetryTime: 100, maxRetryTime: 500 } satisfies RetryOptions;
/** kafkajs waits at least this long before it repeats a request. */
export const SHORTEST_BACKOFF_MS = RETRY.initialRetryTime * 0.75;

/** Error codes, by their kafkajs names, that are not expected under any fault. */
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

export interface Run extends BrokerRun {
  readonly kafka: Kafka;
  readonly ledger: Ledger;
}

export function nameOf({ topic, partition }: Place): string {
  return `${topic}-${partition}`;
}

export class Sessions extends ClientSessions {
  constructor(run: Run, client: string, session: (name: string) => Promise<void>) {
    super(client, session, (error) => {
      for (let cause: unknown = error; cause instanceof Error; cause = cause.cause) {
        if (!UNEXPLAINED.has((cause as { type?: string }).type)) continue;
        run.onBroken(new RunError('correctness', `${client} got an error that no fault explains: ${cause.message}`));
      }
    });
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

/**
 * Runs a consumer, and stops it at the start of the first fetch at which `isDone` holds. No other moment is safe: when the list of
 * brokers changes, kafkajs replaces its fetchers, and if it is stopped meanwhile, the new ones block the event loop for ever.
 * @throws what made the consumer crash
 */
export async function consumeUntil(
  consumer: Consumer,
  config: ConsumerRunConfig,
  isDone: () => boolean,
): Promise<void> {
  await new Promise<void>((resolve, reject) => {
    consumer.on(consumer.events.CRASH, ({ payload }) => reject(payload.error));
    consumer.on(consumer.events.FETCH_START, () => void (isDone() && resolve()));
    consumer.run(config).catch(reject);
  });
  await consumer.stop();
}
