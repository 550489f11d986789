/** Decodes the leader's results for the rest of the handle, and fetches the values that are too large for a reply. */
import { VarveError } from '../errors/errors.js';
import {
  type Item,
  isLarge,
  type LargeValue,
  type Refusal,
  type Result,
  type Sent,
  type OrderPoint,
} from '../table-state/table-calls.js';
import type { TableLink } from './table-link.js';

/** A key that was read, or a change of it. */
export interface Found {
  /** Null in the answer to a `get`, whose caller knows the keys. */
  readonly key: Buffer | null;
  /** Null if the key is absent or was deleted, or if values were not asked for. */
  readonly value: Buffer | null;
  /** The revision at which the key was last written; 0 if it is absent. */
  readonly revision: number;
  /** 0 if the key does not expire. */
  readonly expiresAt: number;
  /** Where the key's record is in the order of its set of streams, if the table knows. */
  readonly point?: OrderPoint | undefined;
}

/** A decoded `Result`. */
export interface Answer {
  /** The table's revision; 0 for a write whose conditions failed. For `clear`, it is instead the number of keys in its first page. */
  readonly revision: number;
  /** Whether the call has more to do, for which it must be sent again. */
  readonly isPartial: boolean;
  readonly found: Found[];
}

/** @returns undefined if a large value must be fetched first */
export function answerOf([revision, isPartial, items]: Result<Sent>): Answer | undefined {
  const found: Found[] = [];
  for (const [key, value, revision, expiresAt, position, orderId] of items) {
    if (value !== null && isLarge(value)) return undefined;
    const point = position === undefined ? undefined : { position, orderId: orderId! };
    found.push({ key, value, revision, expiresAt, point });
  }
  return { revision, isPartial, found };
}

/** @returns 'lost' if a piece of a large value is no longer in the log @throws VarveError for a refusal; as `TableLink.send` */
export async function fetchAnswer(link: TableLink, result: Result<Sent> | Refusal): Promise<Answer | 'lost'> {
  if ('code' in result) throw new VarveError(result.code, result.message);
  const answer = answerOf(result);
  if (answer !== undefined) return answer;
  const [revision, isPartial, items] = result;
  const whole: Item[] = [];
  for (const [key, sent, ...rest] of items) {
    const value = sent !== null && isLarge(sent) ? await fetchValue(link, sent) : sent;
    if (value === 'lost') return value;
    whole.push([key, value, ...rest]);
  }
  return answerOf([revision, isPartial, whole])!;
}

async function fetchValue(link: TableLink, { pieces }: LargeValue): Promise<Buffer | 'lost'> {
  const value = Buffer.allocUnsafe(pieces.reduce((sum, [, , length]) => sum + length, 0));
  let filled = 0;
  for (const piece of pieces) {
    const reply = await link.send(['fetch', piece]);
    if (reply === 'lost') return reply;
    if ('code' in reply) throw new VarveError(reply.code, reply.message);
    filled += reply.copy(value, filled);
  }
  return value;
}
