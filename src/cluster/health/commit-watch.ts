/**
 * Finds leaders that cannot commit, whatever the cause. The other checks know particular causes, and act sooner.
 *
 * A leader is stalled if no majority comes any closer to the end that its log had when the wait began. A follower that catches up is
 * progress, and the time in which a slow link works off its backlog does not count.
 *
 * A full replica accepts control batches, but no records. If a majority is full, the control batches that would free its disks wait for
 * ever behind the records of a leader with room. That leader must resign, so that the next one truncates them.
 */
import { VarveError } from '../../errors/errors.js';
import { majority } from '../../raft/quorum.js';
import type { NodeId } from '../../raft/types.js';
import { type Finding, found } from '../finding.js';
import { fullFollowersOf } from '../replica/full-majority.js';
import type { Replica } from '../replica/replica.js';
import type { PeerLink } from '../wire/peer-link.js';
import type { PeerReports } from './peer-reports.js';
import { STALL_MS } from './progress-watch.js';

/**
 * The wait is cut short after this many checks if two new connections to one voter have not helped. A path that drops large packets
 * can stop the control connection too, and each connection then ends before data-progress.ts has judged it.
 */
const RECONNECTED_CHECKS = 8;
/** How long a leader waits for full followers, and how long it then stands aside unless another leader appears. */
const FULL_FOLLOWERS_MS = { wait: 10_000, aside: 30_000 };

interface Wait {
  readonly term: number;
  readonly highWatermark: number;
  readonly end: number;
  ageMs: number;
  progress: number;
  /** The number of checks without progress. */
  checks: number;
  /** Each voter's count of connections at the last progress. */
  connections?: ReadonlyMap<NodeId, number>;
}

export interface CommitWatchParts {
  /** The number of checks without progress after which a leader stands aside, and for which it then does. */
  readonly limitChecks: number;
  readonly checkMs: number;
  readonly nodes: PeerReports;
  readonly links: ReadonlyMap<NodeId, PeerLink>;
}

export class CommitWatch {
  /** The replicas that could not commit, with the number of checks for which that still counts. */
  readonly stuck: Map<Replica, { readonly cause: 'stalled' | 'full-followers'; checks: number }> = new Map();
  readonly #parts: CommitWatchParts;
  #waits = new Map<Replica, Wait>();

  constructor(parts: CommitWatchParts) {
    this.#parts = parts;
  }

  /** @param awake the replicas that are not quiesced, which include every leader with uncommitted records */
  check(awake: Iterable<Replica>): void {
    const before = this.#waits;
    this.#waits = new Map();
    for (const replica of awake) {
      const { term, highWatermark, log } = replica;
      if (!replica.isLeader || highWatermark >= log.end) continue;
      // A recovery commits nothing while it copies, and watches its receivers itself.
      if (!replica.mayRead && replica.membership.configuration.isProvisional) continue;
      const wait = before.get(replica);
      const continues = wait?.term === term && wait.highWatermark === highWatermark;
      this.#waits.set(
        replica,
        continues ? wait : { term, highWatermark, end: log.end, ageMs: 0, progress: 0, checks: 0 },
      );
      if (continues) this.#judge(replica, wait);
    }
    // This comes last, so that a replica which was elected again stops standing aside for one check, and can then resign anew.
    for (const [replica, stuck] of this.stuck) {
      const isReplaced = stuck.cause === 'full-followers' && replica.leader !== 0 && !replica.isLeader;
      if (--stuck.checks <= 0 || isReplaced) this.stuck.delete(replica);
    }
  }

  /** These are warnings, because the fault may be another node's. */
  get findings(): Finding[] {
    const stalled = [...this.stuck].flatMap(([{ name }, { cause }]) => (cause === 'stalled' ? name : []));
    const waiting = [...this.#waits].flatMap(([{ name }, { ageMs }]) => (ageMs >= STALL_MS ? name : []));
    return [
      ...found('leadership-given-up', stalled),
      ...found('commits-stalled', waiting, { detail: STALL_MS / 1000 }),
    ];
  }

  #judge(replica: Replica, wait: Wait): void {
    const { limitChecks, checkMs, nodes, links } = this.#parts;
    const connectionsTo = (id: NodeId): number => links.get(id)?.dataConnections ?? 0;
    wait.ageMs += checkMs;
    const full = fullFollowersOf(replica);
    if (full && wait.ageMs >= FULL_FOLLOWERS_MS.wait && !this.stuck.has(replica) && replica.blocksDeletion) {
      const why = `the disks of nodes ${full.join(', ')} are full, so one of them must lead for records to be deleted`;
      replica.host.warn(replica, 'disk-full', new VarveError('DISK_FULL', `${replica.name}: ${why}`));
      this.stuck.set(replica, { cause: 'full-followers', checks: FULL_FOLLOWERS_MS.aside / checkMs });
    }
    const voters = replica.status().followers.filter(({ voter }) => voter);
    let progress = 0;
    for (const { written, durable } of voters) progress += Math.min(written, wait.end) + Math.min(durable, wait.end);
    // A wait for full followers is no stall, or the leader would give up its records just when there is room for them.
    if (progress > wait.progress || wait.connections === undefined || full !== undefined) {
      [wait.progress, wait.checks] = [progress, 0];
      wait.connections = new Map(voters.map(({ id }) => [id, connectionsTo(id)]));
    } else if (!voters.some(({ id }) => nodes.of(id)?.isDraining)) wait.checks++;
    const hasReconnected = [...wait.connections].some(([id, before]) => connectionsTo(id) >= before + 2);
    if (wait.checks < (hasReconnected ? RECONNECTED_CHECKS : limitChecks)) return;
    // Without a working majority no other leader could commit either, and this one still serves reads.
    const able = voters.filter(({ id }) => nodes.mayReceive(id)).length;
    if (able === 0 || able + 1 < majority(voters.length + 1)) return;
    wait.checks = 0;
    this.stuck.set(replica, { cause: 'stalled', checks: limitChecks });
  }
}
