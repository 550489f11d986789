/** A table's rules of replay (conventions/replay-rules.ts), by the version from which each holds. */
import { replayRules } from '../conventions/replay-rules.js';

/** The feature level that each version needs, from version 1 on. */
export const VERSION_LEVELS: readonly number[] = [8, 9, 11, 12, 13];

const RULES = {
  /** A `clear` deletes its whole range in one revision, instead of one page. */
  'atomic-clears': 2,
  /** An append to a set that has an order writes links (order-keys.ts). */
  'appends-linked': 4,
  /** The row of each record that such an append writes keeps its position, and results give it. */
  'records-positioned': 5,
};

export const { replayLevel, follows } = replayRules(RULES);
