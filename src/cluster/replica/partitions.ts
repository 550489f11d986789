/**
 * This node's replicas. Clients look them up by topic name and partition, peers by topic id and partition. They are
 * opened and closed while the node runs, as node-topics.ts decides.
 */
import { CONTROLLER_TOPIC } from '../../conventions/topic-name.js';
import { invariant, type VarveError } from '../../errors/errors.js';
import type { OpenLogOptions, Store } from '../../store/store.js';
import type { Member } from '../../raft/types.js';
import type { NodeEvent } from '../../diagnostics/node-event.js';
import { Replica } from './replica.js';
import type { ReplicaHost, ReplicaPolicy } from './replica-host.js';
import { PartitionWatchers } from './watchers.js';

export interface PartitionsParts {
  readonly store: Store;
  readonly host: ReplicaHost;
  event(level: NodeEvent['level'], event: string, details: NodeEvent['details']): void;
}

export interface OpenPartition {
  readonly name: string;
  readonly topicId: string;
  readonly partition: number;
  readonly log: OpenLogOptions;
  /** The partition's initial voters; undefined to use the cluster's initial voters, once those are known. */
  readonly initialVoters: readonly Member[] | undefined;
  readonly policy: ReplicaPolicy;
}

export class Partitions {
  readonly replicas: Replica[] = [];
  readonly watchers = new PartitionWatchers();
  readonly #parts: PartitionsParts;
  readonly #byTopicId = new Map<string, (Replica | undefined)[]>();
  #truncationsOfClosed = 0;

  constructor(parts: PartitionsParts) {
    this.#parts = parts;
  }

  /** Opens or creates the log. @throws VarveError as `Store.openLog` */
  async open({ name, topicId, partition, log: options, initialVoters, policy }: OpenPartition): Promise<Replica> {
    const { store, host } = this.#parts;
    // The controller's log must work on a full disk, since it records topic deletions.
    const usesReserve = name === CONTROLLER_TOPIC;
    const log = await store.openOwnLog(name, partition, { ...options, topicId, replicated: true, usesReserve });
    let replica: Replica;
    try {
      replica = new Replica(log, host, initialVoters, policy, this.watchers.of(topicId, partition));
    } catch (error) {
      // Close the log so that it can be reopened, and report the original error.
      await log.close().catch(() => {});
      throw error;
    }
    let replicas = this.#byTopicId.get(topicId);
    if (replicas === undefined) {
      replicas = [];
      this.#byTopicId.set(topicId, replicas);
    }
    invariant(replicas[partition] === undefined, 'a node has at most one replica of a partition');
    replicas[partition] = replica;
    this.replicas.push(replica);
    this.#tellRecovery(replica);
    replica.watchers.notify();
    return replica;
  }

  /** Truncations of uncommitted records since the node started. */
  get truncations(): number {
    return this.replicas.reduce((sum, { truncations }) => sum + truncations, this.#truncationsOfClosed);
  }

  find(topicId: string, partition: number): Replica | undefined {
    return this.#byTopicId.get(topicId)?.[partition];
  }

  ofTopic(topicId: string): Replica[] {
    return (this.#byTopicId.get(topicId) ?? []).filter((replica) => replica !== undefined);
  }

  /**
   * Ends a replica. Its log is closed, and may be opened again.
   * @param reason the error for its pending requests
   */
  async close(replica: Replica, reason: VarveError): Promise<void> {
    await this.#end(replica, reason);
    await replica.log.close();
  }

  /**
   * Ends a replica and deletes its log.
   * @throws VarveError DISK_FULL: the replica has ended, and `Store.deleteLog` is to be tried until it succeeds
   */
  async delete(replica: Replica, reason: VarveError): Promise<void> {
    await this.#end(replica, reason);
    await replica.log.delete();
  }

  async #end(replica: Replica, reason: VarveError): Promise<void> {
    const { log } = replica;
    invariant(this.find(log.topicId, log.partition) === replica, 'only an open replica is closed or deleted');
    replica.stop(reason);
    // Stops node-level heartbeats from covering the replica.
    this.#parts.host.onLeadership(replica);
    this.replicas.splice(this.replicas.indexOf(replica), 1);
    this.#truncationsOfClosed += replica.truncations;
    const ofTopic = this.#byTopicId.get(log.topicId)!;
    delete ofTopic[log.partition];
    if (!ofTopic.some((other) => other !== undefined)) this.#byTopicId.delete(log.topicId);
    await replica.idle();
  }

  #tellRecovery({ name, log }: Replica): void {
    const { clean, mayHaveForgotten, truncatedBytes, damaged } = log.recovery;
    if (clean) return;
    const details = { partition: name, logEnd: log.end, truncatedBytes, mayHaveForgotten, damaged: damaged.length };
    this.#parts.event(mayHaveForgotten || damaged.length > 0 ? 'warn' : 'info', 'recovered', details);
  }
}
