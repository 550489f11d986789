/**
 * Empties the replicas of partitions that have moved away from this node, on evidence. A placement says only who should have a
 * partition. So a log stays, as a source for repair and recovery, until all of these hold:
 *
 *   - It is no member any more, by the rules of left-replica.ts.
 *   - No recovery is under way, and the last one has restored the number of replicas.
 *   - The placed members are on as many disks as the voters were before, unless an operator has placed them so.
 *   - Every placed member has read its own copy, and found it intact (repair/copy-proof.ts).
 *   - Those copies have this log's acknowledged records, or an operator has agreed to discard them.
 */
import { type Backoff, backoffMs } from '../../concurrency/backoff.js';
import type { Placement } from '../../controller/placements.js';
import { invariant } from '../../errors/errors.js';
import { inParallel } from '../../concurrency/in-parallel.js';
import { includes } from '../../raft/membership.js';
import { votingSets } from '../../raft/quorum.js';
import type { LogEnd, Member, NodeId } from '../../raft/types.js';
import { isBug, type MoveParts, Rounds } from '../moves/parts.js';
import { type Proof, type ProofRequest, proveCopy } from '../repair/copy-proof.js';
import type { Replica } from '../replica/replica.js';
import { holdsGivenUpRecords, isSuperseded } from '../replica/takeover.js';
import { mayGo, membersOf, votersOf } from './left-replica.js';

const PARALLEL_PROOFS = 4;
/** The pause before the members are asked again doubles from the first to the second. */
const BACKOFF: Backoff = { minMs: 100, maxMs: 5000 };

/** Why a replica that has left keeps its log. */
export type Doubt =
  | { readonly kind: 'recovering' | 'fewer-disks' | 'other-history' | 'no-controller' | 'changed' }
  | { readonly kind: 'unreachable' | Exclude<Proof['state'], 'intact'>; readonly node: NodeId };

interface Kept {
  doubt: Doubt | undefined;
  rounds: number;
  dueAt: number;
}

interface ProofChannel {
  serve(handler: (request: ProofRequest) => Promise<Proof>): unknown;
  request(node: NodeId, request: ProofRequest): Promise<Proof>;
}

export class ReplicaRelease {
  readonly rounds: Rounds;
  readonly #parts: MoveParts;
  readonly #isElsewhere: (replica: Replica) => boolean;
  readonly #kept = new Map<Replica, Kept>();
  #channel: ProofChannel | undefined;

  /** @param isElsewhere see ControlPlane.isElsewhere */
  constructor(parts: MoveParts, isElsewhere: (replica: Replica) => boolean) {
    this.#parts = parts;
    this.#isElsewhere = isElsewhere;
    this.rounds = new Rounds(parts, () => this.#round());
  }

  connect(channel: ProofChannel): void {
    this.#channel = channel;
    channel.serve((request) => proveCopy(this.#parts.partitions.find(request.topicId, request.partition), request));
  }

  /** Called when a replica's placement, leader or membership may have changed. */
  look(replica: Replica): void {
    if (this.#kept.has(replica) || this.#placementWithout(replica) === undefined) return;
    this.#kept.set(replica, { doubt: undefined, rounds: 0, dueAt: 0 });
    this.rounds.after(0);
  }

  /** Why the replica is kept, if that has lasted for some seconds. */
  doubtOf(replica: Replica): Doubt | undefined {
    const kept = this.#kept.get(replica);
    return kept !== undefined && backoffMs(BACKOFF, kept.rounds) === BACKOFF.maxMs ? kept.doubt : undefined;
  }

  async #round(): Promise<void> {
    const { environment } = this.#parts;
    const due = [...this.#kept].filter(([, { dueAt }]) => dueAt <= environment.monotonic());
    await inParallel(due, PARALLEL_PROOFS, async ([replica, kept]) => {
      kept.doubt = await this.#release(replica).catch((error: unknown) => {
        if (isBug(error)) throw error;
        return { kind: 'no-controller' } as const;
      });
      if (this.#placementWithout(replica) === undefined) this.#kept.delete(replica);
      kept.dueAt = environment.monotonic() + backoffMs(BACKOFF, kept.rounds++);
    });
    for (const { dueAt } of this.#kept.values())
      this.rounds.after(Math.max(BACKOFF.minMs, dueAt - environment.monotonic()));
  }

  /** Empties the log, unless there is a doubt. @throws VarveError as `Controller.query` */
  async #release(replica: Replica): Promise<Doubt | undefined> {
    const { controller, event } = this.#parts;
    const { log, name } = replica;
    const placement = this.#placementWithout(replica);
    if (placement === undefined) return undefined;
    const members = membersOf(placement.replicas);
    const { end, generation } = log;
    // The reading may take long, so the members are asked before it, which may save it, and once more after it.
    for (const from of [placement.offset, log.start, placement.offset]) {
      const known = this.#knownDoubt(replica, members);
      if (known !== undefined) return known;
      await controller.query(Boolean);
      const doubts = await Promise.all(members.map((member) => this.#ask(replica, member, placement, from)));
      const doubt = doubts.find((each) => each !== undefined);
      if (doubt !== undefined) return doubt;
    }
    const isSame = this.#placementWithout(replica) === placement && log.end === end && log.generation === generation;
    const doubt = isSame ? this.#knownDoubt(replica, members) : ({ kind: 'changed' } as const);
    if (doubt !== undefined) return doubt;
    invariant(members.length > 0 && !replica.isLeader, 'only a follower leaves, and only to others');
    const records = end - log.start;
    // This fails while the replica is paused, for example by a full disk.
    if (!replica.leave(votersOf(placement.replicas))) return { kind: 'changed' };
    event('info', 'moved-away', { partition: name, records, copies: members.map(({ id }) => id) });
    return undefined;
  }

  /** The doubts that need no question to another node. */
  #knownDoubt(replica: Replica, members: readonly Member[]): Doubt | undefined {
    const { fences, moves } = this.#parts.controller.state;
    const { log, host } = replica;
    const fence = fences.of(log);
    if (fence?.attempt !== undefined) return { kind: 'recovering' };
    if (holdsGivenUpRecords(replica, fence) && !replica.recovery.mayDiscardRecords) return { kind: 'other-history' };
    const isRefilling = isSuperseded(log, fence) && (moves.requestOf(log)?.to.length ?? 0) > members.length;
    if (isRefilling || moves.recoveringReplicasOf(log) > 0) return { kind: 'recovering' };
    if (this.#hasFewerDisks(replica, members)) return { kind: 'fewer-disks' };
    const absent = members.find((member) => !host.isConnected(member));
    return absent && { kind: 'unreachable', node: absent.id };
  }

  /** Whether this copy is on a disk that the members lack, and they are on fewer disks than the last voters that it was among. */
  #hasFewerDisks({ log, configurations }: Replica, members: readonly Member[]): boolean {
    const { controller, self } = this.#parts;
    const { domains, moves } = controller.state;
    const placed = [...new Set(members.map(({ id }) => id))];
    const disksOf = (ids: readonly NodeId[]): number => domains.groups('disk', ids).length;
    const disks = disksOf(placed);
    if (disks === placed.length || disks === disksOf([...placed, self.id]) || moves.isChosen(log, placed)) return false;
    const former = configurations.findLast(({ voters }) => includes(voters, self))?.voters ?? [];
    return disks < disksOf(former.map(({ id }) => id));
  }

  /** Has one member check its copy from `start` on. */
  async #ask(
    replica: Replica,
    { id: node, directory }: Member,
    placement: Placement,
    start: number,
  ): Promise<Doubt | undefined> {
    invariant(this.#channel !== undefined, 'the channel is connected before the first round');
    const { topicId, partition } = replica.log;
    const request = {
      topicId,
      partition,
      directory,
      placedAt: placement.offset,
      last: this.#lastAcknowledged(replica),
    };
    let from = start;
    do {
      const proof = await this.#channel.request(node, { ...request, from }).catch(() => undefined);
      if (proof?.state !== 'intact') return { kind: proof?.state ?? 'unreachable', node };
      if (!proof.isSameHistory && !replica.recovery.mayDiscardRecords) return { kind: 'other-history' };
      from = proof.next;
    } while (from < placement.offset);
    return undefined;
  }

  /**
   * The last record that the members must have. Above the high watermark, an election or a recovery from one of two replicas drops only
   * what was never committed. A direct takeover from a larger group may drop more, and does not record what it has kept.
   */
  #lastAcknowledged({ log, highWatermark, membership }: Replica): LogEnd {
    const fence = this.#parts.controller.state.fences.of(log);
    const wasPair = votingSets(membership.configuration).every((voters) => voters.length <= 2);
    const end = isSuperseded(log, fence) && fence?.confirmed === undefined && !wasPair ? log.end : highWatermark;
    return end > log.start ? { end, lastEpoch: log.epochAt(end - 1) } : { end: 0, lastEpoch: -1 };
  }

  /** The partition's placement, if this replica has left it and has records that it could discard. */
  #placementWithout(replica: Replica): Placement | undefined {
    const { controller, self } = this.#parts;
    const { state } = controller;
    const { log, isMachine, term } = replica;
    const placement = state.placementOf(log.topicId, log.partition);
    if (placement === undefined || log.end === 0 || replica.stopped !== undefined) return undefined;
    // Keep the data of a state machine without a factory, since it could not be restarted if the replica moved back.
    if (isMachine && state.topicOf(log.topicId)?.settings['machine'] === undefined) return undefined;
    const latest = {
      ...placement,
      // A new leader does not resubmit an unchanged placement, so its term may be old. If the leader has announced that this node is
      // not a member, the placement is valid for the replica's term.
      ...(this.#isElsewhere(replica) && { term }),
      // Every membership in a superseded log is older than the placement, whatever its offset.
      ...(isSuperseded(log, state.fences.of(log)) && { offset: log.end }),
    };
    return mayGo(replica, latest, self) ? placement : undefined;
  }
}
