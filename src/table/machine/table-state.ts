/**
 * The replicated state of a table: its keys, where their values are in the log, and its latest changes. A value stays in the body of
 * the command that wrote it, until a `copy` command moves it forward. Reads return places, which the leader turns into bytes.
 *
 * A request that mixes reads and writes is applied as one command, so its reads see exactly the writes before them, also when the
 * request is repeated on another leader.
 */
import { invariant } from '../../errors.js';
import type { Entry, PartedStateMachine, SessionInfo } from '../../machine/state-machine.js';
import { unpack } from '../../machine/values.js';
import { LOSS_GAP } from '../../record/loss-gap.js';
import { type Change, ChangeHistory, type Step } from './change-history.js';
import { bytesOf, KeyIndex, keyOf, memoryOf, type Row } from './key-index.js';
import type { Call, Condition, Item, Operation, Place, Range, Result } from './table-calls.js';
import { COMMAND_BYTES, type SpaceSnapshot, ValueSpace } from './value-space.js';

/** The leader's settings, which commands carry because they may differ between nodes. */
export type Limits = readonly [memoryBytes: number, segmentBytes: number, mayAddKeys: boolean];
/** The body of `calls` is a handle's request, and that of `copy` a list of `Copy`. `tick` only lets time pass. */
export type TableCommand = readonly ['calls', Limits] | readonly ['copy'] | readonly ['tick'];
export type Copy = readonly [key: Buffer, revision: number, value: Buffer];
/** 'memory' refuses a write for want of it. */
export type Outcome = Result<Place> | 'memory';

/** What a session's last answer needs while it may be asked for again: the log from this offset, and its own memory. */
type Hold = readonly [offset: number, bytes: number];
type Head = readonly [
  revision: number,
  floor: number,
  input: number,
  expireFrom: number,
  limits: Limits,
  space: SpaceSnapshot,
  holds: [number, Hold][],
];
type Part = readonly ['head', Head] | readonly ['keys', Buffer] | readonly ['step', Step<Buffer>];

/** A call, a request and a round of expiry each stop after this much work: see `workOf`. */
const WORK = 1024 * 1024;
const HISTORY = { memoryShare: 1 / 16, memoryBytes: 16 * 1024 * 1024, segments: 2 };
const EXTENTS_PER_SEGMENT = 32;
/** The encoded size of a result or an item, besides its key. */
const ANSWER_BYTES = 32;

/** Weighs an item, so that `WORK` is 4,096 keys, 256 KiB of keys or 1 MiB of values. */
function workOf(keyLength: number, valueLength = 0): number {
  return Math.max(256, 4 * keyLength, valueLength);
}

export class TableState implements PartedStateMachine<TableCommand, Outcome[] | null, Part> {
  /** Rises by one with each write whose conditions hold, and with each round of `clear` or expiry. */
  revision = 0;
  index = new KeyIndex();
  space = new ValueSpace();
  history = new ChangeHistory();
  #limits: Limits = [0, 0, false];
  /** The bytes of all `calls` commands so far. */
  #input = 0;
  /** The next round of expiry is no earlier than this, so that many keys expire over many entries. */
  #expireFrom = 0;
  #holds = new Map<number, Hold>();
  #heldBytes = 0;
  /** The changes and the work of the entry that is being applied. */
  #changes: Change[] = [];
  #work = 0;

  apply(command: TableCommand, entry: Entry): Outcome[] | null {
    if (command[0] === 'tick') return null;
    const body = entry.body!;
    if (command[0] === 'calls') this.#limits = command[1];
    this.space.record(entry.offset, body.length, this.#limits[1] / EXTENTS_PER_SEGMENT);
    if (command[0] === 'copy') {
      for (const copy of unpack(body) as Copy[]) this.#move(copy, entry);
      return null;
    }
    this.#trimHistory(entry);
    this.#input += COMMAND_BYTES + body.length;
    const outcomes = this.run((unpack(body) as [unknown, unknown, Call[]])[2], entry);
    this.#hold(entry.session!.id, holdOf(outcomes));
    this.#recordChanges(entry);
    return outcomes;
  }

  /** Runs the first calls, at least one. @param entry needed for writes */
  run(calls: readonly Call[], entry?: Entry): Outcome[] {
    const outcomes: Outcome[] = [];
    let work = 0;
    for (const call of calls) {
      this.#work = 0;
      const outcome = this.#call(call, entry!);
      outcomes.push(outcome);
      // A partial result has used up all the work, so it is the last.
      work += this.#work;
      if (work >= WORK) break;
    }
    return outcomes;
  }

  /** The next changes of keys with this prefix, in whole revisions, and the revision up to which they are complete. */
  changesAfter(after: number, prefix: string): Result<Place> {
    invariant(after >= this.history.floor, 'a watch reads only the changes that are kept');
    const items: Item<Place>[] = [];
    let work = 0;
    for (const [offset, , , changes] of this.history.after(after)) {
      for (const [key, revision, position, length] of changes) {
        const isWanted = revision > after && key.startsWith(prefix);
        if (isWanted) items.push([bytesOf(key), length < 0 ? null : [offset, position, length], revision, 0]);
        work += isWanted ? workOf(key.length, length) : 16;
      }
      if (work >= WORK) return [changes.at(-1)![1], true, items];
    }
    return [this.revision, false, items];
  }

  wakeAt(): number | undefined {
    const at = Math.min(this.index.nextExpiry?.[0] ?? Infinity, this.history.sweepAt);
    return at === Infinity ? undefined : Math.max(at, this.#expireFrom);
  }

  wake(entry: Entry): void {
    this.#expireFrom = entry.time + 1;
    this.#trimHistory(entry);
    for (let work = 0; work < WORK && (this.index.nextExpiry?.[0] ?? Infinity) <= entry.time; ) {
      const [, key] = this.index.nextExpiry!;
      if (work === 0) this.revision++;
      this.#delete(key);
      work += workOf(key.length);
    }
    this.#recordChanges(entry);
  }

  sessionEnded({ id }: SessionInfo): void {
    this.#hold(id, undefined);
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
    let first = Math.min(this.space.firstOffset, this.history.firstOffset);
    for (const [offset] of this.#holds.values()) first = Math.min(first, offset);
    return first === Infinity ? undefined : first;
  }

  memoryBytes(): number {
    return this.index.memoryBytes + this.history.memoryBytes + this.#heldBytes;
  }

  *snapshotParts(): Iterable<Part> {
    const { revision, history, space } = this;
    const holds = [...this.#holds];
    yield ['head', [revision, history.floor, this.#input, this.#expireFrom, this.#limits, space.snapshot, holds]];
    for (const part of this.index.parts()) yield ['keys', part];
    for (const step of history.parts()) yield ['step', step];
  }

  async restoreParts(parts: AsyncIterable<Part>): Promise<void> {
    for await (const part of parts) {
      if (part[0] === 'head') this.#restoreHead(part[1]);
      else if (part[0] === 'keys') this.index.restore(part[1]);
      else this.history.restore(part[1]);
    }
  }

  #restoreHead([revision, floor, input, expireFrom, limits, space, holds]: Head): void {
    this.revision = revision;
    this.index = new KeyIndex();
    this.space = new ValueSpace(space);
    this.history = new ChangeHistory();
    this.history.floor = floor;
    this.#input = input;
    this.#expireFrom = expireFrom;
    this.#limits = limits;
    this.#holds = new Map(holds);
    this.#heldBytes = holds.reduce((sum, [, [, bytes]]) => sum + bytes, 0);
  }

  #call(call: Call, entry: Entry): Outcome {
    switch (call[0]) {
      case 'write':
        return this.#write(call[1], call[2], entry);
      case 'clear':
        return this.#clear(call[1]);
      case 'get':
        return this.#get(call[1], call[2]);
      case 'scan':
        return this.#scan(call[1], call[2]);
    }
  }

  #write(operations: readonly Operation[], conditions: readonly Condition[], entry: Entry): Outcome {
    this.#work += 16 * (operations.length + conditions.length);
    if (conditions.some(([key, revision]) => (this.index.get(keyOf(key))?.revision ?? 0) !== revision))
      return [0, false, []];
    if (!this.#hasMemoryFor(operations)) return 'memory';
    const revision = ++this.revision;
    for (const [bytes, value, ttlMs] of operations) {
      const key = keyOf(bytes);
      if (value === undefined) {
        this.#delete(key);
      } else {
        const position = this.#set(key, value, revision, ttlMs === undefined ? 0 : entry.time + ttlMs, entry);
        this.#changes.push([key, revision, position, value.length]);
      }
    }
    return [revision, false, []];
  }

  /** A batch that does not enlarge the index always fits, so that a full table can be worked off. */
  #hasMemoryFor(operations: readonly Operation[]): boolean {
    const [limitBytes, , mayAddKeys] = this.#limits;
    const room = mayAddKeys ? Math.max(0, limitBytes - this.memoryBytes()) : 0;
    if (operations.reduce((most, [key]) => most + memoryOf(key.length, true), 0) <= room) return true;
    let growth = 0;
    for (const [key, [, value, ttlMs]] of new Map(operations.map((each) => [keyOf(each[0]), each]))) {
      const old = this.index.get(key);
      if (old !== undefined) growth -= memoryOf(key.length, old.expiresAt > 0);
      if (value !== undefined) growth += memoryOf(key.length, ttlMs !== undefined);
    }
    return growth <= room;
  }

  #clear(range: Range): Outcome {
    const [, isPartial, items] = this.#scan(range, false);
    if (items.length > 0) this.revision++;
    for (const [key] of items) this.#delete(keyOf(key!));
    return [items.length, isPartial, []];
  }

  #get(keys: readonly Buffer[], withValues: boolean): Result<Place> {
    const items: Item<Place>[] = [];
    for (const key of keys) {
      if (this.#work >= WORK) break;
      items.push(this.#item(null, this.index.get(keyOf(key)), withValues));
    }
    return [this.revision, items.length < keys.length, items];
  }

  #scan(range: Range, withValues: boolean): Result<Place> {
    const items: Item<Place>[] = [];
    for (const [key, row] of this.index.range(range)) {
      if (this.#work >= WORK) return [this.revision, true, items];
      items.push(this.#item(bytesOf(key), row, withValues));
    }
    return [this.revision, false, items];
  }

  #item(key: Buffer | null, row: Row | undefined, withValue: boolean): Item<Place> {
    this.#work += workOf(key?.length ?? 0, withValue ? row?.length : 0);
    if (row === undefined) return [key, null, 0, 0];
    return [key, withValue ? [row.offset, row.position, row.length] : null, row.revision, row.expiresAt];
  }

  /** Points a key to the copy of its value, unless it was written since the copy was read. */
  #move([bytes, revision, value]: Copy, entry: Entry): void {
    const key = keyOf(bytes);
    const row = this.index.get(key);
    if (row?.revision !== revision) return;
    invariant(row.length === value.length, 'a copy is as long as its value');
    this.#set(key, value, revision, row.expiresAt, entry);
  }

  /** @returns the value's position in the entry's body */
  #set(key: string, value: Buffer, revision: number, expiresAt: number, { offset, body }: Entry): number {
    invariant(value.buffer === body!.buffer, "a decoded value is a view of its command's body");
    const row = { offset, position: value.byteOffset - body!.byteOffset, length: value.length, revision, expiresAt };
    const old = this.index.set(key, row);
    this.space.add(key, row);
    if (old !== undefined) this.space.remove(key, old);
    return row.position;
  }

  #delete(key: string): void {
    const old = this.index.delete(key);
    if (old === undefined) return;
    this.space.remove(key, old);
    this.#changes.push([key, this.revision, 0, -1]);
  }

  #trimHistory({ time }: Entry): void {
    const [memoryBytes, segmentBytes] = this.#limits;
    const maxBytes = Math.min(HISTORY.memoryBytes, HISTORY.memoryShare * memoryBytes);
    this.history.trim(time, this.#input - HISTORY.segments * segmentBytes, maxBytes);
  }

  #recordChanges({ offset, time }: Entry): void {
    if (this.#changes.length > 0) this.history.add([offset, time, this.#input, this.#changes.splice(0)]);
  }

  #hold(session: number, hold: Hold | undefined): void {
    this.#heldBytes += (hold?.[1] ?? 0) - (this.#holds.get(session)?.[1] ?? 0);
    if (hold === undefined) this.#holds.delete(session);
    else this.#holds.set(session, hold);
  }
}

function holdOf(outcomes: readonly Outcome[]): Hold {
  let offset = Infinity;
  let bytes = ANSWER_BYTES * outcomes.length;
  for (const outcome of outcomes) {
    for (const [key, place] of typeof outcome === 'string' ? [] : outcome[2]) {
      offset = Math.min(offset, place?.[0] ?? Infinity);
      bytes += ANSWER_BYTES + (key?.length ?? 0);
    }
  }
  return [offset, bytes];
}
