/**
 * The clock of all groups on a node. A group gets ticks only while something is going on in it; all others rest, and cost
 * nothing (docs/internals/raft.md, Quiet groups):
 *
 *   a leader rests     when its followers have everything and their processes answer this one's heartbeats
 *   a follower rests   while its leader's process is heard to speak for the group
 *
 * Whatever happens to a replica wakes it, except that a follower stores its leader's records at rest. Silence wakes it, too. Followers
 * are woken before the first of them can time out: their clocks go on from when the leader was heard last, and they send nothing yet.
 * Leaders are woken when a peer has not answered for a whole election timeout, and not before: a peer that is slow is not helped by a
 * heartbeat from every group. After two election timeouts of silence the peer is disconnected. What waits for a time (a long poll, retention) sets an alarm.
 */
import type { Member, NodeId } from '../../raft/types.js';
import type { HeartbeatHeader } from '../../rpc/protocol.js';
import { HeartbeatRoll } from './heartbeat-roll.js';
import type { Partitions } from '../replica/partitions.js';
import type { PeerLink } from '../wire/peer-link.js';
import type { Replica } from '../replica/replica.js';

/** Ticks are half a heartbeat apart. */
export const TICKS_PER_HEARTBEAT = 2;

export interface GroupClockHost {
  readonly electionTicks: number;
  readonly links: ReadonlyMap<NodeId, PeerLink>;
  readonly partitions: Pick<Partitions, 'replicas' | 'find'>;
}

export class GroupClock {
  readonly #host: GroupClockHost;
  /** Of a leader's process: its followers are woken. */
  readonly #silenceTicks: number;
  #ticks = 0;
  readonly #awake = new Set<Replica>();
  /** One for each peer that is connected. */
  readonly #rolls = new Map<NodeId, HeartbeatRoll>();
  readonly #alarms = new Map<Replica, number>();
  #nextAlarm = Number.POSITIVE_INFINITY;

  constructor(host: GroupClockHost) {
    this.#host = host;
    this.#silenceTicks = Math.floor(host.electionTicks / 2);
  }

  /** How many replicas get ticks. */
  get awake(): number {
    return this.#awake.size;
  }

  /** @param now of a clock that never goes back, in milliseconds */
  tick(now: number): void {
    this.#ticks++;
    for (const [id, roll] of this.#rolls) {
      this.#wakeIfSilent(roll);
      // Counted in ticks, so that a stall of this process is not taken for the peer's.
      if (roll.silentFor(this.#ticks) >= 2 * this.#host.electionTicks) this.#host.links.get(id)!.dropSilent();
    }
    if (now >= this.#nextAlarm) this.#ring(now);
    for (const replica of this.#awake) {
      if (this.#mayRest(replica)) {
        this.#awake.delete(replica);
        replica.isAwake = false;
      } else {
        replica.tick();
      }
    }
    if (this.#ticks % TICKS_PER_HEARTBEAT !== 0) return;
    for (const [id, roll] of this.#rolls) this.#host.links.get(id)!.sendHeartbeat(roll.next());
  }

  /** Something happens to this replica: it gets ticks until nothing goes on any more. */
  wake(replica: Replica): void {
    if (replica.isAwake) return;
    replica.isAwake = true;
    this.#awake.add(replica);
    const roll = this.#rolls.get(replica.leader);
    if (roll?.covers(replica)) replica.leaderHeard(roll.silentFor(this.#ticks));
  }

  /**
   * Whether the heartbeats of this node stand for those of a group that it leads, also while that is busy. State machines and
   * readers on followers hear of each commit at once.
   */
  speaksFor(replica: Replica, follower: Member): boolean {
    if (replica.isMachine || replica.host.now() < replica.followerReadsUntil || this.#isAbsent(follower)) return false;
    const roll = this.#rolls.get(follower.id)!;
    return !this.#isUnanswered(roll) && roll.speakFor(replica);
  }

  /** `Replica.expire` is to be called at this time; it replaces a later one. */
  setAlarm(replica: Replica, time: number): void {
    if (time >= (this.#alarms.get(replica) ?? Number.POSITIVE_INFINITY)) return;
    this.#alarms.set(replica, time);
    this.#nextAlarm = Math.min(this.#nextAlarm, time);
  }

  /** Another role, term or leader: what was said of the former one is over. */
  onLeadership(replica: Replica): void {
    for (const [id, roll] of this.#rolls) {
      if (replica.leader !== id || !roll.covers(replica)) roll.refuse(replica);
      if (!replica.isLeader) roll.leave(replica);
    }
  }

  /** There is a new control connection. */
  connected({ id }: PeerLink): void {
    this.disconnected(id);
    this.#rolls.set(id, new HeartbeatRoll(this.#host.partitions, this.#ticks));
    // Leaders that did without it speak to it now.
    for (const replica of this.#host.partitions.replicas) this.wake(replica);
  }

  disconnected(id: NodeId): void {
    const roll = this.#rolls.get(id);
    if (roll === undefined) return;
    for (const replica of roll.led) this.wake(replica);
    // A process that ends closes its connections: that is worth half an election timeout of silence. One that only lost
    // them has the other half to come back.
    const silentFor = Math.max(this.#silenceTicks, roll.silentFor(this.#ticks));
    for (const replica of roll.followed) {
      this.wake(replica);
      replica.leaderHeard(silentFor);
    }
    this.#rolls.delete(id);
  }

  /** @throws VarveError PROTOCOL_ERROR */
  onHeartbeat({ id }: PeerLink, header: HeartbeatHeader): void {
    const roll = this.#rolls.get(id);
    if (roll === undefined) return;
    const follows = (replica: Replica, term: number): boolean => replica.leader === id && replica.term === term;
    const { left, refused } = roll.take(header, this.#ticks, follows);
    for (const replica of left) {
      this.wake(replica);
      replica.leaderHeard(0);
    }
    // The next heartbeat of the group's own finds out why.
    for (const replica of refused) replica.peerUnreachable(id);
  }

  #wakeIfSilent(roll: HeartbeatRoll): void {
    if (roll.silentFor(this.#ticks) === this.#silenceTicks) for (const replica of roll.followed) this.wake(replica);
    if (this.#isUnanswered(roll)) for (const replica of roll.led) this.wake(replica);
  }

  #mayRest(replica: Replica): boolean {
    if (replica.stopped !== undefined) return true;
    if (replica.isLeader) return this.#mayLeaderRest(replica);
    const roll = this.#rolls.get(replica.leader);
    if (roll === undefined || !roll.covers(replica)) return false;
    return roll.silentFor(this.#ticks) < this.#silenceTicks;
  }

  #mayLeaderRest(replica: Replica): boolean {
    const followers = replica.quietFollowers((member) => this.#isAbsent(member));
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

  /** Nothing can be sent to it. When it is there again, all groups are woken. */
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
