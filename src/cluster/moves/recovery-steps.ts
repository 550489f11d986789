/**
 * Decides what one replica does next in the recovery of its partition. Pure: recoverer.ts gathers the facts, and takes the step.
 * docs/internals/recovery.md says why this is safe.
 *
 *   planning ──> fenced ──> copying ──> copied ──> confirmed ──> an ordinary election
 *      ^            │          │           │
 *      └────────────┴──────────┴───────────┘  a participant has failed or returned
 *
 * Nothing is committed before `confirmed`. Up to then, every change of plan is a new attempt with a higher epoch, by the same survivor or
 * another. An attempt ends with its process and its term, so not even an older copy of a disk can use an epoch twice.
 */
import { type Attempt, type Fence, termOfAttempt } from '../../controller/fences.js';
import { invariant } from '../../errors/errors.js';
import { upToDate } from '../../raft/election.js';
import { includes, sameMember } from '../../raft/membership.js';
import type { LogEnd, Member, NodeId, Role } from '../../raft/types.js';
import { commitsAsSafely, type Takeover } from '../replica/takeover.js';
import type { Obstacle } from './obstacle.js';

export interface RecoveryFacts {
  readonly self: Member;
  readonly fence: Fence;
  /** The epoch of the last attempt that the controller has granted to this process; 0 if none. */
  readonly grantedEpoch: number;
  /** Whether an operator has chosen to continue on this one copy. */
  readonly mayContinueAlone: boolean;

  readonly role: Role;
  readonly term: number;
  /** The epoch of the log's last configuration, if that is provisional. */
  readonly provisionalEpoch: number | undefined;
  /** @see historyOf */
  readonly history: LogEnd;
  /** @see holdsEverything */
  readonly holdsEverything: boolean;
  readonly isCorrupted: boolean;
  /** Whether the survivor has lost its disk, or has had its time without this replica hearing a leader. */
  readonly isSurvivorOverdue: boolean;
  readonly isSurvivorConnected: boolean;

  /** The receivers that a new attempt would choose. With the survivor, they pass the check of controller/replica-set.ts. */
  readonly choice: readonly Member[];
  /** Why that check has refused a further receiver. */
  readonly refused?: Obstacle | undefined;
  /** The receivers that durably hold the whole log, and do not abstain. */
  readonly copied: readonly Member[];
  /** Why nodes are passed over at present. */
  readonly unable: ReadonlyMap<NodeId, Obstacle>;
}

export type RecoveryStep =
  /** The recovery is over for this replica, or it is another one's turn. */
  | { readonly state: 'over' | 'following' }
  /** Ask the controller for a new attempt. */
  | { readonly state: 'planning' }
  /** Append the provisional configuration, or the final one. */
  | { readonly state: 'fenced' | 'confirmed'; readonly takeover: Takeover }
  | { readonly state: 'copying' }
  /** Ask the controller to confirm these voters. */
  | { readonly state: 'copied'; readonly voters: readonly Member[] }
  /** Stop leading an attempt that another has replaced. */
  | { readonly state: 'overtaken' }
  | { readonly state: 'blocked'; readonly obstacle: Obstacle };

export function nextRecoveryStep(facts: RecoveryFacts): RecoveryStep {
  const { fence, provisionalEpoch, role } = facts;
  const { attempt } = fence;
  if (attempt?.epoch === facts.grantedEpoch) return stepOfSurvivor(facts, attempt);
  if (attempt === undefined && provisionalEpoch !== undefined && termOfAttempt(provisionalEpoch) === fence.epoch)
    return stepOfConfirmed(facts);
  if (provisionalEpoch !== undefined && role === 'leader') return { state: 'overtaken' };
  if (attempt !== undefined) return stepWithoutGrant(facts, attempt);
  // A log that holds everything although it ends before the fence: its direct takeover was announced, and never happened.
  const isStranded = facts.holdsEverything && facts.history.lastEpoch < fence.epoch;
  return { state: isStranded ? 'planning' : 'over' };
}

/** Whether an attempt from this log loses no more than the stored one. */
export function mayReplace(attempt: Attempt, facts: Pick<RecoveryFacts, 'history' | 'holdsEverything'>): boolean {
  return attempt.kept === undefined ? facts.holdsEverything : upToDate(facts.history, attempt.kept);
}

function stepOfSurvivor(facts: RecoveryFacts, attempt: Attempt): RecoveryStep {
  const { self, term, role, choice, copied, unable } = facts;
  const { epoch, receivers } = attempt;
  invariant(sameMember(attempt.survivor, self), 'an attempt is granted to its survivor');
  if (facts.provisionalEpoch !== epoch) {
    // Messages were still handled while the controller decided, so the log and the term may have changed.
    if (term > epoch || !mayReplace(attempt, facts) || keepsMore(facts, attempt))
      return stepWithoutGrant(facts, attempt);
    const configuration = { voters: [self], outgoing: [], learners: receivers, isProvisional: true } as const;
    return { state: 'fenced', takeover: { configuration, epoch, term: epoch } };
  }
  if (role !== 'leader') {
    const isTermOver = term > epoch && role === 'follower';
    return isTermOver ? stepWithoutGrant(facts, attempt) : { state: 'copying' };
  }
  invariant(term === termOfAttempt(epoch), 'a survivor leads one term in each attempt');

  const hasEnough = commitsAsSafely(1 + choice.length, attempt.replicas);
  if (hasEnough && choice.every((member) => includes(copied, member)))
    return { state: 'copied', voters: [self, ...choice] };
  if (facts.mayContinueAlone) return { state: 'copied', voters: [self] };
  if (facts.isCorrupted) return { state: 'blocked', obstacle: { kind: 'corrupted', node: self.id } };
  // A receiver that is merely away stays one until there is a better, but one without room must get no more.
  const hasBetter = choice.some((member) => !includes(receivers, member));
  const isFillingDisk = receivers.some(({ id }) => unable.get(id)?.kind === 'no-room');
  if ((hasBetter || isFillingDisk) && mayReplace(attempt, facts)) return { state: 'planning' };
  if (hasEnough) return { state: 'copying' };
  const [obstacle = facts.refused ?? ({ kind: 'too-few-nodes' } as const)] = unable.values();
  return { state: 'blocked', obstacle };
}

/** The stored attempt is another node's, or has ended here. */
function stepWithoutGrant(facts: RecoveryFacts, attempt: Attempt): RecoveryStep {
  const wasSurvivor = sameMember(attempt.survivor, facts.self);
  // A longer log that is corrupted might never be copied, and would then have displaced one that can.
  const isBetter = keepsMore(facts, attempt) && !facts.isCorrupted;
  const isOrphaned = facts.isSurvivorOverdue && !(facts.isCorrupted && facts.isSurvivorConnected);
  if (mayReplace(attempt, facts)) return { state: wasSurvivor || isOrphaned || isBetter ? 'planning' : 'following' };
  if (!facts.isSurvivorOverdue || facts.isSurvivorConnected) return { state: 'following' };
  return { state: 'blocked', obstacle: { kind: 'no-source', node: attempt.survivor.id } };
}

/** Whether this log has records whose loss the attempt accepts. */
function keepsMore({ history }: RecoveryFacts, { kept }: Attempt): boolean {
  return kept !== undefined && !upToDate(kept, history);
}

/**
 * Every confirmed voter may append the final configuration, so that the survivor is not needed any more. Each has an epoch of its own
 * for that, and elections begin above all of them. To Raft, these are uncommitted batches of earlier leaders.
 */
function stepOfConfirmed({ self, fence, isSurvivorOverdue }: RecoveryFacts): RecoveryStep {
  invariant(fence.confirmed !== undefined, "only a confirmation makes an attempt's term the fence");
  const { voters } = fence.confirmed;
  const rank = voters.findIndex((voter) => sameMember(voter, self));
  if (rank < 0) return { state: 'over' };
  if (rank > 0 && !isSurvivorOverdue) return { state: 'following' };
  const takeover = {
    configuration: { voters, outgoing: [], learners: [] },
    epoch: fence.epoch + 1 + rank,
    term: fence.epoch + voters.length,
    lostFrom: fence.losses?.find(({ epoch }) => termOfAttempt(epoch) === fence.epoch)?.kept.end,
  };
  return { state: 'confirmed', takeover };
}
