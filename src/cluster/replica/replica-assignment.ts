/**
 * Reassigns a partition's replicas on its leader, one step at a time:
 *
 *   add new members as learners ──> let them catch up ──> make the target set the voters, and drop the rest
 *
 * Only the current step is remembered. Each call compares the target with the configuration in effect, so a caller can resume
 * later, or at the next leader.
 */
import { MAX_INTERNAL_VOTERS } from '../../controller/records.js';
import { CONTROLLER_TOPIC, isInternalTopic } from '../../conventions/topic-name.js';
import { VarveError } from '../../errors/errors.js';
import { includes, isJoint, sameMember } from '../../raft/membership.js';
import type { ProposedMembership } from '../../raft/membership-change.js';
import type { Configuration, Member } from '../../raft/types.js';
import type { Replica } from './replica.js';

/** Errors that a retry cannot fix. */
const FINAL: ReadonlySet<string> = new Set(['CHANGE_FAILED', 'INVALID_ARGUMENT']);
/**
 * A failed reassignment step is reported only for this long. Callers poll several times a second, so an older failure belongs to an
 * abandoned move.
 */
const TOLD_WITHIN_MS = 5000;

type Leader = Pick<
  Replica,
  'log' | 'host' | 'membership' | 'mayRead' | 'notLeader' | 'changeMembership' | 'abandonChange'
>;

export class ReplicaAssignment {
  readonly #replica: Leader;
  #isChanging = false;
  #isAbandoned = false;
  /** The last step's failure, kept until it is reported. */
  #failure: { readonly error: VarveError; readonly atMs: number } | undefined;

  constructor(replica: Leader) {
    this.#replica = replica;
  }

  /** Whether the wanted members are the committed voters, and no partial copy is left. */
  has(wanted: readonly Member[]): boolean {
    const { configuration, committed } = this.#replica.membership;
    if (this.#isChanging || !committed || isJoint(configuration)) return false;
    return nextMembership(configuration, wanted, this.#replica.log.topic === CONTROLLER_TOPIC) === undefined;
  }

  /** Gives up a step that still waits for its learners, so that they do not become voters. */
  abandon(): void {
    this.#failure = undefined;
    this.#isAbandoned = true;
    if (this.#isChanging) this.#replica.abandonChange();
  }

  /**
   * Starts the next membership change towards `wanted`, if one is needed.
   * @returns true once the wanted members are the committed voters; until then, call it again
   * @throws VarveError NOT_LEADER; CHANGE_FAILED if a step was aborted; INVALID_ARGUMENT if they cannot be the voters
   */
  advance(wanted: readonly Member[]): boolean {
    const replica = this.#replica;
    if (!replica.mayRead) throw replica.notLeader();
    const failure = this.#failure;
    this.#failure = undefined;
    if (failure !== undefined && replica.host.now() - failure.atMs < TOLD_WITHIN_MS) throw failure.error;
    const { configuration, committed } = replica.membership;
    if (this.#isChanging || !committed || isJoint(configuration)) return false;
    const { topic } = replica.log;
    // The controller has no placement of an internal log, from which its spare voters could learn of their removal.
    const demotes = isInternalTopic(topic) && configuration.voters.length > MAX_INTERNAL_VOTERS;
    const next = nextMembership(configuration, wanted, topic === CONTROLLER_TOPIC, demotes);
    if (next === undefined) return true;
    const change = replica.changeMembership(next);
    this.#isChanging = true;
    this.#isAbandoned = false;
    change.then(
      () => {
        this.#isChanging = false;
      },
      (error: unknown) => {
        this.#isChanging = false;
        if (this.#isAbandoned) return;
        // Other errors mean that the leadership has ended, and the outcome is unknown here.
        if (error instanceof VarveError && FINAL.has(error.code)) this.#failure = { error, atMs: replica.host.now() };
      },
    );
    return false;
  }
}

/**
 * The next membership on the way to the wanted voters; undefined if no change is needed.
 * @param keepsLearners true for the controller's log, which every node follows
 * @param demotes whether leaving voters become learners first, and so store that they no longer vote
 */
export function nextMembership(
  { voters, learners }: Pick<Configuration, 'voters' | 'learners'>,
  wanted: readonly Member[],
  keepsLearners = false,
  demotes = false,
): ProposedMembership | undefined {
  const added = wanted.filter((member) => !includes(voters, member));
  // The new disk of a voter that is not being replaced stays a learner. The controller would add it again at once.
  const kept = keepsLearners ? learners.filter(({ id }) => !added.some((member) => member.id === id)) : [];
  if (wanted.every((member) => includes(voters, member) || includes(learners, member))) {
    // The order of the voters matters, since the first is the preferred leader.
    const areVoters = voters.length === wanted.length && voters.every((voter, i) => sameMember(voter, wanted[i]!));
    const isDone = areVoters && learners.length === kept.length;
    const stays = ({ id }: Member): boolean => [...wanted, ...kept].some((member) => member.id === id);
    const demoted = demotes ? voters.filter((voter) => !stays(voter)) : [];
    return isDone ? undefined : { voters: wanted, learners: [...kept, ...demoted] };
  }
  return { voters, learners: [...kept, ...added] };
}
