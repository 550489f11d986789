/**
 * What a replica's log is worth after its partition has lost its majority. docs/internals/recovery.md has the safety argument, and
 * spec/recovery.pml and spec/takeover.pml the models. Pure.
 */
import { type Fence, termOfAttempt } from '../../controller/fences.js';
import { invariant } from '../../errors/errors.js';
import { upToDate } from '../../raft/election.js';
import { includes } from '../../raft/membership.js';
import { majority, votingSets } from '../../raft/quorum.js';
import type { Configuration, LogEnd, LoggedConfiguration, Member } from '../../raft/types.js';

/**
 * A recovery's leader epoch is this far above the last one that the survivor knows. The lost replicas may have used the epochs in
 * between, and a consumer detects that the records it has read are gone only if their epoch is never used again.
 */
export const EPOCH_GAP = 100_000;

export const TWO_REPLICAS =
  'with two replicas, a partition pauses whenever either is down, even for a restart. Use three';

/** A configuration that a replica appends without being elected. */
export interface Takeover {
  readonly configuration: Configuration;
  /** The batch's epoch, which the controller has reserved for this replica. */
  readonly epoch: number;
  /** The least term of the replica from then on. */
  readonly term: number;
  /** The offset from which acknowledged records may be lost; undefined if none are. */
  readonly lostFrom?: number | undefined;
}

export interface StoredReplica {
  readonly host: { readonly self: Member };
  readonly log: LogEnd & { readonly health: string; epochAt(offset: number): number };
  readonly loggedConfigurations: readonly LoggedConfiguration[];
  readonly isAbstaining: boolean;
}

/** A log without the batches of unconfirmed attempts at its end. Those hold no records, and decide nothing. */
export interface History extends LogEnd {
  readonly configuration: Configuration;
}

export function historyOf({ log, loggedConfigurations: all }: StoredReplica, fence: Fence | undefined): History {
  const last = all.findLastIndex(
    ({ offset, configuration }) => !configuration.isProvisional || termOfAttempt(log.epochAt(offset)) === fence?.epoch,
  );
  invariant(last >= 0, 'the initial configuration is not provisional');
  const logged = all[last]!.configuration;
  // The final configuration of a confirmed attempt is decided, although this log lacks it yet.
  const configuration = logged.isProvisional
    ? { voters: fence!.confirmed!.voters, outgoing: [], learners: [] }
    : logged;
  const end = all[last + 1]?.offset;
  if (end === undefined) return { configuration, end: log.end, lastEpoch: log.lastEpoch };
  return { configuration, end, lastEpoch: log.epochAt(end - 1) };
}

export function hasMajorityWithout(configuration: Configuration, isLost: (member: Member) => boolean): boolean {
  return votingSets(configuration).every(
    (voters) => voters.filter((voter) => !isLost(voter)).length >= majority(voters.length),
  );
}

/** Whether a recovery may have committed records after this log's last epoch. */
export function isSuperseded({ lastEpoch }: LogEnd, fence: Fence | undefined): boolean {
  return fence !== undefined && fence.epoch > 0 && lastEpoch < fence.epoch;
}

/**
 * Whether the replica provably has every committed record, and no others can commit one without it. That is so if every majority
 * includes it, it has lost nothing, and no recovery has gone on without it.
 */
export function holdsEverything(replica: StoredReplica, fence: Fence | undefined): boolean {
  const { host, log, isAbstaining } = replica;
  const history = historyOf(replica, fence);
  // A replica that still has the batch of an attempt has lost nothing before that, and has acknowledged no record since.
  const mayHaveLostData = isAbstaining && history.end === log.end;
  if (mayHaveLostData || log.health !== 'sound' || history.lastEpoch < 0) return false;
  // An attempt with an accepted loss ends the abstention of those that take part, although their records stay lost.
  if (fence?.attempt?.kept !== undefined) return false;
  if (isSuperseded(history, fence)) return false;
  return votingSets(history.configuration).every((voters) => voters.length <= 2 && includes(voters, host.self));
}

/**
 * Whether the log reaches beyond what a recovery has kept. Its high watermark cannot show that those records were never acknowledged,
 * since it lags the leader's.
 */
export function holdsGivenUpRecords(replica: StoredReplica, fence: Fence | undefined): boolean {
  const { losses = [] } = fence ?? {};
  if (losses.every(({ epoch }) => epoch <= replica.log.lastEpoch)) return false;
  const history = historyOf(replica, fence);
  return losses.some(({ epoch, kept }) => history.lastEpoch < epoch && !upToDate(kept, history));
}

/** Whether this many voters commit on as many copies as `intended` voters would. */
export function commitsAsSafely(voters: number, intended: number): boolean {
  return majority(voters) >= majority(intended);
}
