/**
 * Ticks the Raft groups of a node. Only active groups get ticks; quiet ones *rest* (are quiesced) and cost nothing
 * (docs/internals/raft.md, "Quiet groups"):
 *
 *   a leader rests     when its followers are caught up and their nodes answer node heartbeats
 *   a leader defers    when they lack only the high watermark, which the next append will carry. If none comes within one to two
 *                      election timeouts, all such groups send it together
 *   a follower rests   while its leader's node heartbeats cover the group
 *
 * Any event wakes a replica, except that a resting follower stores its leader's records without waking. A silent peer
 * also wakes its groups. Followers wake before any can time out, and count from when the leader was last heard. Leaders
 * wake only after a peer has not answered for a whole election timeout, since a heartbeat from every group would not
 * help a slow peer. After two timeouts the peer is disconnected. Timed work, such as a long poll or retention, sets an
 * alarm.
 */
import type { Member, NodeId } from '../../raft/types.js';
import type { HeartbeatHeader } from '../../rpc/protocol.js';
import { HeartbeatRoll } from './heartbeat-roll.js';
import { PeerWatch, type PeerWatchHost } from './peer-watch.js';
import type { Partitions } from '../replica/partitions.js';
import type { PeerLink } from '../wire/peer-link.js';
import type { Replica } from '../replica/replica.js';

/** Ticks are half a heartbeat apart. */
export const TICKS_PER_HEARTBEAT = 2;
/** How long a leader expects follower reads: twice the interval at which a Kafka consumer asks it for a preferred read replica. */
const FOLLOWER_READS_MS = 600_000;

export interface GroupClockHost extends PeerWatchHost {
  readonly partitions: Pick<Partitions, 'replicas' | 'find'>;
  /** @see ControlPlane.hasLeft */
  hasLeft(replica: Replica): boolean;
}

export class GroupClock {
  readonly #host: GroupClockHost;
  /** Followers wake when their leader's node has been silent for this long. */
  readonly #silenceTicks: number;
  #ticks = 0;
  readonly #awake = new Set<Replica>();
  /** The leaders that began to defer in this election timeout, and in the one before. They get no ticks. */
  #deferring = new Set<Replica>();
  #deferred = new Set<Replica>();
  /** The groups that node-level heartbeats cover, for each connected peer. */
  readonly #rolls = new Map<NodeId, HeartbeatRoll>();
  readonly #watch: PeerWatch;
  readonly #alarms = new Map<Replica, number>();
  #nextAlarm = Number.POSITIVE_INFINITY;

  constructor(host: GroupClockHost) {
    this.#host = host;
    this.#watch = new PeerWatch(host, this.#rolls);
    this.#silenceTicks = Math.floor(host.electionTicks / 2);
  }

  /** The number of replicas that are not quiesced. */
  get awake(): number {
    return this.#awake.size + this.#deferring.size + this.#deferred.size;
  }

  get awakeReplicas(): Iterable<Replica> {
    return this.#awake;
  }

  /** @param now the monotonic time in milliseconds */
  tick(now: number): void {
    this.#ticks++;
    this.#watch.check(this.#ticks);
    for (const roll of this.#rolls.values()) this.#wakeIfSilent(roll);
    if (now >= this.#nextAlarm) this.#ring(now);
    if (this.#ticks % this.#host.electionTicks === 0) this.#announceDeferred();
    for (const replica of this.#awake) {
      const defers = this.#mayDefer(replica);
      if (defers) this.#deferring.add(replica);
      if (defers || this.#mayRest(replica)) {
        this.#awake.delete(replica);
        replica.quiescence.isAwake = false;
      } else {
        replica.quiescence.ticksSinceFollowerReads++;
        replica.tick();
      }
    }
    this.#watch.send(this.#ticks, this.#ticks % TICKS_PER_HEARTBEAT === 0);
  }

  /** @see PeerWatch.doubt */
  doubt(id: NodeId): void {
    this.#watch.doubt(id, this.#ticks);
  }

  /** Makes the replica receive ticks until it is quiet again. */
  wake(replica: Replica): void {
    if (replica.quiescence.isAwake) return;
    replica.quiescence.isAwake = true;
    this.#awake.add(replica);
    if (!this.#deferring.delete(replica)) this.#deferred.delete(replica);
    const roll = this.#rolls.get(replica.leader);
    if (roll?.covers(replica)) replica.quiescence.leaderHeard(roll.silentFor(this.#ticks));
  }

  /**
   * Whether node-level heartbeats replace this group's own heartbeats to the follower, even while the group is busy.
   * Always false for state machines and follower reads, which must learn of each commit at once.
   */
  speaksFor(replica: Replica, follower: Member): boolean {
    if (replica.isMachine || replica.host.now() < replica.quiescence.followerReadsUntil || this.#isAbsent(follower))
      return false;
    const roll = this.#rolls.get(follower.id)!;
    return !this.#isUnanswered(roll) && roll.speakFor(replica);
  }

  /** Makes the group's leader announce each commit at once. A follower asks for that with its next heartbeat. */
  expectFollowerReads(replica: Replica): void {
    if (replica.isLeader) {
      replica.quiescence.followerReadsUntil = replica.host.now() + FOLLOWER_READS_MS;
      replica.quiescence.ticksSinceFollowerReads = 0;
      this.wake(replica);
    } else {
      this.#rolls.get(replica.leader)?.noteRead(replica, replica.host.now());
    }
  }

  /** Schedules `Replica.expire` for `time`, unless it is already scheduled earlier. */
  setAlarm(replica: Replica, time: number): void {
    if (time >= (this.#alarms.get(replica) ?? Number.POSITIVE_INFINITY)) return;
    this.#alarms.set(replica, time);
    this.#nextAlarm = Math.min(this.#nextAlarm, time);
  }

  /** Called when a group's role, term or leader has changed. Node-level heartbeats stop covering it under the former one. */
  onLeadership(replica: Replica): void {
    for (const [id, roll] of this.#rolls) {
      if (replica.leader !== id || !roll.covers(replica)) roll.refuse(replica);
      if (!replica.isLeader) roll.leave(replica);
    }
  }

  /** Called when a peer has a new control connection. */
  connected({ id }: PeerLink): void {
    this.disconnected(id);
    this.#rolls.set(id, new HeartbeatRoll(this.#host.partitions, this.#ticks));
    // Wake all groups, so that leaders that quiesced while this peer was away contact it.
    for (const replica of this.#host.partitions.replicas) this.wake(replica);
  }

  disconnected(id: NodeId): void {
    const roll = this.#rolls.get(id);
    if (roll === undefined) return;
    for (const replica of roll.led) this.wake(replica);
    // A closed connection suggests that the process exited, and counts as half an election timeout of silence. A live peer has
    // the other half to reconnect.
    const silentFor = Math.max(this.#silenceTicks, roll.silentFor(this.#ticks));
    for (const replica of roll.followed) {
      this.wake(replica);
      replica.quiescence.leaderHeard(silentFor);
    }
    this.#rolls.delete(id);
    this.#watch.disconnected(id);
  }

  /** @throws VarveError PROTOCOL_ERROR */
  onHeartbeat({ id }: PeerLink, header: HeartbeatHeader): void {
    const roll = this.#rolls.get(id);
    if (roll === undefined) return;
    const follows = (replica: Replica, term: number): boolean => replica.leader === id && replica.term === term;
    const { left, refused, read } = roll.take(header, this.#ticks, follows);
    for (const replica of left) {
      this.wake(replica);
      replica.quiescence.leaderHeard(0);
    }
    // The peer does not follow this node in these groups, so they resume their own Raft heartbeats to find out why.
    for (const replica of refused) replica.peerUnreachable(id);
    for (const replica of read) if (replica.isLeader) this.expectFollowerReads(replica);
    const [, doubted = []] = header[6] ?? [];
    for (const node of doubted) this.doubt(node);
  }

  #wakeIfSilent(roll: HeartbeatRoll): void {
    if (roll.silentFor(this.#ticks) >= this.#silenceTicks) for (const replica of roll.followed) this.wake(replica);
    if (this.#isUnanswered(roll)) for (const replica of roll.led) this.wake(replica);
  }

  #mayDefer(replica: Replica): boolean {
    const followers = replica.isLeader ? replica.quiescence.untoldFollowers() : undefined;
    return followers?.every((follower) => this.speaksFor(replica, follower)) === true;
  }

  #announceDeferred(): void {
    const due = this.#deferred;
    this.#deferred = this.#deferring;
    this.#deferring = new Set();
    for (const replica of due) replica.quiescence.announceCommit();
  }

  #mayRest(replica: Replica): boolean {
    if (replica.stopped !== undefined) return true;
    if (replica.quiescence.ticksSinceFollowerReads < TICKS_PER_HEARTBEAT) return false;
    if (replica.isLeader) return this.#mayLeaderRest(replica);
    if (replica.leader === 0) return this.#host.hasLeft(replica);
    const roll = this.#rolls.get(replica.leader);
    if (roll === undefined || !roll.covers(replica)) return false;
    return roll.silentFor(this.#ticks) < this.#silenceTicks;
  }

  #mayLeaderRest(replica: Replica): boolean {
    const followers = replica.quiescence.quietFollowers((member) => this.#isAbsent(member));
    if (followers === undefined) return false;
    for (const { id } of followers) {
      if (this.#isUnanswered(this.#rolls.get(id)!)) return false;
    }
    for (const [id, roll] of this.#rolls) {
      if (followers.some((member) => member.id === id)) roll.speakFor(replica);
      else roll.leave(replica);
    }
    return true;
  }

  #isUnanswered(roll: HeartbeatRoll): boolean {
    return roll.unansweredFor(this.#ticks) >= this.#host.electionTicks;
  }

  /** Whether the member is unreachable. Groups may quiesce without it, since its reconnection wakes them all. */
  #isAbsent({ id, directory }: Member): boolean {
    return !this.#rolls.has(id) || this.#host.links.get(id)?.peer?.directory !== directory;
  }

  #ring(now: number): void {
    this.#nextAlarm = Number.POSITIVE_INFINITY;
    const due: Replica[] = [];
    for (const [replica, time] of this.#alarms) {
      if (time <= now) due.push(replica);
      else this.#nextAlarm = Math.min(this.#nextAlarm, time);
    }
    for (const replica of due) this.#alarms.delete(replica);
    for (const replica of due) replica.expire(now);
  }
}
