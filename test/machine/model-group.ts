/**
 * A minimal model of a replicated log for state machines: a list of committed batches, a list of the leader's pending ones, and
 * members that see the first list up to their own high watermarks. The test decides what is committed, who leads, and who loses
 * data.
 */
import { type Environment, systemEnvironment, type Timer } from '../../src/system/environment.js';
import { VarveError } from '../../src/errors/errors.js';
import type { CommittedLog, MachineLog } from '../../src/machine/machine-log.js';
import { ControlKind, encodeControlBatch } from '../../src/record/control-batch.js';
import { lastOffsetDeltaAt, stampBatch } from '../../src/record/record-batch.js';

interface Batch {
  readonly start: number;
  readonly end: number;
  readonly bytes: Buffer;
  /** The new log start, if this is a control batch that moves it. */
  readonly logStart?: number;
  readonly onLost?: (error: VarveError) => void;
}

/** A fake clock that advances only when the test says so. */
export class ModelClock {
  now = 1_000_000;
  #timers: { readonly at: number; readonly task: () => void }[] = [];
  #turns = 0;

  readonly environment: Environment = {
    ...systemEnvironment,
    now: () => this.now,
    monotonic: () => this.now,
    after: (ms, task) => {
      const timer = { at: this.now + ms, task };
      this.#timers.push(timer);
      return timer as unknown as Timer;
    },
    nextTurn: (task) => {
      this.#turns++;
      setImmediate(task);
    },
    cancel: (timer) => {
      this.#timers = this.#timers.filter((other) => (other as unknown) !== timer);
    },
  };

  pass(ms: number): void {
    this.now += ms;
    const due = this.#timers.filter(({ at }) => at <= this.now);
    this.#timers = this.#timers.filter(({ at }) => at > this.now);
    for (const { task } of due) task();
  }

  /** Resolves when no more event loop turns are requested. */
  async settle(): Promise<void> {
    for (let seen = -1; seen !== this.#turns; ) {
      seen = this.#turns;
      await new Promise((resolve) => setImmediate(resolve));
    }
  }
}

export class ModelGroup {
  /** Everything that was ever committed. */
  readonly committed: Batch[] = [];
  readonly members: ModelMember[];
  term = 0;
  leader = -1;
  /** False while the leader accepts appends, but has not committed an entry of its term. */
  isTermCommitted = true;
  #pending: Batch[] = [];

  constructor(size: number) {
    this.members = Array.from({ length: size }, () => new ModelMember(this));
  }

  get end(): number {
    return (this.#pending.at(-1) ?? this.committed.at(-1))?.end ?? 0;
  }

  get committedEnd(): number {
    return this.committed.at(-1)?.end ?? 0;
  }

  /**
   * Elects a member, which knows all committed batches. Only `surviving` of the former leader's pending batches are kept, and
   * none was acknowledged.
   */
  elect(member: number, surviving: number): void {
    const pending = this.#pending;
    this.#pending = pending.slice(0, surviving).map(({ start, end, bytes, logStart }) => {
      return { start, end, bytes, ...(logStart === undefined ? {} : { logStart }) };
    });
    this.term++;
    this.leader = -1;
    for (const { onLost } of pending) onLost?.(new VarveError('OUTCOME_UNKNOWN', 'the leader was replaced'));
    this.append(encodeControlBatch(ControlKind.LeaderChange, Buffer.alloc(0), 0, this.term, 0));
    this.leader = member;
    this.commit(this.#pending.length);
  }

  append(bytes: Buffer, more: Pick<Batch, 'logStart' | 'onLost'> = {}): Batch {
    const start = this.end;
    stampBatch(bytes, 0, start, this.term);
    const batch = { start, end: start + lastOffsetDeltaAt(bytes, 0) + 1, bytes, ...more };
    this.#pending.push(batch);
    return batch;
  }

  /** Commits pending batches. The leader learns of that at once. */
  commit(batches: number): void {
    this.committed.push(...this.#pending.splice(0, batches));
    this.members[this.leader]!.learn(this.committedEnd);
  }

  get pending(): number {
    return this.#pending.length;
  }
}

export class ModelMember implements MachineLog {
  readonly name = 'model-0';
  readonly maxBatchBytes = 1024;
  readonly isReplicated = true;
  readonly downtime = undefined;
  readonly #group: ModelGroup;
  stopped: VarveError | undefined;
  #start = 0;
  #highWatermark = 0;
  #watchers: (() => void)[] = [];

  constructor(group: ModelGroup) {
    this.#group = group;
  }

  /** The member serves as its own log. */
  get log(): CommittedLog {
    return this;
  }

  get start(): number {
    return this.#start;
  }

  get highWatermark(): number {
    return this.#highWatermark;
  }

  warm(): undefined {
    return undefined;
  }

  verifiesFrom(): boolean {
    return false;
  }

  suspect(offset: number): void {
    throw new Error(`what lies at ${offset} does not read back right`);
  }

  /** Returns only a few batches per call. */
  viewsFrom(offset: number): ReturnType<CommittedLog['viewsFrom']> {
    if (offset < this.#start || offset > this.#highWatermark) throw new Error(`a read at ${offset}`);
    const batches = this.#group.committed.filter(({ end }) => end > offset && end <= this.#highWatermark).slice(0, 4);
    const views = batches.map(({ bytes }) => bytes);
    return { views, nextOffset: batches.at(-1)?.end ?? offset, highWatermark: this.#highWatermark };
  }

  get isLeader(): boolean {
    return this.#group.members[this.#group.leader] === this;
  }

  get leadingTerm(): number {
    return this.isLeader && this.#group.isTermCommitted ? this.#group.term : -1;
  }

  /** Advances the high watermark, and applies any log start changes below it. */
  learn(highWatermark: number): void {
    for (const { end, logStart } of this.#group.committed) {
      if (end > this.#highWatermark && end <= highWatermark) this.#start = Math.max(this.#start, logStart ?? 0);
    }
    this.#highWatermark = Math.max(this.#highWatermark, highWatermark);
    this.notify();
  }

  /** Resets a member that is behind the log start, or whose disk was replaced. */
  reset(logStart: number): void {
    this.#start = logStart;
    this.#highWatermark = logStart;
    this.notify();
  }

  notify(): void {
    for (const watcher of this.#watchers) watcher();
  }

  watch(onChange: () => void): () => void {
    this.#watchers.push(onChange);
    return () => {
      this.#watchers = this.#watchers.filter((other) => other !== onChange);
    };
  }

  whenWritable(): undefined {
    return undefined;
  }

  append(batch: Buffer, onLost: (error: VarveError) => void): number {
    this.#checkLeading();
    return this.#group.append(Buffer.from(batch), { onLost }).start;
  }

  async readIndex(): Promise<number> {
    this.#checkLeading();
    return this.#group.committedEnd;
  }

  async deleteBefore(logStart: number): Promise<void> {
    this.#checkLeading();
    const control = encodeControlBatch(ControlKind.LogStart, Buffer.alloc(8), 0, this.#group.term, 0);
    this.#group.append(control, { logStart });
  }

  #checkLeading(): void {
    if (!this.isLeader) throw new VarveError('NOT_LEADER', 'another member leads');
  }
}
