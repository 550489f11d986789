/**
 * The leader's side of replication, for one term: what every follower gets next, and how far a majority has come.
 *
 * Loss is expected everywhere. Nothing waits for a message that may never come, because the next heartbeat reply looks
 * again:
 *   probe or its answer lost        the probe is repeated
 *   append lost, others follow      they do not fit: the follower rejects, back to probe
 *   last append lost                an empty append at `next` does not fit: the same
 *   acknowledgement lost            that empty append is answered with the follower's offsets
 *   rejection lost                  either of the above rejects again
 *   reset or its answer lost        the reset is repeated
 *   high watermark lost             every heartbeat carries it
 *   in-flight room not signalled    the remaining batches are sent
 */
import { invariant } from './invariant.js';
import type { Configurations } from './configurations.js';
import { includes, isVoter, membersOf, sameMember } from './membership.js';
import { type InflightLimits, Progress } from './progress.js';
import { majority, majorityCursor, votingSets } from './quorum.js';
import type {
  AppendReply,
  BatchSpan,
  HeartbeatReply,
  LogView,
  Member,
  Message,
  NodeId,
  PeerStatus,
  Recovery,
  Sender,
} from './types.js';

/** A group's own heartbeats resume, in place of node-level ones, once a reply is overdue by this fraction of an election timeout. */
const PATIENCE = 1 / 2;
const NO_BATCHES: readonly BatchSpan[] = [];

export interface ReplicationHost {
  readonly self: Sender;
  readonly term: number;
  readonly log: LogView;
  readonly configurations: Configurations;
  /** The read-index round that heartbeats carry. */
  readRound(): number;
  highWatermark(): number;
  send(message: Message): void;
}

export interface ReplicationOptions extends InflightLimits {
  readonly countBy: 'durable' | 'written';
  readonly maxAppendBytes: number;
  readonly maxInflightBytes: number;
  readonly heartbeatTicks: number;
  readonly electionTicks: number;
  readonly speaksFor?: (follower: Member) => boolean;
}

type Counted = Progress | 'self';

export class Replication {
  readonly #host: ReplicationHost;
  readonly #options: ReplicationOptions;
  #peers: Progress[] = [];
  /** The voters, as one list for each set that must have a majority. */
  #sets: readonly (readonly Counted[])[] = [];

  constructor(host: ReplicationHost, options: ReplicationOptions) {
    this.#host = host;
    this.#options = options;
    this.configure();
  }

  /** Applies a new configuration. Remaining members keep their progress, and new ones are probed. */
  configure(): void {
    const { self, log, configurations } = this.#host;
    const others = membersOf(configurations.current).filter((member) => !sameMember(member, self));
    for (const peer of this.#peers) if (!includes(others, peer.member)) peer.inflight.clear();
    this.#peers = others.map(
      (member) => this.#find(member) ?? new Progress(member, log.end, this.#options.countBy, this.#options),
    );
    this.#sets = votingSets(configurations.current).map((voters) =>
      voters.map((voter) => (sameMember(voter, self) ? 'self' : this.#find(voter)!)),
    );
  }

  get status(): PeerStatus[] {
    const { current } = this.#host.configurations;
    return this.#peers.map((peer) => peer.status(isVoter(current, peer.member)));
  }

  /**
   * The followers, if the fast path applies: there is at least one, node heartbeats cover all of them, and all committed records have
   * been sent to them.
   */
  get steadyPeers(): readonly Progress[] | undefined {
    for (const { isSpokenFor, state, abstaining, cautious, next } of this.#peers) {
      if (!isSpokenFor || state !== 'replicate' || abstaining || cautious) return undefined;
      if (next < this.#host.highWatermark()) return undefined;
    }
    return this.#peers.length > 0 ? this.#peers : undefined;
  }

  /** The member's offset that counts for a commit; 0 if it is not a follower of this leader. */
  countedOf(member: Member): number {
    return this.#find(member)?.counted ?? 0;
  }

  /** The member's match offset, even while it abstains. */
  matchOf(member: Member): number {
    return this.#find(member)?.match ?? 0;
  }

  /** Sends every follower what it has room for: after an election, an append or a new high watermark. */
  replicate(): void {
    for (const peer of this.#peers) this.#fill(peer);
  }

  heartbeat(): void {
    for (const peer of this.#peers) this.#heartbeat(peer);
  }

  /**
   * Sends the due heartbeats. A follower covered by node heartbeats needs one only to learn the final high watermark.
   * @param isAsking replies are awaited, so every follower gets one
   */
  beat(isAsking: boolean): void {
    for (const peer of this.#peers) {
      peer.isSpokenFor = this.#isCovered(peer);
      peer.owedBeats = this.#lacksAnswer(peer) ? peer.owedBeats + 1 : 0;
      // A busy follower needs no heartbeat to learn the high watermark, since the next append will carry it.
      const isBusy = peer.inflight.messages > 0 || peer.nextAtBeat !== peer.next;
      peer.nextAtBeat = peer.next;
      const isTold = isBusy || peer.knownHighWatermark >= Math.min(this.#host.highWatermark(), peer.match);
      if (isAsking || !this.#isSilenceFine(peer) || !isTold) this.#heartbeat(peer);
      else if (peer.next < this.#host.log.end) this.#fill(peer);
    }
  }

  #isCovered({ state, abstaining, member }: Progress): boolean {
    return state === 'replicate' && !abstaining && this.#options.speaksFor?.(member) === true;
  }

  #isSilenceFine({ isSpokenFor, owedBeats }: Progress): boolean {
    const { heartbeatTicks, electionTicks } = this.#options;
    return isSpokenFor && owedBeats * heartbeatTicks <= electionTicks * PATIENCE;
  }

  end(): void {
    for (const peer of this.#peers) peer.inflight.clear();
  }

  /** Whether a majority of each voter set was heard since the last call (check-quorum, Raft dissertation §6.2). */
  quorumActive(): boolean {
    const active = this.#sets.every(
      (voters) =>
        voters.filter((voter) => voter === 'self' || voter.active || this.#isSilenceFine(voter)).length >=
        majority(voters.length),
    );
    for (const peer of this.#peers) peer.active = false;
    return active;
  }

  /** The caught-up followers, if they form a quorum with this node and all other followers are unreachable. Otherwise undefined. */
  levelFollowers(isAbsent: (member: Member) => boolean): readonly Member[] | undefined {
    const { end } = this.#host.log;
    const level: Progress[] = [];
    for (const peer of this.#peers) {
      if (isAbsent(peer.member)) continue;
      if (!peer.isLevelAt(end)) return undefined;
      level.push(peer);
    }
    const isMajority = this.#sets.every(
      (voters) => voters.filter((voter) => voter === 'self' || level.includes(voter)).length >= majority(voters.length),
    );
    return isMajority ? level.map(({ member }) => member) : undefined;
  }

  /**
   * Computes the high watermark from the followers' offsets and our own. Only records of our own epoch commit by count;
   * earlier ones commit with them (Raft paper §5.4.2, figure 8). A configuration commits only when durable, in any
   * flush mode, so that membership never depends on unflushed data.
   */
  committed(own: { readonly counted: number; readonly durable: number }): number {
    const { log, term, configurations } = this.#host;
    const highWatermark = this.#host.highWatermark();
    if (configurations.current.isProvisional) return highWatermark;
    let end = this.#reached((voter) => (voter === 'self' ? own.counted : voter.counted));
    // Durable offsets matter only while a configuration is uncommitted, which is seldom.
    if (this.#options.countBy === 'written' && configurations.firstFrom(highWatermark) !== undefined) {
      const durable = this.#reached((voter) => (voter === 'self' ? own.durable : voter.countedDurable));
      const waiting = configurations.firstFrom(Math.max(highWatermark, durable));
      if (waiting !== undefined) end = Math.min(end, waiting.offset);
    }
    if (end <= highWatermark) return highWatermark;
    invariant(end <= log.end, () => `a majority reports end ${end}, but the leader's log ends at ${log.end}`);
    return log.epochAt(end - 1) === term ? end : highWatermark;
  }

  /** The latest read-index round that a majority of each voter set has answered. */
  get confirmedRound(): number {
    return this.#reached((voter) =>
      voter === 'self' ? Number.POSITIVE_INFINITY : voter.abstaining ? 0 : voter.readRound,
    );
  }

  /** The highest value of `cursorOf` that a majority of each voter set has reached. */
  #reached(cursorOf: (voter: Counted) => number): number {
    let end = Number.POSITIVE_INFINITY;
    for (const voters of this.#sets) {
      end = Math.min(end, majorityCursor(voters.map(cursorOf)));
    }
    return end;
  }

  /** Takes an append reply; call `replicate` after the high watermark has been brought up to date. */
  onAppendReply(reply: AppendReply): void {
    const peer = this.#heard(reply.from);
    if (peer === undefined) return;
    const { log } = this.#host;
    invariant(
      reply.durable <= reply.written && reply.written <= log.end,
      () =>
        `node ${peer.member.id} claims durable ${reply.durable} ≤ written ${reply.written} of a log that ends at ${log.end}`,
    );
    peer.active = true;
    const current = peer.update(reply);
    if (reply.rejectedStart >= 0) {
      this.#onRejection(peer, reply);
    } else if (current) {
      peer.acknowledged = true;
      peer.owedBeats = 0;
      if (peer.state !== 'replicate') peer.becomeReplicate(this.#boundary(Math.max(peer.next, peer.match)));
    }
  }

  onHeartbeatReply(reply: HeartbeatReply): void {
    const peer = this.#heard(reply.from);
    if (peer === undefined) return;
    peer.active = true;
    // A follower that has stopped abstaining counts for commits only from its next acknowledgement, since the offsets known here are from
    // before its recovery.
    const hasRecovered = peer.abstaining && !reply.abstaining;
    peer.abstaining ||= reply.abstaining;
    peer.readRound = Math.max(peer.readRound, reply.round);
    peer.knownHighWatermark = reply.highWatermark;
    // A probe also carries the high watermark, without recording that. The group is quiet only once both marks are current.
    peer.sentHighWatermark = Math.max(peer.sentHighWatermark, reply.highWatermark);
    const quiet = !peer.acknowledged;
    peer.acknowledged = false;
    if (peer.state !== 'replicate') {
      peer.probeSent = false;
      this.#fill(peer);
    } else if (peer.next < this.#host.log.start) {
      this.#fill(peer);
    } else {
      if (hasRecovered || (quiet && this.#lacksAnswer(peer))) this.#append(peer, peer.next, 0);
      if (peer.next < this.#host.log.end) this.#fill(peer);
    }
  }

  #lacksAnswer({ match, next, durable }: Progress): boolean {
    if (match < next) return true;
    const { offset } = this.#host.configurations.last;
    return offset >= this.#host.highWatermark() && durable <= offset;
  }

  /** Messages in flight to node `id` may be lost. */
  unreachable(id: NodeId): void {
    for (const peer of this.#peers) {
      if (peer.member.id !== id) continue;
      if (peer.state === 'replicate') peer.becomeProbe(peer.next);
      else peer.probeSent = false;
    }
  }

  /** Discards the progress of a peer that has reconnected, and probes it. */
  reset(from: Sender): void {
    const peer = this.#find(from);
    // Release the in-flight messages to the peer's previous data directory: it will never answer, and they use the
    // shared budget.
    for (const former of this.#peers) {
      if (former !== peer && former.member.id === from.id && former.state === 'replicate')
        former.becomeProbe(former.next);
    }
    if (peer === undefined || !peer.heardFrom(from.incarnation)) return;
    peer.forget();
    this.#fill(peer);
  }

  #find(member: Member): Progress | undefined {
    for (const peer of this.#peers) if (sameMember(peer.member, member)) return peer;
    return undefined;
  }

  #heard(from: Sender): Progress | undefined {
    const peer = this.#find(from);
    return peer?.heardFrom(from.incarnation) ? peer : undefined;
  }

  /** Conflict search by epoch (KIP-101, KIP-279): at most one round trip for each epoch the logs disagree about. */
  #onRejection(peer: Progress, reply: AppendReply): void {
    const { log } = this.#host;
    const { rejectedStart: rejected, hint } = reply;
    if (peer.state === 'reset') return;
    // A rejection is stale if it is not for the outstanding probe, or lies below the match offset.
    if (peer.state === 'probe' ? rejected !== peer.next : rejected <= peer.match || rejected > peer.next) return;
    if (peer.state === 'replicate') peer.cautious = true;
    if (rejected <= log.start) {
      peer.becomeReset(log.start);
      return;
    }
    const ours = log.endForEpoch(hint.epoch);
    let next = ours.epoch === hint.epoch ? Math.min(ours.end, hint.end) : ours.end;
    // `next` must decrease for the search to end. A correct hint ensures that.
    if (next >= rejected) next = log.endForEpoch(log.epochAt(rejected - 1) - 1).end;
    peer.becomeProbe(this.#boundary(Math.max(next, log.start)));
  }

  #fill(peer: Progress): void {
    const { log } = this.#host;
    if (peer.next < log.end && peer.next < log.start) peer.becomeProbe(log.start);
    if (peer.state === 'reset') {
      if (peer.probeSent) return;
      peer.probeSent = true;
      this.#reset(peer);
      return;
    }
    if (peer.state === 'probe') {
      if (peer.probeSent) return;
      peer.probeSent = true;
      this.#append(peer, peer.next, 0);
      return;
    }
    while (peer.next < log.end) {
      if (peer.cautious && peer.inflight.messages > 0) return;
      const span = log.span(peer.next, this.#options.maxAppendBytes);
      if (span === undefined || !peer.inflight.hasRoomFor(span.bytes)) return;
      const start = peer.next;
      peer.sent(span.end, span.bytes);
      this.#append(peer, start, span.bytes);
    }
    // No append will carry the high watermark to a caught-up follower, so send it now, or, if node heartbeats cover the follower, after a
    // heartbeat interval without appends. While a message is in flight, its acknowledgement triggers this again.
    if (peer.isSpokenFor) return;
    const told = Math.min(this.#host.highWatermark(), peer.match);
    if (peer.inflight.messages > 0 || peer.sentHighWatermark >= told) return;
    // A group with rare appends may be quiet again before a heartbeat is due, so ask here too.
    peer.isSpokenFor = this.#isCovered(peer);
    if (!peer.isSpokenFor) this.#heartbeat(peer);
  }

  /** Rounds an offset down to a batch boundary. A follower that was reset may end inside a batch, which is then sent whole. */
  #boundary(offset: number): number {
    const { log } = this.#host;
    return offset > log.start && offset < log.end ? (log.baseOf(offset) ?? offset) : offset;
  }

  #reset(peer: Progress): void {
    const { self, term, log, configurations } = this.#host;
    const { logStart } = log;
    const { offset, configuration } = configurations.committed;
    const hiddenBelow = log.hiddenBelow?.(logStart) ?? 0;
    this.#host.send({
      type: 'reset',
      from: self,
      to: peer.member,
      term,
      logStart,
      prevEpoch: log.epochAt(logStart - 1),
      configuration: { offset: Math.min(offset, logStart - 1), configuration },
      ...(hiddenBelow > 0 && { hiddenBelow }),
    });
  }

  /** Sends [start, peer.next). */
  #append(peer: Progress, start: number, bytes: number): void {
    const { self, term, log } = this.#host;
    const highWatermark = this.#host.highWatermark();
    this.#host.send({
      type: 'append',
      from: self,
      to: peer.member,
      term,
      start,
      prevEpoch: log.epochAt(start - 1),
      end: peer.next,
      bytes,
      batches: NO_BATCHES,
      highWatermark,
      counted: peer.countedMax,
      recovery: this.#recoveryOf(peer),
    });
    if (peer.state === 'replicate') peer.sentHighWatermark = Math.min(highWatermark, peer.next);
  }

  /** For an abstaining follower: the log end that its current process must reach to stop abstaining. */
  #recoveryOf({ abstaining, incarnation }: Progress): Recovery | undefined {
    return abstaining ? { incarnation, end: this.#host.log.end } : undefined;
  }

  #heartbeat(peer: Progress): void {
    const { self, term } = this.#host;
    const highWatermark = Math.min(this.#host.highWatermark(), peer.match);
    peer.sentHighWatermark = highWatermark;
    const round = this.#host.readRound();
    const { countedMax: counted } = peer;
    this.#host.send({
      type: 'heartbeat',
      from: self,
      to: peer.member,
      term,
      highWatermark,
      round,
      counted,
      recovery: this.#recoveryOf(peer),
    });
  }
}
