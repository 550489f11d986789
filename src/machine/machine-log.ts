/**
 * What a running machine needs of the log under it: one replica of a partition (src/cluster/replica/replica-machine-log.ts), or an
 * embedded log (embedded-machine.ts).
 */
import { VarveError } from '../errors/errors.js';
import type { Downtime, Log } from '../log/log.js';

/** The read-only interface to a log's committed records. */
export type CommittedLog = Pick<
  Log,
  'start' | 'highWatermark' | 'viewsFrom' | 'verifiesFrom' | 'warm' | 'suspect' | 'fileOf'
>;

export interface MachineLog {
  /** The topic and partition, for error messages. */
  readonly name: string;
  readonly log: CommittedLog;
  /** Whether the log has another voter. If so, corruption is repaired from there, and `watch` reports the repair. */
  readonly isReplicated: boolean;
  /** Largest batch that `append` takes. */
  readonly maxBatchBytes: number;
  /** The term in which this replica leads and has committed an entry; otherwise −1. */
  readonly leadingTerm: number;
  /** Whether `append` may succeed. That begins with the election, before `leadingTerm` is set. */
  readonly isLeader: boolean;
  /** @see Log.downtime */
  readonly downtime: Downtime | undefined;
  /** Why the log has stopped, if it has. */
  readonly stopped: VarveError | undefined;
  /**
   * `onChange` runs when the high watermark moved, the leadership changed, the log was repaired or it stopped; it must only
   * schedule work.
   * @returns a function that stops watching
   */
  watch(onChange: () => void): () => void;
  /** Undefined if the log accepts an append now; otherwise a promise to wait for, which rejects if the log fails. */
  whenWritable(): Promise<void> | undefined;
  /**
   * Appends a copy of one batch, which is committed once the high watermark passes it.
   * @param onLost called if it becomes unknown whether the batch will be committed
   * @returns the offset of its first record
   * @throws VarveError if the batch was refused; nothing was appended
   */
  append(batch: Buffer, onLost: (error: VarveError) => void): number;
  /** The offset up to which the machine must apply to reflect everything acknowledged before this call. @throws VarveError NOT_LEADER */
  readIndex(): Promise<number>;
  /** Moves the log start, on all replicas. */
  deleteBefore(offset: number): Promise<void>;
}

/** Refuses a log with retention or compaction, which would delete records that no snapshot holds. @throws VarveError INVALID_ARGUMENT */
export function checkMachineLog({ topic, partition, options }: Log): void {
  checkMachineSettings(`${topic}-${partition}`, options);
}

/** @throws VarveError INVALID_ARGUMENT */
export function checkMachineSettings(name: string, { retentionMs, retentionBytes, cleanup }: Log['options']): void {
  if (retentionMs < 0 && retentionBytes < 0 && cleanup === 'delete') return;
  throw new VarveError(
    'INVALID_ARGUMENT',
    `${name} cannot hold a state machine: it needs a log without retentionMs, retentionBytes and compaction, because the machine deletes records itself after a snapshot`,
  );
}
