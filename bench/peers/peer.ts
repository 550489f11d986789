/**
 * What the benchmark needs to know of another system: where its servers are, and which write configurations get a row in the result
 * table.
 *
 * Rows are compared only if their acknowledgements give the same guarantee. Each row states its guarantee, from the system's
 * documentation, and the benchmark checks it at run time (sync-check.ts).
 */
import type { Cleanup } from '../../harness/cleanup.js';
import type { Disk } from '../../harness/cluster/launcher.js';
import type { RecordSource } from '../payload/record-source.js';
import type { LatencyMs } from '../result/result.js';

/** Acknowledgement guarantees, strongest first: where a record is stored when it is acknowledged. */
export const ACK_CLASSES = {
  'majority-disk': 'fsynced on a majority of 3 nodes',
  'majority-memory': 'in memory on a majority of 3 nodes',
  'one-disk': 'fsynced on one node',
  'library-disk': 'fsynced by an embedded library',
  'one-memory': 'in memory on one node',
} as const;

export type AckClass = keyof typeof ACK_CLASSES;

/** A system under benchmark, with one write configuration. */
export interface Subject {
  /** A name for reports, such as `RabbitMQ, quorum queue`. */
  readonly name: string;
  /** Each node's process ids, for the fsync check. Empty for external servers. */
  processes(): readonly (readonly number[])[];
  /** The load driver's process. Default: the benchmark's own. */
  readonly clientPid?: number;
  /** Creates an empty log, queue or stream. */
  open(): Promise<EmptyLog>;
}

/** One configuration of a system, which is a row of the result table. */
export interface Contender extends Subject {
  readonly ack: AckClass;
  /** The configuration, in the system's own terms. */
  readonly settings: string;
  /** Whether this is the system's default configuration. */
  readonly isDefault: boolean;
  /** 'floor': the baseline, an upper bound on speed. 'listener': Varve, driven by another system's client. */
  readonly role: 'varve' | 'floor' | 'peer' | 'listener';
  /** Multiplies the warm-up time, so that JIT compilation can finish. Default: 1, which suits Node.js. */
  readonly warmUpFactor?: number;
}

/** A time interval, in fractional milliseconds since 1970. */
export interface Span {
  readonly start: number;
  readonly end: number;
}

/** Results of a consumer that tails the log. Latency runs from when a record was due until it was consumed. */
export interface TailFigures {
  readonly endToEndP50Ms: number;
  readonly endToEndP99Ms: number;
  readonly endToEndP999Ms: number;
  /** Acknowledged records that retention deleted before the consumer read them. */
  readonly unread: number;
}

/** A closed-loop load, from `start` until `stop`. */
export interface RunningLoad {
  /** Counts the records that are acknowledged in the next `ms`. */
  measure(ms: number): Promise<{ readonly records: number; readonly seconds: number }>;
  /** Waits for the records in flight and closes the producers. Rejects if a send failed. */
  stop(): Promise<{ readonly acknowledged: number; readonly latency: LatencyMs & Partial<TailFigures> }>;
}

export interface EmptyLog {
  /** Each producer has its own connection and keeps `window` records in flight. */
  start(shape: { readonly producers: number; readonly window: number }, source: RecordSource): Promise<RunningLoad>;
  /** Sends one record, then `count` more, one at a time. Returns when each of those was sent and acknowledged. */
  probe(count: number, source: RecordSource): Promise<Span[]>;
  /** The number of readable records; undefined if the target stores none. */
  stored(): Promise<number | undefined>;
  /** Deletes the log. Its producers are closed. */
  remove(): Promise<void>;
}

export interface PeerContext {
  /** A working folder, created if necessary and removed at the end. */
  readonly folder: string;
  readonly cleanup: Cleanup;
  /** The address of external servers; if undefined, servers are started. */
  readonly address?: string | undefined;
  /** One disk per node, if power cuts are to be simulated. */
  readonly disks?: readonly Disk[] | undefined;
  /** Varve runs this many nodes in place of each of its three. Other systems use several cores in one process. */
  readonly nodesPerHost?: number | undefined;
  /** Prints a progress message. */
  readonly say: (line: string) => void;
}

export interface StartedPeer {
  readonly version: string;
  /** The client library and its version, where it is not part of the system. */
  readonly client?: string;
  readonly contenders: readonly Contender[];
  /** Closes clients in this process. Servers and load drivers are ended by the run's Cleanup. */
  close?(): Promise<void>;
}

export interface Peer {
  /** The name used in flags. */
  readonly name: string;
  /** Help for the peer's address flag; undefined if it has no servers. */
  readonly addressHelp?: string;
  /** Why the peer cannot be measured here; undefined if it can. With `isExternal` the user runs the servers, so only the client is needed. */
  missing(isExternal: boolean): MissingPeer | undefined;
  /** Downloads or builds the peer's server and client. */
  install?(say: (line: string) => void): void;
  start(context: PeerContext): Promise<StartedPeer>;
}

export interface MissingPeer {
  readonly reason: string;
  /** The command that installs the peer. */
  readonly install: string;
}
