/** A store's logs, by topic id and partition: open logs, logs being opened, and the checkpoint state of the rest. */
import type { Disk } from '../disk/disk.js';
import { isDiskFull } from '../disk/disk-errors.js';
import { invariant, VarveError } from '../errors/errors.js';
import { encodeRelaxed, RecordType } from '../journal/journal-records.js';
import { type LogState, logKey, newLogState } from '../journal/log-state.js';
import {
  checkPartition,
  checkTopicId,
  checkTopicName,
  logFileName,
  partitionDirectory,
} from '../segment/file-names.js';
import { isLongTopic } from '../conventions/topic-name.js';
import type { MappedSegments } from '../segment/mapped-segments.js';
import type { Segment } from '../segment/segment.js';
import { MAX_RUN_BYTES } from '../log/partition/batch-run.js';
import { checkAccepting, type LogHost } from '../log/partition/log-host.js';
import { deleteLog } from './log-removal.js';
import { LogSegments } from '../log/segments/log-segments.js';
import type { LogOptions } from '../log/options.js';
import { PartitionLog } from '../log/partition/partition-log.js';
import { ProducerMemory } from '../log/producers/producer-memory.js';
import { PartitionProducers, type ProducersContext } from '../log/producers/partition-producers.js';
import { cleanReport, damageReports, type RecoveryReport } from '../log/recovery-report.js';
import { checkLogOptionNames, resolveLogOptions } from '../log/resolved-options.js';
import type { StoreRecovery } from './recovery/store-recovery.js';
import { writeTopicName } from './recovery/topic-name-file.js';

/** A log's settings and identity. */
export interface OpenLogOptions extends Partial<LogOptions> {
  /** The topic's id, as 32 hex digits. Default: that of the topic's other logs in this directory, or a new one. */
  readonly topicId?: string;
  /** If true, whoever replicates the log moves its high watermark; otherwise the log commits on its own. Default false. */
  readonly replicated?: boolean;
  /** The log may use the disk reserve when the disk is full. Meant for a small log that records deletions. Default false. */
  readonly usesReserve?: boolean;
}

/** Names one log of a store. */
export interface LogName {
  readonly topic: string;
  readonly partition: number;
  readonly topicId: string;
}

export interface LogRegistryParts {
  readonly disk: Disk;
  readonly host: LogHost;
  /** Repeats a call with reserved space while the disk is full. */
  readonly lend: <T>(run: () => Promise<T>) => Promise<T>;
  readonly mapped: MappedSegments;
  readonly overtake: <T>(run: () => Promise<T>) => Promise<T>;
  /** Called when a log was opened with this state. */
  readonly opened: (log: PartitionLog, state: LogState) => void;
  /** Called when a log was deleted irreversibly. */
  readonly deleted: (directory: string) => void;
  /** Syncs a log into its own files. @returns its state; undefined if the store has failed */
  readonly makeDurable: (log: PartitionLog) => Promise<LogState | undefined>;
}

interface OpenedLog {
  readonly log: PartitionLog;
  readonly wasRelaxed: boolean;
}

export class LogRegistry {
  readonly logs = new Map<string, PartitionLog>();
  /** The current state of closed logs, and the last checkpointed state of open ones. */
  readonly states: Map<string, LogState>;
  readonly producerMemory: ProducerMemory = new ProducerMemory();
  readonly #parts: LogRegistryParts;
  readonly #opening = new Map<string, LogState>();
  readonly #reports: Map<string, RecoveryReport>;
  /** Directory listings of logs not opened since recovery. */
  readonly #listings: StoreRecovery['listings'];
  /** The keys of logs whose close or deletion failed on a full disk. The store still treats them as open. */
  readonly #kept = new Set<string>();
  /** Deleted logs that the journal may still mention. */
  readonly #deleted = new Set<string>();

  constructor(parts: LogRegistryParts, { states, reports, listings }: StoreRecovery) {
    this.#parts = parts;
    this.states = states;
    this.#reports = reports;
    this.#listings = listings;
  }

  async open(topic: string, partition: number, given: OpenLogOptions): Promise<PartitionLog> {
    checkTopicName(topic);
    checkPartition(partition);
    checkLogOptionNames(given);
    if (given.topicId !== undefined) checkTopicId(given.topicId);
    const options = resolveLogOptions(given);
    const { host } = this.#parts;
    checkAccepting(host);
    const topicId = given.topicId ?? this.#topicIdOf(topic, partition);
    const key = logKey(topicId, partition);
    this.#checkNotOpen(key, `${topic}-${partition}`);
    const fresh = newLogState(topic, partition, topicId);
    this.#opening.set(key, fresh);
    try {
      // Create and sync the directory outside the store's lock, so that logs opened concurrently share syncs.
      const isNew = !this.states.has(key);
      if (isNew) await this.#makeDirectory(key, fresh);
      const open = (): Promise<OpenedLog> => this.#open(key, fresh, options, given);
      // A log that is still open here must be closed first, which needs exclusive access like a checkpoint.
      const inTurn = (): Promise<OpenedLog> => (this.logs.has(key) ? host.exclusive(open) : host.shared(open));
      // A new log need not wait for a running checkpoint, which keeps the journal files that will hold its records.
      const { log, wasRelaxed } = await (isNew ? this.#parts.overtake(open) : inTurn());
      // The `relaxed` flag tells recovery that unsynced records may have been acknowledged. It must be durable before the first such
      // acknowledgement, and is cleared only when everything is synced. A replicated log sets it only while it needs it
      // (unsynced-tail.ts).
      const relaxed = options.flush !== 'sync' && given.replicated !== true;
      if (relaxed !== wasRelaxed) await log.record(RecordType.Relaxed, encodeRelaxed(relaxed));
      return log;
    } finally {
      this.#opening.delete(key);
    }
  }

  /** All logs of the data directory, open or not. */
  list(): LogName[] {
    return Array.from(this.states.values(), ({ topic, partition, topicId }) => ({ topic, partition, topicId }));
  }

  async delete(topicId: string, partition: number): Promise<void> {
    const { disk, host, mapped } = this.#parts;
    const key = logKey(topicId, partition);
    await host.exclusive(async () => {
      checkAccepting(host);
      const state = this.states.get(key);
      if (state === undefined) return;
      const log = this.logs.get(key);
      // A log whose close failed is deleted without a sync, which would need space on a possibly full disk.
      if (log?.isClosed !== true) this.#checkNotOpen(key, `${state.topic}-${partition}`);
      const directory = partitionDirectory(state.topic, partition, topicId);
      try {
        await deleteLog(disk, directory);
      } catch (error) {
        if (!isDiskFull(error)) throw host.fail(error);
        if (log !== undefined) this.#kept.add(key);
        throw error;
      }
      if (log !== undefined) this.#drop(key, log);
      this.states.delete(key);
      this.#listings.delete(key);
      this.#deleted.add(key);
      for (const segment of log?.segments.list.all ?? state.segments)
        mapped.forget(`${directory}/${logFileName(segment)}`);
      this.#parts.deleted(directory);
      host.spaceFreed();
    });
  }

  closed(error: Error): void {
    for (const log of this.logs.values()) log.storeClosed(error);
    this.logs.clear();
  }

  async #open(
    key: string,
    fresh: LogState,
    options: LogOptions,
    { replicated = false, usesReserve = false }: OpenLogOptions,
  ): Promise<OpenedLog> {
    const { disk, host, mapped } = this.#parts;
    checkAccepting(host);
    // The log was being deleted when this open began.
    if (this.#deleted.has(key)) throw wasDeleted(`${fresh.topic}-${fresh.partition}`);
    // Retry a close that failed on a full disk.
    const kept = this.logs.get(key);
    if (kept !== undefined) await this.#close(key, kept);
    const state = this.states.get(key) ?? fresh;
    const { topic, partition, topicId } = fresh;
    if (state.topic !== topic) {
      throw new VarveError(
        'INVALID_ARGUMENT',
        `topic id ${topicId} belongs to topic '${state.topic}', not to '${topic}'`,
      );
    }
    const directory = partitionDirectory(topic, partition, topicId);
    const { budget, environment, clock } = host;
    const parts = { disk, directory, options, maxRunBytes: MAX_RUN_BYTES, mapped, budget, environment, clock };
    const listing = this.#listings.get(key) ?? (await disk.readDirectory(directory));
    this.#listings.delete(key);
    const openSegments = (): Promise<LogSegments> => LogSegments.open(parts, state, listing);
    // Opening an existing log may create a segment. It gets reserved space for that, or its records could not be read or deleted on a full
    // disk.
    const segments = await (state.segments.length > 0 ? this.#parts.lend(openSegments) : openSegments());
    const context = {
      disk,
      directory,
      listing,
      state,
      segments: segments.list,
      replicated,
      now: clock.trustedNow(),
      memory: this.producerMemory,
      // Corruption in a replicated log can be repaired from other replicas.
      onFault: (segment: Segment, from: number, startOffset: number) => {
        if (!replicated || segment.isDamagedAt(from)) return;
        const reason = 'a batch is corrupted';
        segments.addDamage(segment, [
          { from, to: segment.length, reason, endOffset: segment.end, ...(startOffset >= 0 && { startOffset }) },
        ]);
      },
    };
    const producers = await openProducers(context, segments).catch((error: unknown) => {
      segments.close();
      throw error;
    });
    const damaged = segments.list.all.flatMap((segment) => damageReports(segment.base, segment.damaged));
    const recovery = { ...(this.#reports.get(key) ?? cleanReport(state)), damaged };
    this.#reports.delete(key);
    const log = new PartitionLog({
      host,
      state,
      directory,
      segments,
      producers,
      options,
      replicated,
      usesReserve,
      recovery,
      close: (closing) => host.exclusive(() => this.#close(key, closing)),
      remove: () => this.delete(topicId, partition),
    });
    invariant(!this.logs.has(key), 'a log is open only once');
    invariant(this.states.has(key), 'every open log has a row in the checkpoint');
    this.logs.set(key, log);
    this.#parts.opened(log, state);
    return { log, wasRelaxed: state.relaxed };
  }

  async #close(key: string, log: PartitionLog): Promise<void> {
    // The store has closed or deleted the log meanwhile.
    if (this.logs.get(key) !== log) return;
    try {
      const state = await this.#parts.makeDurable(log);
      if (state !== undefined) this.states.set(key, state);
    } catch (error) {
      if (isDiskFull(error)) {
        this.#kept.add(key);
        throw error;
      }
      const failure = this.#parts.host.fail(error);
      this.#drop(key, log);
      throw failure;
    }
    this.#drop(key, log);
  }

  #drop(key: string, log: PartitionLog): void {
    log.producers.close();
    this.logs.delete(key);
    this.#kept.delete(key);
    log.segments.close();
  }

  #checkNotOpen(key: string, name: string): void {
    if (this.#deleted.has(key)) throw wasDeleted(name);
    const log = this.#kept.has(key) ? undefined : this.logs.get(key);
    if (log?.isClosed) {
      throw new VarveError(
        'INVALID_ARGUMENT',
        `${name} is still being closed: await that close() before opening it again`,
      );
    }
    if (log !== undefined || this.#opening.has(key)) {
      throw new VarveError('INVALID_ARGUMENT', `${name} is already open: share its handle, or close it first`);
    }
  }

  /**
   * Creates the log's directory. The store then knows the log even if opening it fails, because the directory name
   * fixes its topic id.
   */
  async #makeDirectory(key: string, state: LogState): Promise<void> {
    const directory = partitionDirectory(state.topic, state.partition, state.topicId);
    await this.#parts.disk.makeDirectory(directory);
    if (isLongTopic(state.topic)) await writeTopicName(this.#parts.disk, directory, state.topic);
    this.states.set(key, state);
  }

  #topicIdOf(topic: string, partition: number): string {
    const states: LogState[] = [];
    for (const [key, state] of this.#opening) if (state.topic === topic && !this.states.has(key)) states.push(state);
    for (const state of this.states.values()) if (state.topic === topic) states.push(state);
    const same = states.filter((state) => state.partition === partition);
    if (same.length > 1) {
      throw new VarveError(
        'INVALID_ARGUMENT',
        `${topic}-${partition} exists under several topic ids: specify one (topicId)`,
      );
    }
    // Reuse the topic's id, unless this partition was deleted under it since the store was opened.
    const other = states.find(({ topicId }) => !this.#deleted.has(logKey(topicId, partition)));
    return (same[0] ?? other)?.topicId ?? this.#parts.host.environment.randomBytes(16).toString('hex');
  }
}

function wasDeleted(name: string): VarveError {
  return new VarveError(
    'INVALID_ARGUMENT',
    `${name} was deleted: open it with a new topic id, or reopen the store first`,
  );
}

async function openProducers(context: ProducersContext, segments: LogSegments): Promise<PartitionProducers> {
  const producers = await PartitionProducers.open(context);
  try {
    // Finish a deletion that was interrupted by closing.
    await segments.removeBelow(context.state.logStart);
    await producers.removeBelow(segments.list.all[0]!.base);
    return producers;
  } catch (error) {
    producers.close();
    throw error;
  }
}
