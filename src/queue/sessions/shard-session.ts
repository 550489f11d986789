/**
 * This node's session on one shard: it submits commands in order, and receives the deliveries for its consumers. When
 * it ends, the shard releases all its unsettled messages, and the engine opens a new session.
 *
 * Deliveries are pulled by number, so a leader change neither repeats nor skips one.
 */
import { withRevision } from '../contract/revisions.js';
import { NO_CLIENT, type Origin } from '../../concurrency/change-origin.js';
import { invariant, type MachineHandle, type MachineSession, Pacer, type Timer, VarveError } from '../../main.js';
import { check } from '../../errors/arguments.js';
import { DURATION } from '../contract/arguments.js';
import { encodeMessage, type MessageLimits } from '../contract/message-format.js';
import { OrderedCommands } from '../contract/ordered-commands.js';
import { RenewableSession } from '../contract/renewable-session.js';
import {
  addSettlement,
  type AnswerOf,
  CHUNK_BYTES,
  type CommandName,
  type CommandOf,
  type DeliveryRow,
  type Envelope,
  type FeedPosition,
  hashOf,
  type MessageRow,
  type Outcome,
  placeOf,
  redeliveriesOf,
  type Settlement,
  type ShardCommand,
} from '../shard/shard-commands.js';
import { REHEARSAL_MARGIN_MS, type HolderRow, type ShardMachine } from '../shard/shard-machine.js';
import type { ShardReader } from './shard-reader.js';
import { decodeStored, type StoredMessage, withMessage } from './stored-message.js';
import type { Delivery, Message, MessageFilter, Queue, TakeOptions } from '../contract/types.js';
import { isRecoverable, type Lifetime, Signal } from '../contract/waiting.js';

/** The most deliveries per `settle` command, which keeps it well below the batch size limit. */
export const SETTLE_DELIVERIES = 20_000;
/** The pacing cost of passing on one piece of a message, which a protocol may scan for each of its clients. */
const PIECE_STEPS = 100;
/**
 * How long an acknowledgement may wait to share a commit with the session's next command. A node without a replica of the shard is in a
 * larger cluster, whose commands are divided among many more sessions.
 */
const LAZY_MS = { withReplica: 20, withoutReplica: 100 };
/** The most commands in a batch with delayed messages. Those are read out of order, and each read checks a whole batch. */
const DELAYED_BATCH_COMMANDS = 64;
/** The reason for a rejection is cut to this many characters. */
export const MAX_DETAIL_LENGTH = 1024;
const NO_OP: ShardCommand = ['settle', []];
/** The commands that may go to the next session if this one has ended, since they name none of its consumers and deliveries. */
const PORTABLE: ReadonlySet<CommandName> = new Set<CommandName>([
  ...(['declare', 'locate', 'revise', 'delete', 'purge', 'touch', 'adopt', 'takeOver', 'redeem', 'removeJob'] as const),
  ...(['chunk', 'publish', 'deposit', 'refuse', 'stage', 'prepare', 'decide', 'finish'] as const),
]);

export interface Encoded {
  readonly bytes: Buffer;
  readonly envelope: Envelope;
}

/** A recipient of deliveries: a consumer, or a single `get` call. */
export interface Receiver {
  readonly queue: Queue;
  readonly options: TakeOptions;
  /** @param copy the message's bytes, if they came from another node */
  receive(delivery: HeldDelivery, copy?: Buffer): void;
  /** Takes a delivery whose message is corrupted beyond repair. The receiver must return it to its queue in the end. */
  receiveCorrupted(number: number, error: VarveError): void;
  end(reason: 'deleted' | 'lost'): void;
  /** Called when one of the receiver's deliveries is being settled. @returns whether the acknowledgement may be delayed */
  onSettled?(): boolean;
}

/** Settlements that are not submitted yet. They are sent along with the next command. */
interface Unsent {
  readonly list: Settlement[];
  count: number;
  /** True if the settlements will be sent in this turn of the event loop. */
  isDue: boolean;
  timer: Timer | undefined;
  /** Resolves with whether the settlements are committed. */
  readonly done: Promise<boolean>;
  /** Once `done` has resolved: the positions of the settlements that had no effect, if there are any. */
  missed: ReadonlySet<number> | undefined;
  send(): void;
}

/** The session that holds a delivery: this node's, or a client's. */
export interface DeliveryHost {
  submit(command: CommandOf<'reject'> | CommandOf<'extend'>, body?: Buffer): Promise<boolean>;
  settle(outcome: Outcome, number: number, mayWait: boolean, sharesAnswer: boolean, isExcused?: true): Promise<boolean>;
  idle(): Promise<void>;
}

type DeliveryReceiver = Pick<Receiver, 'options' | 'onSettled'>;

export class HeldDelivery implements Delivery {
  readonly queue: Queue;
  declare readonly message: Message;
  readonly storedAt: number;
  readonly redeliveries: number;
  readonly failures: number;
  readonly ticket: number | undefined;
  readonly #session: DeliveryHost;
  readonly #receiver: DeliveryReceiver;
  readonly number: number;
  readonly spent: number;
  #settledBy: 'call' | 'transaction' | undefined;
  #onSettlement: (() => void) | undefined;

  constructor(
    session: DeliveryHost,
    receiver: DeliveryReceiver,
    queue: Queue,
    delivery: DeliveryRow,
    stored: StoredMessage,
  ) {
    const [number, _consumer, spent, row] = delivery;
    const [_pieces, storedAt, failures, _priority, seq] = row;
    this.queue = queue;
    this.storedAt = storedAt;
    this.redeliveries = redeliveriesOf(row);
    this.failures = failures;
    this.ticket = queue.settings.tickets ? seq : undefined;
    this.#session = session;
    this.#receiver = receiver;
    this.number = number;
    this.spent = spent;
    withMessage(this, stored, receiver.options.zeroCopy === true);
  }

  /** How this node has asked to settle the delivery, whatever the shard answers. */
  get settledBy(): 'call' | 'transaction' | undefined {
    return this.#settledBy;
  }

  /** Sets the callback that runs when this node asks to settle the delivery. It replaces an earlier callback. */
  watchSettlement(onSettlement: () => void): void {
    this.#onSettlement = onSettlement;
  }

  noteSettlement(by: 'call' | 'transaction'): void {
    if (this.#settledBy !== 'call') this.#settledBy = by;
    this.#onSettlement?.();
  }

  /** Resolves when the shard has answered the settlements so far, or the session has ended. */
  whenAnswered(): Promise<void> {
    return this.#session.idle();
  }

  ack(): Promise<boolean> {
    return this.#settle('ack');
  }

  release(delayMs?: number): Promise<boolean> {
    if (delayMs !== undefined) check('delayMs', delayMs, DURATION);
    return this.#settle(delayMs ?? 'release');
  }

  postpone(): Promise<boolean> {
    return this.#settle('postpone');
  }

  requeue(delayMs?: number): Promise<boolean> {
    return delayMs === undefined ? this.#settle('unseen') : this.#settle(check('delayMs', delayMs, DURATION), true);
  }

  interrupt(): Promise<boolean> {
    return this.#settle('interrupted');
  }

  reject(reason?: string | Error): Promise<boolean> {
    // A reason that is neither a string nor an error is ignored, since JavaScript can throw anything.
    const detail = typeof reason === 'string' ? reason : reason?.message;
    if (typeof detail !== 'string' || detail === '') return this.#settle('reject');
    this.noteSettlement('call');
    this.#receiver.onSettled?.();
    const body = Buffer.from(detail.slice(0, MAX_DETAIL_LENGTH).replace(/\p{Surrogate}$/u, ''));
    return this.#session.submit(['reject', this.number], body).catch(() => false);
  }

  async extend(ms?: number): Promise<boolean> {
    if (ms !== undefined) check('ms', ms, DURATION);
    return this.#session.submit(['extend', this.number, ms]).catch(() => false);
  }

  #settle(outcome: Outcome, isExcused?: true): Promise<boolean> {
    this.noteSettlement('call');
    const mayWait = this.#receiver.onSettled?.() === true && outcome === 'ack';
    return this.#session.settle(
      outcome,
      this.number,
      mayWait,
      this.#receiver.options.sharesAnswers === true,
      isExcused,
    );
  }
}

export class ShardSession {
  readonly lifetime: Lifetime;
  readonly onError: (error: Error) => void;
  readonly receivers = new Map<number, Receiver>();
  /** The session's id on the shard; undefined until it has a consumer or a `get`. */
  id: number | undefined;
  /** The memory of the session's unsettled deliveries, as of the last page of the delivery feed. */
  heldBytes = 0;
  /** Called for each page of the delivery feed, so at least once a second. */
  readonly #onPage: () => void;
  readonly #machineSession: MachineSession<ShardMachine>;
  readonly #session: RenewableSession<ShardCommand>;
  readonly #handle: MachineHandle<ShardMachine>;
  readonly #commands: OrderedCommands<ShardCommand>;
  readonly #reader: ShardReader;
  readonly #pacer: Pacer;
  readonly #advanced = new Signal();
  #lastReceiver = 0;
  /** The start of the delivery feed, requested by the first receiver. Resolves to undefined if the session has failed. */
  #attached: Promise<FeedPosition | undefined> | undefined;
  /** Deliveries up to this number have been received, or never will be. */
  #after = 0;
  /** The highest number that `whenPassed` has waited for. */
  #awaited = 0;
  readonly #interruptPoll = new Signal();
  #unsent: Unsent | undefined;

  constructor(
    handle: MachineHandle<ShardMachine>,
    reader: ShardReader,
    lifetime: Lifetime,
    onError: (error: Error) => void,
    onPage: () => void,
    next: () => ShardSession,
  ) {
    this.#onPage = onPage;
    this.#machineSession = handle.session();
    this.#session = new RenewableSession(
      this.#machineSession,
      lifetime.environment,
      NO_OP,
      async (command, ...rest) => {
        if (!PORTABLE.has(command[0])) throw sessionLost();
        return next().#commands.submit(command, ...rest);
      },
    );
    this.#handle = handle;
    this.#commands = new OrderedCommands(this.#session, lifetime.environment);
    this.#reader = reader;
    this.#pacer = new Pacer(lifetime.environment);
    this.lifetime = lifetime;
    this.onError = onError;
  }

  get isEnded(): boolean {
    return this.#session.isEnded || this.lifetime.isClosed;
  }

  /** While the session is being renewed, a promise for the end of that; otherwise undefined. Never rejects. */
  get renewal(): Promise<void> | undefined {
    return this.#session.renewal;
  }

  /**
   * Holds new commands back until the session is known to be alive or ended. Call it after a freeze or an outage: see
   * renewable-session.ts.
   */
  renew(): void {
    this.#commands.flush();
    this.#session.renew();
  }

  /** Asks the shard whether this session is alive. The result is also false if the shard does not answer soon. */
  async isAlive(): Promise<boolean> {
    return (await this.#session.probe()) === 'alive';
  }

  /** The number of settlements not yet sent to the shard. */
  get unsentCount(): number {
    return this.#unsent?.count ?? 0;
  }

  submit<Name extends CommandName>(command: CommandOf<Name>, body?: Buffer): Promise<AnswerOf<Name>> {
    return this.submitChange(command, NO_CLIENT, body);
  }

  /** Like `submit`, for a command that ends with its client. */
  submitChange<Name extends CommandName>(
    command: CommandOf<Name>,
    origin: Origin,
    body?: Buffer,
  ): Promise<AnswerOf<Name>> {
    this.#unsent?.send();
    return this.#commands.submit(command as unknown as ShardCommand, body, origin) as Promise<AnswerOf<Name>>;
  }

  /** As `submit`, but writes nothing if the leader finds that the command would change nothing. */
  submitIfNeeded<Name extends 'declare' | 'touch' | 'get' | 'purge'>(
    given: CommandOf<Name>,
    origin: Origin,
  ): Promise<AnswerOf<Name>> {
    const command = given as unknown as ShardCommand;
    const now = this.lifetime.environment.now() + REHEARSAL_MARGIN_MS;
    const machine = this.#handle.local?.machine;
    const isWorthAsking = machine === undefined ? command[0] !== 'get' : machine.rehearse(command) !== null;
    if (!isWorthAsking || this.#unsent !== undefined || this.isEnded || this.renewal !== undefined)
      return this.submitChange(given, origin);
    const ask = (): Promise<unknown> => this.#handle.ask(['rehearse', { command, now }]);
    return this.#commands.submitIfNeeded(command, ask, origin) as Promise<AnswerOf<Name>>;
  }

  /** Submits a command without awaiting it. A failure is noticed when the session ends, or by a later command. */
  send<Name extends CommandName>(command: CommandOf<Name>, body?: Buffer): void {
    this.submit(command, body).catch(() => {});
  }

  /** Submits all pieces of a message but the last. @returns the last piece, for the command that stores the message */
  sendChunks({ bytes, envelope }: Encoded): Buffer {
    const [chunks, _bodySize, _priority, _ttlMs, delayMs = 0] = envelope;
    if (delayMs > 0) this.#machineSession.limitBatch(DELAYED_BATCH_COMMANDS);
    for (let i = 0; i < chunks; i++)
      this.send<'chunk'>(['chunk', i], bytes.subarray(i * CHUNK_BYTES, (i + 1) * CHUNK_BYTES));
    return chunks === 0 ? bytes : bytes.subarray(chunks * CHUNK_BYTES);
  }

  /** Resolves when the commands so far have been applied or have failed. */
  async idle(): Promise<void> {
    this.#unsent?.send();
    await this.#commands.idle();
  }

  /** Whether the shard counts any unsettled delivery for this receiver, after the commands so far. */
  async holdsAny(receiver: number): Promise<boolean> {
    await this.idle();
    if (this.id === undefined) return false;
    const rows = (await this.#handle.ask(['holders', { session: this.id }])) as HolderRow[];
    return rows.some(([id]) => id === receiver);
  }

  /** @param sharesAnswer see `TakeOptions.sharesAnswers` */
  settle(
    outcome: Outcome,
    number: number,
    mayWait: boolean,
    sharesAnswer: boolean,
    isExcused?: true,
  ): Promise<boolean> {
    const unsent = this.#unsent ?? this.#collectSettlements();
    const position = unsent.count;
    addSettlement(unsent.list, outcome, number, isExcused);
    if (++unsent.count >= SETTLE_DELIVERIES) unsent.send();
    else if (!mayWait) this.hurry();
    else if (!unsent.isDue) unsent.timer ??= this.lifetime.environment.after(this.#lazyMs, unsent.send);
    return sharesAnswer ? unsent.done : unsent.done.then((isCommitted) => isCommitted && !unsent.missed?.has(position));
  }

  get #lazyMs(): number {
    return this.#handle.local === undefined ? LAZY_MS.withoutReplica : LAZY_MS.withReplica;
  }

  /** Sends delayed settlements now, so that they join the session's batch of this event-loop turn. */
  hurry(): void {
    if (this.#unsent === undefined || this.#unsent.isDue) return;
    this.#unsent.isDue = true;
    queueMicrotask(this.#unsent.send);
  }

  /** @returns the id under which deliveries reach the receiver */
  addReceiver(receiver: Receiver): number {
    this.receivers.set(++this.#lastReceiver, receiver);
    if (this.#attached === undefined) void this.#feed();
    return this.#lastReceiver;
  }

  /** An id for a caller of `get` that has read its messages already, so that the feed passes their deliveries by. */
  newHolder(): number {
    return ++this.#lastReceiver;
  }

  /** Tells the shard which messages pass a consumer's filter, until the consumer is removed: see shard/selection.ts. */
  async scan(consumer: number, queue: Queue, filter: MessageFilter): Promise<void> {
    const start = await this.#attached;
    for (let offset = 0, failures = 0; start !== undefined && !this.isEnded && this.receivers.has(consumer); ) {
      try {
        const rows = await this.#reader.scan({ queue: queue.id, session: start.session, consumer, offset });
        if (rows.length === 0) continue;
        offset = await this.lifetime.filters.page(rows, () => this.#select(consumer, rows, filter));
        failures = 0;
      } catch (error) {
        if (!isRecoverable(error)) this.onError(error as Error);
        await this.lifetime.pause(failures++);
      }
    }
  }

  /** @throws VarveError SESSION_EXPIRED, CLOSED */
  async whenReceived(number: number): Promise<void> {
    while (this.#after < number) {
      this.lifetime.check();
      if (this.isEnded) throw sessionLost();
      await this.lifetime.wait(1000, this.#advanced);
    }
  }

  /** Like `whenReceived`, for a delivery that may be another session's, which a patient poll would not report. */
  whenPassed(number: number): Promise<void> {
    this.#awaited = Math.max(this.#awaited, number);
    if (this.#after < number) this.#interruptPoll.fire();
    return this.whenReceived(number);
  }

  close(): Promise<void> {
    this.#unsent?.send();
    this.#commands.flush();
    return this.#session.close();
  }

  async #select(consumer: number, rows: MessageRow[], filter: MessageFilter): Promise<number> {
    const messages = await this.#reader.read(rows);
    const zeroCopy = this.receivers.get(consumer)?.options.zeroCopy === true;
    const checked: number[] = [];
    const matches: number[] = [];
    await this.lifetime.filters.run(filter, () => {
      if (this.isEnded || !this.receivers.has(consumer)) return false;
      const [, seq] = placeOf(rows[checked.length]!);
      if (filter(decodeStored(messages[checked.length]!, zeroCopy))) matches.push(seq);
      return checked.push(seq) < rows.length;
    });
    const [priority] = placeOf(rows[0]!);
    return this.submit<'select'>(['select', consumer, priority, checked, matches]);
  }

  #collectSettlements(): Unsent {
    const list: Settlement[] = [];
    let send!: () => void;
    const done = new Promise<boolean>((resolve) => {
      send = () => {
        if (this.#unsent?.list !== list) return;
        this.lifetime.environment.cancel(this.#unsent.timer);
        this.#unsent = undefined;
        this.submit<'settle'>(['settle', list, true]).then(
          (missed) => {
            if (missed?.length) unsent.missed = new Set(missed);
            resolve(true);
          },
          () => resolve(false),
        );
      };
    });
    const unsent: Unsent = { list, count: 0, isDue: false, timer: undefined, done, missed: undefined, send };
    this.#unsent = unsent;
    return unsent;
  }

  async #feed(): Promise<void> {
    this.#attached = this.submit<'attach'>(['attach']).catch(() => undefined);
    const start = await this.#attached;
    this.id = start?.session;
    this.#after = start?.after ?? 0;
    for (let failures = 0; start !== undefined && !this.isEnded; ) {
      try {
        if (!(await this.#receive({ ...start, after: this.#after }))) break;
        failures = 0;
      } catch (error) {
        if (!isRecoverable(error)) this.onError(error as Error);
        await this.lifetime.pause(failures++);
      }
    }
    // Wait for a renewal first. Closing now would send the commands that the renewal holds back into this session, which has ended.
    await this.renewal;
    void this.close();
    for (const receiver of this.receivers.values()) receiver.end('lost');
    this.#advanced.fire();
  }

  /** @returns false if the shard has ended the session */
  async #receive(position: FeedPosition): Promise<boolean> {
    const page = await this.#reader.feed(position, this.#after < this.#awaited ? undefined : this.#interruptPoll);
    if (page === undefined) return true;
    if (page === 'ended') return false;
    this.heldBytes = page.heldBytes ?? 0;
    if (this.receivers.size > 0) this.#onPage();
    const rows = page.rows.filter(([, consumer]) => this.receivers.has(consumer));
    const loaded = rows.length === page.rows.length ? page.pieces : undefined;
    const wanted = rows.map(([_number, _consumer, _spent, message]) => message);
    const messages =
      rows.length === 0 ? [] : await this.#reader.read(wanted, loaded).catch((error) => this.#readEach(wanted, error));
    const copies = this.#reader.areCopies(messages) ? messages : undefined;
    const revisions = page.revisions && new Map(page.revisions);
    for (let i = 0; i < rows.length; i++) {
      const row = rows[i]!;
      const [number, consumer, _spent, [pieces]] = row;
      if (pieces.length > 1) await this.#pacer.pace(PIECE_STEPS * pieces.length);
      invariant(number > this.#after, 'a session receives each delivery once, in order');
      const receiver = this.receivers.get(consumer);
      const message = messages[i]!;
      if (message instanceof VarveError) {
        receiver?.receiveCorrupted(number, message);
      } else if (receiver !== undefined) {
        const queue = withRevision(receiver.queue, revisions?.get(consumer));
        receiver.receive(new HeldDelivery(this, receiver, queue, row, message), copies?.[i]);
      }
      this.#after = number;
    }
    invariant(page.after >= this.#after, 'the feed of deliveries never goes back');
    this.#after = page.after;
    this.#advanced.fire();
    return true;
  }

  /**
   * Reads a page again message by message, if corruption that nothing can repair has failed it. Otherwise one message would hold up every
   * queue of the shard. @returns the messages, with the error in the place of each that is corrupted
   */
  async #readEach(rows: readonly MessageRow[], failure: unknown): Promise<(StoredMessage | VarveError)[]> {
    if (!this.#reader.isBeyondRepair(failure)) throw failure;
    const messages: (StoredMessage | VarveError)[] = [];
    for (const row of rows) {
      try {
        messages.push(...(await this.#reader.read([row])));
      } catch (error) {
        if (!this.#reader.isBeyondRepair(error)) throw error;
        messages.push(error);
      }
    }
    return messages;
  }
}

function sessionLost(): VarveError {
  return new VarveError('SESSION_EXPIRED', 'this node has lost its session with the queue');
}

/** Like `encodeMessage`. @param needsId false if none of the message's queues deduplicates */
export function encode(message: Message, limits?: MessageLimits, room?: Buffer, needsId = true): Encoded {
  const bytes = encodeMessage(message, limits, room);
  const chunks = Math.ceil(bytes.length / CHUNK_BYTES) - 1;
  const { body, priority = 0, ttlMs = null, delayMs = 0, group, producer = '', sequence = 0 } = message;
  // Omit the id of a returning dead letter, so that it is not dropped as a duplicate of itself.
  const id = needsId && message.deadLetterQueue === undefined ? (message.id ?? '') : '';
  if (priority === 0 && ttlMs === null && delayMs === 0 && group === undefined && id === '' && producer === '') {
    return { bytes, envelope: [chunks, body.length] };
  }
  const envelope = [
    chunks,
    body.length,
    priority,
    ttlMs,
    delayMs,
    group === undefined ? 0 : hashOf(group),
    id,
  ] as const;
  if (producer === '') return { bytes, envelope };
  return { bytes, envelope: [...envelope, producer, sequence, message.isProducerUnique === true] };
}
