/** The routes that move ready messages from one queue to others. */
import { VarveError } from '../../errors/errors.js';
import type { Engine } from '../../queue/engine/engine.js';
import type { Queue, QueuedMessage } from '../../queue/main.js';
import { type Candidate, Redrive } from '../../queue/engine/redrive.js';
import type { MessageKey } from '../../queue/shard/shard-machine.js';
import type { RedriveRequest, RedriveResult, ResendRequest } from './contract.js';
import { HttpError } from './failures.js';
import type { Call } from './handler.js';
import { edited } from './message-edits.js';
import { invalid } from './parsers.js';
import { bytesOf } from './payloads.js';
import { queueFor } from './queue-access.js';
import { cursorOf, find, gone, inspect, parseCursor, parseRef, refOf, SLICE } from './queue-messages.js';

const TAKEN = 'it is no longer ready, or a consumer holds a message of its group';
/** The number of selected messages that are moved at a time, which bounds memory. */
const REFS_AT_ONCE = 16;

export async function redrive(source: Queue, { refs, cursor, to }: RedriveRequest, call: Call): Promise<RedriveResult> {
  if (refs !== undefined && cursor !== undefined)
    throw new VarveError('INVALID_ARGUMENT', 'give refs or a cursor, not both');
  const keys = [...new Set(refs)].map((ref) => readyKey(source, ref));
  const move = await Move.begin(source, to, call);
  if (refs === undefined) {
    const from = cursor === undefined ? undefined : parseCursor(source, cursor, 'ready');
    const page = await inspect(source, call, { state: 'ready', ...from, limit: SLICE });
    await move.all(page.keys.map((key, i) => candidateOf(key, page.messageAt(i))));
    const after = page.keys.at(-1);
    return {
      ...move.result,
      cursor: after ? cursorOf(source, { state: 'ready', after, end: page.end, seen: 0 }) : null,
    };
  }
  while (keys.length > 0) {
    const found = keys.splice(0, REFS_AT_ONCE).map(async (key) => {
      const page = await find(source, 'ready', key, call);
      if (page === undefined) move.redrive.skip([{ key }]);
      return page === undefined ? [] : [candidateOf(key, page.messageAt(0))];
    });
    await move.all((await Promise.all(found)).flat());
  }
  return { ...move.result, cursor: null };
}

/** @returns the name of the target */
export async function resend(
  source: Queue,
  { ref, to, body, headers = {} }: ResendRequest,
  call: Call,
): Promise<string> {
  const key = readyKey(source, ref);
  const original = (await find(source, 'ready', key, call))?.messageAt(0);
  if (original === undefined) throw gone('ready');
  const target = to ?? original.message.deadLetterQueue;
  if (target === undefined) throw invalid('to', to, 'a queue, since the message is not a dead letter');
  const move = await Move.begin(source, target, call);
  const message = edited(original.message, { body: body && bytesOf(body), headers });
  await move.all([{ ...candidateOf(key, original), message }]);
  const [skipped] = move.result.skipped;
  if (skipped !== undefined)
    throw new HttpError(409, 'TRANSACTION_ABORTED', `the message was not sent: ${skipped.reason}`);
  return target;
}

function candidateOf(key: MessageKey, { message, redeliveries }: QueuedMessage): Candidate {
  return { key, message, redeliveries };
}

function readyKey(source: Queue, ref: string): MessageKey {
  const { state, key } = parseRef(source, ref);
  if (state !== 'ready') throw invalid('ref', ref, `that of a ready message, not a ${state} one`);
  return key;
}

/** One redrive operation, which moves messages between queues with the caller's rights. */
class Move {
  readonly redrive: Redrive;
  readonly #source: Queue;
  readonly #to: string | undefined;
  readonly #call: Call;

  private constructor(source: Queue, to: string | undefined, call: Call, engine: Engine) {
    this.redrive = new Redrive(engine, source);
    this.#source = source;
    this.#to = to;
    this.#call = call;
  }

  /** @throws VarveError NOT_AUTHORIZED or UNKNOWN_QUEUE for the target queue `to` */
  static async begin(source: Queue, to: string | undefined, call: Call): Promise<Move> {
    if (to !== undefined) await queueFor(call, 'produce', to);
    return new Move(source, to, call, (await call.data.openQueues()).engine);
  }

  get result(): Omit<RedriveResult, 'cursor'> {
    const { moved, skipped } = this.redrive;
    return {
      moved,
      skipped: skipped.map(({ key, error }) => ({
        ref: refOf(this.#source, 'ready', key),
        reason: error?.message ?? TAKEN,
      })),
    };
  }

  all(candidates: readonly Candidate[]): Promise<void> {
    return this.redrive.move(candidates, this.#to, (name) => queueFor(this.#call, 'produce', name));
  }
}
