/**
 * What a replica does outside Raft's own rules, after a loss:
 *
 *   its disk went back in time      `loseTerms`, then `regainTerm` (term-recovery.ts)
 *   a majority lost unflushed data  `allowUnclean`, which lets the longest log win an election
 *   a majority is gone for good     `takeOver`, which changes the voters without an election (docs/internals/recovery.md)
 */
import { termOfAttempt } from '../../controller/fences.js';
import { invariant, VarveError } from '../../errors/errors.js';
import { UNKNOWN_TERM } from '../../raft/abstention.js';
import type { HardState, LogEnd, NodeId, Ready } from '../../raft/types.js';
import type { UncleanRecovery } from '../status.js';
import type { CoreAccess } from './core-access.js';
import type { LogWrites } from './log-writes.js';
import type { Replica } from './replica.js';
import type { ReplicaReports } from './replica-reports.js';
import { commitsAsSafely, type Takeover } from './takeover.js';
import { describeLoss, uncleanRecoveryOf } from './unclean-recovery.js';

type RecoveredReplica = Pick<
  Replica,
  'log' | 'name' | 'host' | 'policy' | 'stopped' | 'membership' | 'loggedConfigurations'
>;

export interface ReplicaRecoveryParts {
  readonly core: CoreAccess;
  readonly writes: LogWrites;
  readonly reports: ReplicaReports;
  /** Whether the replica is paused or stopped. */
  isOut(): boolean;
  /** Whether a write of the hard state, or the discard of the log, is not durable yet. */
  isSaving(): boolean;
  /** Pauses the replica until this hard state is durable, and then rebuilds the core from it. */
  restartWith(state: HardState, onSaved?: () => void): void;
  /** Keeps a paused replica from rebuilding its core until `work` has ended. */
  whileSaving(work: () => Promise<void>): Promise<void>;
}

export class ReplicaRecovery {
  readonly #replica: RecoveredReplica;
  readonly #parts: ReplicaRecoveryParts;
  #lastLoss: UncleanRecovery | null = null;
  #provisionalTerm: number | undefined;

  constructor(replica: RecoveredReplica, parts: ReplicaRecoveryParts) {
    this.#replica = replica;
    this.#parts = parts;
  }

  /** The last loss that this replica has accepted as a leader. */
  get lastLoss(): UncleanRecovery | null {
    return this.#lastLoss;
  }

  /** @see RaftOptions.provisionalTerm */
  get provisionalTerm(): number | undefined {
    return this.#provisionalTerm;
  }

  /** The epoch of the log's last configuration, if that is provisional. */
  get provisionalEpoch(): number | undefined {
    const { log, loggedConfigurations } = this.#replica;
    const { offset, configuration } = loggedConfigurations.at(-1)!;
    return configuration.isProvisional ? log.epochAt(offset) : undefined;
  }

  /** Whether a direct takeover has left so few voters that a commit would rest on fewer copies than before. */
  get awaitsCopies(): boolean {
    const owed = this.#replica.policy.owedReplicas();
    if (owed === 0) return false;
    const { voters, isProvisional } = this.#replica.membership.configuration;
    return !isProvisional && !commitsAsSafely(voters.length, owed);
  }

  /** Whether an operator's setting lets this replica discard acknowledged records that the leader lacks. */
  get mayDiscardRecords(): boolean {
    const { host, policy } = this.#replica;
    return host.uncleanRecovery === 'longest-log' || policy.allowsUncleanRecovery();
  }

  /** True from `loseTerms` until `regainTerm` or an unclean recovery. No leader's message may be stepped meanwhile. */
  get hasLostTerms(): boolean {
    return this.#replica.log.hardState.forgot === UNKNOWN_TERM;
  }

  /** Records that the disk may have lost any terms, votes and records of this replica. */
  loseTerms(): void {
    if (!this.hasLostTerms) this.#restartWith({ ...this.#replica.log.hardState, forgot: UNKNOWN_TERM });
  }

  /**
   * Clears `hasLostTerms` by adopting the term of a leader that a majority without this replica has confirmed. This replica may have voted
   * in that term and forgotten it, so it records a vote, which keeps it from voting in that term again.
   */
  regainTerm(term: number, leader: NodeId): void {
    if (!this.hasLostTerms || this.#replica.stopped !== undefined) return;
    const own = this.#replica.log.hardState;
    const state = term > own.term ? { term, vote: leader } : { term: own.term, vote: own.vote || leader };
    this.#restartWith({ ...state, forgot: term });
  }

  /**
   * Permits an unclean recovery: the log ending at `longest` may lead, and the new leader reports the loss in
   * `status().uncleanRecovery`. The permission must reach the voters. It ends once used, and has no effect while there is a
   * leader.
   */
  allowUnclean(longest: LogEnd): void {
    if (this.#replica.stopped !== undefined) throw this.#replica.stopped;
    this.#parts.core.tell((raft) => raft.allowUnclean(longest));
  }

  /**
   * Appends a configuration without an election: moves/recovery-steps.ts has the conditions. It is one batch, so a crash leaves all or
   * nothing. The term is stored first, so that no crash lets the replica campaign in an epoch that is reserved for another.
   * @throws VarveError CHANGE_FAILED, DISK_FULL, DISK_FAILED
   */
  takeOver({ configuration, epoch, term, lostFrom }: Takeover): Promise<void> {
    const { log, host, name } = this.#replica;
    const parts = this.#parts;
    if (parts.isOut() || parts.isSaving())
      return Promise.reject(new VarveError('CHANGE_FAILED', `${name}: the replica is stopped or busy: try again`));
    // The core stays paused, and is rebuilt once both writes are durable.
    return parts.whileSaving(async () => {
      invariant(log.lastEpoch < epoch && epoch <= term, `${name}: a takeover begins a new epoch`);
      const state = term > log.hardState.term ? { ...log.hardState, term, vote: host.self.id } : log.hardState;
      await new Promise<void>((resolve) => parts.restartWith(state, resolve));
      if (this.#replica.stopped !== undefined) throw this.#replica.stopped;
      parts.writes.store({ type: 'configuration', epoch, configuration }, lostFrom);
      this.#provisionalTerm = configuration.isProvisional ? termOfAttempt(epoch) : undefined;
      await log.flush();
      if (lostFrom !== undefined)
        this.#lastLoss = uncleanRecoveryOf(log, { end: lostFrom, isAlone: false }, state.term + 1);
    });
  }

  /** Stops leading under a provisional configuration. */
  endAttempt(): void {
    if (!this.#parts.isOut()) this.#restartWith(this.#replica.log.hardState);
  }

  /**
   * The offset from which records are lost by the election that this replica has just won; undefined if none are. A replica that leads a
   * recovery skips the lost offsets already while its configuration is provisional, so that every new replica has this gap in its log
   * before anything commits.
   */
  lossOfElection({ unclean }: Ready): number | undefined {
    if (this.#parts.core.current().term === this.#provisionalTerm) return this.#replica.policy.keptEnd();
    return unclean?.isAlone === false ? unclean.end : undefined;
  }

  /** Records and reports the loss of an unclean election. A takeover has recorded its own. */
  noteUncleanElection(unclean: NonNullable<Ready['unclean']>): void {
    const { term } = this.#parts.core.current();
    if (term === this.#provisionalTerm || this.#lastLoss?.epoch === term) return;
    this.#lastLoss = uncleanRecoveryOf(this.#replica.log, unclean, term);
    this.#parts.reports.warn('unclean-recovery', new Error(describeLoss(this.#lastLoss)));
  }

  #restartWith(state: HardState): void {
    this.#parts.core.guard(() => this.#parts.restartWith(state));
  }
}
