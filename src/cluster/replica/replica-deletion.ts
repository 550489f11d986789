/**
 * Deletes the oldest part of a replicated log. The leader appends a control batch that says where the log starts. On every replica the
 * deletion takes effect just before the high watermark passes that batch, so that the journal, which is one ordered stream, never records
 * the new high watermark without the deletion.
 *
 * In a tiered log, the same batch carries the remote log. So the record of an upload commits no later than the deletion of its local
 * copy.
 */
import { invariant, VarveError } from '../../errors/errors.js';
import { ControlKind, type Log } from '../../log/log.js';
import { writtenAt } from '../../log/segments/retention.js';
import { isControlAt } from '../../record/record-batch.js';
import type { Header } from '../../record/types.js';
import { decodeRemoteLog, encodeRemoteLog, endOf, type RemoteLog, startAt, withStart } from '../../tier/remote-log.js';
import {
  ControlTracker,
  encodeLogStart,
  logStartControlAt,
  REMOTE_HEADER,
  scanControls,
} from '../wire/control-batches.js';
import type { ReceivedAppend } from '../wire/raft-codec.js';
import { gapHeaders } from './trailing-gap.js';

interface WaitingDelete {
  /** The log start asked for. */
  readonly offset: number;
  /** End offset of the control batch. */
  readonly end: number;
  readonly remote: RemoteLog | undefined;
  readonly done: (error?: VarveError) => void;
}

export class ReplicaDeletion {
  readonly #log: Log;
  readonly #name: string;
  readonly #onDeleted: () => void;
  readonly #onFailure: (error: unknown) => void;
  readonly #controls = new ControlTracker();
  /** The offsets still to be scanned for log start batches: those that were above the stored high watermark when the log was opened. */
  #unread: { readonly from: number; readonly to: number } | undefined;
  #waiting: WaitingDelete[] = [];
  #running: Promise<void> = Promise.resolve();
  /** The last offset that was found to hold a control batch. Cached so that retention checks do not reread an idle log. */
  #controlOffset = -1;
  #committedStart = 0;
  #decoded: { readonly text: string; readonly remote: RemoteLog } | undefined;

  /** @param onFailure called if a committed deletion fails locally */
  constructor(log: Log, name: string, onDeleted: () => void, onFailure: (error: unknown) => void) {
    this.#log = log;
    this.#name = name;
    this.#onDeleted = onDeleted;
    this.#onFailure = onFailure;
    this.#unread = { from: Math.max(log.highWatermark, log.start), to: log.end };
    this.readStored();
  }

  /** The committed log start. `Log.start` catches up with it after the next fsync. */
  get start(): number {
    return Math.max(this.#committedStart, this.#log.start);
  }

  /**
   * The committed list of uploaded segments (the remote log). After the local log was reset, it is undefined until a version that reaches
   * the local log start is replicated.
   */
  get remote(): RemoteLog | undefined {
    const remote = this.#storedRemote;
    return remote !== undefined && endOf(remote) >= this.start ? remote : undefined;
  }

  /** On the leader: the latest version of the remote log, including uncommitted changes. */
  get latestRemote(): RemoteLog | undefined {
    return this.isWaiting ? this.#waiting.at(-1)!.remote : this.remote;
  }

  get #storedRemote(): RemoteLog | undefined {
    const text = this.#log.remote;
    if (text === undefined) return undefined;
    if (this.#decoded?.text !== text) this.#decoded = { text, remote: decodeRemoteLog(text) };
    return this.#decoded.remote;
  }

  /** Scans for log start batches stored before the restart. In a corrupted log, this is repeated after the repair. */
  readStored(): void {
    if (this.#unread === undefined) return;
    const { from, to } = this.#unread;
    try {
      // The log start may have moved meanwhile.
      this.#controls.addOlder(scanControls(this.#log, Math.max(from, this.#log.start), to));
    } catch (error) {
      if (error instanceof VarveError && error.code === 'CORRUPT_LOG') return;
      throw error;
    }
    this.#unread = undefined;
    // The high watermark may already have passed the batches just found.
    this.apply(this.#log.highWatermark);
  }

  /**
   * The offset up to which retention may delete. A lone control batch is kept: deleting it would append another one,
   * which would expire too, and so on for ever.
   */
  retentionPoint(retentionMs: number): number {
    const { start } = this.#log;
    // Delete nothing locally while the object store has older records, which must expire first (tier-leader.ts).
    if ((this.remote?.start ?? start) < start) return start;
    const point = this.#log.retentionPoint(retentionMs);
    return point === start + 1 && this.#isControl(start) ? start : point;
  }

  /** For the node's log: what retention deletes below `to`, and the figures that it has compared. */
  describeRetention(to: number, retentionMs: number): Readonly<Record<string, number>> {
    const { start, sizeBytes, timedSegments, agesAt, options } = this.#log;
    const segments = timedSegments.filter(({ end }) => end <= to);
    const bytes = segments.reduce((sum, { length }) => sum + length, 0);
    const newest = segments.reduce((time, each) => (each.length > 0 ? Math.max(time, writtenAt(each)) : time), 0);
    const { retentionBytes } = options;
    return { from: start, to, bytes, writtenAt: newest, now: agesAt!, retentionMs, sizeBytes, retentionBytes };
  }

  #isControl(offset: number): boolean {
    if (offset === this.#controlOffset) return true;
    try {
      if (!isControlAt(this.#log.viewsFrom(offset, 1, 'end').views[0]!, 0)) return false;
    } catch (error) {
      // An expired batch that cannot be read is deleted all the same.
      if (error instanceof VarveError) return false;
      throw error;
    }
    this.#controlOffset = offset;
    return true;
  }

  get isWaiting(): boolean {
    return this.#waiting.length > 0;
  }

  /**
   * Appends the control batch, as the leader.
   * @param remote the next version of the remote log. Default: the latest one, without the records below `offset`
   * @returns a promise that resolves once it is committed and done here
   */
  append(offset: number, term: number, hide: boolean, remote = this.#remoteFrom(offset)): Promise<void> {
    const log = this.#log;
    invariant(remote === undefined || offset <= endOf(remote), `${this.#name}: only uploaded records leave the disks`);
    const appendBatch = (logStart: number, given: readonly Header[]): void => {
      const start = log.end;
      const text = remote && encodeRemoteLog({ ...remote, at: start });
      const headers = text === undefined ? given : [...given, { key: REMOTE_HEADER, value: Buffer.from(text) }];
      log.appendControl(ControlKind.LogStart, encodeLogStart(logStart), term, hide, headers);
      this.#controls.add({ start, end: log.end, logStart, remote: text });
    };
    const movesStart = offset > log.start;
    const seeds =
      movesStart && remote !== undefined && remote.start < offset ? log.producerState.seedHeaders(offset) : [];
    // Producer state (`seeds`) may need several batches. Only the last moves the log start, so all of it is committed by then.
    for (const seed of seeds.slice(0, -1)) appendBatch(log.start, [seed]);
    appendBatch(offset, movesStart ? [...gapHeaders(log, offset), ...seeds.slice(-1)] : []);
    const { end } = log;
    return new Promise((resolve, reject) => {
      const done = (error?: VarveError): void => (error === undefined ? resolve() : reject(error));
      this.#waiting.push({ offset, end, remote, done });
    });
  }

  #remoteFrom(offset: number): RemoteLog | undefined {
    const latest = this.latestRemote;
    return latest && withStart(latest, startAt(this.#log, offset));
  }

  /** Tracks the log start batches of an append that was stored from offset `from` on. */
  noteStored({ body, batches }: Pick<ReceivedAppend, 'body' | 'batches'>, from: number): void {
    for (const { isControl, position, start } of batches) {
      if (!isControl || start < from) continue;
      const control = logStartControlAt(body, position);
      if (control !== undefined) this.#controls.add(control);
    }
  }

  truncate(to: number): void {
    if (this.#unread !== undefined) this.#unread = { ...this.#unread, to: Math.min(this.#unread.to, to) };
    this.#controls.truncate(to);
    if (to <= this.#controlOffset) this.#controlOffset = -1;
    if (to < this.#committedStart) this.#committedStart = 0;
  }

  /** Applies the log start batches below `to`, just before the high watermark moves there. */
  apply(to: number): void {
    const log = this.#log;
    for (const { start, logStart, remote } of this.#controls.takeTo(to)) {
      log.advanceHighWatermark(start);
      const offset = Math.min(logStart, start);
      this.#committedStart = Math.max(this.#committedStart, offset);
      // Do not save an outdated remote log: older batches are applied again after a restart or a repair.
      const isNews = remote !== log.remote && start > (this.#storedRemote?.at ?? -1);
      const saved = isNews ? log.saveRemote(remote) : undefined;
      const done = log.deleteBefore(offset);
      this.#running = Promise.all([this.#running, saved, done]).then(this.#onDeleted, this.#onFailure);
    }
  }

  /** Resolves the waiting deletions that the high watermark `to` has committed, once they are done on this disk. */
  complete(to: number): void {
    while (this.#waiting.length > 0 && this.#waiting[0]!.end <= to) {
      const { offset, done } = this.#waiting.shift()!;
      void this.#running.then(() => {
        if (this.#log.start >= offset) done();
        else
          done(new VarveError('OUTCOME_UNKNOWN', `${this.#name}: the deletion is committed, but failed on this disk`));
      });
    }
  }

  failWaiting(why: string): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const { done } of waiting) done(new VarveError('OUTCOME_UNKNOWN', `${this.#name}: ${why}`));
  }

  /** Resolves when all deletions in progress have finished. */
  async idle(): Promise<void> {
    await this.#running;
  }
}
