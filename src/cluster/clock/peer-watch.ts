/**
 * Decides when each peer gets a node heartbeat, and disconnects peers that are silent for two election timeouts
 * (docs/internals/raft.md, "Who watches whom"). A heartbeat can be a question, which the peer answers with one of its own.
 *
 *   a close peer                            gets a question in every interval
 *   a loose peer, or one that owes a reply  gets a question when it has been silent for a while
 *   any other peer                          gets nothing, and its silence does not count
 *
 * A node tells all its peers when it *doubts* a neighbor. Each then asks that one itself, so nobody is disconnected on hearsay.
 * Silence is counted in ticks, so that a stall of this process is not blamed on a peer.
 */
import type { NodeId } from '../../raft/types.js';
import type { PeerLink } from '../wire/peer-link.js';
import type { HeartbeatRoll } from './heartbeat-roll.js';
import type { Neighbors } from './neighbors.js';

export interface PeerWatchHost {
  readonly tickMs: number;
  readonly electionTicks: number;
  readonly links: ReadonlyMap<NodeId, PeerLink>;
  readonly neighbors: Pick<Neighbors, 'of'>;
}

export class PeerWatch {
  readonly #host: PeerWatchHost;
  readonly #rolls: ReadonlyMap<NodeId, HeartbeatRoll>;
  /** The silence after which a peer is asked. Its answer then arrives before its followers wake, at half an election timeout. */
  readonly #askTicks: number;
  /** The neighbors that this node has begun to doubt, until its peers have been told. */
  readonly #doubted = new Set<NodeId>();

  /** @param rolls those of the connected peers */
  constructor(host: PeerWatchHost, rolls: ReadonlyMap<NodeId, HeartbeatRoll>) {
    this.#host = host;
    this.#rolls = rolls;
    this.#askTicks = Math.floor(0.35 * host.electionTicks);
  }

  /** Called at the start of each tick. */
  check(now: number): void {
    const { links, neighbors, electionTicks } = this.#host;
    let hasFallenSilent = false;
    let hasLostNeighbor = false;
    for (const [id, roll] of this.#rolls) {
      const link = links.get(id)!;
      const isNeighbor = neighbors.of(link) !== 'distant';
      const isWatched = isNeighbor || !roll.isEmpty || roll.question !== 'none' || link.awaitsReply;
      if (isWatched) link.watch(0);
      else {
        roll.excuse(now);
        link.unwatch();
      }
      const silentFor = roll.silentFor(now);
      if (isNeighbor && silentFor === electionTicks) this.#doubted.add(id);
      hasFallenSilent ||= isNeighbor && silentFor === electionTicks;
      hasLostNeighbor ||= isNeighbor && silentFor >= 2 * electionTicks;
      if (silentFor >= 2 * electionTicks) link.dropSilent();
    }
    if (!hasFallenSilent && !hasLostNeighbor) return;
    // This node may be the one that is cut off, and then nobody can tell it about the others. So it asks all of them when a neighbor
    // falls silent, and those that have not answered when it gives that neighbor up go with it.
    for (const [id, roll] of this.#rolls) {
      const link = links.get(id)!;
      if (neighbors.of(link) === 'close') continue;
      if (hasLostNeighbor && roll.silentFor(now) >= electionTicks) link.dropSilent();
      else if (hasFallenSilent) roll.doubt(now);
    }
  }

  /** Called at the end of each tick. @param isInterval whether a heartbeat interval ends with this tick */
  send(now: number, isInterval: boolean): void {
    const { links, neighbors } = this.#host;
    const doubted = [...this.#doubted];
    this.#doubted.clear();
    for (const [id, roll] of this.#rolls) {
      const link = links.get(id)!;
      const isClose = neighbors.of(link) === 'close';
      const isOverdue = roll.question === 'none' && roll.unansweredFor(now) >= this.#askTicks;
      const isQuestion = isClose || isOverdue || roll.question === 'due';
      const isDue = isClose ? isInterval : isQuestion || roll.owesAnswer || roll.hasChanges;
      if (isDue || doubted.length > 0) link.sendHeartbeat(roll.next(isQuestion, doubted));
    }
  }

  /** Asks a peer that this node does not watch, and gives it the one election timeout that its neighbors still give it. */
  doubt(id: NodeId, now: number): void {
    const { links, electionTicks, tickMs } = this.#host;
    const roll = this.#rolls.get(id);
    if (roll === undefined) return;
    roll.doubt(now - electionTicks);
    links.get(id)!.watch(electionTicks * tickMs);
  }

  /** Called when a control connection has ended. After a quick reboot of the peer, its idle connections to others would stay open. */
  disconnected(id: NodeId): void {
    const link = this.#host.links.get(id);
    if (link !== undefined && this.#host.neighbors.of(link) !== 'distant') this.#doubted.add(id);
  }
}
