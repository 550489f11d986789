/**
 * A shard's rules of replay (conventions/replay-rules.ts), by the version from which each holds.
 *
 * Other rules are selected by a command's shape. The last arguments of `publish`, `settle`, `cancel`, `stage` and `delete` are missing in
 * old logs, so their defaults must stay, and so must `identify`, even where nothing sends these forms any more.
 */
import { type ReplayLevel, replayRules } from '../../conventions/replay-rules.js';

/** The feature level that each version needs, from version 1 on. */
export const VERSION_LEVELS: readonly number[] = [4, 5, 6, 7, 10, 11, 13];

const RULES = {
  /** `move` heeds `needsQueue`. */
  'moves-need-a-queue': 2,
  /** `move` heeds `withinLimits`. */
  'moves-within-limits': 2,
  /** A single active consumer of a higher priority takes over. */
  'single-consumers-ranked': 2,
  /** A queue keeps each producer's runs of sequences, instead of only the highest: see producers.ts. */
  'sequence-runs': 2,
  'refused-sequences-recorded': 2,
  /** A producer that is no longer among the recent ones moves to the archive, instead of being forgotten. */
  'producers-archived': 2,
  /** `get` and a queue's length limit expire or drop a bounded number of messages. */
  'drops-limited': 3,
  /** Timers and ending sessions stop at `WAKE_WORK.max` in each entry. */
  'work-limited-per-entry': 3,
  /** The entries of one millisecond share `WAKE_WORK.perMs` instead. */
  'work-limited-per-ms': 4,
  /** Returning a deleted queue's waiting dead letters counts as work. */
  'leftovers-are-work': 4,
  /** A queue does not expire while it has unsettled deliveries. */
  'deliveries-prevent-expiry': 5,
  'settling-postpones-expiry': 5,
  /** A full queue drops its oldest message, instead of the first of its highest priority. */
  'oldest-dropped': 6,
  /** A worker or a job marks its queue as a job queue (contract/job-queues.ts). Only marked queues have the rules of one. */
  'job-queues': 7,
  /** `settle` heeds `isExcused`. */
  'releases-excused': 7,
  /** A revision also changes the settings in `OPTIONALLY_REVISED`. */
  'limits-revised': 7,
};

export type ShardLevel = ReplayLevel<keyof typeof RULES>;
export const { replayLevel, follows } = replayRules(RULES);
