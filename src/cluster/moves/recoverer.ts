/**
 * Carries out the recoveries that the controller has stored, for the replicas of this node. recovery-steps.ts decides each step, and
 * survivor-recovery.ts whether a recovery may begin at all.
 */
import { NO_CLIENT } from '../../concurrency/change-origin.js';
import type { Attempt, Fence, RecoveryPlan } from '../../controller/fences.js';
import { invariant, VarveError } from '../../errors/errors.js';
import { includes, sameMember } from '../../raft/membership.js';
import type { Member, NodeId } from '../../raft/types.js';
import type { Replica } from '../replica/replica.js';
import { EPOCH_GAP, historyOf, holdsEverything } from '../replica/takeover.js';
import { describeLoss } from '../replica/unclean-recovery.js';
import type { CopyRoom } from './copy-room.js';
import { withoutUnusedTakeover } from './direct-takeover.js';
import type { Obstacle } from './obstacle.js';
import { catchUp, isBug, type MoveParts, Rounds } from './parts.js';
import { type RecoveryGoal, RecoveryReceivers } from './recovery-receivers.js';
import { mayReplace, nextRecoveryStep, type RecoveryFacts, type RecoveryStep } from './recovery-steps.js';

const ROUND_MS = 100;
/** The wait after a failed step, and the least time between two attempts. */
const RETRY_MS = 1000;
/** Election timeouts after which a silent survivor is replaced. */
const SURVIVOR_ELECTIONS = 10;
/** An unconfirmed attempt uses two epochs, so the next one needs no EPOCH_GAP. A crash loop would otherwise use up all epochs. */
const ATTEMPT_EPOCHS = 10;

/** What this process remembers of one replica's recovery. The times are monotonic. */
interface Memory {
  /** The last step, which the findings report. */
  step: RecoveryStep;
  /** Why that step has failed. */
  failure: Obstacle | undefined;
  /** The step or request that waits for the controller or the disk. */
  work: Promise<unknown> | undefined;
  retryAt: number;
  plannedAt: number;
  grantedEpoch: number;
  mayContinueAlone: boolean;
  /** The fence's epoch, and when it was first seen here. */
  seen: { readonly epoch: number; readonly at: number };
  readonly receivers: RecoveryReceivers;
}

/** An unfinished recovery, as one replica sees it. */
export interface RecoveryProgress {
  readonly replica: Replica;
  /** Whether this replica has the next step. */
  readonly isActive: boolean;
  readonly obstacle: Obstacle | undefined;
}

/** What the first attempt may do beyond what the stored state allows. */
export interface Consent {
  readonly mayLose: boolean;
  /** @see RecoveryReceivers.mayLoseRacks */
  readonly mayLoseRacks?: boolean;
  /** The receivers that self-healing proposes. */
  readonly proposed: readonly NodeId[];
  /** @throws VarveError if the recovery is no longer called for. It is called after each wait. */
  check(): void;
}

const NO_CONSENT: Consent = { mayLose: false, proposed: [], check: () => {} };

export class Recoverer {
  readonly parts: MoveParts;
  readonly rounds: Rounds;
  readonly #room: CopyRoom;
  readonly #memories = new Map<Replica, Memory>();
  /** When each node last stored a part of any copy. */
  readonly #storedAt = new Map<NodeId, number>();

  constructor(parts: MoveParts, room: CopyRoom) {
    this.parts = parts;
    this.#room = room;
    this.rounds = new Rounds(parts, async () => this.#round());
  }

  /** Called when the controller's state, a leader or a membership has changed. */
  look(): void {
    const { size } = this.parts.controller.state.fences;
    if (size > 0) this.rounds.after(5 + size / 20);
  }

  get unfinished(): RecoveryProgress[] {
    return [...this.#memories.keys()].flatMap((replica) => this.progressOf(replica) ?? []);
  }

  progressOf(replica: Replica): RecoveryProgress | undefined {
    const { step, failure } = this.#memories.get(replica) ?? {};
    if (step === undefined || step.state === 'over') return undefined;
    return {
      replica,
      isActive: step.state !== 'following',
      obstacle: step.state === 'blocked' ? step.obstacle : failure,
    };
  }

  /** The stored attempt, if this process carries it out. */
  attemptOf(replica: Replica): Attempt | undefined {
    const { attempt } = this.parts.controller.state.fences.of(replica.log) ?? {};
    const memory = this.#memories.get(replica);
    const hasEnded = memory?.step.state === 'following' || this.progressOf(replica)?.obstacle?.kind === 'no-source';
    return attempt?.epoch === memory?.grantedEpoch && !hasEnded ? attempt : undefined;
  }

  /** The fence by which a replica's log is judged. */
  fenceOf({ log }: Replica): Fence | undefined {
    return withoutUnusedTakeover(this.parts, log);
  }

  /** Stores an attempt from this replica, which the rounds then carry out. @throws VarveError as `Controller.submit` */
  async begin(replica: Replica, consent: Consent): Promise<void> {
    while (this.#memories.get(replica)?.work !== undefined) await this.#memories.get(replica)!.work;
    const memory = this.#memoryOf(replica);
    if (consent.mayLoseRacks) memory.receivers.mayLoseRacks = true;
    if (this.attemptOf(replica) !== undefined) return;
    await this.#occupy(memory, this.#plan(replica, memory, consent));
  }

  /** Lets the attempt that runs here end without a second copy. */
  continueAlone(replica: Replica): void {
    this.#memoryOf(replica).mayContinueAlone = true;
    this.look();
  }

  #round(): void {
    const { controller, partitions } = this.parts;
    const involved = new Set<Replica>();
    const { fences } = controller.state;
    for (const fence of controller.hasBegun ? fences.rows : []) {
      const replica = partitions.find(fence.topicId, fence.partition);
      if (replica === undefined || replica.stopped !== undefined) continue;
      const isPast = replica.log.lastEpoch > fence.epoch && !replica.membership.configuration.isProvisional;
      if (isPast && fence.attempt === undefined) continue;
      if (this.#attend(replica, fence).state !== 'over') involved.add(replica);
    }
    for (const [replica, { work }] of this.#memories)
      if (!involved.has(replica) && work === undefined) this.#memories.delete(replica);
    if (this.#memories.size > 0) this.rounds.after(ROUND_MS + controller.state.fences.size / 5);
  }

  #attend(replica: Replica, fence: Fence): RecoveryStep {
    const { controller, environment, onFatal } = this.parts;
    const memory = this.#memoryOf(replica);
    const now = environment.monotonic();
    const epoch = controller.state.fences.epochOf(fence);
    // The local state may lack this process's own grant.
    if (memory.work !== undefined || now < memory.retryAt || epoch < memory.grantedEpoch) return memory.step;
    if (memory.seen.epoch !== epoch) memory.seen = { epoch, at: now };
    memory.receivers.watch(memory.seen.at);
    const step = nextRecoveryStep(this.#factsOf(replica, fence, memory, now));
    // An obstacle is reported until a new attempt is granted, since the planning may only find it again.
    if (step.state !== 'planning' || memory.step.state !== 'blocked') memory.step = step;
    this.#occupy(memory, this.#take(step, replica, memory)).then(
      () => {
        memory.failure = undefined;
      },
      (error: unknown) => {
        if (isBug(error)) return onFatal(error);
        const { message } = error as VarveError;
        memory.failure = controller.replica.leader === 0 ? { kind: 'no-controller' } : { kind: 'step-failed', message };
        memory.retryAt = environment.monotonic() + RETRY_MS;
      },
    );
    return memory.step;
  }

  #occupy(memory: Memory, work: Promise<void>): Promise<void> {
    invariant(memory.work === undefined, 'a replica takes one step of its recovery at a time');
    memory.work = Promise.allSettled([work]).then(() => {
      memory.work = undefined;
      this.rounds.after(ROUND_MS + this.#memories.size / 5);
    });
    return work;
  }

  async #take(step: RecoveryStep, replica: Replica, memory: Memory): Promise<void> {
    const now = this.parts.environment.monotonic();
    switch (step.state) {
      case 'planning':
        if (now - memory.plannedAt >= RETRY_MS) await this.#plan(replica, memory, NO_CONSENT);
        return;
      case 'fenced':
      case 'confirmed':
        return replica.recovery.takeOver(step.takeover);
      case 'copying':
        return memory.receivers.recheckRoom();
      case 'copied':
        return this.#confirm(replica, memory, step.voters);
      case 'overtaken':
        return replica.recovery.endAttempt();
      case 'blocked':
      case 'following':
      case 'over':
    }
  }

  async #plan(replica: Replica, memory: Memory, { mayLose, proposed, check }: Consent): Promise<void> {
    const { controller, environment, event, self } = this.parts;
    const { log, name } = replica;
    const previous = controller.state.fences.epochOf(log);
    const receivers = await memory.receivers.chooseWithRoom(this.goalOf(replica), proposed);
    check();
    const isRunning = this.attemptOf(replica) !== undefined && replica.isLeader;
    const { learners } = replica.membership.configuration;
    const isSame = receivers.length === learners.length && receivers.every((member) => includes(learners, member));
    if (isRunning && isSame) return;

    // From here to the command nothing waits, and the controller refuses it if the fence is not `previous` any more.
    const fence = this.fenceOf(replica);
    const history = historyOf(replica, fence);
    const isLossless = holdsEverything(replica, fence);
    const isCovered = fence?.attempt ? mayReplace(fence.attempt, { history, holdsEverything: isLossless }) : isLossless;
    if (!isCovered && !mayLose)
      throw new VarveError('CHANGE_FAILED', `${name}: node ${self.id} may lack acknowledged records`);
    const recovery: RecoveryPlan = {
      ...this.goalOf(replica),
      survivor: self,
      receivers,
      bytes: log.sizeBytes,
      ...(!isLossless && { kept: { lastEpoch: history.lastEpoch, end: history.end } }),
    };
    const epoch = Math.max(replica.term, log.lastEpoch, previous) + (fence?.attempt ? ATTEMPT_EPOCHS : EPOCH_GAP);
    const { topicId, partition } = log;
    await controller.submit({ type: 'fence-partition', topicId, partition, epoch, previous, recovery }, NO_CLIENT);
    memory.grantedEpoch = epoch;
    memory.step = { state: 'planning' };
    memory.plannedAt = environment.monotonic();
    memory.receivers.onAttempt();
    event('warn', 'survivor-continued', {
      partition: name,
      lost: recovery.former.filter((voter) => !includes([self, ...receivers], voter)).map(({ id }) => id),
      receivers: receivers.map(({ id }) => id),
      epoch,
      message: describeLoss({ lostFrom: log.hidden.toDense(history.end), ...(isLossless && { isLossless }) }),
    });
    await catchUp(this.parts);
  }

  async #confirm({ log, name, membership }: Replica, memory: Memory, voters: readonly Member[]): Promise<void> {
    const { topicId, partition } = log;
    const { offset, configuration, committed } = membership;
    invariant(configuration.isProvisional === true && !committed, 'an attempt commits nothing');
    const epoch = memory.grantedEpoch;
    await this.parts.controller.submit(
      { type: 'confirm-recovery', topicId, partition, epoch, offset, voters },
      NO_CLIENT,
    );
    memory.mayContinueAlone = false;
    this.parts.event('info', 'recovery-confirmed', { partition: name, voters: voters.map(({ id }) => id) });
    await catchUp(this.parts);
  }

  /** The voters that a recovery from this replica replaces, and how many there are to be. An unfinished recovery's goal still holds. */
  goalOf(replica: Replica): RecoveryGoal {
    const { fences, moves } = this.parts.controller.state;
    const fence = fences.of(replica.log);
    if (fence?.attempt !== undefined) return { former: fence.attempt.former, replicas: fence.attempt.replicas };
    const { voters } = historyOf(replica, fence).configuration;
    const former = voters.map(({ id, directory }) => ({ id, directory }));
    return { former, replicas: Math.max(former.length, moves.recoveringReplicasOf(replica.log)) };
  }

  #factsOf(replica: Replica, fence: Fence, memory: Memory, now: number): RecoveryFacts {
    const { controller, options, self } = this.parts;
    const { log, host, membership, role, term } = replica;
    const survivor = fence.attempt?.survivor ?? fence.confirmed?.voters[0] ?? self;
    const leaderlessMs = replica.leader === 0 ? now - Math.max(replica.leaderLostAt, memory.seen.at) : 0;
    const isCopying = replica.isLeader && membership.configuration.isProvisional;
    const successors = isCopying ? memory.receivers.choose(this.goalOf(replica)) : undefined;
    return {
      self,
      fence,
      grantedEpoch: memory.grantedEpoch,
      mayContinueAlone: memory.mayContinueAlone,
      role,
      term,
      provisionalEpoch: replica.recovery.provisionalEpoch,
      history: historyOf(replica, fence),
      holdsEverything: holdsEverything(replica, this.fenceOf(replica)),
      isCorrupted: log.health === 'damaged',
      isSurvivorOverdue:
        !includes(controller.state.nodes, survivor) || leaderlessMs >= SURVIVOR_ELECTIONS * options.electionMs,
      isSurvivorConnected: !sameMember(survivor, self) && host.isConnected(survivor),
      choice: successors?.members ?? [],
      refused: successors?.obstacle,
      copied: memory.receivers.copied,
      unable: memory.receivers.unable,
    };
  }

  #memoryOf(replica: Replica): Memory {
    const never = Number.NEGATIVE_INFINITY;
    const memory = this.#memories.get(replica) ?? {
      step: { state: 'over' },
      failure: undefined,
      work: undefined,
      retryAt: never,
      plannedAt: never,
      grantedEpoch: 0,
      mayContinueAlone: false,
      seen: { epoch: 0, at: never },
      receivers: new RecoveryReceivers(this.parts, this.#room, replica, this.#storedAt),
    };
    this.#memories.set(replica, memory);
    return memory;
  }
}
