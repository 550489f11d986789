/**
 * The replicated state of a table: its keys, where their values are in the log, and its latest changes. A value stays in the body of
 * the command that wrote it, until a `copy` command moves it forward.
 *
 * A request that mixes reads and writes is applied as one command, so its reads see exactly the writes before them, also when the
 * request is repeated on another leader.
 *
 * Version 2 adds bulk revisions: the commit of a staged batch, and a `clear` of more than a page. Either is decided by its command, and
 * then carried out in slices that no reader sees (machine/sliced-machine.ts).
 *
 * From version 3 on, calls number and trim the records of streams (stream-writes.ts).
 *
 * From version 4 on, appends to an ordered set write links (order-keys.ts), and a purge can make the state forget its past.
 *
 * From version 5 on, the index keeps the position of each record that is appended to such a set.
 */

import type { Feature } from '../conventions/features.js';
import type { LogTime } from '../conventions/log-time.js';
import { TABLE_FEATURES } from '../conventions/machine-features.js';
import { latestVersion } from '../conventions/replay-rules.js';
import { crc32c } from '../disk/addon.js';
import { invariant } from '../errors/errors.js';
import { SlicedMachine } from '../machine/sliced-machine.js';
import type { Entry, PartedStateMachine, SessionInfo } from '../machine/state-machine.js';
import { unpack } from '../machine/values.js';
import { LOSS_GAP } from '../record/loss-gap.js';
import { type Change, ChangeHistory, changeOf, type HistoryPart } from './change-history.js';
import { type IndexPart, KeyIndex, memoryOf, type Row } from './key-index.js';
import { keyOf } from './key-map.js';
import { type StagedBatch, StagedBatches, type StagedPart, type Write } from './staged-batches.js';
import { type Malformed, planAppend, planTrim } from './stream-writes.js';
import {
  type AppendCall,
  BULK_VERSION,
  type Call,
  type CallsRequest,
  type Condition,
  isLarge,
  itemsOf,
  type Location,
  lengthOf,
  type Operation,
  ORDER_VERSION,
  type Piece,
  type Place,
  PURGE_VERSION,
  placesOf,
  type Range,
  type Read,
  type Result,
  STREAMS_VERSION,
  type StagingCall,
  type TrimCall,
} from './table-calls.js';
import { readPage, TOUCH_WORK, WORK, workOf } from './table-reads.js';
import { follows, replayLevel, VERSION_LEVELS } from './table-rules.js';
import { COMMAND_BYTES, type SpaceSnapshot, ValueSpace } from './value-space.js';

/** The leader's settings, which commands carry because they may differ between nodes. */
export interface Limits {
  readonly memoryBytes: number;
  readonly segmentBytes: number;
  readonly mayAddKeys: boolean;
}
export type StoredLimits = readonly [memoryBytes: number, segmentBytes: number, mayAddKeys: boolean];
/**
 * The body of `calls` is a handle's request, and that of `copy` a list of `Copy`. `tick` lets time pass, and may count
 * the snapshot that follows it as dead bytes. `forget` drops the history up to its last change from before an offset. It also begins an
 * extent of the `ValueSpace`, so that the log can be trimmed up to the command once the earlier values are copied.
 */
export type TableCommand =
  | readonly ['calls', StoredLimits]
  | readonly ['copy']
  | readonly ['tick', deadBytes?: number]
  | readonly ['forget', before: number];
TABLE_FEATURES satisfies Record<Call[0] | TableCommand[0], Feature>;
/** A value, or one piece of a large value, that is written again at the end of the log so that its old segment can be deleted. */
export type Copy = readonly [key: Buffer, revision: number, value: Buffer, piece?: number];
/**
 * The outcome of a call. A string means that a write was refused: for lack of memory, because its staged batch is gone, or because its
 * stream is malformed.
 */
export type Outcome = Result<Location> | 'memory' | 'staging memory' | 'abandoned' | Malformed;

/** What is kept for a session's last answer, since a retry may ask for it again: the log from `offset`, and `bytes` of memory. */
interface AnswerHold {
  readonly offset: number;
  readonly bytes: number;
}
type StoredHold = readonly [session: number, hold: readonly [offset: number, bytes: number]];
type Head = readonly [
  revision: number,
  floor: number,
  input: number,
  expireFrom: number,
  limits: StoredLimits,
  space: SpaceSnapshot,
  holds: StoredHold[],
  bulkUntil?: number,
];
type Part = readonly ['head', Head] | IndexPart | HistoryPart | StagedPart;

const HISTORY = { memoryShare: 1 / 16, memoryBytes: 16 * 1024 * 1024, segments: 2 };
/**
 * One large batch or `clear` may exceed the history's memory limit by itself. So the limit is raised for `ms` after it, which gives watches
 * time to read its changes.
 */
const BULK_HISTORY = { memoryShare: 1 / 4, ms: 30_000 };
const STAGED_MEMORY_SHARE = 1 / 2;
const EXTENTS_PER_SEGMENT = 32;
/** The encoded size of a result or an item, besides its key. */
const ANSWER_BYTES = 32;
const CONDITION_FAILED: Outcome = [0, false, []];

export class TableState extends SlicedMachine implements PartedStateMachine<TableCommand, Outcome[] | null, Part> {
  readonly version = VERSION_LEVELS.length;
  readonly zeroCopy = true;
  /** Rises by one with each write whose conditions hold, each `clear` that deletes a key, and each round of expiry. */
  revision = 0;
  index = new KeyIndex();
  space = new ValueSpace();
  history = new ChangeHistory();
  staged = new StagedBatches(this.space);
  #limits: Limits = { memoryBytes: 0, segmentBytes: 0, mayAddKeys: false };
  /** The bytes of all `calls` commands so far. */
  #input = 0;
  /** The earliest time of the next round of expiry. It spreads the expiry of many keys over many log entries. */
  #expireFrom = 0;
  /** `BULK_HISTORY` applies until this time; 0 if it does not. */
  #bulkUntil = 0;
  #holds = new Map<number, AnswerHold>();
  #heldBytes = 0;
  /** The changes and the work of the request that is being run. */
  #changes: Change[] = [];
  #work = 0;

  /** The memory of the replicated state, which is the same on all replicas. */
  get stateBytes(): number {
    return this.index.memoryBytes + this.history.memoryBytes + this.staged.memoryBytes + this.#heldBytes;
  }

  /** A change leaves the history once this many bytes of commands have been written after it. */
  get historyBytes(): number {
    return HISTORY.segments * this.#limits.segmentBytes;
  }

  /**
   * Whether a command that carries this `segmentBytes` would drop changes from the history. It is false once such a command was applied.
   */
  historyExceeds(segmentBytes: number): boolean {
    return (
      segmentBytes < this.#limits.segmentBytes &&
      this.history.oldestInput < this.#input - HISTORY.segments * segmentBytes
    );
  }

  /** Whether a key's time is over, although no entry has deleted it yet. */
  hasExpiredKey(now: LogTime): boolean {
    return (this.index.nextExpiry?.at ?? Infinity) <= now;
  }

  versionAt(featureLevel: number): number {
    return latestVersion(VERSION_LEVELS, featureLevel);
  }

  apply(command: TableCommand, entry: Entry): Outcome[] | null {
    invariant(!this.isApplying, 'a bulk revision is finished before the next command');
    const [kind, detail] = command;
    if (kind === 'tick') {
      this.space.written += detail ?? 0;
      return null;
    }
    if (kind === 'forget') {
      invariant(entry.version >= PURGE_VERSION, 'the leader raises the version before it purges');
      this.history.forget(detail);
      this.space.record(entry.offset, 0, 0);
      return null;
    }
    const body = entry.body!;
    if (kind === 'calls') this.#limits = decodeLimits(detail);
    this.space.record(entry.offset, body.length, this.#limits.segmentBytes / EXTENTS_PER_SEGMENT);
    if (kind === 'copy') {
      for (const copy of unpack(body) as Copy[]) this.#move(copy, entry);
      return null;
    }
    this.#trimHistory(entry.time);
    this.#input += COMMAND_BYTES + body.length;
    const outcomes = this.run(unpack(body) as CallsRequest, entry);
    this.#hold(entry.session!.id, holdOf(outcomes));
    this.#recordChanges(entry.offset, entry.time);
    return outcomes;
  }

  /** Runs the first calls of a request, at least one. @param entry needed for writes */
  run([, , calls, pins]: CallsRequest, entry?: Entry): Outcome[] {
    const outcomes: Outcome[] = [];
    this.#work = 0;
    for (const call of calls) {
      const isRead = call[0] === 'get' || call[0] === 'scan';
      outcomes.push(isRead ? this.#read(call, pins?.[outcomes.length], entry) : this.#change(call, entry!));
      // A partial result has used up the request's `WORK`, so no call runs after it.
      if (this.#work >= WORK || this.isApplying) break;
    }
    return outcomes;
  }

  wakeAt(): number | undefined {
    const at = Math.min(
      this.index.nextExpiry?.at ?? Infinity,
      this.history.sweepAt,
      this.staged.nextExpiry,
      this.#bulkUntil || Infinity,
    );
    return at === Infinity ? undefined : Math.max(at, this.#expireFrom);
  }

  wake({ offset, time }: Entry): void {
    this.#expireFrom = time + 1;
    this.#trimHistory(time);
    this.staged.dropExpired(time);
    for (let work = 0; work < WORK && (this.index.nextExpiry?.at ?? Infinity) <= time; ) {
      const { key } = this.index.nextExpiry!;
      if (work === 0) this.revision++;
      this.#delete(key);
      work += workOf(key.length);
    }
    this.#recordChanges(offset, time);
  }

  sessionEnded({ id }: SessionInfo): void {
    this.#hold(id, undefined);
    this.staged.drop(id);
  }

  /**
   * Skips the revisions that the lost writes may have had, so that no condition takes a new write for a lost one. A watch may have seen
   * such a write, and nothing can take it back, so all watches must start over.
   */
  onAcceptedLoss(): void {
    this.revision += LOSS_GAP;
    this.history = new ChangeHistory();
    this.history.floor = this.revision;
  }

  releaseTo(): number | undefined {
    let first = Math.min(this.space.firstOffset, this.history.firstOffset, this.staged.firstOffset);
    for (const [session, { offset }] of this.#holds) if (this.keepsAnswer(session)) first = Math.min(first, offset);
    return first === Infinity ? undefined : first;
  }

  /** False once a purge has dropped the session's last answer, which then needs no part of the log. */
  protected keepsAnswer(_session: number): boolean {
    return true;
  }

  memoryBytes(): number {
    return this.stateBytes;
  }

  *snapshotParts(): Generator<Part> {
    invariant(!this.isApplying, 'a snapshot holds whole revisions');
    const { revision, history, space } = this;
    const frozen = [this.index.freeze().parts(), history.parts(), this.staged.parts()];
    const holds = Array.from(this.#holds, ([session, { offset, bytes }]): StoredHold => [session, [offset, bytes]]);
    const limits = encodeLimits(this.#limits);
    yield [
      'head',
      [revision, history.floor, this.#input, this.#expireFrom, limits, space.snapshot, holds, this.#bulkUntil],
    ];
    for (const parts of frozen) yield* parts;
  }

  async restoreParts(parts: AsyncIterable<Part>): Promise<void> {
    for await (const part of parts) {
      if (part[0] === 'head') this.#restoreHead(part[1]);
      else if (part[0] === 'step' || part[0] === 'changes') this.history.restore(part);
      else if (part[0] === 'staged') this.staged.restore(part);
      else this.index.restore(part);
    }
  }

  /** Called when a read asks to pin the present index. It must not change the state. */
  protected onPin(_pin: number, _session: SessionInfo | undefined): void {}

  /** Called with the changes that join the history. It must not change the state. */
  protected onChanges(_changes: readonly Change[]): void {}

  #restoreHead([revision, floor, input, expireFrom, limits, space, holds, bulkUntil = 0]: Head): void {
    this.continueWith(undefined);
    this.revision = revision;
    this.index = new KeyIndex();
    this.space = new ValueSpace(space);
    this.staged = new StagedBatches(this.space);
    this.history = new ChangeHistory();
    this.history.floor = floor;
    this.#input = input;
    this.#expireFrom = expireFrom;
    this.#bulkUntil = bulkUntil;
    this.#limits = decodeLimits(limits);
    this.#holds = new Map();
    this.#heldBytes = 0;
    for (const [session, [offset, bytes]] of holds) this.#hold(session, { offset, bytes });
  }

  #read(read: Read, pin = 0, entry?: Entry): Result<Location> {
    const { result, work } = readPage(this.index, this.revision, read);
    const [, isPartial] = result;
    this.#work += work;
    if (pin > 0 && (read[0] === 'scan' || isPartial)) this.onPin(pin, entry?.session);
    return result;
  }

  #change(call: Exclude<Call, Read>, entry: Entry): Outcome {
    const session = entry.session!.id;
    if (call[0] === 'write' || call[0] === 'clear') {
      const [kind, subject, conditions] = call;
      this.staged.drop(session);
      return kind === 'write' ? this.#write(subject, conditions, entry) : this.#clear(subject, entry);
    }
    if (call[0] === 'append' || call[0] === 'trim') {
      invariant(entry.version >= STREAMS_VERSION, 'the leader raises the version before it changes a stream');
      this.staged.drop(session);
      return call[0] === 'append' ? this.#append(call, entry) : this.#trim(call, entry);
    }
    const outcome = this.#stage(call, session, entry);
    if (typeof outcome === 'string' || outcome === CONDITION_FAILED) this.staged.drop(session);
    return outcome;
  }

  #write(operations: readonly Operation[], conditions: readonly Condition[], entry: Entry): Outcome {
    this.#work += TOUCH_WORK * (operations.length + conditions.length);
    if (!this.#allHold(conditions)) return CONDITION_FAILED;
    const writes = writesOf(operations, entry);
    if (!this.#hasMemoryFor(writes)) return 'memory';
    this.#addRevision(writes, entry);
    return [this.revision, false, []];
  }

  #append(call: AppendCall, entry: Entry): Outcome {
    const [, operations, conditions, , , appends, isOrdered] = call;
    invariant(!isOrdered || entry.version >= ORDER_VERSION, 'the leader raises the version before it orders a set');
    this.#work += TOUCH_WORK * (operations.length + conditions.length);
    for (const [, values] of appends) this.#work += TOUCH_WORK * (1 + values.length);
    if (!this.#allHold(conditions)) return CONDITION_FAILED;
    const plan = planAppend(this.index, call, (value) => placeOf(value, entry), entry.version);
    if (typeof plan === 'string') return plan === 'conflict' ? CONDITION_FAILED : plan;
    this.#work += plan.keyBytes;
    const writes = writesOf(operations, entry).concat(plan.writes);
    if (!this.#hasMemoryFor(writes)) return 'memory';
    // The records' keys count as live bytes, but are not in the command. So they are counted as written too, or the dead bytes would be
    // underestimated by as much.
    this.space.written += plan.keyBytes;
    this.#addRevision(writes, entry);
    return [this.revision, false, plan.ends];
  }

  #trim(call: TrimCall, entry: Entry): Outcome {
    const [, , , , markValue] = call;
    const plan = planTrim(this.index, call);
    if (typeof plan === 'string') return plan;
    if (plan.mark !== undefined)
      this.#addRevision([{ key: plan.mark, value: placeOf(markValue, entry), ttlMs: 0 }], entry);
    return this.#clear(plan.range, entry);
  }

  #addRevision(writes: readonly Write[], { time }: Entry): void {
    this.revision++;
    for (const { key, value } of writes) if (value !== null) this.space.add(key, value);
    this.#applyWrites(writes, time);
  }

  #stage([kind, number, content]: StagingCall, session: number, entry: Entry): Outcome {
    invariant(entry.version >= BULK_VERSION, 'the leader raises the version before it stages a batch');
    const { staged } = this;
    if (kind === 'stage' && number === 0) staged.begin(session, entry.offset, entry.time);
    const batch = staged.admit(session, number);
    if (batch === undefined) return 'abandoned';
    if (kind === 'commit') {
      if (!this.#allHold(content)) return CONDITION_FAILED;
      this.revision++;
      this.continueWith(this.#commit(session, batch, entry.time));
      return [this.revision, false, []];
    }
    if (kind === 'stage') {
      const writes = writesOf(content, entry);
      // Staged deletions are not credited as free memory, since another writer may have used that memory by the time of the commit.
      if (!this.#hasMemoryFor(writes.filter(({ value }) => value !== null))) return 'memory';
      staged.addWrites(batch, writes);
    } else if (!staged.addPiece(batch, pieceOf(content, entry))) {
      return 'abandoned';
    }
    return staged.memoryBytes > STAGED_MEMORY_SHARE * this.#limits.memoryBytes
      ? 'staging memory'
      : [this.revision, false, []];
  }

  *#commit(session: number, { slices, firstOffset }: StagedBatch, time: number): Generator<void> {
    for (const writes of slices) {
      this.#applyWrites(writes, time);
      this.#recordSlice(firstOffset, time);
      yield;
    }
    this.staged.remove(session);
  }

  #clear(range: Range, { offset, time, version }: Entry): Outcome {
    const [, isPartial, items] = this.#read(['scan', range, false]);
    if (items.length > 0) this.revision++;
    if (isPartial && follows(replayLevel(version), 'atomic-clears')) {
      this.continueWith(this.#clearAll(range, offset, time));
      return [items.length, false, []];
    }
    for (const [key] of items) this.#delete(keyOf(key!));
    return [items.length, isPartial, []];
  }

  *#clearAll([from, to, isReverse, limit]: Range, offset: number, time: number): Generator<void> {
    for (let left = limit; ; ) {
      // Each slice deletes as many keys as one read would return. All releases must cut at the same keys, since each slice is a step of
      // the history.
      let work = 0;
      const isComplete = this.index.deleteWhile([from, to, isReverse, left], (key, row) => {
        if (work >= WORK) return false;
        work += workOf(key.length);
        left--;
        this.#noteDeleted(key, row);
        return true;
      });
      this.#recordSlice(offset, time);
      if (isComplete) return;
      yield;
    }
  }

  #allHold(conditions: readonly Condition[]): boolean {
    return conditions.every(([key, revision]) => (this.index.get(keyOf(key))?.revision ?? 0) === revision);
  }

  /** Whether the writes fit into the memory limit. Those that do not enlarge the index always do, so that a full table can be emptied. */
  #hasMemoryFor(writes: readonly Write[]): boolean {
    const { memoryBytes: limitBytes, mayAddKeys } = this.#limits;
    // The history's temporary excess (`BULK_HISTORY`) is not counted. Otherwise a large `clear` would use more memory than it frees.
    const passingBytes = this.#bulkUntil > 0 ? Math.max(0, this.history.memoryBytes - this.#usualHistoryBytes) : 0;
    const room = mayAddKeys ? Math.max(0, limitBytes + passingBytes - this.stateBytes) : 0;
    if (writes.reduce((most, { key }) => most + memoryOf(key.length, true), 0) <= room) return true;
    let growth = 0;
    for (const { key, value, ttlMs } of new Map(writes.map((write) => [write.key, write])).values()) {
      const old = this.index.get(key);
      if (old !== undefined) growth -= memoryOf(key.length, old.expiresAt > 0);
      if (value !== null) growth += memoryOf(key.length, ttlMs > 0);
    }
    return growth <= room;
  }

  /** @param writes their values are already counted in `space` */
  #applyWrites(writes: readonly Write[], time: number): void {
    const { revision } = this;
    for (const { key, value, ttlMs, point } of writes) {
      if (value === null) {
        this.#delete(key);
      } else {
        const old = this.index.set(key, { value, revision, expiresAt: ttlMs > 0 ? time + ttlMs : 0, point });
        if (old !== undefined) this.space.remove(key, old.value);
        this.#changes.push(changeOf(key, revision, value));
      }
    }
  }

  #delete(key: string): void {
    const old = this.index.delete(key);
    if (old !== undefined) this.#noteDeleted(key, old);
  }

  #noteDeleted(key: string, old: Row): void {
    this.space.remove(key, old.value);
    this.#changes.push(changeOf(key, this.revision, null));
  }

  /** Points a key to the copy of its value, unless it was written since the copy was read. */
  #move([keyBytes, revision, bytes, piece = 0]: Copy, entry: Entry): void {
    const key = keyOf(keyBytes);
    const row = this.index.get(key);
    if (row?.revision !== revision) return;
    const from = placesOf(row.value)[piece];
    const to = placeOf(bytes, entry);
    invariant(from !== undefined && lengthOf(from) === bytes.length, 'a copy is as long as its value');
    const value = isLarge(row.value) ? { pieces: row.value.pieces.with(piece, pieceOf(bytes, entry)) } : to;
    this.index.set(key, { ...row, value });
    this.space.add(key, to);
    this.space.remove(key, from);
  }

  get #usualHistoryBytes(): number {
    return Math.min(HISTORY.memoryBytes, HISTORY.memoryShare * this.#limits.memoryBytes);
  }

  #trimHistory(time: number): void {
    const { memoryBytes } = this.#limits;
    if (time >= this.#bulkUntil) this.#bulkUntil = 0;
    const maxBytes = this.#bulkUntil > 0 ? BULK_HISTORY.memoryShare * memoryBytes : this.#usualHistoryBytes;
    this.history.trim(time, this.#input - this.historyBytes, maxBytes);
  }

  #recordSlice(offset: number, time: number): void {
    this.#recordChanges(offset, time);
    this.#bulkUntil = time + BULK_HISTORY.ms;
    this.#trimHistory(time);
  }

  #recordChanges(offset: number, time: number): void {
    if (this.#changes.length === 0) return;
    const changes = this.#changes.splice(0);
    this.history.add({ offset, time, input: this.#input, changes });
    this.onChanges(changes);
  }

  #hold(session: number, hold: AnswerHold | undefined): void {
    this.#heldBytes += (hold?.bytes ?? 0) - (this.#holds.get(session)?.bytes ?? 0);
    if (hold === undefined) this.#holds.delete(session);
    else this.#holds.set(session, hold);
  }
}

export function encodeLimits({ memoryBytes, segmentBytes, mayAddKeys }: Limits): StoredLimits {
  return [memoryBytes, segmentBytes, mayAddKeys];
}

export function decodeLimits([memoryBytes, segmentBytes, mayAddKeys]: StoredLimits): Limits {
  return { memoryBytes, segmentBytes, mayAddKeys };
}

function writesOf(operations: readonly Operation[], entry: Entry): Write[] {
  return operations.map(([key, value, ttlMs = 0]) => ({
    key: keyOf(key),
    value: value === undefined ? null : placeOf(value, entry),
    ttlMs,
  }));
}

function placeOf(value: Buffer, { offset, body }: Entry): Place {
  invariant(value.buffer === body!.buffer, "a decoded value is a view of its command's body");
  return [offset, value.byteOffset - body!.byteOffset, value.length];
}

function pieceOf(bytes: Buffer, entry: Entry): Piece {
  const [offset, position, length] = placeOf(bytes, entry);
  return [offset, position, length, crc32c(bytes, 0, length)];
}

function holdOf(outcomes: readonly Outcome[]): AnswerHold {
  let first = Infinity;
  let bytes = ANSWER_BYTES * outcomes.length;
  for (const outcome of outcomes) {
    for (const [key, value] of typeof outcome === 'string' ? [] : itemsOf(outcome)) {
      for (const [offset] of placesOf(value)) if (offset < first) first = offset;
      bytes += ANSWER_BYTES + (key?.length ?? 0);
    }
  }
  return { offset: first, bytes };
}
