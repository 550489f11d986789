/**
 * Decides the next step of the move that a partition's leader attends to. Pure: mover.ts gathers the facts, and takes the step.
 *
 *   queued ──> checking ──> copying ──> switching ──> done
 *                 ^  │         │
 *                 │  v         v
 *                 └─── blocked ──> failed, if an automatic move stays blocked
 *                         └──────> replanning, if a recovery's move does and another node is free
 *
 * The voters that an automatic move wants are checked before every step, up to the switch, since links can fail during a long copy.
 */
import { isByOperator, isManual, type Move } from '../../controller/moves.js';
import { invariant } from '../../errors/errors.js';
import { includes, isJoint } from '../../raft/membership.js';
import type { Member, Membership, NodeId } from '../../raft/types.js';
import { awaitedOf, type MoveFacts, type Verdict } from './move-rules.js';
import { describeObstacle, nodeOf, type Obstacle, unsafe } from './obstacle.js';

/** The interval at which a copy's room and rate are checked. A new rate discards the throttle's credit, which covers a second. */
const CHECK_MS = 1000;
/** The wait after a step has failed, or a disk lacked room. */
const RETRY_MS = 5000;
/** An obstacle counts as lasting after this many failed steps, or election timeouts without a receiver. */
const FAILURES_MAX = 3;
const ABSENT_ELECTIONS = 30;

/** What a leader remembers of the move that it attends to. The times are monotonic. */
export interface MoveProgress {
  /** When the members that the move needs were last all connected, to the leader and well enough to each other. */
  connectedAt: number;
  /** The last passed check of room and rate, and the log's end at that time. */
  checked: { readonly at: number; readonly end: number } | undefined;
  /** The last check or membership change that has failed. */
  setback: { readonly at: number; readonly obstacle: Obstacle } | undefined;
  failures: number;
  /** Why the move is being given up. That is final, although it takes several steps. */
  failure: string | undefined;
}

export interface MoveSituation {
  readonly facts: MoveFacts;
  readonly verdict: Verdict;
  readonly progress: Readonly<MoveProgress>;
  readonly membership: Membership;
  readonly leader: NodeId;
  /** Whether the move is among those that may copy now. */
  readonly hasTurn: boolean;
  /** Whether the wanted members are the committed voters, and no partial copy is left. */
  readonly isComplete: boolean;
  readonly now: number;
  readonly electionMs: number;
}

export type MoveStep =
  /** Nothing is to be done until other moves end, or until a membership change is committed. */
  | { readonly state: 'queued' | 'switching' }
  | { readonly state: 'checking' | 'copying'; readonly wanted: readonly Member[] }
  | { readonly state: 'blocked'; readonly obstacle: Obstacle }
  | { readonly state: 'replanning'; readonly obstacle: Obstacle; readonly receiver: NodeId }
  /** The stored obstacle has ended. Once it is cleared, the move queues for its turn. */
  | { readonly state: 'unblocked' }
  | { readonly state: 'failed'; readonly failure: string }
  | { readonly state: 'done' };

export function nextMoveStep(situation: MoveSituation): MoveStep {
  const { facts, verdict, progress, membership, now } = situation;
  const { move } = verdict;
  if (!membership.committed || isJoint(membership.configuration)) return { state: 'switching' };
  if ('failure' in verdict) return { state: 'failed', failure: verdict.failure };
  if (situation.isComplete) return { state: 'done' };
  if (progress.failure !== undefined) return { state: 'failed', failure: progress.failure };

  const wanted = reachableOf(move, verdict.wanted, facts);
  invariant(wanted.length > 0, 'a move leaves its partition a voter');
  const absent = awaitedOf(wanted, facts);
  const hasWaitedLong = now - progress.connectedAt > ABSENT_ELECTIONS * situation.electionMs;
  if (absent !== undefined)
    return blockedBy({ kind: 'absent', node: absent.id, leader: situation.leader }, hasWaitedLong, move);
  const receivers = wanted.filter(({ id }) => !facts.voters.some((voter) => voter.id === id)).map(({ id }) => id);
  const changesNodes = receivers.length > 0 || wanted.length !== facts.voters.length;
  const objection = changesNodes && !isByOperator(move) ? facts.objectionTo(wanted) : undefined;
  if (objection !== undefined) {
    // A link may come back, but racks and disks stay as they are.
    const isLasting = objection.kind !== 'link' || hasWaitedLong;
    return blockedBy(unsafe(objection, receivers), isLasting, move);
  }
  const { setback, checked } = progress;
  if (setback !== undefined && now - setback.at < RETRY_MS)
    return blockedBy(setback.obstacle, setback.obstacle.kind === 'no-room' || progress.failures >= FAILURES_MAX, move);

  // A copy that has begun keeps its turn, and a move that copies nothing needs none.
  const { voters, learners } = membership.configuration;
  const needsTurn = wanted.some((member) => !includes(voters, member) && !includes(learners, member));
  // Only a whole move is ever given a turn, so the reachable part of one does not wait for that.
  const isPart = wanted.length < verdict.wanted.length;
  if (needsTurn && !situation.hasTurn && !isPart && !move.obstacle) return { state: 'queued' };
  if (checked === undefined || now - checked.at >= CHECK_MS) return { state: 'checking', wanted };
  return move.obstacle ? { state: 'unblocked' } : { state: 'copying', wanted };
}

/** A recovered partition takes every copy that it can get now, and waits for the absent receivers afterwards. */
function reachableOf(move: Move, wanted: readonly Member[], { voters, isConnected }: MoveFacts): readonly Member[] {
  if (move.reason !== 'recovery') return wanted;
  const reachable = wanted.filter((member) => includes(voters, member) || isConnected(member));
  return reachable.length > voters.length ? reachable : wanted;
}

function blockedBy(obstacle: Obstacle, isLasting: boolean, move: Move): MoveStep {
  if (!isLasting) return { state: 'blocked', obstacle };
  if (!isManual(move)) return { state: 'failed', failure: describeObstacle(obstacle) };
  const receiver = nodeOf(obstacle);
  if (move.reason === 'recovery' && receiver !== undefined) return { state: 'replanning', obstacle, receiver };
  return { state: 'blocked', obstacle };
}
