/**
 * Applies a log's records to a state machine, one at a time, and tracks its position. The state is a pure function of
 * the log; side effects are passed to the caller.
 *
 * An exception from a callback that changes the state stops the machine (MACHINE_FAILED): the state may be half changed, and the other
 * replicas throw at the same entry. One from a callback that only reads it refuses the snapshot (INVALID_ARGUMENT).
 */
import { crc32c } from '../disk/addon.js';
import { VarveError } from '../errors/errors.js';
import { shown } from '../errors/shown.js';
import { type CallerSnapshot, CallerTable } from './caller-table.js';
import { AnswerChecksum, type Digest } from './digest.js';
import {
  type ChangeRecord,
  decodePart,
  decodeRecord,
  decodeRequest,
  decodeVersion,
  isCommand,
  MachineRecord,
  PARTED_SNAPSHOT,
  type SessionKey,
  type SessionOwner,
  type SnapshotPart,
} from './machine-record.js';
import { isBrokenInvariant, messageOf, watched } from './mistakes.js';
import { type RequestOutcome, type SessionRow, SessionTable } from './session-table.js';
import { SlicedMachine } from './sliced-machine.js';
import type { AnyStateMachine, Entry, PartedStateMachine, SessionInfo, StateMachine } from './state-machine.js';
import { ItemReader, pack, unpack, ValueWriter } from './values.js';

/** The size limit of an answer. A request is cut once its answers pass it, so they fit into one frame. */
const MAX_ANSWER_BYTES = 7 * 1024 * 1024;
/** Once a state has grown beyond this, digests cover only the answers. */
const MAX_DIGESTED_BYTES = 8 * 1024 * 1024;

type SnapshotHead = readonly [
  time: number,
  version: number,
  state: unknown,
  sessions?: readonly SessionRow[],
  callers?: CallerSnapshot,
];

/** The request whose commands are being applied. It is one batch, so it is applied within one event-loop turn. */
interface OpenRequest {
  /** How many commands are still to come. */
  commands: number;
  applied: number;
  readonly mayCut: boolean;
  isCut: boolean;
  /** The length of the array header before the answers. */
  readonly headerBytes: number;
  readonly session: SessionInfo | undefined;
  /** Set if the request's commands are skipped. */
  readonly outcome: RequestOutcome | undefined;
}

export class MachineState<Machine extends AnyStateMachine> {
  readonly machine: Machine;
  /** The topic and partition, for error messages. */
  readonly #name: string;
  readonly #onEffect: (action: () => void) => void;
  readonly #onPart: (offset: number, part: SnapshotPart) => void;
  readonly #answers = new ValueWriter();
  readonly #checksum = new AnswerChecksum();
  /** Called when a promise that a state-changing callback has returned rejects. */
  onFailure: (error: VarveError) => void = () => {};
  readonly #rejected = (cause: unknown): void => this.onFailure(this.#failure(this.next - 1, cause));
  /** The size of the state that the last digest has covered. */
  stateBytes = 0;
  #isTooLargeToDigest = false;
  /** The next offset to apply. */
  next = 0;
  /** The offset after the last record that has set the time. Check records and control batches do not. */
  stampedEnd = 0;
  sessions = new SessionTable();
  /** True while a restore has begun and not finished. */
  isPartial = false;
  #callers = new CallerTable();
  #time = 0;
  #version = 1;
  #request: OpenRequest | undefined;

  constructor(
    name: string,
    machine: Machine,
    onEffect: (action: () => void) => void,
    onPart: (offset: number, part: SnapshotPart) => void,
  ) {
    this.#name = name;
    this.machine = machine;
    this.#onEffect = onEffect;
    this.#onPart = onPart;
  }

  /** The time of the last entry. */
  get time(): number {
    return this.#time;
  }

  get version(): number {
    return this.#version;
  }

  /** Whether the last command has slices left: see `SlicedMachine`. */
  get isApplying(): boolean {
    return this.machine instanceof SlicedMachine && this.machine.isApplying;
  }

  /** @throws VarveError MACHINE_FAILED */
  applySlice(): void {
    const { machine } = this;
    if (machine instanceof SlicedMachine) this.#guard(() => machine.applySlice());
  }

  /**
   * @param start the record's value is bytes[start, end)
   * @returns the machine's answer to a command; for the last record of a request, its `RequestOutcome`; the id of a new
   *   session
   * @throws VarveError MACHINE_FAILED, UNSUPPORTED_VERSION
   */
  apply(
    offset: number,
    timestamp: number,
    bytes: Buffer,
    body: Buffer | undefined,
    start = 0,
    end = bytes.length,
  ): unknown {
    while (this.isApplying) this.applySlice();
    const kind = bytes[start];
    this.next = offset + 1;
    if (kind === MachineRecord.Loss) this.#guard(() => this.machine.onAcceptedLoss?.());
    const isKnown = kind !== undefined && kind >= MachineRecord.Command && kind <= MachineRecord.End;
    if (!isKnown && kind !== MachineRecord.Change) return undefined;
    this.#time = Math.max(this.#time, timestamp);
    this.stampedEnd = offset + 1;
    try {
      this.#wake(offset);
      if (isCommand(kind)) return this.#applyCommand(offset, bytes, start, end, body);
      const value = bytes.subarray(start, end);
      if (kind === MachineRecord.Open) return this.sessions.open(offset, decodeRecord(value) as SessionOwner);
      if (kind === MachineRecord.Request) this.#beginRequest(value);
      if (kind === MachineRecord.End) this.#endSession(offset, decodeRecord(value) as SessionKey);
      if (kind === MachineRecord.Version) this.#raise(Math.max(this.#version, decodeVersion(value)));
      if (kind === MachineRecord.Snapshot) this.#applyPart(offset, decodePart(value));
      return undefined;
    } catch (error) {
      throw this.#failure(offset, error);
    }
  }

  /** Takes the digest for a check record. A state in parts is too large to encode for that. */
  digest(offset: number, withState: boolean): Digest {
    const { machine } = this;
    const answers = this.#checksum.check(offset);
    this.stateBytes = 0;
    if (!withState || this.#isTooLargeToDigest || isParted(machine)) return { offset, answers, state: undefined };
    try {
      const bytes = pack(this.#read('snapshot', () => machine.snapshot()));
      this.stateBytes = bytes.length;
      this.#isTooLargeToDigest = bytes.length > MAX_DIGESTED_BYTES;
      return { offset, answers, state: crc32c(bytes, 0, bytes.length) };
    } catch {
      // The leader reports a state that cannot be encoded when a snapshot is due.
      return { offset, answers, state: undefined };
    }
  }

  /** Tells the machine that this replica has become the leader. */
  lead(): void {
    this.#guard(() => this.machine.lead?.(this.#entry(this.next)));
  }

  follow(): void {
    this.#guard(() => this.machine.follow?.());
  }

  wakeAt(): number | undefined {
    return this.#guard(() => this.#due());
  }

  /** The first offset that the machine would still need after a snapshot taken now. @throws VarveError INVALID_ARGUMENT */
  releaseTo(): number {
    return this.#read('releaseTo', () => {
      const given = this.machine.releaseTo?.();
      const offset = Math.min(given ?? this.next, this.next);
      if (!Number.isInteger(offset)) throw new Error(`it returned ${shown(given)}, which is not an offset`);
      return offset;
    });
  }

  /**
   * Encodes the state, and yields after each of the machine's parts. Only a `SlicedMachine` may apply entries meanwhile.
   * @throws VarveError INVALID_ARGUMENT if it is not plain data, or the machine throws; MACHINE_FAILED
   */
  *snapshot(writer: ValueWriter): Generator<void> {
    const writeHead = (state: unknown): void => {
      const callers = this.#callers.snapshot();
      writer.beginArray(callers === undefined ? 4 : 5);
      writer.value(this.#time, 'time');
      writer.value(this.#version, 'version');
      writer.value(state, `the snapshot of ${this.#name}: state`);
      writer.value(this.sessions.rows, 'sessions');
      if (callers !== undefined) writer.value(callers, 'callers');
    };
    const { machine } = this;
    if (!isParted(machine)) {
      if (typeof machine.restore !== 'function') throw this.#refusal('restore', 'the method is missing');
      return writeHead(this.#read('snapshot', () => machine.snapshot()));
    }
    writer.byte(PARTED_SNAPSHOT);
    writer.item(() => writeHead(null));
    let index = 0;
    for (const part of this.#partsOf(machine)) {
      writer.item(() => writer.value(part, `the snapshot of ${this.#name}: parts[${index++}]`));
      yield;
    }
  }

  /**
   * @param asOf the first offset that the snapshot does not cover
   * @throws VarveError MACHINE_FAILED, UNSUPPORTED_VERSION; any error from `chunks`
   */
  async restore(asOf: number, chunks: AsyncGenerator<Buffer>): Promise<void> {
    const first: Buffer = (await chunks.next()).value;
    if (first[0] === PARTED_SNAPSHOT) {
      await this.#restoreParts(asOf, itemsOf(first.subarray(1), chunks));
    } else {
      const all = [first];
      for await (const chunk of chunks) all.push(chunk);
      try {
        const state = this.#restoreHead(Buffer.concat(all));
        const machine = this.machine as Partial<StateMachine>;
        if (machine.restore === undefined) throw new Error('the log has a snapshot that needs restore()');
        await machine.restore(state);
      } catch (error) {
        throw this.#failure(asOf, error);
      }
    }
    this.isPartial = false;
    this.next = asOf;
    this.stampedEnd = asOf;
    this.#checksum.restored();
  }

  async #restoreParts(asOf: number, items: AsyncGenerator<Buffer>): Promise<void> {
    const head: Buffer = (await items.next()).value;
    const source: { isDone: boolean; failure?: { readonly error: unknown } } = { isDone: false };
    async function* parts(): AsyncGenerator<unknown> {
      try {
        for await (const item of items) yield unpack(item);
        source.isDone = true;
      } catch (error) {
        source.failure = { error };
        throw error;
      }
    }
    try {
      this.#restoreHead(head);
      const machine = this.machine as Partial<PartedStateMachine>;
      if (machine.restoreParts === undefined) throw new Error('the log has a snapshot that needs restoreParts()');
      await machine.restoreParts(parts());
      if (!source.isDone) throw new Error('restoreParts() returned before it had read all parts');
    } catch (error) {
      throw source.failure === undefined ? this.#failure(asOf, error) : source.failure.error;
    }
  }

  /** Restores the time, version, sessions and callers from a snapshot's first value. @returns the machine's own state */
  #restoreHead(bytes: Buffer): unknown {
    const [time, version, state, sessions, callers] = unpack(bytes) as SnapshotHead;
    this.#raise(version);
    this.isPartial = true;
    this.#time = time;
    this.sessions = new SessionTable(sessions);
    this.#callers = new CallerTable(callers);
    return state;
  }

  /** Iterates over the machine's snapshot parts. Only exceptions from the machine are wrapped, not those from the iterator's consumer. */
  *#partsOf(machine: PartedStateMachine): Generator<unknown> {
    try {
      yield* machine.snapshotParts();
    } catch (error) {
      throw this.#refusal('snapshotParts', error);
    }
  }

  #applyPart(offset: number, part: SnapshotPart): void {
    if (part.isLast) this.#checksum.snapshotCompleted(part.asOf);
    this.#onPart(offset, part);
  }

  #applyCommand(offset: number, bytes: Buffer, start: number, end: number, body: Buffer | undefined): unknown {
    const request = this.#request;
    if (request === undefined) return this.#run(bytes, start, end, this.#entry(offset, body));
    request.isCut = request.mayCut && this.#answers.length > MAX_ANSWER_BYTES;
    if (request.outcome === undefined && !request.isCut) {
      const entry = this.#entry(offset, body, request.session);
      this.#addAnswer(this.#run(bytes, start, end, entry), request);
      request.applied++;
    }
    return --request.commands === 0 ? this.#endRequest(request) : undefined;
  }

  /** @returns the machine's answer to a command record, or the `ChangeOutcome` of a change record */
  #run(bytes: Buffer, start: number, end: number, entry: Entry): unknown {
    const content = decodeRecord(bytes, start, end);
    if (bytes[start] === MachineRecord.Command) return watched(this.machine.apply(content, entry), this.#rejected);
    const [id, command, submittedAt] = content as ChangeRecord;
    return this.#callers.once(id, { submittedAt, logTime: entry.time }, () => this.machine.apply(command, entry));
  }

  #beginRequest(value: Buffer): void {
    const { tag, commands, mayCut } = decodeRequest(value);
    const admitted = tag[0] < 0 ? undefined : this.sessions.admit(tag);
    const isSkipped = typeof admitted === 'string' || Buffer.isBuffer(admitted);
    if (!isSkipped) this.#answers.beginArray(commands);
    this.#request = {
      commands,
      applied: 0,
      mayCut,
      isCut: false,
      headerBytes: this.#answers.length,
      session: isSkipped ? undefined : admitted,
      outcome: isSkipped ? admitted : undefined,
    };
  }

  /** Encodes an answer at once, because it may share objects with the state, which the next command changes. */
  #addAnswer(answer: unknown, { mayCut }: OpenRequest): void {
    const writer = this.#answers;
    const { length } = writer;
    try {
      writer.value(answer, 'answer');
    } catch (error) {
      writer.error((error as VarveError).message);
    }
    if (writer.length - (mayCut ? length : 0) <= MAX_ANSWER_BYTES || answer === undefined) return;
    writer.truncate(length);
    writer.error(`${mayCut ? 'its answer exceeds' : 'the answers to its batch exceed'} ${MAX_ANSWER_BYTES} bytes`);
  }

  #endRequest({ session, outcome, isCut, applied, headerBytes }: OpenRequest): RequestOutcome {
    this.#request = undefined;
    if (outcome !== undefined) return outcome;
    let answers = this.#answers.take();
    if (isCut) {
      this.#answers.beginArray(applied);
      answers = Buffer.concat([this.#answers.take(), answers.subarray(headerBytes)]);
    }
    this.#checksum.add(answers);
    if (session !== undefined) this.sessions.complete(session.id, answers, isCut);
    return answers;
  }

  #endSession(offset: number, key: SessionKey): void {
    const session = this.sessions.end(key);
    if (session !== undefined) watched(this.machine.sessionEnded?.(session, this.#entry(offset)), this.#rejected);
  }

  #raise(version: number): void {
    const known = this.machine.version ?? 1;
    if (version > known) {
      throw new VarveError(
        'UNSUPPORTED_VERSION',
        `${this.#name}: state machine version ${version} is in effect, but this code supports up to ${known}: upgrade this node`,
      );
    }
    this.#version = version;
  }

  #due(): number | undefined {
    const given = this.machine.wakeAt?.();
    if (given === undefined || given === null) return undefined;
    const due = Number(given);
    if (Number.isNaN(due)) throw new Error(`wakeAt returned ${shown(given)}`);
    return due;
  }

  /** Fires the machine's due timers, before any entry with a later timestamp is applied. */
  #wake(offset: number): void {
    const { machine } = this;
    let last = Number.NEGATIVE_INFINITY;
    for (let due = this.#due(); due !== undefined && due <= this.#time; due = this.#due()) {
      if (due <= last) throw new Error(`wakeAt still returns ${due} after wake was called for that time`);
      last = due;
      watched(machine.wake?.(this.#entry(offset)), this.#rejected);
    }
  }

  #entry(offset: number, view?: Buffer, session?: SessionInfo): Entry {
    const body = view === undefined || this.machine.zeroCopy === true ? view : Buffer.from(view);
    return { offset, time: this.#time, version: this.#version, body, session, effect: this.#onEffect };
  }

  #guard<T>(call: () => T): T {
    try {
      return watched(call(), this.#rejected);
    } catch (error) {
      throw this.#failure(this.next, error);
    }
  }

  /** Runs a callback that leaves the state intact. The caller refuses a promise, so its rejection does not matter. */
  #read<T>(callback: string, call: () => T): T {
    try {
      return watched(call(), () => {});
    } catch (error) {
      throw this.#refusal(callback, error);
    }
  }

  #refusal(callback: string, cause: unknown): VarveError {
    if (isBrokenInvariant(cause)) return this.#failure(this.next, cause);
    const message = `${this.#name}: the log is not trimmed until ${callback}() is fixed: ${messageOf(cause)}`;
    return new VarveError('INVALID_ARGUMENT', message, { cause });
  }

  #failure(offset: number, cause: unknown): VarveError {
    if (cause instanceof VarveError && cause.code === 'UNSUPPORTED_VERSION') return cause;
    const message = messageOf(cause);
    return new VarveError('MACHINE_FAILED', `${this.#name}: the state machine failed at offset ${offset}: ${message}`, {
      cause,
    });
  }
}

export function isParted(machine: AnyStateMachine): machine is PartedStateMachine {
  return typeof (machine as Partial<PartedStateMachine>).snapshotParts === 'function';
}

async function* itemsOf(first: Buffer, rest: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  const reader = new ItemReader();
  yield* reader.push(first);
  for await (const chunk of rest) yield* reader.push(chunk);
}
