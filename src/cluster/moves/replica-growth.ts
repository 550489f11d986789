/**
 * Asks the mover for more voters in the partitions that this node leads, until they have their target replication factor: 3 for the
 * internal logs and for a partition that began with one voter for lack of nodes, or else the setting `targetReplicas`. It also brings the
 * internal logs of a larger cluster to five voters (internal-voters.ts).
 *
 * An operator's move takes precedence. One that reduces the voters below the target suspends the growth of its topic, in the
 * controller's state, until a new node joins or the target is set again: a cluster could not shrink otherwise.
 */
import { NO_CLIENT } from '../../concurrency/change-origin.js';
import { DEFAULT_REPLICAS, isSingleByDefault } from '../../controller/records.js';
import type { NamedPlace } from '../../controller/moves.js';
import { addReplicas, type Candidate, reachableReplicas } from '../../controller/placement.js';
import { includes } from '../../raft/membership.js';
import type { Member, NodeId } from '../../raft/types.js';
import { CONTROLLER_TOPIC, isInternalTopic } from '../../conventions/topic-name.js';
import { inTurn } from '../replica/preferred-leaders.js';
import type { Replica } from '../replica/replica.js';
import { candidatesOf, countMissingLinks } from './candidates.js';
import { hasSpareVoters, lacksVoters, votersToGrowTo, votersToKeep } from './internal-voters.js';
import { growsByDefault, judge, targetOf } from './move-rules.js';
import type { Mover } from './mover.js';
import { describeObstacle, nodeOf, unsafe } from './obstacle.js';
import { catchUp, type MoveParts, Rounds } from './parts.js';

/** The delay before a growth step, so that one step handles the changes of many partitions. */
const STEP_MS = 20;
const RETRY_MS = 1000;
/** The wait after too few nodes had room for a partition's new replicas, or would have spread it well enough. */
const CRAMPED_MS = 30_000;

/** How many voters a partition should have, given the cluster's current size. */
export interface Expectation {
  readonly replicas: number;
  /** The cluster adds voters by itself, once enough nodes are connected. */
  readonly isAutomatic: boolean;
}

export class ReplicaGrowth {
  readonly #parts: MoveParts;
  readonly #mover: Mover;
  readonly rounds: Rounds;
  /** When to look again for nodes with room. */
  readonly #crampedUntil = new WeakMap<Replica, number>();
  /** Replicas that this node leads, and that may have too few voters. */
  readonly #candidates = new Set<Replica>();

  constructor(mover: Mover) {
    this.#parts = mover.parts;
    this.#mover = mover;
    this.rounds = new Rounds(mover.parts, () => this.#round());
  }

  /** Rechecks partitions whose topic, leader or voters have changed. Default: all, after a change of nodes. */
  look(replicas: readonly Replica[] = this.#parts.partitions.replicas): void {
    for (const replica of replicas) {
      if (replica.isLeader && targetOf(this.#parts.controller.state, replica.log) > 1) this.#candidates.add(replica);
      else this.#candidates.delete(replica);
    }
    if (this.#candidates.size > 0) this.rounds.after(STEP_MS);
  }

  /**
   * How many voters a partition should have. Without a target that is one, or two if the partition would grow by default at a higher
   * feature level.
   * @param nodes the number of nodes that can hold a replica. Default: all nodes of the cluster
   */
  expectationOf(log: NamedPlace, nodes = this.#parts.links.size + 1): Expectation {
    const { state } = this.#parts.controller;
    const move = state.moves.requestOf(log);
    if (move?.reason === 'recovery') return { replicas: move.to.length, isAutomatic: true };
    const target = targetOf(state, log);
    if (target > 0) return { replicas: reachableReplicas(target, nodes), isAutomatic: true };
    const isByDefault = isSingleByDefault(state.topicOf(log.topicId), log.partition);
    return { replicas: isByDefault && nodes >= DEFAULT_REPLICAS ? 2 : 1, isAutomatic: false };
  }

  async #round(): Promise<void> {
    const { controller, internal, areLinked } = this.#parts;
    for (const replica of internal) await this.#bringToFive(replica);
    for (const replica of this.#candidates)
      if (!replica.isLeader || this.#lackOf(replica, this.#available(replica)) <= 0) this.#candidates.delete(replica);
    if (this.#candidates.size === 0) return;
    this.rounds.after(RETRY_MS);
    const due = [...this.#candidates].filter((replica) => this.#mayGrow(replica));
    if (due.length === 0) return;
    // Catch up first: the previous leader may just have suspended growth.
    const load = await controller.query((state) => state.replicaCounts());
    for (const id of this.#mover.moves.flatMap(({ receivers }) => receivers)) load.set(id, (load.get(id) ?? 0) + 1);
    // Moves get their turns in this order, and growth by default is slow.
    const rank = ({ log }: Replica): number =>
      isInternalTopic(log.topic) ? 0 : growsByDefault(controller.state, log) ? 2 : 1;
    const candidateOf = candidatesOf(controller.state, areLinked, load, countMissingLinks(controller.state, areLinked));
    for (const replica of due.sort((a, b) => rank(a) - rank(b))) await this.#grow(replica, load, candidateOf);
  }

  /** Neither change is urgent, and fewer voters outlast fewer faults, so this waits until no voter has one. */
  async #bringToFive(replica: Replica): Promise<void> {
    if (this.#changeOf(replica) === undefined) return;
    // No event announces a link between two other nodes.
    this.rounds.after(RETRY_MS);
    const { isSound } = this.#mover.factsOf(replica);
    const choose = (): Member[] | undefined => {
      const isDue = this.#mayGrow(replica) && replica.membership.configuration.voters.every(isSound);
      return isDue ? this.#fiveVotersOf(replica) : undefined;
    };
    if (choose() === undefined || !(await catchUp(this.#parts))) return;
    const five = choose();
    if (five !== undefined) await this.#mover.want(replica, five, this.#changeOf(replica)!, 0, NO_CLIENT);
  }

  /** Voters are added beyond three only while self-healing is on. */
  #changeOf(replica: Replica): 'spare-voters' | 'growth' | undefined {
    const { controller, options } = this.#parts;
    const { state } = controller;
    if (!replica.isLeader) return undefined;
    if (hasSpareVoters(controller, replica)) return 'spare-voters';
    const isHealingOn = Boolean(options.healAfterMs) && !state.moves.isHealingPaused;
    return isHealingOn && lacksVoters(controller, replica) ? 'growth' : undefined;
  }

  #fiveVotersOf(replica: Replica): Member[] | undefined {
    const { controller, areLinked, location } = this.#parts;
    const { voters } = replica.membership.configuration;
    switch (this.#changeOf(replica)) {
      case 'spare-voters':
        return votersToKeep(controller.state, voters, areLinked, location !== undefined);
      case 'growth': {
        const able = this.#available(replica).filter(({ id }) => replica.host.canServe(id));
        return votersToGrowTo(controller.state, voters, areLinked, able);
      }
      case undefined:
        return undefined;
    }
  }

  #mayGrow(replica: Replica): boolean {
    if ((this.#crampedUntil.get(replica) ?? 0) > this.#parts.environment.monotonic()) return false;
    return this.rounds.isOn && replica.mayRead && judge(this.#mover.factsOf(replica)) === undefined;
  }

  /** How many of these nodes a partition should gain as voters. */
  #lackOf({ log, membership }: Replica, others: readonly Member[]): number {
    const { length } = membership.configuration.voters;
    const { replicas, isAutomatic } = this.expectationOf(log, length + others.length);
    return isAutomatic ? replicas - length : 0;
  }

  /** The other nodes that can take a new replica: connected and registered. */
  #available({ membership }: Replica): Member[] {
    const { controller, links } = this.#parts;
    return controller.state.nodes.filter(({ id, directory }) => {
      if (membership.configuration.voters.some((voter) => voter.id === id)) return false;
      return links.get(id)?.connectedDirectory === directory;
    });
  }

  async #grow(replica: Replica, load: Map<NodeId, number>, candidateOf: (id: NodeId) => Candidate): Promise<void> {
    const { environment, event } = this.#parts;
    const { log, name, membership } = replica;
    const { voters } = membership.configuration;
    const leavesAmple = growsByDefault(this.#parts.controller.state, log);
    let lack = '';
    // Choose again without the nodes that lack room or fail the check, for as long as the others can still add voters.
    for (let others = this.#available(replica); this.#lackOf(replica, others) > 0; ) {
      const added = this.#choose(replica, others, voters.length + this.#lackOf(replica, others), candidateOf);
      const objection = this.#mover.factsOf(replica).objectionTo([...voters, ...added]);
      if (objection !== undefined) {
        const obstacle = unsafe(
          objection,
          added.map(({ id }) => id),
        );
        lack = `${describeObstacle(obstacle)}: choose the replicas with "varve partition move"`;
        // The choice is already the best spread, unless it has kept a learner of an earlier step.
        const isLearner = membership.configuration.learners.some(({ id }) => id === nodeOf(obstacle));
        if (objection.kind !== 'link' && !isLearner) break;
        others = others.filter(({ id }) => id !== nodeOf(obstacle));
        continue;
      }
      const lacks = await Promise.all(added.map(({ id }) => this.#mover.room.lackOn([id], log, leavesAmple)));
      if (!this.#mayGrow(replica) || replica.membership.offset !== membership.offset) return;
      lack = lacks.find((text) => text !== '') ?? '';
      others = others.filter(({ id }) => !added.some((member, i) => member.id === id && lacks[i] !== ''));
      if (lack !== '') continue;
      for (const { id } of added) load.set(id, (load.get(id) ?? 0) + 1);
      // The first voter is the preferred leader. When growing from one voter, rotate the order, or that node would lead every partition.
      // The controller stays where it is: that node has admitted all others, and a new one may not reach those that come after it.
      const all = [...voters, ...added];
      const keepsLeader = voters.length > 1 || log.topic === CONTROLLER_TOPIC;
      await this.#mover.want(
        replica,
        keepsLeader ? all : inTurn(all, log.topicId, log.partition),
        'growth',
        0,
        NO_CLIENT,
      );
      return;
    }
    if (lack === '') return;
    this.#crampedUntil.set(replica, environment.monotonic() + CRAMPED_MS);
    event('warn', 'growth-delayed', { partition: name, message: `${lack}, or add a node` });
  }

  /** Chooses the members that bring a partition to `count` voters. */
  #choose(
    replica: Replica,
    others: readonly Member[],
    count: number,
    candidateOf: (id: NodeId) => Candidate,
  ): Member[] {
    const { voters, learners } = replica.membership.configuration;
    const candidate = ({ id }: Member): Candidate => candidateOf(id);
    // Keep the learners that an earlier step chose. If there are more than needed (as in the controller's log), choose among them.
    const learning = others.filter((member) => includes(learners, member));
    const chosen = learning.length <= count - voters.length ? [...voters, ...learning] : voters;
    const from = chosen === voters ? learning : others.filter((member) => !learning.includes(member));
    const ids = addReplicas(chosen.map(candidate), from.map(candidate), count, replica.log.partition).map(
      ({ id }) => id,
    );
    return others.filter(({ id }) => ids.includes(id)).map(({ id, directory }) => ({ id, directory }));
  }
}
