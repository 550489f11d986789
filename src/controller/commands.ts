/** The commands of the controller's log. cluster/control/controller-commands.ts checks those that arrive over a connection. */
import type { StoredChange } from '../access/access-model.js';
import type { VarveError } from '../errors/errors.js';
import type { LevelCommand } from './command-features.js';
import type { ConfirmCommand, FenceCommand } from './fences.js';
import type { MoveCommand } from './moves.js';
import type { Placement } from './placements.js';
import type { QuotaChange } from './quotas.js';
import type { Listeners, NodeRecord, StoredMember, TopicChanges, TopicProperties, TopicSettings } from './records.js';

/** The limit on the topics of one 'alter-topics' command, which must fit a frame header. */
export const MAX_ALTERED_TOPICS = 5000;

/** The node ids of each partition's replicas. */
export type Assignments = readonly (readonly number[])[];

/** The nodes as the controller's leader sees them when it accepts a command. */
export interface KnownNodes {
  /** Ids of all nodes of the cluster. */
  readonly all: readonly number[];
  readonly up: readonly number[];
  /** From feature level 10 on: the pairs of nodes that are up, but are not known to hear each other. */
  readonly unlinked?: readonly (readonly [number, number])[];
}

export type ControllerCommand =
  | MoveCommand
  /** Reserves a block of producer ids, and returns its first id. */
  | { readonly type: 'allocate-producer-ids' }
  | LevelCommand
  /** Records which object store is the cluster's own, unless one is recorded: see cluster/tier/cluster-store.ts. */
  | { readonly type: 'record-store'; readonly storeId: string }
  /** Announces a claim that a node will put into the object store. `stored` names its earlier claims that are still there. */
  | { readonly type: 'claim-store'; readonly node: number; readonly claim: string; readonly stored: readonly string[] }
  /** Changes users, ACL rules, virtual hosts and policies. */
  | { readonly type: 'change-access'; readonly changes: readonly StoredChange[] }
  | { readonly type: 'change-quotas'; readonly changes: readonly QuotaChange[] }
  | { readonly type: 'register-node'; readonly node: NodeRecord }
  | { readonly type: 'add-node'; readonly node: number; readonly host: string; readonly port: number }
  /** Removes a node, even from nodes whose configuration still lists it. */
  | { readonly type: 'remove-node'; readonly node: number }
  /** Replaces all advertised addresses of a node. */
  | { readonly type: 'advertise'; readonly node: number; readonly listeners: Listeners }
  /** Suspends automatic replica growth after an operator has reduced a topic's replicas: see cluster/moves/replica-growth.ts. */
  | { readonly type: 'suspend-growth'; readonly topicId: string }
  /** Records that a state machine runs on this topic, which rules out retention and compaction. */
  | { readonly type: 'protect-machine'; readonly topicId: string }
  /** Sets the name under which a tiered topic's objects are stored (`tierOwner`), unless the topic has one. */
  | { readonly type: 'begin-tier'; readonly topicId: string; readonly owner: string }
  | FenceCommand
  | ConfirmCommand
  /** A partition's leader reports a newly committed membership. */
  | ({ readonly type: 'place-replicas'; readonly topicId: string; readonly partition: number } & Placement)
  /** Creates a topic. The caller chooses its id, so a retry is idempotent. With `replicas` 0 it gets three, or as many as there are nodes. */
  | {
      readonly type: 'create-topic';
      readonly name: string;
      readonly topicId: string;
      readonly partitions: number;
      readonly replicas: number;
      readonly settings: TopicSettings;
      readonly properties?: TopicProperties;
      readonly assignments?: Assignments;
      readonly nodes?: KnownNodes;
    }
  /** Registers a topic from a node's configuration. */
  | {
      readonly type: 'adopt-topic';
      readonly name: string;
      readonly topicId: string;
      readonly partitions: number;
      /** The initial voters. The field's name is stored in the log, so it cannot change. */
      readonly founders: readonly StoredMember[];
      readonly settings: TopicSettings;
    }
  | { readonly type: 'delete-topic'; readonly topicId: string }
  | {
      readonly type: 'alter-topic';
      readonly topicId: string;
      readonly settings: TopicChanges;
      readonly properties?: Readonly<Record<string, string | null>>;
      /** The change is refused unless the topic's properties have these values. */
      readonly ifProperties?: TopicProperties;
    }
  /** Changes properties of all these topics, or of none. */
  | {
      readonly type: 'alter-topics';
      /** Each topic, with the changes that only it gets. */
      readonly topics: readonly { readonly topicId: string; readonly properties: TopicProperties }[];
      readonly properties: Readonly<Record<string, string | null>>;
      readonly ifProperties: TopicProperties;
    }
  /** Changes the settings that topics get when they are created. */
  | { readonly type: 'alter-topic-defaults'; readonly settings: TopicChanges }
  /** Raises the partition count to `partitions`. */
  | {
      readonly type: 'add-partitions';
      readonly topicId: string;
      readonly partitions: number;
      /** The replica assignments of the new partitions only. */
      readonly assignments?: Assignments;
      readonly nodes?: KnownNodes;
    }
  /** Raises the number of queue shards, and appends it to their topic's property `addedShards`: see queue/shards.ts. */
  | { readonly type: 'add-shards'; readonly topicId: string; readonly shards: number; readonly nodes?: KnownNodes };

/** The result of a controller command. An error means that it was refused, and changed nothing. */
export type ControllerAnswer = number | null | VarveError;

/** What an 'alter-topics' command does to each of its topics. */
export function alterationsOf({
  topics,
  properties,
  ifProperties,
}: ControllerCommand & { type: 'alter-topics' }): (ControllerCommand & { type: 'alter-topic' })[] {
  return topics.map(({ topicId, properties: own }) => {
    return { type: 'alter-topic', topicId, settings: {}, properties: { ...properties, ...own }, ifProperties };
  });
}
