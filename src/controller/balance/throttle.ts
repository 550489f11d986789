/** Which moves copy now, and how fast. Pure: every leader computes this from the controller's table, so they need not coordinate. */
import { isHealing, isRepair, type Move, PRIORITIES } from '../moves.js';
import { Tally } from './layout.js';

/** The most moves of one priority that run at a time. */
export const MOVES_MAX = 64;
/** The most large copies of one priority that a node receives at a time, and the most copies under one operator's throttle. */
export const PARALLEL_COPIES = 4;
const PARALLEL_HEALING_COPIES = 2;
/** The lowest rate in bytes per second. One replication message can be this large, so a slower copy would appear stalled. */
export const THROTTLE_MIN = 1024 * 1024;

function isLarge({ bytes = THROTTLE_MIN }: Move): boolean {
  return bytes >= THROTTLE_MIN;
}

/** The first moves that may run together. Each priority has its own limits, so a repair never waits for a turn behind other work. */
export function admit(moves: readonly Move[], canRun: (move: Move) => boolean): Move[] {
  const taken = new Tally<string>();
  return moves.filter((move) => {
    const priority = PRIORITIES[move.reason];
    const perNode = isHealing(move) ? PARALLEL_HEALING_COPIES : PARALLEL_COPIES;
    const limits: [string, number][] = [[`${priority}`, MOVES_MAX]];
    if (isLarge(move)) for (const node of move.receivers) limits.push([`${priority} to ${node}`, perNode]);
    if (move.bytesPerSecond) limits.push([`at ${move.bytesPerSecond}`, PARALLEL_COPIES]);
    if (limits.some(([name, limit]) => taken.of(name) >= limit) || !canRun(move)) return false;
    for (const [name] of limits) taken.add(name, 1);
    return true;
  });
}

export interface RateFacts {
  readonly running: readonly Move[];
  /** Whether a move adds replicas that nobody has asked for. It then shares the rate of self-healing. */
  isDefaultGrowth(move: Move): boolean;
  /** @see NodeOptions.repairBytesPerSecond */
  readonly repairBytesPerSecond: number;
  /** The nodes that share a receiver's repair rate. Default: the receiver alone. */
  sharersOf?(node: number): readonly number[];
  readonly producedPerSecond: number;
  /** Kafka's throttles, Infinity if unset: this copy's share of its leader's rate, and the whole rate of a receiver. */
  readonly leaderRate: number;
  followerRate(node: number): number;
}

/** The rate of a copy in bytes per second; 0 for no limit. */
export function rateOf(move: Move, facts: RateFacts): number {
  // Limits that no person has set for this copy allow twice the producers' rate on top, or a busy partition would never catch up.
  const automatic = (rate: number): number => Math.max(THROTTLE_MIN, rate) + 2 * facts.producedPerSecond;
  const sharesRate = (other: Move): boolean => isHealing(other) || facts.isDefaultGrowth(other);
  const limits = move.bytesPerSecond ? [move.bytesPerSecond] : [];
  for (const node of move.receivers) {
    const incoming = facts.running.filter(({ receivers }) => receivers.includes(node));
    const sharers = facts.sharersOf?.(node) ?? [node];
    const sharing = facts.running.filter(
      (other) => sharesRate(other) && isLarge(other) && other.receivers.some((id) => sharers.includes(id)),
    );
    const repairs = sharing.filter(isRepair);
    if (repairs.length > 0 && !isRepair(move)) limits.push(automatic(0));
    if (sharesRate(move) && facts.repairBytesPerSecond > 0)
      limits.push(automatic(facts.repairBytesPerSecond / (repairs.length || sharing.length || 1)));
    if (move.reason !== 'reassignment') continue;
    limits.push(
      facts.leaderRate,
      facts.followerRate(node) / (incoming.filter(({ reason }) => reason === move.reason).length || 1),
    );
  }
  const rate = Math.min(...limits);
  return rate <= Number.MAX_SAFE_INTEGER ? Math.max(1, Math.floor(rate)) : 0;
}
