/**
 * Runs a state machine on a log. Every replica applies committed records in order; the leader also accepts commands,
 * runs effects, keeps the timer and writes snapshots.
 *
 * A single loop runs one step per turn of the event loop, so that heartbeats continue while a long log is applied:
 *
 *   restore   only if the log no longer holds the next record: find the newest complete snapshot, and start there
 *   apply     up to the high watermark; answers, queries and effects follow
 *   lead      once everything was applied: timer, snapshots and the log start (snapshotter.ts)
 *
 * If the log stops or the machine throws, the machine ends and all waiters get the error; the replica still stores and
 * votes. If part of the log is corrupted, nothing from there on is applied until it is repaired. Without another replica to repair
 * it from, the machine ends with CORRUPT_LOG.
 */
import { type AbortOptions, abortable, checkSignal } from '../concurrency/abort.js';
import type { ChangeId } from '../concurrency/change-origin.js';
import { type Environment, systemEnvironment, turn } from '../system/environment.js';
import { VarveError } from '../errors/errors.js';
import { checkOptionNames, invalid } from '../errors/arguments.js';
import type { RecordVisitor } from '../record/record-visitor.js';
import { Batcher, rejectAll, type Waiter } from './batcher.js';
import { CommandReader } from './command-reader.js';
import { STEP_BYTES, scanStep, warmStep } from './committed-records.js';
import type { Digest } from './digest.js';
import { LeaderClock } from './leader-clock.js';
import { type LogTime, logTime, type MachineClock, msBetween } from '../conventions/log-time.js';
import { FEATURE_LEVEL } from '../conventions/features.js';
import type { CommittedLog, MachineLog } from './machine-log.js';
import {
  encodeRecord,
  encodeTime,
  encodeVersion,
  MachineRecord,
  type RequestTag,
  type SessionKey,
  type SessionOwner,
  type SnapshotPart,
  stampRequest,
} from './machine-record.js';
import { isParted, MachineState } from './machine-state.js';
import { isBrokenInvariant, watched } from './mistakes.js';
import type { RequestOutcome, SessionRow, SessionTable } from './session-table.js';
import { SnapshotSearch } from './snapshot-search.js';
import { Snapshotter } from './snapshotter.js';
import type { AnswerOf, AnyStateMachine, CommandOf } from './state-machine.js';
import { Submissions } from './submissions.js';
import { WakeTimer } from './wake-timer.js';

/** Settings of a running state machine. */
export interface MachineOptions {
  /**
   * A snapshot is taken once this many bytes of commands and bodies were applied since the last snapshot, or twice that
   * snapshot's size if that is more. Default 16 MiB.
   */
  readonly snapshotBytes?: number;
}

/** The node that has created a machine from its factory. @internal */
export interface MachineHost {
  /** These two reject if the state or code of another replica speaks against the step. */
  beforeSnapshot(isForced: boolean): Promise<void>;
  beforeUpgrade(version: number): Promise<void>;
  /** The feature level that all nodes support. */
  featureLevel(): number;
  /** A promise that rejects if some replica may be too old for the command. */
  refuse(command: unknown): Promise<never> | undefined;
  /** Whether this node has lost contact with a session's process. */
  isAbsent(session: SessionRow): boolean;
  /** Reports an exception that has left the state intact. */
  onMistake(callback: string, cause: unknown): void;
}

/** Nobody asks for the digest of an older check record, so a replay does not encode the state for it. */
const RECENT_CHECK_MS = 10_000;
const DEFAULT_SNAPSHOT_BYTES = 16 * 1024 * 1024;
/** The time limit of one apply step. Even a small entry, such as a timer, may expire thousands of messages. */
const STEP_MS = 20;

/** A state machine running on this replica: see docs/reference/machines.md. */
export class RunningMachine<Machine extends AnyStateMachine> {
  /** This replica's copy of the state machine, which may lack acknowledged commands. `query` waits for them. */
  readonly machine: Machine;
  /** Resolves with the reason when the machine has stopped: CLOSED if the machine or its node was closed. */
  readonly stopped: Promise<VarveError>;
  /** Called when `snapshotError` was set. @internal */
  onSnapshotError: (error: VarveError) => void = () => {};
  /** @internal */
  host: MachineHost | undefined;
  /** The digest at the last check record. @internal */
  digest: Digest | undefined;

  readonly #log: MachineLog;
  readonly #environment: Environment;
  readonly #state: MachineState<Machine>;
  readonly #clock: LeaderClock;
  readonly #batcher: Batcher;
  readonly #submissions: Submissions;
  readonly #reader: CommandReader;
  readonly #snapshotter: Snapshotter;
  readonly #search: SnapshotSearch;
  readonly #timer: WakeTimer;
  readonly #unwatch: () => void;
  #effects: (() => void)[] = [];
  #end: VarveError | undefined;
  #settleStopped: (reason: VarveError) => void = () => {};
  /** Set when the loop has new work. */
  #changed = false;
  #running = false;
  #loop: Promise<void> = Promise.resolve();
  /** True if the state reflects the whole log up to `#state.next`. */
  #isWhole = false;
  /** The offset of the last overrule record, and the first offset that the last restored snapshot lacks. */
  #overruledAt = -1;
  #restoredAsOf = -1;
  /** The term in which this replica leads with a complete state; otherwise −1. */
  #reign = -1;
  #hasLed = false;
  /** Whether a command other than upkeep was submitted here. Until then, this replica raises no version. */
  #isWrittenTo = false;
  /** The callers that wait for a condition on the applied offset or the leadership. */
  readonly #waiting = new Map<Waiter, () => boolean>();

  constructor(log: MachineLog, machine: Machine, options: MachineOptions = {}, environment = systemEnvironment) {
    const { snapshotBytes } = resolveMachineOptions(options);
    checkMethods(machine);
    this.machine = machine;
    this.#log = log;
    this.#environment = environment;
    const clock = new LeaderClock(environment, () => this.#state.time);
    this.#clock = clock;
    this.#submissions = new Submissions(
      log,
      clock,
      () => this.#whenStampable(),
      () => this.#dueVersion(),
    );
    this.#batcher = new Batcher(log, environment, (batch) => {
      if (this.#end === undefined) this.#submissions.add(batch);
      else rejectAll(batch, this.#end);
    });
    this.#reader = new CommandReader(log, environment);
    this.#search = new SnapshotSearch(log.log, environment);
    this.#timer = new WakeTimer(environment, clock, () => this.#append(encodeTime()));
    this.stopped = new Promise((resolve) => {
      this.#settleStopped = resolve;
    });
    this.#state = new MachineState(
      log.name,
      machine,
      (action) => this.#addEffect(action),
      (offset, part) => this.#partApplied(offset, part),
    );
    this.#state.onFailure = (error) => this.#stop(error);
    this.#snapshotter = new Snapshotter({
      log,
      state: this.#state,
      environment,
      snapshotBytes,
      isLeading: () => this.isLeading,
      memoryBytes: () => this.memoryBytes,
      approve: (isForced) => this.host?.beforeSnapshot(isForced),
      append: (value) => this.#append(value),
      onRefusal: (error) => this.onSnapshotError(error),
      onFailure: (error) => this.#stop(error),
    });
    machine.onMachineClock?.(clock);
    this.#unwatch = log.watch(() => this.#wake());
    this.#wake();
  }

  /** Why the machine has stopped on this replica; undefined while it runs. */
  get ended(): VarveError | undefined {
    return this.#end;
  }

  /** The next offset to apply. */
  get next(): number {
    return this.#state.next;
  }

  /** The version in effect: see `StateMachine.version`. */
  get version(): number {
    return this.#state.version;
  }

  /** Whether this replica is the leader and accepts commands, having applied everything that was committed when it began to lead. */
  get isLeading(): boolean {
    return this.#reign >= 0 && this.#reign === this.#log.leadingTerm;
  }

  /** Why this replica's last snapshot could not be encoded. The machine keeps running, but its log is not trimmed. */
  get snapshotError(): VarveError | undefined {
    return this.#snapshotter.refusal;
  }

  /** The only clock with which the times in the machine's state may be compared. @internal */
  get clock(): MachineClock {
    return this.#clock;
  }

  /** @internal */
  get sessions(): SessionTable {
    return this.#state.sessions;
  }

  /** @internal */
  get committed(): CommittedLog {
    return this.#log.log;
  }

  /** The size of the state that the last digest has covered. @internal */
  get stateBytes(): number {
    return this.#state.stateBytes;
  }

  /** The machine's own estimate; 0 if it gives none. @internal */
  get memoryBytes(): number {
    try {
      return (typeof this.machine.memoryBytes === 'function' && Number(this.machine.memoryBytes())) || 0;
    } catch (cause) {
      this.host?.onMistake('memoryBytes()', cause);
      return 0;
    }
  }

  /**
   * Resolves as soon as `isLeading` is true. On a follower that may never happen, so do not block other work on it.
   * @throws VarveError the reason, if the machine ends first
   */
  whenLeading(options?: AbortOptions): Promise<void> {
    return this.#until(() => this.isLeading, options?.signal);
  }

  /**
   * Appends a command to the log, and resolves with the machine's answer once it is committed and applied on this
   * replica.
   * @param body raw bytes stored with the command: see `Entry.body` and `readBodies`
   * @throws VarveError INVALID_ARGUMENT, NOT_LEADER, BATCH_TOO_LARGE, DISK_FULL, MACHINE_FAILED, CLOSED: nothing was
   *   appended; OUTCOME_UNKNOWN if the leadership or the machine ended meanwhile: the command may or may not be applied
   */
  submit(command: CommandOf<Machine>, body?: Uint8Array, options?: AbortOptions): Promise<AnswerOf<Machine>> {
    if (this.#end !== undefined) return Promise.reject(this.#end);
    const refusal = this.host?.refuse(command);
    if (refusal !== undefined) return refusal;
    this.#isWrittenTo = true;
    return this.#batcher.addCommand(command, body, options?.signal) as Promise<AnswerOf<Machine>>;
  }

  /**
   * Like `submit`, for a command of the leader's own that means the same under every version. Opening or reading may cause one, so it
   * does not raise the version. @internal
   */
  submitUpkeep(command: CommandOf<Machine>, body?: Uint8Array): Promise<unknown> {
    return this.#end === undefined ? this.#batcher.addCommand(command, body) : Promise.reject(this.#end);
  }

  /** Like `submit`, for an administrative change. @internal */
  submitChange(command: CommandOf<Machine>, changeId: ChangeId | undefined): Promise<AnswerOf<Machine>> {
    if (this.#end !== undefined) return Promise.reject(this.#end);
    this.#isWrittenTo = true;
    return this.#batcher.addCommand(command, undefined, undefined, changeId) as Promise<AnswerOf<Machine>>;
  }

  /** Appends a batch that begins with a request record. Its bytes are changed, and not kept. @throws as `submit` @internal */
  request(bytes: Buffer, tag: RequestTag): Promise<RequestOutcome> {
    return new Promise<unknown>((resolve, reject) => {
      this.#checkRunning();
      this.#isWrittenTo = true;
      // Flush first to keep the order: the pending batch may hold the record that ends this request's session.
      this.#batcher.flush();
      stampRequest(bytes, tag);
      this.#submissions.add({ bytes, waiters: [{ resolve, reject }] });
    }) as Promise<RequestOutcome>;
  }

  /** @returns the session's id; @throws as `submit` @internal */
  openSession(owner: SessionOwner): Promise<number> {
    return this.#append(encodeRecord(MachineRecord.Open, owner)) as Promise<number>;
  }

  /** @throws as `submit` @internal */
  async endSession(key: SessionKey): Promise<void> {
    await this.#append(encodeRecord(MachineRecord.End, key));
  }

  /** Appends a check record. @returns this replica's digest there; @throws as `submit` @internal */
  check(): Promise<Digest> {
    return this.#append(Buffer.of(MachineRecord.Check)) as Promise<Digest>;
  }

  /** Makes the followers restore the snapshot that is being written. @throws as `submit` @internal */
  async overrule(): Promise<void> {
    await this.#append(Buffer.of(MachineRecord.Overrule));
  }

  /**
   * A linearizable read: calls `read` once the state includes everything that any leader acknowledged before this call.
   * @throws VarveError NOT_LEADER, MACHINE_FAILED, CLOSED
   */
  async query<T>(read: (machine: Machine) => T, options?: AbortOptions): Promise<T> {
    checkSignal(options?.signal);
    this.#checkRunning();
    const readIndex = await abortable(this.#log.readIndex(), options?.signal);
    this.#checkRunning();
    if (!this.#hasApplied(readIndex)) await this.applied(readIndex, options);
    return this.#state.isApplying ? this.inspect(read) : read(this.machine);
  }

  /** Calls `read` between two commands, on a state that may be stale. @throws as `applied` @internal */
  async inspect<T>(read: (machine: Machine) => T): Promise<T> {
    while (!this.#isSettled) await this.applied(0);
    return read(this.machine);
  }

  /** Makes the leader look at `releaseTo` again, after it has changed without a command. @internal */
  checkRelease(): void {
    this.#wake();
  }

  /** Resolves when this replica has applied everything below `offset`. @throws VarveError MACHINE_FAILED, CLOSED */
  applied(offset: number, options?: AbortOptions): Promise<void> {
    return this.#until(() => this.#hasApplied(offset), options?.signal);
  }

  /** Resolves when this replica has applied all that it knows to be committed, which may be nothing yet. */
  async caughtUp(): Promise<void> {
    while (this.#running) await this.#loop;
  }

  /**
   * Reads the command at an offset that the machine has kept in the log: see `StateMachine.releaseTo`.
   * @throws VarveError OFFSET_OUT_OF_RANGE, CORRUPT_LOG, INVALID_ARGUMENT if the offset holds no command
   */
  async read(offset: number): Promise<CommandOf<Machine>> {
    this.#checkRunning();
    return (await this.#reader.commands([offset]))[0] as CommandOf<Machine>;
  }

  /** Like `read`, for many offsets; fastest in ascending order. */
  async readMany(offsets: Iterable<number>): Promise<CommandOf<Machine>[]> {
    this.#checkRunning();
    return (await this.#reader.commands(offsets)) as CommandOf<Machine>[];
  }

  /**
   * Reads the bodies of commands without decoding the commands. They are copies, unless the machine has `zeroCopy`. A
   * command without a body gives an empty buffer.
   * @throws VarveError as `read`
   */
  async readBodies(offsets: Iterable<number>): Promise<Buffer[]> {
    this.#checkRunning();
    const views = await this.#reader.bodies(offsets);
    return this.machine.zeroCopy === true ? views : views.map((view) => Buffer.from(view));
  }

  /**
   * Takes a snapshot now; resolves once it is committed.
   * @param options `force` takes it even if replicas differ, and gives them all this leader's state
   * @throws VarveError INVALID_ARGUMENT if the state is not plain data; CHANGE_FAILED if replicas differ; NOT_LEADER, OUTCOME_UNKNOWN,
   *   DISK_FULL …
   */
  async snapshot(options?: AbortOptions & { readonly force?: boolean }): Promise<void> {
    this.#checkRunning();
    checkSignal(options?.signal);
    await abortable(this.#snapshotter.take(options?.force === true), options?.signal);
  }

  /** @see Snapshotter.settled @internal */
  snapshotSettled(): Promise<void> {
    return this.#snapshotter.settled();
  }

  /**
   * Puts the rules of `StateMachine.version` into effect, on every replica. A node whose code does not know them stops its machine, so
   * call this when all nodes run the new code.
   * @param version pass a lower version while some nodes run older code
   * @throws VarveError INVALID_ARGUMENT for a version that this code does not know; UNSUPPORTED_VERSION if another running replica
   *   does not; otherwise as `submit`
   */
  async upgrade(version: number = this.machine.version ?? 1): Promise<void> {
    const known = this.machine.version ?? 1;
    if (!Number.isInteger(version) || version < 1 || version > known) {
      throw new VarveError('INVALID_ARGUMENT', `invalid version ${version}: this code supports versions 1 to ${known}`);
    }
    if (this.host !== undefined && version > this.version) await this.host.beforeUpgrade(version);
    await this.#append(encodeVersion(version));
  }

  /** Stops the machine on this replica. The log stays as it is. */
  close(): void {
    this.#stop(new VarveError('CLOSED', `${this.#log.name}: the state machine was closed`));
  }

  /** Calls `close`, for `using`. */
  [Symbol.dispose](): void {
    this.close();
  }

  get #isSettled(): boolean {
    return this.#isWhole && !this.#state.isApplying;
  }

  #hasApplied(offset: number): boolean {
    return this.#isSettled && this.#state.next >= offset;
  }

  async #until(isMet: () => boolean, signal: AbortSignal | undefined): Promise<void> {
    this.#checkRunning();
    checkSignal(signal);
    if (isMet()) return;
    let waiter: Waiter;
    const met = new Promise((resolve, reject) => {
      waiter = { resolve, reject };
      this.#waiting.set(waiter, isMet);
    });
    await abortable(met, signal, () => this.#waiting.delete(waiter));
  }

  /** Queues an effect to run after the current apply step, and before the caller sees that entry's answer. */
  #addEffect(effect: () => void): void {
    if (!this.isLeading || this.#effects.push(effect) > 1) return;
    queueMicrotask(() => {
      const effects = this.#effects;
      this.#effects = [];
      for (const each of effects) this.#act(each);
    });
  }

  #act(effect: () => void): void {
    try {
      watched(effect(), this.#effectFailed);
    } catch (cause) {
      this.#effectFailed(cause);
    }
  }

  /** An effect leaves the state intact. Without a host to report its exception, the machine stops, so that it is not lost. */
  readonly #effectFailed = (cause: unknown): void => {
    const message = `${this.#log.name}: an effect of the state machine failed: ${String(cause)}`;
    if (this.host === undefined || isBrokenInvariant(cause))
      this.#stop(new VarveError('MACHINE_FAILED', message, { cause }));
    else this.host.onMistake('an effect', cause);
  };

  /** The version that a built-in machine must be raised to before its next entry, if any: see `MachineRules.versionAt`. */
  #dueVersion(): number | undefined {
    const { machine, version } = this;
    if (!this.#isWrittenTo || version === machine.version) return undefined;
    const allowed = machine.versionAt?.(this.host?.featureLevel() ?? FEATURE_LEVEL);
    return allowed !== undefined && allowed > version ? allowed : undefined;
  }

  #append(value: Buffer): Promise<unknown> {
    return this.#end === undefined ? this.#batcher.addRecord(value) : Promise.reject(this.#end);
  }

  /**
   * Returns a promise while no entry may be stamped and appended: until the clock was compared with the other nodes', and until a new
   * leader has applied its predecessor's entries. Before that, its count of the log's time may be ahead of theirs, and a wrong stamp would
   * fire timers. It would also apply its own entry together with theirs, without the entry's effects.
   */
  #whenStampable(): Promise<void> | undefined {
    const comparing = this.#environment.whenClockCompared?.();
    if (comparing !== undefined) return comparing;
    const isSettled = (): boolean => this.isLeading || !this.#log.isLeader;
    return isSettled() ? undefined : this.#until(isSettled, undefined);
  }

  /**
   * How long the program did not run after the last stamp, if that is still to be counted. In a cluster it never is: the clock that has
   * measured it was not compared with the others.
   */
  get #downtimeMs(): number | undefined {
    const { downtime } = this.#log;
    if (this.#hasLed || downtime === undefined || this.#state.stampedEnd > downtime.end) return undefined;
    return (this.#environment.clockEvidence?.() ?? 'alone') === 'alone' ? downtime.ms : undefined;
  }

  /** Lets time pass for a program that runs only briefly while the log's time is ahead. */
  #countDowntime(): void {
    const ms = this.#downtimeMs;
    this.#hasLed = true;
    if (ms === undefined || this.#clock.leadMs === 0) return;
    this.#clock.addDowntime(ms);
    // The last append may be dated in the future. A new one gives the next run a date to count from; if it fails, that run tries again.
    if (ms === 0 && this.#state.wakeAt() !== undefined) this.#append(encodeTime()).catch(() => {});
  }

  #checkRunning(): void {
    if (this.#end !== undefined) throw this.#end;
  }

  #stop(reason: VarveError): void {
    if (this.#end !== undefined) return;
    this.#end = reason;
    // Defer `follow` to avoid re-entering the caller. The machine has stopped, so an exception no longer matters.
    if (this.#resign()) queueMicrotask(() => this.#act(() => this.#state.follow()));
    this.#unwatch();
    this.#reader.clear();
    this.#batcher.flush();
    this.#submissions.fail(reason);
    for (const { reject } of this.#waiting.keys()) reject(reason);
    this.#waiting.clear();
    this.#settleStopped(reason);
  }

  #wake(): void {
    this.#changed = true;
    if (this.#running) return;
    this.#running = true;
    // The loop starts later, to avoid re-entering the caller.
    this.#loop = Promise.resolve().then(() => this.#run());
  }

  async #run(): Promise<void> {
    try {
      while (this.#changed && this.#end === undefined) {
        this.#changed = false;
        const isCurrent = await this.#catchUp().catch((error: unknown) => this.#awaitRepair(error));
        // A caller that got its answer may have closed the machine.
        if (isCurrent && this.#end === undefined) this.#lead();
        // A lost election ends the wait of `#whenStampable`.
        if (!this.#log.isLeader) this.#resumeWaiters();
        if (this.#log.stopped !== undefined) throw this.#log.stopped;
      }
    } catch (error) {
      const failed = `${this.#log.name}: the state machine's log cannot be applied: ${String(error)}`;
      this.#stop(error instanceof VarveError ? error : new VarveError('MACHINE_FAILED', failed, { cause: error }));
    }
    this.#running = false;
  }

  /** @returns true when everything committed is applied */
  async #catchUp(): Promise<boolean> {
    const { log } = this.#log;
    const state = this.#state;
    while (this.#end === undefined) {
      this.#checkReign();
      if (state.next < log.start) this.#isWhole = false;
      if (this.#isWhole && state.next > log.highWatermark) throw this.#truncated();
      if (!this.#isWhole) {
        if (!(await this.#restore())) return false;
      } else if (state.isApplying) {
        state.applySlice();
        if (!state.isApplying) this.#resumeWaiters();
        await turn(this.#environment);
      } else if (state.next >= log.highWatermark) {
        return true;
      } else {
        await (this.#snapshotter.encoding ?? warmStep(log, state.next));
        // Check again, since a snapshot may have begun or the log may have been trimmed during the wait.
        if (this.#end !== undefined || this.#snapshotter.encoding !== undefined) continue;
        if (state.next >= log.start && state.next < log.highWatermark) this.#applyStep();
        if (state.next >= log.highWatermark || state.isApplying) continue;
        // Do the leader's work here too, since under load this loop may never catch up with the high watermark.
        if (this.isLeading) this.#lead();
        await turn(this.#environment);
      }
    }
    return false;
  }

  /** Rethrows the error unless it is corruption that another replica can repair, after which the loop resumes. */
  #awaitRepair(error: unknown): false {
    if (this.#log.isReplicated && error instanceof VarveError && error.code === 'CORRUPT_LOG') return false;
    throw error;
  }

  /** The error for when an unclean recovery has removed records that this replica had seen committed. */
  #truncated(): VarveError {
    return new VarveError(
      'LOG_TRUNCATED',
      `${this.#log.name}: the state machine has applied entries up to ${this.#state.next} that are no longer committed: restart this node`,
    );
  }

  /** @returns false if the snapshot to start from is not committed here yet */
  async #restore(): Promise<boolean> {
    const snapshot = await this.#search.newest(!this.#log.isReplicated);
    if (this.#end !== undefined) return false;
    if (snapshot !== undefined) {
      try {
        await this.#state.restore(snapshot.asOf, this.#search.read(snapshot));
      } catch (error) {
        // The snapshot was trimmed away, so a newer one exists.
        if (error instanceof VarveError && error.code === 'OFFSET_OUT_OF_RANGE') return true;
        throw error;
      }
      this.#clock.noteStamp(false);
      this.#restoredAsOf = snapshot.asOf;
      this.#submissions.skipTo(snapshot.asOf);
    } else if (this.#log.log.start > 0) {
      return false;
    } else if (this.#state.isPartial) {
      throw this.#truncated();
    }
    this.#isWhole = true;
    this.#resumeWaiters();
    return true;
  }

  #applyStep(): void {
    const state = this.#state;
    const first = state.next;
    const visit: RecordVisitor = (offset, time, bytes, key, keyLength, start, length) => {
      if (this.#end !== undefined || offset < first || length <= 0) return;
      const body = keyLength < 0 ? undefined : bytes.subarray(key, key + keyLength);
      if (bytes[start] !== MachineRecord.Snapshot && bytes[start] !== MachineRecord.Check)
        this.#snapshotter.commandBytes += length + (body?.length ?? 0);
      if (bytes[start] === MachineRecord.Overrule) this.#overruledAt = offset;
      const answer = state.apply(offset, time, bytes, body, start, start + length);
      this.#submissions.answer(
        offset,
        bytes[start] === MachineRecord.Check ? this.#digest(offset, logTime(time)) : answer,
      );
    };
    const { monotonic } = this.#environment;
    const deadline = monotonic() + STEP_MS;
    this.#snapshotter.noteMemory();
    state.next = scanStep(this.#log.log, first, STEP_BYTES, visit, () => state.isApplying || monotonic() > deadline);
    if (state.stampedEnd > first) this.#clock.noteStamp(this.isLeading);
    this.#resumeWaiters();
  }

  #partApplied(offset: number, part: SnapshotPart): void {
    this.#snapshotter.partApplied(offset, part);
    const overrules = part.isLast && this.#restoredAsOf < part.asOf && part.asOf <= this.#overruledAt;
    if (overrules && !this.isLeading) this.#isWhole = false;
  }

  #digest(offset: number, time: LogTime): Digest {
    // While the log's time is ahead, a replay sets this clock, by which every record would look recent.
    const isReplayed = this.#clock.leadMs > RECENT_CHECK_MS && offset < (this.#log.downtime?.end ?? 0);
    this.digest = this.#state.digest(offset, !isReplayed && msBetween(time, this.#clock.now()) < RECENT_CHECK_MS);
    return this.digest;
  }

  #resumeWaiters(): void {
    for (const [waiter, isMet] of this.#waiting) {
      if (!isMet()) continue;
      this.#waiting.delete(waiter);
      waiter.resolve(undefined);
    }
  }

  /** Called once this replica has caught up with the high watermark in this term. */
  #lead(): void {
    this.#checkReign();
    const { leadingTerm } = this.#log;
    if (leadingTerm < 0 || this.#end !== undefined) return;
    if (this.#reign < 0) {
      this.#reign = leadingTerm;
      this.#countDowntime();
      this.#state.lead();
    }
    this.#resumeWaiters();
    this.#timer.set(this.#state.wakeAt(), this.#state.time);
    this.#snapshotter.maintain();
  }

  #checkReign(): void {
    if (!this.isLeading && this.#resign()) this.#state.follow();
  }

  /** Stops the leader's timer and snapshots. @returns whether this replica was leading */
  #resign(): boolean {
    if (this.#reign < 0) return false;
    this.#reign = -1;
    this.#timer.stop();
    this.#snapshotter.stop();
    return true;
  }
}

/** @throws VarveError INVALID_ARGUMENT */
export function resolveMachineOptions(options: MachineOptions): Required<MachineOptions> {
  checkOptionNames(options, ['snapshotBytes']);
  const { snapshotBytes = DEFAULT_SNAPSHOT_BYTES } = options;
  if (Number.isSafeInteger(snapshotBytes) && snapshotBytes >= 1) return { snapshotBytes };
  throw new VarveError(
    'INVALID_ARGUMENT',
    `invalid snapshotBytes ${snapshotBytes}: expected a positive number of bytes`,
  );
}

/** Checks the machine's methods up front: a snapshot that nothing can restore would otherwise be noticed only after the log was trimmed. */
function checkMethods(machine: AnyStateMachine): void {
  if (typeof machine?.apply !== 'function') throw invalid('state machine', machine, 'an object with apply()');
  if (isParted(machine) && typeof machine.restoreParts !== 'function') {
    throw new VarveError('INVALID_ARGUMENT', 'a state machine with snapshotParts() also needs restoreParts()');
  }
}
