/** What the controller stores about nodes and topics. The field names are in its log and its snapshots, so they cannot change. */
import type { DiskLocation } from '../disk/disk-location.js';

/** The replication factor of the internal logs, and of topics that name none, in a cluster with enough nodes. */
export const DEFAULT_REPLICAS = 3;

/** An internal log with more voters gives some up: see cluster/moves/internal-voters.ts. */
export const MAX_INTERNAL_VOTERS = 5;

export type StoredMember = readonly [node: number, directory: string];

export interface NodeRecord {
  readonly id: number;
  readonly directory: string;
  readonly host: string;
  readonly port: number;
  /** The node's rack; empty if unknown. Nodes of one rack fail together. */
  readonly rack: string;
  /** From feature level 9 on: see colocation.ts. */
  readonly location?: DiskLocation;
}

/** Settings of a topic's logs (LogOptions); what is left out has its default. */
export type TopicSettings = Readonly<Record<string, string | number>>;

/** Changes of a topic's settings. Null restores a setting's default. */
export type TopicChanges = Readonly<Record<string, string | number | null>>;

export type TopicProperties = Readonly<Record<string, string>>;

/** The limit on the properties of one topic. */
export const MAX_PROPERTIES = 100;

export interface TopicRecord {
  readonly name: string;
  /** The topic's id, as 32 hex digits. */
  readonly topicId: string;
  /** The initial voters of each partition. */
  readonly partitions: readonly (readonly StoredMember[])[];
  readonly settings: TopicSettings;
  /** The topic is declared in the nodes' configuration, so its partitions start on the cluster's initial voters. */
  readonly isConfigured: boolean;
  /** A configured topic was altered: these settings now override the nodes' configuration. */
  readonly isAltered: boolean;
  /** Properties that brokers store with the topic; absent if there are none. */
  readonly properties?: TopicProperties;
  /** Set if the topic was created with a replication factor of 1 on purpose, so it does not grow. Older snapshots lack it, so no command's outcome may depend on it. */
  readonly isUnreplicated?: true;
  /** A state machine has run on the topic, so it cannot have retention or compaction. */
  readonly holdsMachine?: true;
  /** Partitions whose initial voters the caller chose, with the preferred leader first. */
  readonly assigned?: readonly number[];
  /**
   * The random name under which this cluster stores the topic's objects, set once the topic has been tiered. Nodes
   * write and delete only under this name. Empty after a restore or recovery, until the next leader chooses another.
   */
  readonly tierOwner?: string;
}

/** Whether a partition began with one voter only because the cluster had one node. */
export function isSingleByDefault(topic: TopicRecord | undefined, partition: number): boolean {
  if (topic === undefined || topic.isUnreplicated || topic.settings['targetReplicas'] !== undefined) return false;
  return topic.partitions[partition]?.length === 1;
}

export interface NodeAddress {
  readonly host: string;
  readonly port: number;
}

/** Advertised addresses by listener name. */
export type Listeners = Readonly<Record<string, NodeAddress>>;
