/**
 * Sends the calls of one handle in order. One request is in flight, and the calls that are made meanwhile form the next. A request
 * with a write carries a session and a sequence number, so it can be repeated until a leader answers.
 *
 * A request that was given up may still be on its way. Its session is therefore ended before any later call is sent.
 */
import { turn } from '../system/environment.js';
import { VarveError } from '../errors/errors.js';
import { ValueWriter } from '../machine/values.js';
import { type Answer, answerOf, fetchAnswer } from './answers.js';
import {
  type Call,
  type CallsRequest,
  isStaging,
  isWrite,
  largestValue,
  MAX_CALLS,
  type Read,
  type Refusal,
  type Replies,
  type Result,
  SESSION_IDLE_MS,
  type Sent,
  SMALL_VALUE_BYTES,
} from '../table-state/table-calls.js';
import { GOODBYE_MS, randomId, type TableLink } from './table-link.js';

/** A request takes no further call beyond this size. Reading one of its values later means checking all of it. */
const REQUEST_BYTES = 272 * 1024;
/** The most that msgpack adds to a read. */
const FRAMING_BYTES = { call: 32, key: 5 };
/** How often a read is repeated because its large value was replaced and trimmed while it was fetched. */
const REREADS = 3;
/** The errors of an attempt that has had no effect, and never will. */
const WITHOUT_EFFECT: ReadonlySet<string> = new Set([
  'NOT_LEADER',
  'CONNECTION_LOST',
  'OVERLOADED',
  'DISK_FULL',
  'NOT_AUTHORIZED',
  'BATCH_TOO_LARGE',
  'INVALID_ARGUMENT',
  'UNKNOWN_TOPIC',
]);
/** The errors that may concern only one kind of call in a request. */
const ONE_SIDED: ReadonlySet<string> = new Set([
  'NOT_AUTHORIZED',
  'DISK_FULL',
  'BATCH_TOO_LARGE',
  'UNSUPPORTED_VERSION',
]);

/** The calls that change no key. */
const INVISIBLE: ReadonlySet<Call[0]> = new Set(['get', 'scan', 'stage', 'piece']);

/** A call that no longer depends on its caller's buffers. */
export interface Prepared {
  /** The call. If it is a write, only its lengths still count. */
  readonly call: Call;
  readonly kind: Kind;
  readonly size: number;
  /** A read is encoded only if it leaves the process, or goes into the log. */
  readonly bytes?: Buffer;
  /** The id under which the leader pins what a read sees. */
  readonly pin?: number;
}

/**
 * One place in the order, which may take several calls. Later calls may share a request with a call, unless its result is partial or
 * `isAlone` is set. So only then may it be followed by another.
 */
export interface Task {
  readonly isAlone?: boolean;
  /** Gives the first call, when it is about to be sent. */
  first(): Prepared;
  /** Takes an answer, and gives the next call, if any. */
  next?(answer: Answer): Prepared | undefined | Promise<Prepared | undefined>;
}

/** The leader accepts or refuses all calls of one kind alike. */
type Kind = 'read' | 'delete' | 'small put' | 'put';

function kindOf(call: Call): Kind {
  if (!isWrite(call)) return 'read';
  const bytes = largestValue(call);
  return bytes < 0 ? 'delete' : bytes <= SMALL_VALUE_BYTES ? 'small put' : 'put';
}

/** @param read its buffers must not change */
export function prepareRead(read: Read, pin = 0): Prepared {
  const size = keysOf(read).reduce((sum, key) => sum + FRAMING_BYTES.key + (key?.length ?? 0), FRAMING_BYTES.call);
  return { call: read, kind: 'read', size, pin };
}

function keysOf([kind, subject]: Read): readonly (Buffer | null)[] {
  if (kind === 'get') return subject;
  const [from, to] = subject;
  return [from, to];
}

interface Pending {
  readonly task: Task;
  /** The task's current call; undefined until it is asked for. */
  prepared: Prepared | undefined;
  rereads: number;
  readonly resolve: (last: Answer) => void;
  readonly reject: (error: unknown) => void;
}

interface Session {
  readonly id: number;
  readonly nonce: number;
  sequence: number;
  usedAt: number;
  /** Whether a request may have taken effect, or may yet, without an answer. */
  isInDoubt: boolean;
}

export class CallQueue {
  readonly link: TableLink;
  readonly #writer = new ValueWriter(64 * 1024);
  readonly #pending: Pending[] = [];
  #session: Session | undefined;
  #sending: Promise<void> | undefined;
  /** The answer to the newest task, until the queue is empty. Tasks end in order. */
  #last: Promise<Answer> | undefined;
  /** Lowered when a request is answered in part, since the rest was sent in vain. */
  #maxCalls = MAX_CALLS;
  /** Set after a refusal, until the queue is empty: a request then holds calls of one kind. */
  #isSeparating = false;

  constructor(link: TableLink) {
    this.link = link;
  }

  /** Encodes a write at once, so the caller may reuse its buffers. */
  prepare(call: Call): Prepared {
    this.#writer.value(call, 'call', true);
    const bytes = this.#writer.take();
    return { call, kind: kindOf(call), size: bytes.length, bytes };
  }

  add(call: Prepared): Promise<Answer> {
    return this.run({ first: () => call });
  }

  /** @returns the answer to the task's last call */
  run(task: Task): Promise<Answer> {
    this.#last = new Promise((resolve, reject) => {
      this.#pending.push({ task, prepared: undefined, rereads: 0, resolve, reject });
      this.#sending ??= this.#sendAll();
    });
    return this.#last;
  }

  /** Resolves when the calls that were made so far have been answered, or have failed. */
  async settled(): Promise<void> {
    await this.#last?.catch(() => {});
  }

  /** Ends the session, after the calls that were made. */
  async close(): Promise<void> {
    await this.#sending;
    await this.#endSession(GOODBYE_MS).catch(() => {});
  }

  async #sendAll(): Promise<void> {
    while (this.#pending.length > 0) {
      // Callers that have just been answered make their next calls in this turn.
      await turn(this.link.environment);
      try {
        if (this.#session?.isInDoubt) await this.#endSession();
        await this.#send(this.#nextCalls());
      } catch (error) {
        for (const { reject } of this.#pending.splice(0)) reject(error);
      }
    }
    this.#isSeparating = false;
    this.#sending = undefined;
    this.#last = undefined;
  }

  #nextCalls(): Prepared[] {
    const calls: Prepared[] = [];
    let bytes = 0;
    for (const pending of this.#pending) {
      pending.prepared ??= pending.task.first();
      const { prepared, task } = pending;
      bytes += prepared.size;
      const isApart = task.isAlone || (this.#isSeparating && prepared.kind !== calls[0]?.kind);
      if (calls.length > 0 && (bytes > REQUEST_BYTES || calls.length === this.#maxCalls || isApart)) break;
      calls.push(prepared);
      if (task.isAlone) break;
    }
    return calls;
  }

  /** Settles the calls, or leaves them for another request. @throws the error for all pending calls, none of which took effect */
  async #send(calls: readonly Prepared[]): Promise<void> {
    try {
      const session = calls.some(({ kind }) => kind !== 'read') ? await this.#openSession() : undefined;
      const results = await this.#exchange(calls, session);
      const answers = results.map((result) => ('code' in result ? result : answerOf(result)));
      const isWhole = answers.every((answer) => answer !== undefined);
      await this.#deliver(isWhole ? answers : await this.#fetchLarge(results, session));
    } catch (error) {
      const { code, message } = error as VarveError;
      if (this.#session?.isInDoubt) {
        const unknown = new VarveError('OUTCOME_UNKNOWN', `${message}; the write may or may not have been applied`, {
          cause: error,
        });
        for (const { call } of calls) this.#pending.shift()!.reject(INVISIBLE.has(call[0]) ? error : unknown);
        throw error;
      }
      // This gives the space of a refused batch back at once.
      if (isStaging(calls[0]!.call)) await this.#endSession(GOODBYE_MS).catch(() => {});
      if (!ONE_SIDED.has(code)) throw error;
      if (calls.some((call) => call.kind !== calls[0]!.kind)) this.#isSeparating = true;
      else for (const { reject } of this.#pending.splice(0, calls.length)) reject(error);
    }
  }

  /** @returns the results of the first calls; none if the session had ended before */
  async #exchange(calls: readonly Prepared[], session: Session | undefined): Promise<(Result<Sent> | Refusal)[]> {
    const results = await this.#request(calls, session);
    if (results === 'ended') {
      if (session!.isInDoubt)
        throw new VarveError('SESSION_EXPIRED', `table "${this.link.name}": the session has expired`);
      this.#session = undefined;
      return [];
    }
    if (session !== undefined) {
      session.sequence++;
      session.isInDoubt = false;
    }
    this.#maxCalls = Math.min(MAX_CALLS, 2 * (results.length < calls.length ? results.length : this.#maxCalls));
    return results;
  }

  #request(prepared: readonly Prepared[], session: Session | undefined): Promise<Replies['calls']> {
    const tag = session === undefined ? null : ([session.id, session.nonce, session.sequence] as const);
    const calls = prepared.map(({ call }) => call);
    const pins = prepared.some(({ kind }) => kind === 'read') ? prepared.map(({ pin = 0 }) => pin) : undefined;
    const request: CallsRequest = pins === undefined ? ['calls', tag, calls] : ['calls', tag, calls, pins];
    const encode = (): Buffer => {
      const writer = this.#writer;
      writer.beginArray(request.length);
      writer.value('calls', 'request');
      writer.value(tag, 'session', true);
      writer.beginArray(calls.length);
      for (const { call, bytes } of prepared) {
        if (bytes === undefined) writer.value(call, 'call', true);
        else writer.bytes(bytes);
      }
      if (pins !== undefined) writer.value(pins, 'pins', true);
      return writer.take();
    };
    const onFailure = ({ code }: VarveError): void => {
      // DISK_FAILED from a local store means that nothing was written, since it reports a failure during a write as OUTCOME_UNKNOWN.
      const isRefused = WITHOUT_EFFECT.has(code) || (code === 'DISK_FAILED' && this.link.isLocal);
      if (session !== undefined && !isRefused) session.isInDoubt = true;
    };
    return this.link.send(request, { encode, onFailure });
  }

  /**
   * Fetches large values before the next request, until which a session keeps them in the log. Without a session there was no write, so
   * a read whose value is gone can be left unanswered, with those after it.
   */
  async #fetchLarge(
    results: readonly (Result<Sent> | Refusal)[],
    session: Session | undefined,
  ): Promise<(Answer | Refusal)[]> {
    const fetched: (Answer | Refusal)[] = [];
    for (const [i, result] of results.entries()) {
      const whole = await fetchAnswer(this.link, result).catch((error: VarveError) => error);
      if (whole === 'lost' && session === undefined && this.#pending[i]!.rereads++ < REREADS) break;
      const message = `table "${this.link.name}": a large value was replaced while it was read: read it again`;
      fetched.push(whole === 'lost' ? { code: 'SESSION_EXPIRED', message } : whole);
    }
    return fetched;
  }

  async #deliver(answers: readonly (Answer | Refusal)[]): Promise<void> {
    for (const [i, pending] of this.#pending.splice(0, answers.length).entries()) {
      const answer = answers[i]!;
      try {
        if ('code' in answer) throw new VarveError(answer.code, answer.message);
        const next = pending.task.next?.(answer);
        pending.prepared = next instanceof Promise ? await next : next;
        if (pending.prepared === undefined) pending.resolve(answer);
        else this.#pending.unshift(pending);
      } catch (error) {
        pending.reject(error);
      }
    }
  }

  /** Replaces a session that is near its expiry, which would leave the outcome of a repeated request unknown. */
  async #openSession(): Promise<Session> {
    const { environment } = this.link;
    const now = environment.monotonic();
    if (this.#session === undefined || now - this.#session.usedAt > SESSION_IDLE_MS / 3) {
      const nonce = randomId(this.link);
      const id = await this.link.send(['open', nonce]);
      this.#session = { id, nonce, sequence: 0, usedAt: now, isInDoubt: false };
    }
    this.#session.usedAt = now;
    return this.#session;
  }

  async #endSession(timeoutMs?: number): Promise<void> {
    if (this.#session !== undefined)
      await this.link.send(['end', this.#session.id, this.#session.nonce], { timeoutMs });
    this.#session = undefined;
  }
}
