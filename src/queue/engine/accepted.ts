/** Turns a shard's refusal into its error. */
import { VarveError } from '../../main.js';
import { DELETED } from '../contract/arguments.js';
import type { Queue } from '../contract/types.js';
import type { ShardErrorCode } from '../shard/shard-commands.js';

const REFUSALS: Readonly<Record<ShardErrorCode, string>> = {
  UNKNOWN_QUEUE: DELETED,
  QUEUE_IN_USE: 'is in use by a consumer',
  QUEUE_NOT_EMPTY: 'is not empty',
};

export function accepted<T>(queue: Queue, answer: T | ShardErrorCode): T {
  if (typeof answer !== 'string') return answer;
  const code = answer as ShardErrorCode;
  throw new VarveError(code, `queue ${JSON.stringify(queue.name)} ${REFUSALS[code]}`);
}
