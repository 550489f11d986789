/**
 * A table's state machine, with what its leader does: it serves the requests of handles, ends idle sessions, reclaims space and purges.
 *
 * Handles may be plain clients, so they never supply log records. The leader checks each request, and submits it as one command of a
 * machine session (machine/session-table.ts), which makes it take effect once.
 */

import { logTime, SAME_DATE } from '../conventions/log-time.js';
import { buggify } from '../diagnostics/buggify.js';
import { crc32c } from '../disk/addon.js';
import { VarveError } from '../errors/errors.js';
import type { Log } from '../log/log.js';
import { BLANK_REQUEST, encodeRecord, MachineRecord } from '../machine/machine-record.js';
import type { MachineOptions, RunningMachine } from '../machine/running-machine.js';
import type { RequestOutcome, SessionRow } from '../machine/session-table.js';
import type { Entry, SessionInfo } from '../machine/state-machine.js';
import { pack, unpackCopy } from '../machine/values.js';
import { BatchBuilder } from '../record/batch-builder.js';
import type { DiskLevel, DiskRoom } from '../store/headroom.js';
import { sleep, type Timer } from '../system/environment.js';
import type { Change } from '../table-state/change-history.js';
import {
  type Call,
  type CallsRequest,
  type Delivery,
  type Item,
  isLarge,
  isWrite,
  itemsOf,
  type Location,
  largestValue,
  type Piece,
  type Place,
  type PollRequest,
  type Read,
  type Refusal,
  type Replies,
  type Request,
  type Result,
  readRequest,
  SESSION_IDLE_MS,
  type Sent,
  type SessionTag,
  SMALL_VALUE_BYTES,
} from '../table-state/table-calls.js';
import { readPage } from '../table-state/table-reads.js';
import { encodeLimits, type Outcome, type TableCommand, TableState } from '../table-state/table-state.js';
import type { Authorize } from './authorize.js';
import { type PinHost, Pins } from './pins.js';
import { Purger, type PurgerHost } from './purger.js';
import { ValueReader } from './value-reader.js';
import { type ReclaimerHost, ValueReclaimer } from './value-reclaimer.js';
import { WatchGroups } from './watch-groups.js';

/** Where a table's replica runs: in a node, or on an embedded log. */
export interface TableHost extends PinHost, ReclaimerHost, PurgerHost {
  readonly log: Log;
  keepHeadroom(): Promise<DiskRoom>;
  /** Maps the error of a failed read. It turns CORRUPT_LOG into another error if a replica with intact data can take over. */
  readFailure?(error: VarveError): VarveError;
}

/**
 * Turns off the usual snapshots by log size. `ValueReclaimer` decides when to take one, since most bytes of the commands are values that
 * stay in the log anyway.
 */
export const TABLE_MACHINE_OPTIONS: Required<MachineOptions> = { snapshotBytes: Number.MAX_SAFE_INTEGER };

/** Above this many sessions, the one that has been idle longest is ended. Its handle opens another with its next write. */
const MAX_SESSIONS = 4096;
/** The index of an `Item`'s value, which the leader replaces in place. */
const ITEM_VALUE = 1;
const ITEM_EXPIRY = 3;
const DUTIES_MS = 1000;
const DISK_CHECK_MS = 100;
/**
 * When the disk is low, the history of changes is shortened to free space: the leader's commands then carry this `segmentBytes`, and the
 * history keeps two segments' worth. That lasts for `ms` after the disk was last low. A put that the disk has no room for waits up to
 * `waitMs` for the freed space.
 */
const SHORT_HISTORY = { segmentBytes: 1024 * 1024, ms: 5 * 60_000, waitMs: 5000 };

export class TableMachine extends TableState {
  readonly pins: Pins;
  readonly #host: TableHost;
  readonly #builder = new BatchBuilder();
  readonly #watches: WatchGroups;
  /**
   * The sessions whose current request this replica has submitted. Only their reads are pinned here, since no other handle would use or
   * release a pin on this replica.
   */
  readonly #submitted = new Set<number>();
  /** When this leader last heard from each session. */
  #heardAt = new Map<number, number>();
  #duties: Timer | undefined;
  #disk: DiskLevel = 'ample';
  #shortfall: string | undefined;
  #diskCheckedAt = -Infinity;
  #diskLowAt = -Infinity;
  /** Resolves when the history has been shortened, and the disk has free space again or the wait for that has timed out. */
  #shortening: Promise<void> | undefined;
  #running!: RunningMachine<TableState>;
  #values!: ValueReader;
  #reclaimer!: ValueReclaimer;
  #purger!: Purger;
  /** The lowest log offset that a pinned read needed, as of the leader's last periodic check. */
  #pinnedFrom = Infinity;

  constructor(host: TableHost) {
    super();
    this.#host = host;
    this.pins = new Pins(this, host);
    this.#watches = new WatchGroups(this, host);
  }

  /** Connects this machine to its runner. It must be called in the same turn of the event loop that starts the machine. */
  attach(running: RunningMachine<TableState>): void {
    this.#running = running;
    this.#values = new ValueReader(running.committed, this.#host);
    this.#reclaimer = new ValueReclaimer(running, this.#values, this.#host);
    this.#purger = new Purger(this.#host, {
      running,
      values: this.#values,
      reclaimer: this.#reclaimer,
      pins: this.pins,
      watches: this.#watches,
      write: (operations, conditions) => this.#writeOwn(['write', operations, conditions]),
      dropAnswer: (session) => this.#dropAnswer(session),
    });
  }

  /** The error that keeps this leader from freeing the space of overwritten and deleted values, if any. */
  get reclaimingFailure(): VarveError | undefined {
    return this.#running.isLeading ? this.#reclaimer.failure : undefined;
  }

  /** Prepares a local table for a quick reopening. */
  beforeClose(): Promise<void> {
    this.#purger.stop();
    return this.#reclaimer.close();
  }

  override apply(command: TableCommand, entry: Entry): Outcome[] | null {
    entry.effect(this.#reclaim);
    this.#checkDisk();
    this.pins.checkIfGrown();
    if (command[0] === 'calls') this.#watches.noteCommand(entry.body!.length);
    return super.apply(command, entry);
  }

  override onAcceptedLoss(): void {
    this.#forgetReaders();
    super.onAcceptedLoss();
  }

  protected override keepsAnswer(session: number): boolean {
    return this.#running.sessions.get(session)?.answers.length !== 0;
  }

  override releaseTo(): number | undefined {
    const first = Math.min(super.releaseTo() ?? Infinity, this.pins.firstOffset);
    return first === Infinity ? undefined : first;
  }

  override memoryBytes(): number {
    return this.stateBytes + this.pins.memoryBytes + this.#watches.memoryBytes;
  }

  override async restoreParts(parts: Parameters<TableState['restoreParts']>[0]): Promise<void> {
    this.#forgetReaders();
    await super.restoreParts(parts);
    this.#reclaimer.snapshotAt = this.space.written;
  }

  lead(): void {
    this.#duties = this.#host.environment.every(DUTIES_MS, () => {
      this.#endIdleSessions();
      this.#checkDisk();
      this.#checkPins();
      this.#watches.dropIdle();
      if (this.#disk !== 'ample') void this.#shortenHistory();
      this.#reclaimer.tidy();
    });
    this.#duties.unref();
  }

  follow(): void {
    this.#host.environment.cancel(this.#duties);
    this.#heardAt.clear();
    this.#forgetReaders();
  }

  /** Checks and answers an encoded `Request`. @throws as `respond` */
  async serve(bytes: Buffer, authorize: Authorize): Promise<Buffer> {
    const request = readRequest(bytes);
    if (request[0] === 'calls') {
      const [, session, calls] = request;
      if (session === null || !calls.every(isWrite)) authorize('consume');
      if (session !== null) authorize('produce');
    } else {
      authorize(request[0] === 'open' || request[0] === 'end' || request[0] === 'purge' ? 'produce' : 'consume');
    }
    return pack(await this.respond(request, () => bytes), 'reply', true);
  }

  /**
   * Answers a well-formed request. The bytes in the reply belong to the caller.
   * @param encode is called only if the request goes into the log
   * @throws VarveError OUTCOME_UNKNOWN if it may have taken effect; after any other, it has not. It may throw at once
   */
  respond(request: Request, encode: () => Buffer): Promise<Replies[keyof Replies]> {
    switch (request[0]) {
      case 'open': {
        const [, nonce] = request;
        return this.#running.openSession([nonce, 0, '']);
      }
      case 'end': {
        const [, id, nonce] = request;
        return this.#running.endSession([id, nonce]).then(() => null);
      }
      case 'calls':
        return this.#calls(request, encode);
      case 'poll':
        return this.#poll(request);
      case 'interrupt': {
        const [, group] = request;
        this.#watches.interrupt(group);
        return Promise.resolve(null);
      }
      case 'read': {
        const [, pin, revision, read, asText] = request;
        return this.#readPinned(pin, revision, read, asText);
      }
      case 'unpin': {
        const [, pins] = request;
        for (const pin of pins) this.pins.release(pin);
        return Promise.resolve(null);
      }
      case 'fetch': {
        const [, piece] = request;
        return this.#fetch(piece);
      }
      case 'purge': {
        const [, ticket] = request;
        return this.#purger.respond(ticket);
      }
    }
  }

  protected override onPin(pin: number, session: SessionInfo | undefined): void {
    if (session === undefined || this.#submitted.has(session.id)) this.pins.add(pin);
  }

  protected override onChanges(changes: readonly Change[]): void {
    this.#watches.notify(changes);
  }

  readonly #reclaim = (): void => this.#reclaimer.start();

  #forgetReaders(): void {
    this.#purger.stop();
    this.#submitted.clear();
    this.pins.clear();
    this.#watches.clear();
    this.#values.clear();
  }

  async #calls(request: CallsRequest, encode: () => Buffer): Promise<Replies['calls']> {
    const [, session, calls] = request;
    const outcomes = await (session === null ? this.#read(request) : this.#submit(session, calls, encode()));
    if (outcomes === 'ended') return outcomes;
    const results = outcomes.map((outcome) => (typeof outcome === 'string' ? this.#refusal(outcome) : outcome));
    return await this.#withValues(results);
  }

  async #read(request: CallsRequest): Promise<Outcome[]> {
    const running = this.#running;
    const isOverdue = (): boolean => this.hasExpiredKey(running.clock.now());
    const outcomes = await running.query(() => (isOverdue() ? undefined : this.run(request)));
    if (outcomes !== undefined) return outcomes;
    // A key has expired but the timer that deletes it has not fired, as after a restart, so a tick deletes it now. If the tick fails, as
    // on a full disk, the read goes ahead anyway.
    await running.submitUpkeep(['tick']).catch(() => {});
    return running.query(() => this.run(request));
  }

  async #submit(session: SessionTag, calls: readonly Call[], request: Buffer): Promise<Outcome[] | 'ended'> {
    const [id, nonce, sequence] = session;
    const { memory, environment } = this.#host;
    if (!this.#hasSpaceFor(calls)) await this.#awaitSpace(session, calls);
    if (this.#heardAt.has(id)) this.#heardAt.set(id, environment.monotonic());
    // A new leader must know all sessions and keys before it judges the request.
    if (!this.#running.isLeading) await this.#running.query(() => {});
    await this.#reclaimer.backlog;
    const known = this.#answerToDuplicate(session);
    if (known !== undefined) return outcomesOf(known);
    const limits = {
      memoryBytes: memory.limitBytes,
      segmentBytes: this.#statedSegmentBytes,
      mayAddKeys: memory.alarm === undefined,
    };
    const command: TableCommand = ['calls', encodeLimits(limits)];
    this.#builder.append(0, null, BLANK_REQUEST);
    this.#builder.append(0, request, encodeRecord(MachineRecord.Command, command));
    this.#submitted.add(id);
    try {
      return outcomesOf(await this.#running.request(this.#builder.finishInPlace(), [id, nonce, sequence, sequence]));
    } finally {
      this.#submitted.delete(id);
    }
  }

  /**
   * Answers a request that was applied before, or whose session has ended, without appending it. It would have no effect, but in the log
   * its keys and values could outlast a purge. Even a deposed leader is right about this, since a session never goes back.
   * @returns undefined for any other request
   */
  #answerToDuplicate([id, nonce, sequence]: SessionTag): RequestOutcome | undefined {
    const running = this.#running;
    const row = running.sessions.get(id);
    if (row === undefined) return id < running.next ? 'ended' : undefined;
    if (row.nonce !== nonce || row.next <= sequence) return undefined;
    return (row.next === sequence + 1 ? row.answers.at(-1) : undefined) ?? 'gap';
  }

  /**
   * Appends a duplicate of a session's last request, without its calls, which says that the answer has arrived. The replicas apply nothing,
   * and drop that answer. Ending the session would do so too, but its handle could then not learn the outcome of a write after an election.
   */
  #dropAnswer({ id, nonce, next }: SessionRow): Promise<unknown> {
    this.#builder.append(0, null, BLANK_REQUEST);
    this.#builder.append(0, null, encodeRecord(MachineRecord.Command, ['tick'] satisfies TableCommand));
    return this.#running.request(this.#builder.finishInPlace(), [id, nonce, next - 1, next]);
  }

  /** A pinned revision never changes, so even a deposed leader may serve it. */
  async #readPinned(pin: number, revision: number, read: Read, asText = false): Promise<Replies['read']> {
    const view = this.pins.read(pin, revision);
    return view === undefined ? 'lost' : (await this.#withValues([readPage(view, revision, read).result], asText))[0]!;
  }

  async #fetch(piece: Piece): Promise<Replies['fetch']> {
    const [offset, , length, crc] = piece;
    // A new leader may not know yet that the piece is committed.
    if (offset >= this.#running.next) await this.#running.query(() => {});
    try {
      const [bytes] = await this.#values.read([piece]);
      return crc32c(bytes!, 0, length) === crc ? bytes! : 'lost';
    } catch (error) {
      return (error as VarveError).code === 'OFFSET_OUT_OF_RANGE' ? 'lost' : this.#unreadable(error);
    }
  }

  async #poll(request: PollRequest): Promise<Replies['poll']> {
    const reply = await this.#watches.poll(this.#running, request);
    if (reply === 'lost' || 'code' in reply) return reply;
    const [token, quietTo, deliveries] = reply;
    const results = await this.#withValues(deliveries.map(([result]) => result));
    return [token, quietTo, deliveries.map(([, steps, receivers], i): Delivery => [results[i]!, steps, receivers])];
  }

  /**
   * Reads the results' values from the log, and puts them in place of their locations. A corrupted value fails only the results that have
   * it.
   */
  async #withValues(
    results: readonly (Result<Location> | Refusal)[],
    asText = false,
  ): Promise<(Result<Sent> | Refusal)[]> {
    const items: Item<Location | Sent | string>[] = [];
    const places: Place[] = [];
    for (const result of results) {
      for (const item of itemsOf(result)) {
        const value = item[ITEM_VALUE];
        if (value === null || isLarge(value)) continue;
        items.push(item);
        places.push(value);
      }
    }
    try {
      const values = await (asText ? this.#values.readText(places) : this.#values.read(places));
      for (let i = 0; i < items.length; i++) items[i]![ITEM_VALUE] = values[i]!;
      this.#convertExpiries(results);
      return results as (Result<Sent> | Refusal)[];
    } catch (error) {
      const refusal = this.#unreadable(error);
      if (results.length === 1) return [refusal];
      const each = [];
      for (const result of results) each.push(...(await this.#withValues([result])));
      return each;
    }
  }

  /** Converts the expiries of the values that were read, in place. An item without a value has none, or the id of a stream there. */
  #convertExpiries(results: readonly (Result<Location> | Refusal)[]): void {
    const dateOf = this.#running.clock.converter();
    if (dateOf === SAME_DATE) return;
    for (const result of results) {
      for (const item of itemsOf(result))
        if (item[ITEM_VALUE] !== null && item[ITEM_EXPIRY] > 0) item[ITEM_EXPIRY] = dateOf(logTime(item[ITEM_EXPIRY]));
    }
  }

  /** @returns the refusal for a corrupted value; throws for any other failure of a read */
  #unreadable(cause: unknown): Refusal {
    if (!(cause instanceof VarveError) || cause.code === 'INVARIANT_BROKEN') throw cause;
    const message = `table "${this.#host.name}": cannot read a value: ${cause.message}`;
    if ((this.#host.readFailure?.(cause) ?? cause).code === 'CORRUPT_LOG') return { code: cause.code, message };
    // Another replica takes over, or the value was moved and trimmed meanwhile. The handle repeats the request.
    throw new VarveError('OUTCOME_UNKNOWN', message, { cause });
  }

  #refusal(reason: Outcome & string): Refusal {
    const { name, memory } = this.#host;
    if (reason === 'abandoned') {
      const message = `table "${name}": a large batch was interrupted for too long. Nothing was written; write it again`;
      return { code: 'SESSION_EXPIRED', message };
    }
    if (reason === 'malformed stream') {
      const problem = "the last key of a stream, or of its set's order, is one that no append has written";
      const advice = 'Nothing was written; end(stream) or readAll() names the key. Delete it, or the stream';
      return { code: 'INVALID_ARGUMENT', message: `table "${name}": ${problem}. ${advice}` };
    }
    if (reason === 'staging memory') {
      const problem = `large batches would take more than half of the memory limit of ${memory.limitBytes} bytes`;
      const advice = 'Nothing was written; split the batch, or raise memoryLimitBytes';
      return { code: 'OVERLOADED', message: `table "${name}": ${problem}. ${advice}` };
    }
    const why = memory.alarm ?? `they would pass the memory limit of ${memory.limitBytes} bytes`;
    const advice = 'Nothing was written; delete keys, or raise memoryLimitBytes';
    return { code: 'OVERLOADED', message: `table "${name}" takes no new keys: ${why}. ${advice}` };
  }

  #checkPins(): void {
    this.pins.check();
    const { firstOffset } = this.pins;
    if (firstOffset > this.#pinnedFrom) this.#running.checkRelease();
    this.#pinnedFrom = firstOffset;
  }

  /**
   * Updates the disk's level, and keeps some disk space in reserve. Every replica needs that, since deleting keys and copying values write
   * to the log before it can shrink.
   */
  #checkDisk(): void {
    const now = this.#host.environment.monotonic();
    if (now - this.#diskCheckedAt < DISK_CHECK_MS) return;
    this.#diskCheckedAt = now;
    const note = ({ level, shortfall }: DiskRoom): void => {
      this.#disk = level;
      this.#shortfall = shortfall;
      if (level !== 'ample') this.#diskLowAt = now;
      this.pins.isDiskLow = level !== 'ample';
      this.#reclaimer.disk = level;
    };
    // The store reports a failed disk itself.
    this.#host.keepHeadroom().then(note, () => {});
  }

  get #statedSegmentBytes(): number {
    const { environment, segmentBytes } = this.#host;
    const wasLow = environment.monotonic() - this.#diskLowAt < SHORT_HISTORY.ms;
    return wasLow ? Math.min(segmentBytes, SHORT_HISTORY.segmentBytes) : segmentBytes;
  }

  /** @returns undefined if the history has nothing to give. Never rejects */
  #shortenHistory(): Promise<void> | undefined {
    if (this.historyExceeds(this.#statedSegmentBytes)) {
      // A failure is ignored, since the leader's next periodic check tries again.
      this.#shortening ??= this.#stateLimits()
        .then(() => this.#whenDiskIsAmple())
        .catch(() => {})
        .finally(() => (this.#shortening = undefined));
    }
    return this.#shortening;
  }

  /**
   * Submits an empty request, to tell the replicas the leader's present limits. Only requests carry them, and on a low disk all requests
   * of the handles may be refused.
   */
  async #stateLimits(): Promise<void> {
    await this.#submitOwn([]);
  }

  /** @returns whether the write's conditions held @throws VarveError if it was refused */
  async #writeOwn(write: Call): Promise<boolean> {
    const [outcome] = await this.#submitOwn([write]);
    if (typeof outcome === 'object') return outcome[0] > 0;
    const { code, message } = this.#refusal(outcome!);
    throw new VarveError(code, message);
  }

  /** Submits calls in a session of the leader's own. */
  async #submitOwn(calls: readonly Call[]): Promise<Outcome[]> {
    const nonce = this.#host.environment.randomBytes(6).readUIntBE(0, 6);
    const key = [await this.#running.openSession([nonce, 0, '']), nonce] as const;
    const tag = [...key, 0] as const;
    const request = pack(['calls', tag, calls], 'request', true);
    const outcomes = await this.#submit(tag, calls, request).finally(() => this.#running.endSession(key));
    if (outcomes === 'ended') throw new VarveError('OUTCOME_UNKNOWN', "the leader's own session has ended");
    return outcomes;
  }

  async #whenDiskIsAmple(): Promise<void> {
    for (let waitedMs = 0; waitedMs < SHORT_HISTORY.waitMs; waitedMs += DISK_CHECK_MS) {
      if (this.#disk === 'ample' || !this.#running.isLeading) return;
      await sleep(this.#host.environment, DISK_CHECK_MS);
      this.#checkDisk();
    }
  }

  #hasSpaceFor(calls: readonly Call[]): boolean {
    if (this.#disk === 'ample') return true;
    const allowed = this.#disk === 'low' ? SMALL_VALUE_BYTES : -1;
    return calls.every((call) => largestValue(call) <= allowed);
  }

  /** @throws VarveError DISK_FULL */
  async #awaitSpace([id, , sequence]: SessionTag, calls: readonly Call[]): Promise<void> {
    await this.#shortenHistory();
    if (this.#hasSpaceFor(calls)) return;
    // A retry of a request that was already applied is let through, since DISK_FULL would wrongly say that nothing was written.
    if (this.#running.sessions.rows.some((row) => row.id === id && row.next > sequence)) return;
    const advice = 'Nothing was written; delete keys, or free some space';
    throw new VarveError(
      'DISK_FULL',
      `table "${this.#host.name}": the disk is nearly full: ${this.#shortfall}. ${advice}`,
    );
  }

  #endIdleSessions(): void {
    const now = this.#host.environment.monotonic();
    const { rows } = this.#running.sessions;
    const heardAt = new Map(rows.map(({ id }) => [id, this.#heardAt.get(id) ?? now]));
    this.#heardAt = heardAt;
    const idleMs = buggify('table-session-expiry') ? DUTIES_MS : SESSION_IDLE_MS;
    for (const [rank, { id, nonce }] of rows.sort((a, b) => heardAt.get(b.id)! - heardAt.get(a.id)!).entries()) {
      // If ending a session fails, the next check repeats it.
      if (rank >= MAX_SESSIONS || now - heardAt.get(id)! >= idleMs)
        this.#running.endSession([id, nonce]).catch(() => {});
    }
  }
}

/** A handle sends one request at a time, so only a late duplicate can be out of sequence. It is answered as if the session had ended. */
function outcomesOf(answers: RequestOutcome): Outcome[] | 'ended' {
  return Buffer.isBuffer(answers) ? (unpackCopy(answers, 0) as [Outcome[]])[0] : 'ended';
}
