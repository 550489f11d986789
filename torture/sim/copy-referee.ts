/**
 * Checks two rules for every partition of a simulated cluster, internal logs included, at the moment at which a node acts:
 *
 *   1. No acknowledgement under acks=all rests on fewer copies than the topic promises: a majority of its replicas, or
 *      `minInSyncReplicas` if that is more.
 *   2. No node discards an acknowledged record if that leaves fewer intact copies than were promised for it.
 *
 * Both rules count disks as well as copies. Where nodes share a disk, a partition promises as many disks as every majority of its voters
 * has ever spanned, unless `expectDisks` says otherwise.
 *
 * The copies are counted in the logs of all nodes (partition-copies.ts), and not taken from what a leader believes. A partition's number
 * of replicas follows the membership changes of its leaders. A configuration that is written without a leader, as in a recovery, does not
 * lower it.
 *
 * Rule 2 leaves out what retention, compaction or a request deletes, what `uncleanRecovery=longest-log` gives up, and records under a
 * relaxed flush that a crash has already taken from a replica. A log that compaction has overtaken cannot be continued, so
 * it may be discarded for one intact copy. A copy that was destroyed within the last second still counts, since the evidence for a
 * deletion may have been on its way.
 */
import type { ProduceRequest } from '../../src/cluster/replica/produce-request.js';
import type { Replica } from '../../src/cluster/replica/replica.js';
import { ControlKind, type Log } from '../../src/log/log.js';
import { RunError } from '../outcome/outcome.js';
import { type Copy, type Damage, PartitionCopies, storedEnd, type Volume } from './partition-copies.js';

/** A node cannot know of a fault that strikes while the evidence for a deletion is on its way. So a copy counts for this much longer. */
const EVIDENCE_MS = 1000;

class WatchedPartition extends PartitionCopies {
  /** The number of voters in the latest committed membership, and the epoch of the leader that reported it. */
  committed = { voters: 0, epoch: -1 };
  /** The number of voters that a recovery has yet to restore; otherwise 0. */
  owedVoters = 0;
  /** The most disks that all majorities of a committed membership have spanned. */
  majorityDisks = 1;
}

/** Calls `observe` before each call of an object's method. */
function before<Name extends string, Args extends unknown[]>(
  target: Record<NoInfer<Name>, (...args: Args) => unknown>,
  name: Name,
  observe: (...args: Args) => void,
): void {
  const method = target[name];
  target[name] = (...args) => {
    observe(...args);
    return method.apply(target, args);
  };
}

export class CopyReferee {
  readonly #clock: { readonly now: number };
  readonly #fail: (error: RunError) => void;
  readonly #partitions = new Map<string, WatchedPartition>();
  readonly #partitionOf = new WeakMap<Log, WatchedPartition>();
  readonly #replicaOf = new WeakMap<Log, Replica>();
  readonly #statedReplicas = new Map<string, number>();
  readonly #statedDisks = new Map<string, number>();
  readonly #diskOf = new Map<number, string>();

  /** @param fail gets each violation. It is not thrown, since the node would take it for an error of its own */
  constructor(clock: { readonly now: number }, fail: (error: RunError) => void) {
    this.#clock = clock;
    this.#fail = fail;
  }

  /** States how many replicas the operator wants, whatever the memberships say: 1 after a choice to continue on one copy. */
  expectReplicas(topic: string, replicas: number): void {
    this.#statedReplicas.set(topic, replicas);
  }

  /** States that the operator wants a topic's replicas on only this many disks. */
  expectDisks(topic: string, disks: number): void {
    this.#statedDisks.set(topic, disks);
  }

  /** Nodes with the same name here share a disk. Any other node has its own. */
  placeOnDisk(nodeId: number, disk: string): void {
    this.#diskOf.set(nodeId, disk);
  }

  /** The copies of the partition that this log belongs to. */
  copiesOf(log: Log): PartitionCopies {
    return this.#partitionOf.get(log)!;
  }

  /** Called when the process that used this volume has ended. */
  ended(volume: Volume): void {
    volume.usedUntil = this.#clock.now;
  }

  /** @param name the partition, as "topic-0" */
  damaged(volume: Volume, name: string, damage: Omit<Damage, 'at'>): void {
    for (const { copies } of this.#partitions.values()) {
      const copy = copies.find((each) => each.volume === volume && nameOf(each.log) === name);
      copy?.damage.push({ ...damage, at: this.#clock.now });
    }
  }

  /** Watches a log from its opening on. Further calls for the same log do nothing. */
  watchLog(volume: Volume, log: Log): void {
    if (this.#partitionOf.has(log)) return;
    const key = `${log.topicId}-${log.partition}`;
    const partition = this.#partitions.get(key) ?? new WatchedPartition();
    this.#partitions.set(key, partition);
    this.#partitionOf.set(log, partition);
    const copy = partition.opened(volume, log);
    before(log, 'truncate', (to: number) => this.#discards(partition, copy, to));
    before(log, 'reset', (...[start]: Parameters<Log['reset']>) => this.#discards(partition, copy, start));
    before(log, 'giveUp', () => this.#discards(partition, copy, 0));
    before(log, 'delete', () => this.#partitions.delete(key));
    before(log, 'advanceHighWatermark', (_: number) => this.#noteMembership(partition, log));
    before(log, 'appendControl', (...[kind, , epoch]: Parameters<Log['appendControl']>) => {
      if (kind === ControlKind.LeaderChange) partition.beginEpoch(epoch);
      // A leader begins its epoch with a leader change, so this configuration bypasses Raft.
      else if (kind === ControlKind.Configuration && epoch > log.lastEpoch)
        partition.owedVoters = Math.max(partition.owedVoters, partition.committed.voters);
    });
  }

  /** Watches the acknowledgements of a replica whose log is watched. Further calls for the same replica do nothing. */
  watchReplica(replica: Replica): void {
    if (this.#replicaOf.has(replica.log)) return;
    this.#replicaOf.set(replica.log, replica);
    const { produce, endTransaction, restore } = replica;
    replica.produce = (request, part, ...rest) =>
      this.#watchAppend(replica, request, part, () => produce.call(replica, request, part, ...rest));
    replica.endTransaction = (request, marker) =>
      this.#watchAppend(replica, request, 0, () => endTransaction.call(replica, request, marker));
    replica.restore = (request, batches) =>
      this.#watchAppend(replica, request, 0, () => restore.call(replica, request, batches));
  }

  #watchAppend(replica: Replica, request: ProduceRequest, part: number, append: () => void): void {
    if (request.acks !== -1 || !replica.isLeader) {
      append();
      return;
    }
    const { log } = replica;
    const promisedAtFirst = this.#promisedBy(replica);
    const from = log.end;
    let to = from;
    before(request, 'succeed', (...[settled, baseOffset]: Parameters<ProduceRequest['succeed']>) => {
      if (settled !== part) return;
      // The settings may have changed while the request waited.
      const copies = Math.min(promisedAtFirst, this.#promisedBy(replica));
      if (to > from) return this.#acknowledges(replica, from, to, copies);
      // A duplicate appends nothing, and is answered with the offset of its original.
      if (baseOffset < log.hidden.toDense(log.start)) return;
      const original = log.hidden.toRaw(baseOffset);
      this.#acknowledges(replica, original, original + 1, copies);
    });
    append();
    to = log.end;
  }

  #noteMembership(partition: WatchedPartition, log: Log): void {
    const replica = this.#replicaOf.get(log);
    if (!replica?.isLeader || replica.term < partition.committed.epoch) return;
    const { committed, configuration } = replica.membership;
    if (!committed || configuration.outgoing.length > 0) return;
    // A leader that gives up voters promises fewer copies, and so fewer disks. It still may not come to commit on one.
    if (configuration.voters.length < partition.committed.voters && partition.owedVoters === 0)
      partition.majorityDisks = Math.min(partition.majorityDisks, 2);
    partition.committed = { voters: configuration.voters.length, epoch: replica.term };
    if (partition.committed.voters >= partition.owedVoters) partition.owedVoters = 0;
    const voters = configuration.voters.map(({ id }) => id);
    partition.majorityDisks = Math.max(partition.majorityDisks, this.#disksOfAnyMajority(voters));
  }

  /** How many of these nodes are on each of their disks, the most first. */
  #onDisks(nodes: readonly number[]): number[] {
    const disks = nodes.map((id) => this.#diskOf.get(id) ?? id);
    return Array.from(new Set(disks), (disk) => disks.filter((each) => each === disk).length).sort((a, b) => b - a);
  }

  #disksOfAnyMajority(voters: readonly number[]): number {
    let held = 0;
    for (const [i, count] of this.#onDisks(voters).entries()) {
      held += count;
      if (held > voters.length / 2) return i + 1;
    }
    return 0;
  }

  #replicasOf(log: Log, voters: number): number {
    return this.#statedReplicas.get(log.topic) ?? Math.max(voters, this.#partitionOf.get(log)!.owedVoters);
  }

  #promisedBy({ log, membership, isMachine, policy }: Replica): number {
    const { voters, outgoing } = membership.configuration;
    const replicas = this.#replicasOf(log, Math.min(voters.length, outgoing.length || voters.length));
    const minInSync = isMachine ? 1 : Math.min(policy.minInSyncReplicas(), replicas);
    return Math.max(Math.floor(replicas / 2) + 1, minInSync);
  }

  #acknowledges({ log, name, host }: Replica, from: number, to: number, copies: number): void {
    const partition = this.#partitionOf.get(log)!;
    const offset = to - 1;
    if (offset < partition.start) return;
    const epoch = log.epochAt(offset);
    const nodes = partition.everStoredOn({ offset, epoch });
    if (nodes.length < copies) {
      const found = `it is stored on nodes [${nodes}], and the topic promises ${copies} copies`;
      this.#violated(`${name}: node ${host.self.id} acknowledges offset ${offset} on too few copies: ${found}`);
    }
    const disks = Math.min(copies, this.#statedDisks.get(log.topic) ?? partition.majorityDisks);
    if (this.#onDisks(nodes).length < disks) {
      const found = `it is stored on nodes [${nodes}], and the topic promises ${disks} disks`;
      this.#violated(`${name}: node ${host.self.id} acknowledges offset ${offset} on too few disks: ${found}`);
    }
    partition.acknowledge({ epoch, from, to, copies, disks });
  }

  /** Called before a copy loses its records from this offset on. */
  #discards(partition: WatchedPartition, copy: Copy, from: number): void {
    const replica = this.#replicaOf.get(copy.log);
    const isRequested = replica?.host.uncleanRecovery === 'longest-log' || replica?.policy.allowsUncleanRecovery();
    if (!isRequested) this.#checkDiscard(partition, copy, Math.max(from, partition.start));
    partition.remember(copy);
    copy.damage = copy.damage.filter((damage) => damage.from < from);
  }

  #checkDiscard(partition: WatchedPartition, copy: Copy, from: number): void {
    const { log, volume } = copy;
    // An operator who lowers the number of replicas asks for fewer copies.
    const replicas = this.#replicasOf(log, partition.committed.voters);
    const damageEdges = partition.copies.flatMap(({ damage }) => damage.flatMap(({ from, to }) => [from - 1, to - 1]));
    for (const run of partition.acknowledged) {
      const { epoch } = run;
      const end = Math.min(run.to, log.endForEpoch(epoch).end, storedEnd(log));
      // Logs are prefixes, so the record with the fewest copies is the last of the run, or the last on one side of some damage.
      for (const offset of [end - 1, ...damageEdges]) {
        const record = { offset, epoch };
        if (offset < Math.max(from, run.from) || offset >= end) continue;
        if (!partition.intactCopies(record).includes(copy)) continue;
        const left = partition.intactCopies(record, this.#clock.now - EVIDENCE_MS).filter((other) => other !== copy);
        const nodes = left.map((other) => other.volume.nodeId);
        const hasDisks =
          this.#onDisks(nodes).length >= Math.min(run.disks, this.#statedDisks.get(log.topic) ?? replicas);
        if (hasDisks && left.length >= Math.min(run.copies, replicas)) continue;
        if (log.options.flush !== 'sync' && partition.wasForgotten(record)) continue;
        if (left.some((other) => other.log.compaction.compactedTo > log.end)) continue;
        const found = `it was acknowledged on ${run.copies} copies and ${run.disks} disks, and stays intact on nodes [${nodes}]`;
        this.#violated(`${nameOf(log)}: node ${volume.nodeId} discards offset ${offset} of epoch ${epoch}: ${found}`);
        return;
      }
    }
  }

  #violated(message: string): void {
    this.#fail(new RunError('correctness', message));
  }
}

function nameOf({ topic, partition }: Log): string {
  return `${topic}-${partition}`;
}
