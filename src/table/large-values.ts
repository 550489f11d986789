/** Fetches the values that are too large for a reply, which names their pieces instead. */
import { VarveError } from '../errors.js';
import { type Item, isLarge, type LargeValue, type Refusal, type Result, type Sent } from './machine/table-calls.js';
import type { TableLink } from './table-link.js';

export function hasLargeValues(result: Result<Sent> | Refusal): boolean {
  return !('code' in result) && result[2].some((item) => item[1] !== null && isLarge(item[1]));
}

/** @returns 'lost' if a piece is no longer in the log @throws VarveError for a refusal; as `TableLink.send` */
export async function withLargeValues(link: TableLink, result: Result<Sent> | Refusal): Promise<Result | 'lost'> {
  if ('code' in result) throw new VarveError(result.code, result.message);
  if (!hasLargeValues(result)) return result as Result;
  const items: Item[] = [];
  for (const [key, sent, revision, expiresAt] of result[2]) {
    const value = sent !== null && isLarge(sent) ? await fetchValue(link, sent) : sent;
    if (value === 'lost') return value;
    items.push([key, value, revision, expiresAt]);
  }
  return [result[0], result[1], items];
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
