/**
 * Probes are broker clients that each stay on one listener and never fail over, so their waits measure the cluster and
 * not client timeouts. A call rejects when its connection or request fails, and may then be repeated.
 */
import { hashOf } from '../../../src/queue/shard/shard-commands.js';
import { RunError } from '../../outcome/outcome.js';
import { type ProcessCluster, QUEUE_SHARDS } from '../cluster/process-cluster.js';
import type { BackupContents } from './restore-checker.js';

/** A duration for TTLs, delays and timeouts that is longer than any fault, but shorter than every clock jump. */
export const LONG_MS = 10 * 60_000;

export interface Probes {
  /** Sends messages through every shard or partition of the probe, and waits until all have arrived. */
  roundTrip(listener: string): Promise<void>;
  /** For brokers whose nodes hold deliveries: `hold` receives a message and never acknowledges it, and `take` waits for that message. */
  readonly holding?: { hold(listener: string): Promise<void>; take(listener: string): Promise<void> };
  /**
   * Stores messages that only a wrong clock can expire or deliver within LONG_MS. Absent if the workload already has
   * some.
   * @returns a function that lists any such early expiry or delivery
   */
  plant?(listener: string, name: string): Promise<() => Promise<string[]>>;
  /** Notes that a backup begins. @returns a function to call when it is complete */
  beginBackup(): Promise<() => Promise<BackupContents>>;
  /** Reports every message of the workload that a restored cluster has, until `disconnect`. */
  read(listener: string, onFound: (identity: string) => void): Promise<void>;
  /** Closes the connections of all probes to this listener. */
  disconnect(listener: string): Promise<void>;
}

/** One queue in each shard, for the probe of this listener. */
export function probeQueues(listener: string): string[] {
  const names = new Map<number, string>();
  for (let i = 0; names.size < QUEUE_SHARDS; i++) {
    const name = `probe-${listener.split(':')[1]}-${i}`;
    names.set(hashOf(name) % QUEUE_SHARDS, name);
  }
  return [...names.values()];
}

/**
 * Lists what a clock jump wrongly expired or delivered.
 * @param bodies the messages read from a queue that `plant` filled: `kept` has a long TTL, and `delayed` a long delay
 */
export function changesTo(bodies: readonly string[]): string[] {
  return [
    ...(bodies.includes('kept') ? [] : ['a message with a long TTL has expired']),
    ...(bodies.includes('delayed') ? ['a message with a long delay was delivered'] : []),
  ];
}

/** Repeats a probe's call until it succeeds. @throws RunError liveness, also if the call hangs */
export async function persist<T>(cluster: ProcessCluster, what: string, call: () => Promise<T>): Promise<T> {
  let result: { value: T } | undefined;
  let [isCalling, lastError] = [false, ''];
  await cluster.until(
    () => what + lastError,
    async () => {
      if (result !== undefined) return true;
      if (isCalling) return false;
      isCalling = true;
      void call()
        .then(
          (value) => (result = { value }),
          (error: Error) => (lastError = ` (last error: ${error.message})`),
        )
        .finally(() => (isCalling = false));
      return false;
    },
  );
  return result!.value;
}

/** @throws RunError correctness */
export function checkUnchanged(changes: readonly string[]): void {
  if (changes.length > 0)
    throw new RunError('correctness', `after the clock of one node jumped, ${changes.join('; ')}`);
}
