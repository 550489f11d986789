/**
 * Carries out the moves of the partitions that this node leads, whoever wants them. The target is in the controller's table and the
 * progress in the partition's log, so the next leader continues where this one stopped. move-steps.ts decides each step.
 *
 * A request that the controller cannot store, for lack of a quorum, is kept in this leader's memory instead.
 */
import { NO_CLIENT, type Origin, requireAwaited } from '../../concurrency/change-origin.js';
import { admit, rateOf } from '../../controller/balance/throttle.js';
import { MAX_INTERNAL_VOTERS } from '../../controller/records.js';
import { endOf, isHealing, isManual, type Move, type MoveCommand, Moves, type Place } from '../../controller/moves.js';
import { nodesOnDisk } from '../../controller/colocation.js';
import { checkReplicaSet, type Objection } from '../../controller/replica-set.js';
import { DISK_RATES } from '../node-options.js';
import { invariant, VarveError } from '../../errors/errors.js';
import { BROKER_CONFIG_TOPIC, throttledRate } from '../../conventions/kafka-properties.js';
import { includes, sameMember } from '../../raft/membership.js';
import type { Member } from '../../raft/types.js';
import type { AssignReplicasReplyHeader } from '../../rpc/protocol.js';
import { isInternalTopic } from '../../conventions/topic-name.js';
import type { MoveDescription } from '../healing.js';
import type { Replica } from '../replica/replica.js';
import { CopyRoom } from './copy-room.js';
import { classifyPoll } from './move-polls.js';
import { growsByDefault, judge, type MoveFacts, targetOf } from './move-rules.js';
import { type MoveProgress, type MoveStep, nextMoveStep } from './move-steps.js';
import { describeObstacle, isDisconnection, isSameObstacle, type Obstacle } from './obstacle.js';
import { catchUp, isBug, type MoveParts, Rounds, succeeds } from './parts.js';
import { chooseSuccessors } from './successors.js';

const ROUND_MS = 250;
const STORE_MS = 5000;
/** How often a recovery's blocked move looks for another receiver. */
const REPLAN_MS = 5000;

interface Copy extends MoveProgress {
  /** The term and the move that this is about. */
  readonly id: string;
  /** The last failure, until the waiting command has been told. */
  error: VarveError | undefined;
  /** The obstacle that was last logged, and the one that was last stored. */
  logged: Obstacle | undefined;
  stored: Obstacle | undefined;
  replannedAt: number;
}

/** The answer to an operator's poll. */
export type MoveAnswer =
  | { readonly state: 'done' }
  /** The move was not accepted, and is to be stated again. */
  | { readonly state: 'deferred'; readonly obstacle?: string }
  /** `isStored` says that the move goes on without further polls. */
  | { readonly state: 'accepted'; readonly isStored: boolean; readonly obstacle?: string | undefined };

export function replyOf(answer: MoveAnswer): AssignReplicasReplyHeader {
  if (answer.state === 'done') return [true, ''];
  return [false, answer.obstacle ?? '', answer.state === 'accepted' && answer.isStored];
}

export class Mover {
  readonly parts: MoveParts;
  readonly room: CopyRoom;
  readonly rounds: Rounds;
  readonly #unstored = new Moves();
  readonly #copies = new WeakMap<Replica, Copy>();
  /** The replicas whose step waits for another node. */
  readonly #stepping = new Set<Replica>();
  /** The moves that this node has ended, and that its copy of the table may still list. */
  readonly #ended = new WeakSet<Move>();
  /** Each replica's last finished request of an operator. Growth may change the voters again before the command's next poll. */
  readonly #finished = new WeakMap<Replica, Move>();

  constructor(parts: MoveParts) {
    this.parts = parts;
    this.room = new CopyRoom(parts);
    this.rounds = new Rounds(parts, () => this.#round());
  }

  /** Called when the table, a leader or a membership has changed. A round reads the whole table, so a long one spaces them out. */
  look(): void {
    const count = this.parts.controller.state.moves.size + this.#unstored.size;
    if (count > 0) this.rounds.after(5 + count / 20);
  }

  /** The stored moves, the most urgent first, and then those that only this node knows. */
  get moves(): Move[] {
    return [...this.parts.controller.state.moves.all, ...this.#unstored.all];
  }

  describe(moves = this.moves): MoveDescription[] {
    return moves.map(({ topicId, partition, from, to, bytes = 0, reason, obstacle = '' }) => {
      return { topic: this.nameOf(topicId), partition, from, to, bytes, reason, obstacle };
    });
  }

  nameOf(topicId: string): string {
    const { controller, partitions } = this.parts;
    return controller.state.topicOf(topicId)?.name ?? partitions.find(topicId, 0)?.log.topic ?? topicId;
  }

  factsOf(replica: Replica): MoveFacts {
    const { log, membership, host } = replica;
    const { state } = this.parts.controller;
    const { voters } = membership.configuration;
    const target = targetOf(state, log);
    return {
      request: this.#unstored.requestOf(log) ?? state.moves.requestOf(log),
      healing: state.moves.healingOf(log),
      voters,
      registered: state.nodes,
      target: isInternalTopic(log.topic) && target > 1 ? MAX_INTERNAL_VOTERS : target,
      objectionTo: (wanted) => this.#objectionTo(replica, idsOf(wanted)),
      isConnected: (member) => sameMember(member, host.self) || host.isConnected(member),
      isSound: ({ id }) => replica.inSyncReplicas.includes(id) && host.canServe(id),
    };
  }

  /**
   * Says why the wanted replicas would be worse than the present voters, if they would. Two voters in two racks are a misleading baseline:
   * each of their commits reaches both racks, which no set of three in those racks can match. So the growth of an internal log from two
   * voters, and a recovery, each have another baseline.
   */
  #objectionTo({ log, membership }: Replica, wanted: readonly number[]): Objection | undefined {
    const { controller, areLinked } = this.parts;
    const { domains, moves } = controller.state;
    const voters = idsOf(membership.configuration.voters);
    const check = (before: readonly number[]): Objection | undefined =>
      checkReplicaSet(before, wanted, { domains, links: areLinked });
    // An internal log with two voters stops the whole cluster whenever either is down, which is worse than any third voter.
    if (isInternalTopic(log.topic) && voters.length === 2 && wanted.length > 2) return check([]);
    // A recovery may restore the replicas that the partition had before, so the wanted set is also accepted if it is no worse than those.
    // After a direct takeover they are unknown, since its move lists only the surviving replica.
    const { reason, from = [] } = moves.requestOf(log) ?? {};
    const objection = check(voters);
    return objection && reason === 'recovery' && from.length > 1 ? check(from) : objection;
  }

  /**
   * Answers an operator's poll: see AssignReplicasHeader. A move that could not begin now is not accepted.
   * @throws VarveError NOT_LEADER, INVALID_ARGUMENT; CHANGE_FAILED if a disk lacks room, a step has failed, or the move was replaced
   */
  async request(
    replica: Replica,
    wanted: readonly Member[],
    bytesPerSecond: number,
    isWaiting: boolean,
    origin: Origin,
  ): Promise<MoveAnswer> {
    const { log, name, assignment } = replica;
    const isCurrent = replica.mayRead && (await catchUp(this.parts));
    if (!replica.mayRead) throw replica.notLeader();
    if (!isWaiting) this.#finished.delete(replica);
    const facts = this.factsOf(replica);
    const isStored = this.#unstored.requestOf(log) === undefined;
    const poll = classifyPoll({
      facts,
      wanted,
      bytesPerSecond,
      isWaiting,
      isCurrent,
      isStored,
      isComplete: assignment.has(wanted),
      finished: this.#finished.get(replica),
      awaitsCopies: replica.recovery.awaitsCopies,
    });
    const describe = `see "varve partition describe ${name}"`;
    switch (poll.case) {
      case 'done':
        return { state: 'done' };
      case 'running':
        this.#throwFailureOnce(replica);
        return { state: 'accepted', isStored, obstacle: facts.request!.obstacle };
      case 'unknown':
        return { state: 'accepted', isStored: true, obstacle: describeObstacle({ kind: 'no-controller' }) };
      case 'replaced':
        throw new VarveError('CHANGE_FAILED', `${name}: the move was cancelled, or replaced by another: ${describe}`);
      case 'invalid':
        throw new VarveError('INVALID_ARGUMENT', `${name}: ${poll.problem}`);
      case 'after-recovery':
        return { state: 'deferred' };
      case 'against-recovery':
        throw new VarveError('CHANGE_FAILED', `${name} is being recovered: ${describe}`);
      case 'absent':
        return {
          state: 'deferred',
          obstacle: describeObstacle({ kind: 'absent', node: poll.node, leader: this.parts.self.id }),
        };
      case 'new':
        await this.room.require(idsOf(wanted.filter((member) => !includes(facts.voters, member))), log);
        return { state: 'accepted', isStored: await this.want(replica, wanted, 'operator', bytesPerSecond, origin) };
    }
  }

  /** Tells the waiting command that a step has failed. The move itself goes on. */
  #throwFailureOnce(replica: Replica): void {
    const copy = this.#copies.get(replica);
    if (copy?.error === undefined) return;
    const { error } = copy;
    copy.error = undefined;
    throw error;
  }

  /**
   * Asks the controller to store a move of a partition that this node leads to the wanted voters.
   * @returns whether the controller has stored it
   * @throws VarveError CHANGE_FAILED if the operator's client has disconnected, or has sent a later request
   */
  async want(
    { log, membership }: Replica,
    wanted: readonly Member[],
    reason: 'operator' | 'growth' | 'spare-voters',
    bytesPerSecond: number,
    origin: Origin,
  ): Promise<boolean> {
    const { controller } = this.parts;
    const { topicId, partition, sizeBytes: bytes } = log;
    const { voters } = membership.configuration;
    const receivers = idsOf(wanted.filter((member) => !includes(voters, member)));
    const details = { reason, receivers, directories: wanted.map(({ directory }) => directory), bytes, bytesPerSecond };
    const command: MoveCommand = {
      type: 'reassign',
      topicId,
      partition,
      from: idsOf(voters),
      to: idsOf(wanted),
      details,
    };
    let refusal: VarveError | undefined;
    const store = (): Promise<unknown> =>
      controller.submit(command, origin).catch((error: VarveError) => {
        if (origin !== NO_CLIENT && error.code === 'CHANGE_FAILED') refusal = error;
        throw error;
      });
    const isStored = (await succeeds(this.parts, store(), STORE_MS)) && (await catchUp(this.parts));
    // If the controller was unavailable, the move is made without being stored. If it has refused the request as outdated, the move is not
    // made.
    if (refusal !== undefined) throw refusal;
    if (!isStored) await requireAwaited(this.parts.environment, origin);
    this.#forget(log);
    if (!isStored && reason === 'operator') this.#unstored.apply(command);
    this.look();
    return isStored;
  }

  #forget(place: Place): void {
    const move = this.#unstored.requestOf(place);
    if (move !== undefined) this.#unstored.apply(endOf(move));
  }

  async #round(): Promise<void> {
    const { controller, partitions, links, self, leaderOf, onFatal } = this.parts;
    const terms = new Map<Replica, number>();
    const { moves } = this;
    if (moves.length > 0) this.rounds.after(ROUND_MS + moves.length / 20);
    for (const move of moves) {
      const replica = partitions.find(move.topicId, move.partition);
      if (replica?.mayRead) terms.set(replica, replica.term);
      else this.#forget(move);
      // A new leader serves the learners at once, so its throttle cannot wait for the controller.
      if (replica?.isLeader && !this.#copies.has(replica)) replica.learnerThrottle.set(this.#rateOf(replica, move, []));
    }
    if (terms.size === 0) return;
    // Catch up first: the previous leader may have finished a move, or an operator cancelled it.
    const isCurrent = await catchUp(this.parts);
    const isUp = (node: number): boolean => node === self.id || links.get(node)?.isUp('control') === true;
    // A recovery's attempt copies without a turn, since its partition is offline.
    const isLed = (move: Move): boolean =>
      leaderOf(move) !== 0 && controller.state.fences.of(move)?.attempt === undefined;
    const running = admit(this.moves, (move) => !move.obstacle && move.receivers.every(isUp) && isLed(move));
    for (const [replica, term] of terms) {
      if (!this.rounds.isOn || replica.term !== term || !replica.mayRead || this.#stepping.has(replica)) continue;
      if (!isCurrent && this.#unstored.requestOf(replica.log) === undefined) continue;
      this.#stepping.add(replica);
      void this.#attend(replica, running)
        .catch((error: unknown) => isBug(error) && onFatal(error))
        .then(() => this.#stepping.delete(replica));
    }
  }

  /** Takes the next step of the partition's move. A check of the room is followed by the step that it leads to. */
  async #attend(replica: Replica, running: readonly Move[]): Promise<void> {
    const { term } = replica;
    const taken = await this.#step(replica, running);
    if (taken?.state === 'checking' && replica.term === term && replica.mayRead) await this.#step(replica, running);
  }

  async #step(replica: Replica, running: readonly Move[]): Promise<MoveStep | undefined> {
    const { environment, options, self } = this.parts;
    const facts = this.factsOf(replica);
    const verdict = judge(facts);
    if (verdict === undefined || this.#ended.has(verdict.move)) return undefined;
    const { move } = verdict;
    const now = environment.monotonic();
    const copy = this.#copyOf(replica, move, now);
    const step = nextMoveStep({
      facts,
      verdict,
      progress: copy,
      membership: replica.membership,
      leader: self.id,
      hasTurn: running.includes(move),
      isComplete: 'wanted' in verdict && replica.assignment.has(verdict.wanted),
      now,
      electionMs: options.electionMs,
    });
    if (!('obstacle' in step) || !isDisconnection(step.obstacle)) copy.connectedAt = now;
    await this.#take(step, replica, move, running);
    return step;
  }

  async #take(step: MoveStep, replica: Replica, move: Move, running: readonly Move[]): Promise<void> {
    invariant(replica.mayRead, 'only a leader that has committed in its term moves replicas');
    switch (step.state) {
      case 'checking':
        return this.#check(replica, move, step.wanted, running);
      case 'copying':
        return this.#advance(replica, step.wanted);
      case 'blocked':
        return this.#report(replica, move, step.obstacle);
      case 'replanning':
        await this.#report(replica, move, step.obstacle);
        return this.#replaceReceiver(replica, move, step.receiver);
      case 'unblocked':
        return this.#report(replica, move, undefined);
      case 'failed':
        this.#copies.get(replica)!.failure = step.failure;
        return this.#end(replica, move, step.failure);
      case 'done':
        return this.#end(replica, move);
      case 'queued':
      case 'switching':
    }
  }

  /** Sets the copy's rate, and asks its receivers for room. */
  async #check(replica: Replica, move: Move, wanted: readonly Member[], running: readonly Move[]): Promise<void> {
    const { controller, environment } = this.parts;
    const { log, membership } = replica;
    const { voters } = membership.configuration;
    const target = targetOf(controller.state, log);
    const copy = this.#copies.get(replica)!;
    replica.learnerThrottle.set(this.#rateOf(replica, move, running, copy.checked));
    copy.checked = undefined;
    const receivers = idsOf(wanted.filter((member) => !includes(voters, member)));
    const obstacle = await this.room.obstacleOn(receivers, log, this.#isDefaultGrowth(move));
    // Without this, growth would undo the move, and a cluster could not shrink.
    const isResized = isManual(move) && wanted.length !== voters.length;
    const wantsSpareVoters = isResized && isInternalTopic(log.topic) && wanted.length > MAX_INTERNAL_VOTERS;
    if (wanted.length < Math.min(target, voters.length) || wantsSpareVoters)
      await controller
        .submit({ type: 'suspend-growth', topicId: log.topicId }, NO_CLIENT)
        .catch((error: VarveError) => {
          if (error.code !== 'UNSUPPORTED_VERSION') throw error;
        });
    if (replica.membership.offset !== membership.offset) return;
    const at = environment.monotonic();
    if (obstacle === undefined) copy.checked = { at, end: log.end };
    else copy.setback = { at, obstacle };
  }

  /** Starts the next membership change, unless one is running. */
  #advance(replica: Replica, wanted: readonly Member[]): void {
    const copy = this.#copies.get(replica)!;
    invariant(copy.checked !== undefined, 'a copy begins only after its room was checked');
    copy.error = undefined;
    copy.logged = undefined;
    try {
      replica.assignment.advance(wanted);
    } catch (error) {
      if (!(error instanceof VarveError) || error.code !== 'CHANGE_FAILED') throw error;
      copy.error = error;
      copy.failures++;
      copy.setback = {
        at: this.parts.environment.monotonic(),
        obstacle: { kind: 'step-failed', message: error.message },
      };
    }
  }

  /** Gives a recovery's move another node in the place of `receiver`, if one has room. */
  async #replaceReceiver(replica: Replica, move: Move, receiver: number): Promise<void> {
    const { controller, environment, areLinked } = this.parts;
    const { log, host, membership } = replica;
    const { topicId, partition, from } = move;
    const copy = this.#copies.get(replica)!;
    if (environment.monotonic() - copy.replannedAt < REPLAN_MS) return;
    copy.replannedAt = environment.monotonic();
    const spare = controller.state.nodes.filter((node) => !move.to.includes(node.id) && host.isConnected(node));
    const obstacles = await Promise.all(spare.map(({ id }) => this.room.obstacleOn([id], log)));
    const roomy = spare.filter((_, i) => obstacles[i] === undefined);
    const present = move.to.filter((id) => id !== receiver);
    const isAble = (member: Member): boolean => includes(roomy, member);
    const { members: chosen } = chooseSuccessors(controller.state, {
      partition,
      // If an operator has let the partition continue on one replica, the new set is compared with that one alone, so any second copy is
      // accepted.
      former: membership.configuration.voters.length === 1 && !replica.recovery.awaitsCopies ? [host.self.id] : move.to,
      mayLoseRacks: true,
      present,
      links: areLinked,
      replicas: move.to.length,
      preferred: from,
      isAble,
    });
    if (chosen.length === 0 || !replica.mayRead || controller.state.moves.requestOf(log) !== move) return;
    const to = [...present, ...idsOf(chosen)];
    invariant(to.length === move.to.length, 'a recovery keeps its number of replicas');
    const receivers = to.filter((id) => !idsOf(membership.configuration.voters).includes(id));
    const details = { reason: 'recovery', receivers, bytes: log.sizeBytes } as const;
    await controller.submit({ type: 'reassign', topicId, partition, from, to, details }, NO_CLIENT);
  }

  /** Begins to remember a move, unless it is the one that this leader has attended to last. */
  #copyOf(replica: Replica, { reason, to, directories }: Move, now: number): Copy {
    const id = [replica.term, reason, to, directories].join(' ');
    if (this.#copies.get(replica)?.id !== id) {
      replica.assignment.abandon();
      this.#copies.set(replica, {
        id,
        connectedAt: now,
        checked: undefined,
        setback: undefined,
        failures: 0,
        failure: undefined,
        error: undefined,
        logged: undefined,
        stored: undefined,
        replannedAt: Number.NEGATIVE_INFINITY,
      });
    }
    return this.#copies.get(replica)!;
  }

  #isDefaultGrowth(move: Move): boolean {
    return move.reason === 'growth' && growsByDefault(this.parts.controller.state, move);
  }

  #rateOf({ log }: Replica, move: Move, running: readonly Move[], checked?: Copy['checked']): number {
    const { controller, environment, options, self, leaderOf } = this.parts;
    if (isInternalTopic(log.topic)) return move.bytesPerSecond ?? 0;
    const [topic, configs] = [controller.state.topicOf(move.topicId), controller.state.topics.get(BROKER_CONFIG_TOPIC)];
    const kafkaRate = (side: 'leader' | 'follower', node: number): number =>
      throttledRate(topic?.properties, configs?.properties, { side, partition: move.partition, node });
    const sent = running.filter((other) => other.reason === 'reassignment' && leaderOf(other) === self.id);
    const recordsPerSecond =
      checked === undefined ? 0 : (1000 * (log.end - checked.end)) / (environment.monotonic() - checked.at);
    return rateOf(move, {
      running,
      isDefaultGrowth: (other) => this.#isDefaultGrowth(other),
      repairBytesPerSecond: options.repairBytesPerSecond,
      sharersOf: (node) =>
        options.repairBytesPerSecond === DISK_RATES.repairBytesPerSecond
          ? nodesOnDisk(controller.state.nodes, node)
          : [node],
      producedPerSecond: (recordsPerSecond * log.sizeBytes) / Math.max(1, log.end - log.start),
      leaderRate: kafkaRate('leader', self.id) / (sent.length || 1),
      followerRate: (node) => kafkaRate('follower', node),
    });
  }

  /** Halts a move and records what it waits for, or that it waits no more. */
  async #report(replica: Replica, move: Move, obstacle: Obstacle | undefined): Promise<void> {
    const { controller, event } = this.parts;
    const { topicId, partition, to } = move;
    const copy = this.#copies.get(replica)!;
    if (obstacle === undefined) copy.error = undefined;
    if (obstacle?.kind === 'absent' || obstacle?.kind === 'unsafe') replica.assignment.abandon();
    if (obstacle?.kind === 'no-room') this.#withdraw(replica);
    const message = obstacle === undefined ? '' : describeObstacle(obstacle);
    if (isManual(move) && obstacle !== undefined && !isSameObstacle(obstacle, copy.logged))
      event('warn', 'reassignment-delayed', { partition: replica.name, message });
    copy.logged = obstacle;
    const isStored = obstacle !== undefined && Boolean(move.obstacle) && isSameObstacle(obstacle, copy.stored);
    if (isHealing(move) || isStored) return;
    const command = { type: 'delay-move', topicId, partition, to, obstacle: message } as const;
    if (this.#unstored.requestOf(move) === move) this.#unstored.apply(command);
    else await controller.submit(command, NO_CLIENT);
    copy.stored = obstacle;
  }

  /** Drops the partial copies, which frees their space. @returns false until that is committed */
  #withdraw({ assignment, membership }: Replica): boolean {
    assignment.abandon();
    return assignment.advance(membership.configuration.voters);
  }

  /** @param failure why the move is given up; undefined if it is complete */
  async #end(replica: Replica, move: Move, failure?: string): Promise<void> {
    const { controller, event } = this.parts;
    const { request, healing } = this.factsOf(replica);
    // The partition's other move may need the partial copy, and drops it if not.
    if (failure !== undefined && !(request && healing) && !this.#withdraw(replica)) return;
    if (failure === undefined && move.reason === 'operator') this.#finished.set(replica, move);
    if (this.#unstored.requestOf(move) === move) this.#forget(move);
    else await controller.submit(endOf(move), NO_CLIENT);
    this.#ended.add(move);
    this.#copies.delete(replica);
    replica.learnerThrottle.set(0);
    const partition = replica.name;
    const details = { partition, from: move.from[0]!, to: move.to[0]!, reason: move.reason };
    if (failure === undefined) {
      if (isHealing(move)) event('info', 'healing-finished', details);
    } else if (isHealing(move)) event('warn', 'healing-abandoned', { ...details, message: failure });
    else if (isManual(move)) event('warn', 'reassignment-dropped', { partition, message: failure });
    else event('warn', 'growth-delayed', { partition, message: failure });
  }
}

function idsOf(members: readonly Member[]): number[] {
  return members.map(({ id }) => id);
}
