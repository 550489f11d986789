/** The status types, used by `varve status`, the benchmark and the torture tests. */
import type { FlushMode, JournalStats } from '../disk/disk.js';
import type { DamageReport, Health, RecoveryReport } from '../log/log.js';
import type { Membership, PeerStatus, Role } from '../raft/types.js';
import type { StoreStats } from '../store/store.js';
import type { Finding } from './finding.js';

/** A node's status. */
export interface NodeStatus {
  readonly nodeId: number;
  readonly clusterId: string;
  /** The data directory's random id, assigned when it was formatted. Another directory counts as another replica. */
  readonly directoryId: string;
  /** An id that changes with every start of the process. */
  readonly incarnation: string;
  readonly version: string;
  readonly pid: number;
  /** Milliseconds since the node was started. */
  readonly uptimeMs: number;
  /** How far the node's clock is ahead of the time that the nodes agree on. */
  readonly clockSkewMs?: number;
  /**
   * Digests that are equal on nodes with the same users file, the same ACL file and settings, and the same token settings, if any.
   */
  readonly accessDigests?: { readonly users: string; readonly acls: string; readonly tokens?: string };
  /** The node's machine: an id that lasts until it reboots, its cores, and its load average over a minute. */
  readonly host?: { readonly machine: string; readonly cores: number; readonly loadAverage: number };
  /** The process's memory usage in bytes. */
  readonly memory: { readonly rss: number; readonly heapUsed: number; readonly external: number };
  /** The memory that stored state takes. */
  readonly memoryAccount?: MemoryUsage;
  /** CPU time of the process since it started, in milliseconds. */
  readonly cpu: { readonly userMs: number; readonly systemMs: number };
  /** How late timers fire, in milliseconds, since the last status. */
  readonly eventLoopDelay: { readonly meanMs: number; readonly p99Ms: number; readonly maxMs: number };
  /** The share of the last 10 to 20 seconds in which the event loop was not idle, from 0 to 1. */
  readonly eventLoopUtilization?: number;
  /** Garbage collections since the process started, and their total pause in milliseconds. */
  readonly garbageCollection: { readonly count: number; readonly totalMs: number };
  /** Why the disk failed; empty if it has not. */
  readonly diskFailure: string;
  readonly journal: JournalStats;
  readonly store: Omit<StoreStats, 'journal'>;
  /** Scrubbing totals since the node started. */
  readonly scrubber: ScrubberStats;
  readonly repairs: RepairStats;
  /** Totals of the tiered partitions that the node leads; missing if there are none, unless it has trouble with the store. */
  readonly tier?: {
    /** The bytes of rolled segments that are not uploaded yet. */
    readonly lagBytes: number;
    /** The longest that a rolled segment has waited for its upload under its current leader. */
    readonly lagMs: number;
    /** The bytes of record batches in the object store. */
    readonly remoteBytes: number;
    /** Why the last attempt to upload or delete objects failed; empty if it did not. */
    readonly error: string;
  };
  /** The nodes that a new cluster still waits for before it can bootstrap; empty afterwards. */
  readonly missingFounders: readonly number[];
  readonly connections: number;
  /** Bytes received and sent since the start, on the connections that clients and other nodes made to the node's own port. */
  readonly traffic: { readonly bytesIn: number; readonly bytesOut: number };
  readonly peers: readonly LinkStatus[];
  /** The number of partitions that are not quiesced: they get Raft ticks, or have a commit to announce. */
  readonly awakePartitions: number;
  readonly partitions: readonly PartitionStatus[];
  /** Partition directories of unknown topics. They are kept, but not served. */
  readonly unknownPartitions: readonly string[];
  /** The internal log of cluster metadata. */
  readonly controller: PartitionStatus;
  /** The internal log of committed offsets. */
  readonly positions: PartitionStatus;
  readonly replication: ReplicationStatus;
  /** Risks to the cluster's data or availability, one sentence each. */
  readonly warnings: readonly string[];
  /** The node's own health, as `/readyz` shows it. */
  readonly health?: NodeHealth;
}

/** A node's problems, one sentence each. */
export interface NodeHealth {
  /** Why the node is not ready; empty if it is. */
  readonly reasons: readonly string[];
  /** What needs attention, although clients should still come to this node. */
  readonly warnings: readonly string[];
  /** The same as data, with the cluster's risks and stalled applications. Missing if there are none. */
  readonly findings?: readonly ReportedFinding[];
}

/** A finding with its sentence, so that a reader need not know its code. */
export interface ReportedFinding extends Finding {
  readonly message: string;
}

/** Counts of the partitions of the whole cluster, internal logs included, as one node knows them. */
export interface ReplicationStatus {
  /** Partitions that have no leader, or whose leader this node is not connected to. */
  readonly offline: number;
  readonly singleReplica: number;
  /** Partitions below their target replication factor, or created with one replica when the cluster was smaller. */
  readonly lackingReplicas: number;
  /** Partitions that would go offline if one rack failed, since it has a majority of their voters. */
  readonly atRisk?: number;
  /** The replication of the internal logs. `isGrowing` means that enough nodes are connected for more voters, which are being added. */
  readonly internalLogs: readonly {
    readonly topic: string;
    readonly voters: readonly number[];
    readonly isGrowing: boolean;
  }[];
}

/** How a node is connected to another one. */
export interface LinkStatus {
  readonly nodeId: number;
  /** The peer's address, as "host:port". */
  readonly address: string;
  /** The connection for votes, heartbeats and acknowledgements is up. */
  readonly control: boolean;
  /** The connection for records is up. */
  readonly data: boolean;
  readonly outgoingBytes: number;
  /** Why the last attempt to connect failed; empty if it did not. */
  readonly lastError: string;
}

/** The status of a node's replica of a partition. */
export interface PartitionStatus {
  readonly topic: string;
  readonly topicId: string;
  readonly partition: number;
  readonly flush: FlushMode;
  readonly role: Role;
  /** The leader's node id; 0 if unknown. */
  readonly leader: number;
  /** The Raft term, which is also the leader epoch. */
  readonly term: number;
  /** Epoch of the last record; −1: there is none. */
  readonly lastEpoch: number;
  /** The first offset that readers see. */
  readonly logStart: number;
  /** For a tiered partition: the start of the whole log. `logStart` is then that of the local part. */
  readonly remoteStart?: number;
  /** The offset of the next record. */
  readonly logEnd: number;
  /** Size of this replica's batches. */
  readonly sizeBytes?: number;
  /** Everything below this offset is in the page cache. */
  readonly written: number;
  /** Everything below this offset is on disk. */
  readonly durable: number;
  /** Everything below this offset is committed, as far as this replica knows. */
  readonly highWatermark: number;
  /**
   * The number of control batches that have no dense offset, up to the log end. The offsets in this status count them; clients' offsets
   * do not.
   */
  readonly hiddenBatches: number;
  /** During a recovery: the log's end before it, as clients count offsets. @internal */
  readonly keptEnd?: number;
  /** Truncation generation: how often this replica had to drop records that were not committed. */
  readonly generation: number;
  /** Producers are held back: the disk is behind. */
  readonly throttled: boolean;
  /** The number of produce requests and fetches that are waiting. */
  readonly waitingProduces: number;
  readonly waitingFetches: number;
  /** Why the replica has left replication; empty if it has not. */
  readonly stopped: string;
  readonly recovery: RecoveryReport;
  /** The log's health. 'damaged' means that it is corrupted, and the replica does not lead until repaired. */
  readonly health: Health;
  readonly damaged: readonly DamageReport[];
  /** The membership known to this replica. Offset −1 marks the initial configuration, which is empty while unknown. */
  readonly membership: Membership;
  /** The replica may have lost acknowledged data, and abstains until it has caught up with a leader. */
  readonly forgetful: boolean;
  /** Set in the description of a partition if this log is from before its recovery from a survivor. */
  readonly isSuperseded?: true;
  /** Set in the description of a partition while it is being recovered from the replica of `survivor`. `obstacle` is empty unless that waits. */
  readonly recovering?: { readonly survivor: number; readonly obstacle: string; readonly mayLose: boolean };
  /** The unclean recovery by which this replica leads, or has led since its process started; null if there was none. */
  readonly uncleanRecovery: UncleanRecovery | null;
  /** On the leader: the replicas that a write under acks=all needs, if that is more than one. */
  readonly minInSyncReplicas?: number;
  /** On the leader: what it knows of its followers. */
  readonly followers: readonly PeerStatus[];
}

/** Repair totals since the node started. */
export interface RepairStats {
  /** Batches fetched from peers. */
  readonly batches: number;
  readonly bytes: number;
  /** Repair attempts that left corruption behind. */
  readonly failures: number;
}

/** Scrubbing totals since the node started. */
export interface ScrubberStats {
  /** Completed passes over all logs. */
  readonly passes: number;
  readonly bytes: number;
  /** Damaged ranges found. */
  readonly damaged: number;
}

/** What an unclean recovery kept, and what it may have lost. */
export interface UncleanRecovery {
  /** The leader epoch that began with the unclean recovery. */
  readonly epoch: number;
  /** Records that had been acknowledged at or after this offset are lost. Any records there now are new. */
  readonly lostFrom: number;
  /** The timestamp of the last batch that was kept; −1 if none was kept, or it cannot be read. */
  readonly keptUntilMs: number;
  /** The partition has only one replica, which continued without an operator. */
  readonly isAlone: boolean;
  /** Set if the replica that continued provably had every committed record. */
  readonly isLossless?: true;
  /** Set if the new replicas are still copying. The partition serves once they have finished, which needs no further command. */
  readonly isCopying?: true;
}

/** The fractions of the memory limit at which the alarm begins and ends. The rest is left for in-flight commands and consumers. */
export const ALARM = { from: 0.8, until: 0.75 };

/** The memory that stored state takes on one node, as estimated by the components that hold it. */
export interface MemoryUsage {
  /** The total memory of all `holders`. */
  readonly usedBytes: number;
  /** The memory limit. The alarm begins at 80 % of it, and ends below 75 %. */
  readonly limitBytes: number;
  /** Why this node has raised the cluster's memory alarm, or ''. */
  readonly alarm: string;
  /** The components that hold memory, largest first. */
  readonly holders: readonly { readonly name: string; readonly bytes: number }[];
}
