/**
 * Deduplicates administrative changes by their `ChangeId` (concurrency/change-origin.ts). The table of callers is part of a state machine's
 * replicated state, beside the sessions. It decides what happens to each attempt at a change that reaches the log:
 *
 *   the change                                                     the attempt
 *   was applied before                                             gets the first answer again
 *   was given up before its caller began one that is applied here  is refused
 *   began no later than a change of a caller that was evicted      is refused, since either case above may apply
 *   began over half a day before this attempt was submitted        is refused likewise, since callers are forgotten after a day
 *   is any other                                                   is applied
 *
 * A session (session-table.ts) cannot do this job. It belongs to one state machine and allows no gap in its sequence numbers. But a client
 * does not know which state machine its change will reach, and continues after a change that never arrived.
 */
import type { ChangeId } from '../concurrency/change-origin.js';
import { type ErrorCode, invariant, VarveError } from '../errors/errors.js';
import { pack, unpack } from './values.js';

/**
 * Above this size, which holds some 12,000 runs of the CLI, the table forgets its oldest callers. All replicas must forget the same ones,
 * so the value is part of the log's format.
 */
const MAX_BYTES = 2 * 1024 * 1024;
/** How long a caller is remembered after its last change was applied. This and the next two are part of the log's format too. */
const MAX_AGE_MS = 86_400_000;
/** The oldest change that is applied. The rest of the day is left for its attempt to get from the submitting node to the log. */
const MAX_CHANGE_AGE_MS = MAX_AGE_MS / 2;
/** How far a `since` may be ahead of another node's time before one of the two counts as wrong. */
const MAX_SKEW_MS = 60_000;
const CALLER_BYTES = 128;
const OUTCOME_BYTES = 32;
/** The size that is counted for any refusal. Replicas of two releases may word one differently, and must still forget the same callers. */
const REFUSAL_BYTES = 256;

/** The answer to a change record. It is plain data, unlike the errors that some machines answer with. */
export type ChangeOutcome =
  | readonly ['applied', answer: unknown]
  | readonly ['refused', code: ErrorCode, message: string];

const OUTDATED: ChangeOutcome = [
  'refused',
  'CHANGE_FAILED',
  'the change was dropped, since its caller has made a later one',
];
const FORGOTTEN: ChangeOutcome = [
  'refused',
  'OUTCOME_UNKNOWN',
  'the change is older than those that the cluster remembers, and may have been applied: check that, and repeat it',
];

/** The bytes with which every encoded refusal begins. The slice cuts off the two empty strings, which are encoded as one byte each. */
const REFUSAL_PREFIX = pack(['refused', '', '']).toString('latin1').slice(0, -2);

/** When one or more callers were last active. */
interface Activity {
  /** The latest `since` of their changes. */
  readonly since: number;
  /** The log's time at their last change. */
  readonly appliedAt: number;
}

const NO_ACTIVITY: Activity = { since: -1, appliedAt: -1 };

interface Caller extends Activity {
  /** The caller no longer waits for the changes below this sequence number. */
  firstAwaited: number;
  /** The encoded outcomes by sequence number, as Latin-1 text, which keeps no buffer alive. Empty for a change that was given up. */
  readonly outcomes: Map<number, string>;
}

/**
 * The two times of an attempt. They are never compared with each other: after a wrong clock, the log's time may stay ahead of the cluster's
 * for good (leader-clock.ts).
 */
export interface AttemptTimes {
  /** The cluster's time when a node submitted the attempt. With `since`, it gives the change's age. */
  readonly submittedAt: number;
  /** The time of its log entry. */
  readonly logTime: number;
}

type CallerRow = readonly [
  name: string,
  since: number,
  firstAwaited: number,
  outcomes: [number, string][],
  appliedAt: number,
];

export type CallerSnapshot = readonly [evictedSince: number, callers: readonly CallerRow[], evictedAppliedAt: number];

export class CallerTable {
  readonly #callers = new Map<string, Caller>();
  /** Stands for the callers that were forgotten for lack of room, and expires as the last of them would have. */
  #evicted: Activity;
  #bytes = 0;

  constructor([evictedSince, callers, evictedAppliedAt]: CallerSnapshot = [-1, [], -1]) {
    this.#evicted = { since: evictedSince, appliedAt: evictedAppliedAt };
    for (const [name, since, firstAwaited, outcomes, appliedAt] of callers)
      this.#add(name, { since, appliedAt, firstAwaited, outcomes: new Map(outcomes) });
  }

  /** Returns undefined until a change has been applied, so that a machine that gets no such changes keeps its snapshot format. */
  snapshot(): CallerSnapshot | undefined {
    if (this.#callers.size === 0 && this.#evicted.since < 0) return undefined;
    const callers = Array.from(this.#callers, ([name, { since, appliedAt, firstAwaited, outcomes }]) => {
      return [name, since, firstAwaited, [...outcomes], appliedAt] satisfies CallerRow;
    });
    return [this.#evicted.since, callers, this.#evicted.appliedAt];
  }

  /** @param apply applies the command, and returns the machine's answer */
  once(
    [name, since, sequence, firstAwaited, failed]: ChangeId,
    times: AttemptTimes,
    apply: () => unknown,
  ): ChangeOutcome {
    const known = this.#callers.get(name);
    const earlier = known?.outcomes.get(sequence);
    if (earlier === '' || sequence < (known?.firstAwaited ?? 0)) return OUTDATED;
    if (earlier !== undefined) return unpack(Buffer.from(earlier, 'latin1')) as ChangeOutcome;
    const evicted = hasExpired(this.#evicted, times) ? NO_ACTIVITY : this.#evicted;
    if (since <= evicted.since || times.submittedAt - since > MAX_CHANGE_AGE_MS) return FORGOTTEN;

    // Only an applied change forgets anything, since a refused attempt may carry a wrong clock.
    this.#evicted = evicted;
    const answer = apply();
    const outcome: ChangeOutcome =
      answer instanceof VarveError ? ['refused', answer.code, answer.message] : ['applied', answer];
    const outcomes = new Map(known?.outcomes);
    for (const each of failed) outcomes.set(each, '');
    outcomes.set(sequence, pack(outcome, 'answer').toString('latin1'));
    const caller: Caller = {
      since: Math.max(since, known?.since ?? since),
      appliedAt: times.logTime,
      firstAwaited: Math.max(firstAwaited, known?.firstAwaited ?? 0),
      outcomes,
    };
    for (const each of outcomes.keys()) if (each < caller.firstAwaited) outcomes.delete(each);
    this.#remove(name);
    this.#add(name, caller);
    for (const [other, each] of this.#callers) if (hasExpired(each, times)) this.#remove(other);
    while (this.#bytes > MAX_BYTES) this.#forgetOldest();
    return outcome;
  }

  /**
   * Forgets the caller with the earliest `since`. Going by arrival could forget one whose time is in the future, and every new caller with
   * an earlier time would then be refused.
   */
  #forgetOldest(): void {
    let oldest: [string, Caller] | undefined;
    for (const row of this.#callers) if (oldest === undefined || row[1].since < oldest[1].since) oldest = row;
    invariant(oldest !== undefined, 'an empty table of callers takes no bytes');
    const [name, { since, appliedAt }] = oldest;
    this.#evicted = {
      since: Math.max(this.#evicted.since, since),
      appliedAt: Math.max(this.#evicted.appliedAt, appliedAt),
    };
    this.#remove(name);
  }

  #add(name: string, caller: Caller): void {
    this.#callers.set(name, caller);
    this.#bytes += bytesOf(caller);
  }

  #remove(name: string): void {
    const caller = this.#callers.get(name);
    if (caller === undefined) return;
    this.#callers.delete(name);
    this.#bytes -= bytesOf(caller);
  }
}

/** @returns the machine's answer @throws VarveError the refusal of the machine, or of the table */
export function answerOf(outcome: ChangeOutcome): unknown {
  if (outcome[0] === 'applied') return outcome[1];
  throw new VarveError(outcome[1], outcome[2]);
}

/**
 * Both times must show that a day has passed, since either can jump: the log's with one entry under a wrong clock, and the attempt's with the
 * submitting node's clock. A `since` that is still in the future came from a wrong clock, and would otherwise stay until then.
 */
function hasExpired({ since, appliedAt }: Activity, { submittedAt, logTime }: AttemptTimes): boolean {
  const age = submittedAt - since;
  return logTime - appliedAt > MAX_AGE_MS && (age > MAX_AGE_MS || age < -MAX_SKEW_MS);
}

function bytesOf({ outcomes }: Caller): number {
  let bytes = CALLER_BYTES;
  for (const outcome of outcomes.values())
    bytes += OUTCOME_BYTES + (outcome.startsWith(REFUSAL_PREFIX) ? REFUSAL_BYTES : outcome.length);
  return bytes;
}
