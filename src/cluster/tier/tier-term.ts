/** One term of a tiered partition's leader. The leadership may end at any `await`; every use of the remote log is then refused. */
import type { NodeEvent } from '../../diagnostics/node-event.js';
import type { ObjectCache } from '../../tier/object-cache.js';
import type { RemoteLog } from '../../tier/remote-log.js';
import type { Replica } from '../replica/replica.js';
import type { ClusterStore } from './cluster-store.js';

/** What the tiered partitions of a node share. */
export interface TierHost {
  readonly cache: ObjectCache;
  readonly clusterStore: ClusterStore;
  event(level: NodeEvent['level'], event: string, details: NodeEvent['details']): void;
}

export class TierTerm {
  readonly replica: Replica;
  readonly host: TierHost;
  readonly number: number;

  constructor(replica: Replica, host: TierHost) {
    this.replica = replica;
    this.host = host;
    this.number = replica.term;
  }

  get isLeading(): boolean {
    return this.replica.mayRead && this.replica.term === this.number;
  }

  /** The committed remote log. @throws VarveError NOT_LEADER */
  get remote(): RemoteLog {
    const { remote } = this.replica;
    if (this.isLeading && remote !== undefined) return remote;
    throw this.replica.notLeader();
  }

  async propose(change: (latest: RemoteLog | undefined) => RemoteLog, localStart = 0): Promise<void> {
    if (!this.isLeading) throw this.replica.notLeader();
    await this.replica.changeRemote(change, localStart);
  }

  /** Logs what was deleted, and on what evidence. */
  deleted(reason: string, evidence: NodeEvent['details']): void {
    this.host.event('info', 'data-deleted', { partition: this.replica.name, reason, ...evidence });
  }
}
