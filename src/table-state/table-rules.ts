/** A table's rules of replay (conventions/replay-rules.ts), by the version from which each holds. */
import { replayRules } from '../conventions/replay-rules.js';

const RULES = {
  /** A `clear` deletes its whole range in one revision, instead of one page. */
  'atomic-clears': 2,
  /** An append to a set that has an order writes links (order-keys.ts). */
  'appends-linked': 4,
};

export const { replayLevel, follows } = replayRules(RULES);
