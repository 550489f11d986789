/** The cluster's metadata as one node knows it: what a broker needs to answer a metadata request. */

import { MAX_STORED_BATCH_BYTES } from '../../record/limits.js';
import { isManual } from '../../controller/moves.js';
import { DEFAULT_LOG_OPTIONS } from '../../log/resolved-options.js';
import type { ControlPlane } from '../control/control-plane.js';
import type { KnownTopic } from '../control/known-topics.js';
import type { PartitionState } from '../control/metadata.js';
import type { Address, ResolvedNodeOptions, TopicOptions } from '../node-options.js';
import { DEFAULT_PARTITION_SETTINGS } from '../partition-settings.js';
import type { TopicDefaults } from '../topic-commands.js';

/** A node of the cluster. */
export interface NodeView {
  readonly id: number;
  /** The node's rack; empty if unknown. */
  readonly rack: string;
  /** True for this node and for those connected to it. */
  readonly isUp: boolean;
  /** Where the node's clients connect, by listener name. */
  readonly advertised: Readonly<Record<string, Address>>;
}

/** A snapshot of a topic's metadata. Every change creates a new object, so it can be used as a cache key. */
export interface TopicView {
  readonly name: string;
  /** The topic's id, as 32 hex digits. */
  readonly topicId: string;
  /**
   * The topic belongs to the queue engine or to a coordinator, and nobody can delete or reconfigure it:
   * docs/internals/controller.md.
   */
  readonly isInternal: boolean;
  /** The topic's settings, with the defaults filled in. */
  readonly settings: Required<
    Omit<TopicOptions, 'name' | 'partitions' | 'machine' | 'compression' | 'localRetentionMs' | 'localRetentionBytes'>
  > &
    Pick<TopicOptions, 'machine' | 'compression' | 'localRetentionMs' | 'localRetentionBytes'>;
  /** Properties that brokers store with the topic; they mean nothing to Varve. */
  readonly properties: Readonly<Record<string, string>>;
  readonly partitions: readonly PartitionState[];
}

/** A replica move that `node.cluster.reassign` has started. */
export interface Reassignment {
  readonly topic: string;
  readonly index: number;
  /** The replicas before the reassignment began. */
  readonly from: readonly number[];
  /** The replicas when the reassignment has ended. The same as `from` while a cancelled one is being undone. */
  readonly to: readonly number[];
}

/** The Raft group of the controller's log. */
export interface QuorumView {
  /** The leader epoch. */
  readonly epoch: number;
  /** The high watermark, as this node knows it. */
  readonly highWatermark: number;
  /** The members of the controller's Raft group. `logEnd` is known on its leader only, and −1 elsewhere. */
  readonly members: readonly { readonly id: number; readonly isVoter: boolean; readonly logEnd: number }[];
}

/**
 * A node's view of the cluster, which always shows the latest state that the node has. That may be a moment old: `node.cluster.sync()`
 * catches up.
 */
export interface ClusterView {
  readonly clusterId: string;
  /** This node's id. */
  readonly nodeId: number;
  /** The node that leads the controller's log; 0: none. */
  readonly controller: number;
  /** The members and state of the controller's log. */
  readonly quorum: QuorumView;
  /** False until this node has caught up once after its start. Until then, a topic that is missing may exist. */
  readonly isCurrent: boolean;
  /** The feature level in effect: docs/internals/controller.md. It only rises, and `watch` calls back when it does. */
  readonly featureLevel: number;
  /** The highest `maxBatchBytes` that a topic can be given: 20 MiB. */
  readonly maxBatchBytes: number;
  /** The cluster's nodes, ordered by id. */
  readonly nodes: readonly NodeView[];
  /** All topics except the cluster's internal logs. */
  readonly topics: readonly TopicView[];
  /** The default settings of new topics. Every change creates a new object. A node always sets it. */
  readonly topicDefaults?: TopicDefaults;
  /** The reassignments in progress. */
  readonly reassignments: readonly Reassignment[];
  /** The topic of this name, if it exists. */
  topic(name: string): TopicView | undefined;
  /** The topic with this id, if it exists. */
  topicById(topicId: string): TopicView | undefined;
}

export class LiveClusterView implements ClusterView {
  readonly clusterId: string;
  readonly nodeId: number;
  readonly #plane: ControlPlane;
  /** The views of topics, cached by `KnownTopic`, which is replaced on each change. */
  #topics = new WeakMap<KnownTopic, TopicView>();

  constructor({ clusterId, nodeId }: Pick<ResolvedNodeOptions, 'clusterId' | 'nodeId'>, plane: ControlPlane) {
    this.clusterId = clusterId;
    this.nodeId = nodeId;
    this.#plane = plane;
  }

  get controller(): number {
    return this.#plane.controller.replica.leader;
  }

  get quorum(): QuorumView {
    const { term, highWatermark, logEnd, role, membership, followers } = this.#plane.controller.replica.status();
    const { voters, learners } = membership.configuration;
    const ends = new Map(followers.map(({ id, written }) => [id, written]));
    if (role === 'leader') ends.set(this.nodeId, logEnd);
    const members = [...voters, ...learners].map(({ id }, i) => {
      return { id, isVoter: i < voters.length, logEnd: ends.get(id) ?? -1 };
    });
    return { epoch: term, highWatermark, members };
  }

  get isCurrent(): boolean {
    return this.#plane.controller.wasCurrent;
  }

  get maxBatchBytes(): number {
    return MAX_STORED_BATCH_BYTES;
  }

  get featureLevel(): number {
    return this.#plane.controller.machine.version;
  }

  get nodes(): readonly NodeView[] {
    const plane = this.#plane;
    const racks = new Map(plane.controller.state.nodes.map(({ id, rack }) => [id, rack]));
    return plane.nodes.map((node) => {
      const { id } = node;
      return { id, rack: racks.get(id) ?? '', isUp: plane.isUp(id), advertised: plane.addresses.listenersOf(node) };
    });
  }

  get topics(): readonly TopicView[] {
    return Array.from(this.#plane.topics.values(), (topic) => this.#viewOf(topic));
  }

  get topicDefaults(): TopicDefaults {
    return this.#plane.controller.state.topicDefaults;
  }

  get reassignments(): readonly Reassignment[] {
    const { state } = this.#plane.controller;
    const moves = state.moves.all.filter((move) => isManual(move) && state.topicOf(move.topicId) !== undefined);
    return moves.map(({ topicId, partition, from, to }) => {
      return { topic: state.topicOf(topicId)!.name, index: partition, from, to };
    });
  }

  topic(name: string): TopicView | undefined {
    const topic = this.#plane.topics.get(name);
    return topic && this.#viewOf(topic);
  }

  topicById(topicId: string): TopicView | undefined {
    const topic = this.#plane.topicOf(topicId);
    return topic && this.#viewOf(topic);
  }

  /** @param topicId the topic whose leaders or replicas have changed; undefined if any may have */
  invalidate(topicId: string | undefined): void {
    if (topicId === undefined) this.#topics = new WeakMap();
    const topic = topicId === undefined ? undefined : this.#plane.topicOf(topicId);
    if (topic !== undefined) this.#topics.delete(topic);
  }

  #viewOf(topic: KnownTopic): TopicView {
    let view = this.#topics.get(topic);
    if (view === undefined) {
      const { name, topicId, log, partitionSettings, properties } = topic;
      view = {
        name,
        topicId,
        isInternal: this.#plane.isInternal(name),
        settings: {
          ...DEFAULT_LOG_OPTIONS,
          ...DEFAULT_PARTITION_SETTINGS,
          targetReplicas: 1,
          ...log,
          ...partitionSettings,
        },
        properties,
        partitions: Array.from({ length: topic.partitions }, (_, index) => this.#plane.stateOf(name, topicId, index)),
      };
      this.#topics.set(topic, view);
    }
    return view;
  }
}
