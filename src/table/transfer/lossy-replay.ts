/**
 * Continues a table's replay after a gap in its log. The table's own machine cannot: it would skip every later request of a session that
 * has lost one, and judge conditions and copies by revisions that no longer match.
 *
 * What a plain put or deletion did is certain, whatever preceded it. The rest is decided as follows, and noted as a doubt:
 *
 *   a key that nothing has written since the last lost write   keeps its value, or takes that of a later copy   outdated
 *   a write with conditions, or near the memory limit          is applied unless it is seen to fail             uncertain
 *   a `clear` with a limit; a staged batch that lacks a part   is left out, and counts as a lost write
 *   an append to streams, or a trim of one                     the same, since its numbers depend on what was lost
 */
import { decodeRecord, decodeRequest, MachineRecord, type SessionKey } from '../../machine/machine-record.js';
import { unpack } from '../../machine/values.js';
import type { KeyIndex, Row } from '../../table-state/key-index.js';
import { bytesOf, keyOf } from '../../table-state/key-map.js';
import { findLink } from '../../table-state/order-keys.js';
import { baseOf, endOf, findStreamKey } from '../../table-state/stream-keys.js';
import {
  type AppendCall,
  type CallsRequest,
  type Condition,
  isLarge,
  type Location,
  MAX_PIECE_BYTES,
  type Operation,
  type Piece,
  type Range,
  type StagingCall,
} from '../../table-state/table-calls.js';
import {
  type Copy,
  decodeLimits,
  type Limits,
  type TableCommand,
  type TableState,
} from '../../table-state/table-state.js';
import { hasExpired } from './entries.js';
import type { Gap, StoredRecord } from './segment-walk.js';

/** Why a key may differ from the one that the table had. docs/guides/table-data.md explains each. */
export type Doubt = 'missing' | 'outdated' | 'uncertain';

/** A `clear` without a limit counts down from the largest safe integer, and stays above this. */
const UNLIMITED = 2 ** 50;

/** A put, or without a value a deletion. */
interface Write {
  readonly key: string;
  value: Location | undefined;
  readonly ttlMs: number | undefined;
}

interface Session {
  /** Requests with lower sequence numbers are repetitions. Infinite once the session has ended. */
  next: number;
  /** The batch that is being staged, unless a part of it is lost. */
  staged: { parts: number; readonly writes: Write[] } | undefined;
}

export class LossyReplay {
  /** Whether keys may be missing whose names are lost too. */
  hasLostKeys = false;
  /** The time of the last record that was applied. */
  time = 0;
  /** The missing and the uncertain keys, whether they are in the index or not. */
  readonly doubts = new Map<string, Doubt>();
  readonly #index: KeyIndex;
  /** The table's own machine has applied the records before this offset, up to this revision. */
  readonly #exact: { readonly end: number; readonly revision: number };
  /** The keys that were written or deleted since the last lost write. */
  readonly #written = new Set<string>();
  /** For each key, the highest revision that a conditional write has replaced. */
  readonly #replaced = new Map<string, number>();
  readonly #sessions = new Map<number, Session>();
  /** The session of the current request; undefined if that is not to be applied. */
  #session: Session | undefined;
  #isNearMemoryLimit = false;

  /** Changes the state's index, and nothing else of it. */
  constructor({ index, revision }: TableState, end: number) {
    this.#index = index;
    this.#exact = { end, revision };
  }

  /** The doubt about a key that is in the index, if there is one. */
  doubtOf(key: string): Doubt | undefined {
    if (this.doubts.get(key) === 'uncertain') return 'uncertain';
    return this.hasLostKeys && !this.#written.has(key) ? 'outdated' : undefined;
  }

  /** A write takes two records, its request and its command. So a gap of one, such as a part of a snapshot, held none. */
  skip({ offset, end }: Gap): void {
    if (end > this.#exact.end && end - offset > 1) this.#loseWrite();
  }

  /** Takes the whole log in order, since sessions and staged batches may have begun before the first gap. */
  apply(record: StoredRecord): void {
    const [kind] = record.value;
    this.time = Math.max(this.time, record.time);
    if (kind === MachineRecord.End) this.#sessionOf((decodeRecord(record.value) as SessionKey)[0]).next = Infinity;
    if (kind === MachineRecord.Request) this.#beginRequest(record);
    if (kind !== MachineRecord.Command) return;
    const command = decodeRecord(record.value) as TableCommand;
    if (command[0] === 'calls' && this.#session !== undefined)
      this.#calls(this.#session, decodeLimits(command[1]), record);
    if (command[0] === 'copy' && record.offset >= this.#exact.end)
      for (const copy of unpack(record.body!) as Copy[]) this.#copy(copy, record);
  }

  #sessionOf(id: number): Session {
    if (!this.#sessions.has(id)) this.#sessions.set(id, { next: 0, staged: undefined });
    return this.#sessions.get(id)!;
  }

  #beginRequest({ value }: StoredRecord): void {
    const [id, , sequence] = decodeRequest(value).tag;
    const session = this.#sessionOf(id);
    // The lost requests may have ended one staged batch and begun another.
    if (sequence > session.next) session.staged = undefined;
    this.#session = sequence < session.next ? undefined : session;
    session.next = Math.max(session.next, sequence + 1);
  }

  /** The table may have run only the first calls. Their handle then sent the rest again, so applying all gives the same keys. */
  #calls(session: Session, { memoryBytes, mayAddKeys }: Limits, record: StoredRecord): void {
    this.#isNearMemoryLimit = !mayAddKeys || this.#index.memoryBytes > memoryBytes / 2;
    const [, , calls] = unpack(record.body!) as CallsRequest;
    for (const call of calls) {
      if (call[0] === 'stage' || call[0] === 'piece') stage(session, call, record);
      if (record.offset < this.#exact.end) continue;
      if (call[0] === 'write') {
        const [, operations, conditions] = call;
        const writes = operations.map((operation) => writeOf(operation, record));
        this.#batch(writes, conditions, record);
      }
      if (call[0] === 'clear') this.#clear(call[1]);
      if (call[0] === 'append') this.#loseAppend(call);
      if (call[0] === 'trim') this.#loseWrite();
      if (call[0] !== 'commit') continue;
      const [, parts, conditions] = call;
      if (session.staged?.parts === parts) this.#batch(session.staged.writes, conditions, record);
      else this.#loseWrite();
      session.staged = undefined;
    }
  }

  #batch(writes: readonly Write[], conditions: readonly Condition[], { time }: StoredRecord): void {
    if (conditions.every((condition) => this.#mayHold(condition, time))) {
      const expected = new Map(conditions.map(([key, revision]) => [keyOf(key), revision]));
      // The true revision is unknown, but no lower than this.
      const revision = this.#exact.revision + 1;
      for (const { key, value, ttlMs } of writes) {
        this.#write(key, value && { value, revision, expiresAt: ttlMs === undefined ? 0 : time + ttlMs });
        if (expected.has(key)) this.#replaced.set(key, expected.get(key)!);
      }
    }
    if (conditions.length > 0 || this.#isNearMemoryLimit)
      for (const { key } of writes) this.doubts.set(key, 'uncertain');
  }

  /** Callers name revisions that they have read. So of those who name a later one than is known here, the first probably won. */
  #mayHold([bytes, revision]: Condition, time: number): boolean {
    const key = keyOf(bytes);
    if (revision > this.#exact.revision) return revision > (this.#replaced.get(key) ?? 0);
    const row = this.#index.get(key);
    return revision === (row === undefined || hasExpired(row, time) ? 0 : row.revision);
  }

  #clear(range: Range): void {
    const [, , , limit] = range;
    if (limit < UNLIMITED) this.#loseWrite();
    else for (const key of Array.from(this.#index.range(range), ([bytes]) => keyOf(bytes))) this.#write(key, undefined);
  }

  #write(key: string, row: Row | undefined): void {
    if (row === undefined) this.#index.delete(key);
    else this.#index.set(key, row);
    this.#written.add(key);
    this.doubts.delete(key);
  }

  #loseWrite(): void {
    this.hasLostKeys = true;
    this.#written.clear();
  }

  /**
   * Treats an append after a gap in the log as lost. Even `expectedLast` does not prove its records' numbers, since another append in the
   * gap may have taken them. The records' keys are thus unknown, so the stream's key prefix is reported instead.
   */
  #loseAppend([, operations, , set, , appends]: AppendCall): void {
    this.#loseWrite();
    for (const [key] of operations) this.doubts.set(keyOf(key), 'uncertain');
    for (const [stream, values] of appends)
      if (values.length > 0) this.doubts.set(baseOf(keyOf(set), stream), 'missing');
  }

  /**
   * Keeps the keys of two streams or orders with one name from mixing, if the deletion of the older one was lost: only the newer one stays.
   * @returns false if the key belongs to the older one
   */
  #keepNewerStream(key: Buffer, revision: number): boolean {
    const copied = ownerOf(key);
    if (copied === undefined) return true;
    const range: Range = [bytesOf(copied.base), bytesOf(endOf(copied.base)), false, Number.MAX_SAFE_INTEGER];
    const [first] = this.#index.range(range);
    if (first === undefined || (ownerOf(first[0]) ?? copied).id === copied.id) return true;
    if (first[1].revision > revision) return false;
    this.#clear(range);
    return true;
  }

  /** A copy either moves a known value, or brings back that of a lost write, without its expiry. */
  #copy([bytes, revision, value, piece = 0]: Copy, record: StoredRecord): void {
    const key = keyOf(bytes);
    if (this.#written.has(key)) return;
    const row = this.#index.get(key);
    const place = placeOf(value, record);
    if (revision <= this.#exact.revision) {
      if (row?.revision !== revision) return;
      const moved = isLarge(row.value) ? { pieces: row.value.pieces.with(piece, place) } : place;
      this.#index.set(key, { ...row, value: moved });
    } else if (piece === 0 && value.length !== MAX_PIECE_BYTES) {
      if (revision >= (row?.revision ?? 0) && this.#keepNewerStream(bytes, revision))
        this.#index.set(key, { value: place, revision, expiresAt: 0 });
    } else if (row === undefined) {
      // This may be a piece of a large value, and nothing tells how many that has.
      this.doubts.set(key, 'missing');
    }
  }
}

/** The stream or the order that a key belongs to, if any. */
function ownerOf(key: Buffer): { readonly base: string; readonly id: number } | undefined {
  const record = findStreamKey(key);
  if (record !== undefined) return { base: record.base, id: record.streamId };
  const link = findLink(key);
  return link && { base: link.base, id: link.orderId };
}

function stage(session: Session, call: Exclude<StagingCall, { 0: 'commit' }>, record: StoredRecord): void {
  const [kind, number, content] = call;
  if (kind === 'stage' && number === 0) session.staged = { parts: 0, writes: [] };
  const { staged } = session;
  if (staged?.parts !== number) return;
  staged.parts++;
  if (kind === 'stage') {
    for (const operation of content) staged.writes.push(writeOf(operation, record));
    return;
  }
  const put = staged.writes.at(-1);
  if (put?.value === undefined) session.staged = undefined;
  else put.value = { pieces: [...(isLarge(put.value) ? put.value.pieces : []), placeOf(content, record)] };
}

function writeOf([key, value, ttlMs]: Operation, record: StoredRecord): Write {
  return { key: keyOf(key), value: value && placeOf(value, record), ttlMs };
}

/** The CRC is left out, since only handles check it. @param value a view of the record's body */
function placeOf(value: Buffer, { offset, body }: StoredRecord): Piece {
  return [offset, value.byteOffset - body!.byteOffset, value.length, 0];
}
