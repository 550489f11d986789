/**
 * The cluster's metadata, as a state machine (docs/reference/machines.md) on its own log, which every node follows: the
 * nodes, the topics, each partition's initial voters, and the allocated producer ids.
 *
 * A partition's **initial voters** are the first voters of its Raft group, each a node and its data directory. They are
 * decided once, here, and never change, so any node that opens the partition's empty log, however late, begins with the
 * same ones. Later membership changes are in the partition's own log.
 *
 * Topics are identified by id, never by name: a topic recreated under an old name is a different topic. The ids of
 * deleted topics are remembered, since a node deletes a log only if its topic is known to be deleted.
 *
 * `apply` returns the error of a refused command instead of throwing it.
 */

import type { DiskLocation } from '../disk/disk-location.js';
import type { StoredChange } from '../access/access-model.js';
import { type AccessSnapshot, AccessState } from '../access/access-state.js';
import { invariant, VarveError } from '../errors.js';
import { FEATURE_LEVEL, type Feature, supports } from '../features.js';
import { impliedSettings, withImpliedChanges } from '../kafka-properties.js';
import type { StateMachine } from '../machine/state-machine.js';
import { FailureDomains } from './failure-domains.js';
import { type ConfirmCommand, type Fence, type FenceCommand, Fences, type RecoveryPlan } from './fences.js';
import { type BegunLevels, begunLevelOf, type LevelCommand, levelOf, storedLevels } from './command-features.js';
import { shardCounts } from './internal-topics.js';
import { Partners } from './partners.js';
import { type Candidate, placeReplicas } from './placement.js';
import { type Placement, type PlacementRow, Placements } from './placements.js';
import { type Quota, type QuotaChange, Quotas } from './quotas.js';
import { type MoveCommand, Moves, type MovesSnapshot, type Place } from './moves.js';

/** The number of producer ids in a block, which one node reserves and gives out. */
export const PRODUCER_ID_BLOCK = 1000;

/** The replication factor of the internal logs, and of topics that name none, in a cluster with enough nodes. */
export const DEFAULT_REPLICAS = 3;

/** An internal log with more voters gives some up: see cluster/moves/internal-voters.ts. */
export const MAX_INTERNAL_VOTERS = 5;

/** How many ids of deleted topics are remembered. A node that misses more deletions keeps the older topics' data. */
const MAX_DELETED = 10_000;

/** How many of a node's latest claims are remembered even if the object store lacks them, since a `put` may arrive late. */
const RECENT_CLAIMS = 16;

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

/** The limit on the topics of one 'alter-topics' command, which must fit a frame header. */
export const MAX_ALTERED_TOPICS = 5000;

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
  /** Set if the topic was created with a replication factor of 1 on purpose. Older snapshots lack it, so only health checks use it. */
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

/** The node ids of each partition's replicas. */
export type Assignments = readonly (readonly number[])[];

export interface NodeAddress {
  readonly host: string;
  readonly port: number;
}

/** Advertised addresses by listener name. */
export type Listeners = Readonly<Record<string, NodeAddress>>;

/** The nodes as the controller's leader sees them when it accepts a command. */
export interface KnownNodes {
  /** Ids of all nodes of the cluster. */
  readonly all: readonly number[];
  readonly up: readonly number[];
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

export interface ControllerSnapshot extends MovesSnapshot, BegunLevels {
  readonly nextProducerId: number;
  /** `nodes` and the other optional fields are missing in version 1 snapshots. */
  readonly nodes?: readonly NodeRecord[];
  readonly topics?: readonly TopicRecord[];
  readonly deleted?: readonly (readonly [topicId: string, name: string])[];
  readonly members?: readonly (readonly [node: number, address: NodeAddress | null])[];
  readonly placements?: readonly PlacementRow[];
  readonly listeners?: readonly (readonly [node: number, listeners: Listeners])[];
  readonly growthSuspended?: readonly string[];
  readonly fences?: readonly Fence[];
  readonly retiredDirectories?: readonly string[];
  readonly identity?: string;
  readonly storeId?: string;
  readonly storeClaims?: readonly (readonly [node: number, claims: readonly string[]])[];
  readonly access?: AccessSnapshot;
  readonly deletedTiers?: readonly (readonly [topicId: string, owner: string])[];
  readonly quotas?: readonly Quota[];
  readonly topicDefaults?: TopicSettings;
}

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

/**
 * Called on every node after a change; it must not modify the state.
 * @param topicId the only topic that is affected; undefined if nodes have changed, or anything may have
 */
type OnChange = (topicId: string | undefined) => void;

export class ControllerState implements StateMachine<ControllerCommand, ControllerAnswer, ControllerSnapshot> {
  /** It rises while the node runs, if a hold on the feature level is released. */
  version: number;
  readonly #onChange: OnChange;
  #nextProducerId = 0;
  #nodes = new Map<number, NodeRecord>();
  #domains = new FailureDomains([]);
  /** The topics by name. */
  #topics = new Map<string, TopicRecord>();
  /** Topic names by id. */
  #names = new Map<string, string>();
  /** The names of deleted topics by their ids, the oldest first. */
  #deleted = new Map<string, string>();
  /** The `tierOwner` of deleted topics by their ids, the oldest first. */
  #deletedTiers = new Map<string, string>();
  #hasTiers = false;
  /** Nodes that were added while the cluster ran; null: removed. */
  #members = new Map<number, NodeAddress | null>();
  #placements = new Placements();
  #fences = new Fences();
  #moves = new Moves();
  /** The number of replicas by node id, derived from the topics and their placements. */
  #replicaCounts = new Map<number, number>();
  #partners = new Partners();
  #listeners = new Map<number, Listeners>();
  /** Ids of the topics whose replica growth is suspended. */
  #growthSuspended = new Set<string>();
  #retiredDirectories: readonly string[] = [];
  #begunLevel = 0;
  #identity = '';
  #storeId = '';
  #storeClaims = new Map<number, readonly string[]>();
  #access = new AccessState();
  #quotas = new Quotas();
  #topicDefaults: TopicSettings = {};

  /** @param level the feature level that this node supports */
  constructor(onChange: OnChange = () => {}, level: number = FEATURE_LEVEL) {
    this.#onChange = onChange;
    this.version = level;
  }

  /** The highest feature level that has begun, since every node supported it; 0 below level 5, the first that begins by itself. */
  get begunLevel(): number {
    return this.#begunLevel;
  }

  /** What tells this cluster from others with the same cluster id. It is set from level 7 on, and a restore or recovery replaces it. */
  get identity(): string {
    return this.#identity;
  }

  /** The name of the marker in the cluster's object store; empty until a topic is tiered. */
  get storeId(): string {
    return this.#storeId;
  }

  /** The claims that each node may have put into the object store, the oldest first. */
  get storeClaims(): ReadonlyMap<number, readonly string[]> {
    return this.#storeClaims;
  }

  /** The default settings of new topics. A change replaces this object. */
  get topicDefaults(): TopicSettings {
    return this.#topicDefaults;
  }

  /** The stored users and ACLs. Restoring a snapshot replaces this object. */
  get access(): AccessState {
    return this.#access;
  }

  /** The stored client quotas. Restoring a snapshot replaces this object. */
  get quotas(): Quotas {
    return this.#quotas;
  }

  get fences(): Fences {
    return this.#fences;
  }

  get nodes(): readonly NodeRecord[] {
    return [...this.#nodes.values()].sort((a, b) => a.id - b.id);
  }

  get domains(): FailureDomains {
    return this.#domains;
  }

  /** Nodes added or removed (null) at run time. These override the configured peers. */
  get members(): ReadonlyMap<number, NodeAddress | null> {
    return this.#members;
  }

  /** The addresses that a node has advertised. */
  listenersOf(node: number): Listeners {
    return this.#listeners.get(node) ?? {};
  }

  get topics(): ReadonlyMap<string, TopicRecord> {
    return this.#topics;
  }

  /** A partition's current replicas; undefined while they are its initial voters. */
  placementOf(topicId: string, partition: number): Placement | undefined {
    return this.#placements.of(topicId, partition);
  }

  /** The replica moves that are wanted. Restoring a snapshot replaces this object. */
  get moves(): Moves {
    return this.#moves;
  }

  /** The number of topic replicas on each node, by node id. */
  replicaCounts(): Map<number, number> {
    return new Map(this.#replicaCounts);
  }

  /**
   * The nodes that share a topic's partition with this one, if placement is to consider them. In a small cluster all nodes watch each
   * other anyway, and below level 9 placement must agree with that of earlier releases.
   */
  partnersOf(node: number): Set<number> | undefined {
    return supports(this.#begunLevel, 'few-neighbors') && this.#nodes.size > MAX_INTERNAL_VOTERS
      ? this.#partners.of(node)
      : undefined;
  }

  isGrowthSuspended(topicId: string): boolean {
    return this.#growthSuspended.has(topicId);
  }

  /** Whether this data directory was left out when the cluster was recovered from a single survivor, so that its logs have diverged. */
  isRetired(directory: string): boolean {
    return this.#retiredDirectories.includes(directory);
  }

  topicOf(topicId: string): TopicRecord | undefined {
    return this.#topics.get(this.#names.get(topicId) ?? '');
  }

  /** The name of a deleted topic; undefined for any other id. */
  nameOfDeleted(topicId: string): string | undefined {
    return this.#deleted.get(topicId);
  }

  /** Whether any topic may be tiered or have objects left. It may stay true after the last such topic is gone. */
  get hasTiers(): boolean {
    return this.#hasTiers;
  }

  /** The deleted topics that may have objects left: their `tierOwner` by topic id. */
  get deletedTiers(): ReadonlyMap<string, string> {
    return this.#deletedTiers;
  }

  isDeleted(topicId: string): boolean {
    return this.#deleted.has(topicId);
  }

  apply(command: ControllerCommand): ControllerAnswer {
    if (command.type === 'allocate-producer-ids') {
      const first = this.#nextProducerId;
      this.#nextProducerId += PRODUCER_ID_BLOCK;
      return first;
    }
    if (command.type === 'claim-store') return this.#claimStore(command);
    const answer = this.#change(command);
    if (!(answer instanceof VarveError)) this.#onChange('topicId' in command ? command.topicId : undefined);
    return answer;
  }

  snapshot(): Required<ControllerSnapshot> {
    return {
      nextProducerId: this.#nextProducerId,
      nodes: [...this.#nodes.values()],
      topics: [...this.#topics.values()],
      deleted: [...this.#deleted],
      deletedTiers: [...this.#deletedTiers],
      members: [...this.#members],
      placements: this.#placements.rows,
      listeners: [...this.#listeners],
      growthSuspended: [...this.#growthSuspended],
      fences: this.#fences.rows,
      retiredDirectories: this.#retiredDirectories,
      ...storedLevels(this.#begunLevel),
      identity: this.#identity,
      storeId: this.#storeId,
      storeClaims: [...this.#storeClaims],
      access: this.#access.snapshot(),
      quotas: this.#quotas.rows,
      topicDefaults: this.#topicDefaults,
      ...this.#moves.snapshot(),
    };
  }

  restore({
    nextProducerId,
    nodes = [],
    topics = [],
    deleted = [],
    deletedTiers = [],
    members = [],
    placements,
    listeners = [],
    growthSuspended = [],
    fences,
    retiredDirectories = [],
    identity = '',
    storeId = '',
    storeClaims = [],
    access,
    quotas,
    topicDefaults = {},
    ...others
  }: ControllerSnapshot): void {
    this.#nextProducerId = nextProducerId;
    this.#nodes = new Map(nodes.map((node) => [node.id, node]));
    this.#domains = new FailureDomains(this.nodes);
    this.#topics = new Map(topics.map((topic) => [topic.name, topic]));
    this.#names = new Map(topics.map(({ topicId, name }) => [topicId, name]));
    this.#deleted = new Map(deleted);
    this.#deletedTiers = new Map(deletedTiers);
    this.#hasTiers = deletedTiers.length > 0 || topics.some(hasTier);
    this.#members = new Map(members);
    this.#placements = new Placements(placements);
    this.#listeners = new Map(listeners);
    this.#growthSuspended = new Set(growthSuspended);
    this.#fences = new Fences(fences);
    this.#retiredDirectories = retiredDirectories;
    this.#begunLevel = begunLevelOf(others);
    this.#identity = identity;
    this.#storeId = storeId;
    this.#storeClaims = new Map(storeClaims);
    this.#access = new AccessState(access);
    this.#quotas = new Quotas(quotas);
    this.#topicDefaults = topicDefaults;
    this.#moves = new Moves(others);
    this.#replicaCounts = new Map();
    this.#partners = new Partners();
    for (const topic of topics) this.#count(topic, 1);
    this.#onChange(undefined);
  }

  #change(command: Exclude<ControllerCommand, { type: 'allocate-producer-ids' | 'claim-store' }>): ControllerAnswer {
    switch (command.type) {
      case 'begin-level-5':
      case 'begin-level-6':
      case 'begin-level-7':
      case 'begin-level-8':
      case 'begin-level-9':
      case 'begin-level-10':
        return this.#beginLevel(command);
      case 'record-store':
        this.#storeId ||= command.storeId;
        return null;
      case 'change-access':
        return this.#access.apply(command.changes);
      case 'change-quotas':
        return this.#quotas.apply(command.changes);
      case 'register-node':
        return this.#register(command.node);
      case 'add-node':
        if (supports(this.#begunLevel, 'self-healing') && !this.#nodes.has(command.node))
          this.#moves.newcomers.add(command.node);
        this.#members.set(command.node, { host: command.host, port: command.port });
        return null;
      case 'remove-node':
        return this.#removeNode(command.node);
      case 'advertise':
        if (this.#nodes.has(command.node)) this.#listeners.set(command.node, command.listeners);
        return null;
      case 'suspend-growth':
        this.#growthSuspended.add(command.topicId);
        return null;
      case 'protect-machine':
        return this.#protectMachine(command.topicId);
      case 'begin-tier':
        return this.#beginTier(command);
      case 'reassign':
        return this.#reassign(command);
      case 'start-healing':
        return this.isDeleted(command.topicId) ? unknownTopic(command.topicId) : this.#moves.apply(command);
      case 'delay-move':
      case 'end-reassignment':
      case 'end-healing':
      case 'pause-healing':
      case 'end-share':
        return this.#moves.apply(command);
      case 'fence-partition':
        return this.#fence(command);
      case 'confirm-recovery':
        return this.#confirmRecovery(command);
      case 'place-replicas':
        return this.#placed(command);
      case 'create-topic':
        return this.#create(command);
      case 'adopt-topic':
        return this.#adopt(command);
      case 'delete-topic':
        return this.#delete(command.topicId);
      case 'alter-topic':
        return this.#alter([command]);
      case 'alter-topics':
        return this.#alter(alterationsOf(command));
      case 'alter-topic-defaults':
        this.#topicDefaults = merged(this.#topicDefaults, command.settings);
        return null;
      case 'add-partitions':
        return this.#addPartitions(command);
      case 'add-shards':
        return this.#addShards(command);
    }
  }

  #beginLevel(command: LevelCommand): null {
    const before = this.#begunLevel;
    this.#begunLevel = Math.max(before, levelOf(command));
    const isNew = (feature: Feature): boolean => !supports(before, feature) && supports(this.#begunLevel, feature);
    if (isNew('cluster-identity') && 'identity' in command) this.#identity = command.identity;
    if (isNew('implied-settings')) this.#implySettings();
    return null;
  }

  /** Gives each topic the settings that its properties imply, except for unaltered configured topics. */
  #implySettings(): void {
    for (const topic of this.#topics.values()) {
      if (topic.isConfigured && !topic.isAltered) continue;
      this.#set({ ...topic, settings: merged(impliedSettings(topic.properties), topic.settings) as TopicSettings });
    }
  }

  #register(node: NodeRecord): ControllerAnswer {
    if (this.#members.get(node.id) === null) {
      return new VarveError('INVALID_ARGUMENT', `node ${node.id} was removed from the cluster`);
    }
    if (!this.#nodes.has(node.id)) {
      this.#growthSuspended.clear();
      this.#moves.forgetChoices(({ topicId }) => !this.#names.has(topicId));
    }
    this.#nodes.set(node.id, node);
    this.#domains = new FailureDomains(this.nodes);
    return null;
  }

  /** Removes a node, unless it has replicas: new partitions may have been placed on it since it was drained. */
  #removeNode(node: number): ControllerAnswer {
    for (const { name, topicId, partitions } of this.#topics.values()) {
      const partition = partitions.findIndex((initialVoters, i) => {
        return (this.placementOf(topicId, i)?.replicas ?? initialVoters).some(([id]) => id === node);
      });
      if (partition < 0) continue;
      return new VarveError('CHANGE_FAILED', `node ${node} still has a replica of ${name}-${partition}: move it first`);
    }
    this.#members.set(node, null);
    this.#nodes.delete(node);
    this.#domains = new FailureDomains(this.nodes);
    this.#listeners.delete(node);
    this.#moves.newcomers.delete(node);
    return null;
  }

  /** Marks a topic as holding a state machine, and removes any retention or compaction setting that it has. */
  #protectMachine(topicId: string): null {
    const topic = this.topicOf(topicId);
    if (topic === undefined) return null;
    return this.#set({ ...topic, settings: withoutCleanup(topic.settings), holdsMachine: true });
  }

  #beginTier({ topicId, owner }: ControllerCommand & { type: 'begin-tier' }): ControllerAnswer {
    const topic = this.topicOf(topicId);
    if (topic === undefined) return unknownTopic(topicId);
    if (topic.tierOwner) return null;
    if (!topic.holdsMachine && !isCompacted(topic.settings)) return this.#set({ ...topic, tierOwner: owner });
    return new VarveError(
      'INVALID_ARGUMENT',
      `topic "${topic.name}" cannot be tiered: it is compacted, or holds a state machine`,
    );
  }

  #claimStore({ node, claim, stored }: ControllerCommand & { type: 'claim-store' }): null {
    const claims = [...(this.#storeClaims.get(node) ?? []), claim];
    const kept = claims.filter((each, i) => i >= claims.length - RECENT_CLAIMS || stored.includes(each));
    this.#storeClaims.set(node, kept);
    return null;
  }

  #reassign(command: ControllerCommand & { type: 'reassign' }): ControllerAnswer {
    const { topicId, to, details } = command;
    // The internal logs are not among the topics. Only their leaders request moves of them, always with details.
    const isInternal = !this.#names.has(topicId);
    if (isInternal && (details === undefined || this.isDeleted(topicId))) return unknownTopic(topicId);
    const isByOperator = details === undefined || details.reason === 'operator' || details.reason === 'reassignment';
    if (isByOperator && to !== null && supports(this.#begunLevel, 'spread-replicas')) {
      // Replicas that could not be spread better now were not crowded by choice.
      const isDeliberate = isInternal || this.#domains.improvements(to).length > 0;
      this.#moves.noteChoice(command, isDeliberate ? to : undefined);
    }
    return this.#moves.apply(command);
  }

  #fence(command: FenceCommand): ControllerAnswer {
    if (this.isDeleted(command.topicId)) return unknownTopic(command.topicId);
    const refusal = this.#fences.raise(command);
    if (refusal === null && command.recovery !== undefined) this.#stateRecovery(command, command.recovery);
    return refusal;
  }

  #confirmRecovery(command: ConfirmCommand): ControllerAnswer {
    const { topicId, partition, offset, voters } = command;
    const attempt = this.#fences.of(command)?.attempt;
    const refusal = this.#fences.confirm(command);
    if (refusal !== null) return refusal;
    this.#stateRecovery(command, { ...attempt!, receivers: [...voters, ...attempt!.receivers] });
    const replicas = voters.map(({ id, directory }) => [id, directory] as const);
    const term = this.#fences.epochOf(command);
    return this.#placed({ type: 'place-replicas', topicId, partition, term, offset, replicas });
  }

  /**
   * Lists a recovery among the moves, which accounts for its room, and later adds the replicas that it could not. Lost nodes hold
   * the places for which there is no receiver yet. The internal logs regain their voters by growth instead.
   */
  #stateRecovery({ topicId, partition }: Place, { survivor, receivers, former, replicas, bytes }: RecoveryPlan): void {
    if (!this.#names.has(topicId)) return;
    const earlier = this.#moves.requestOf({ topicId, partition })?.to ?? [];
    const to = [...new Set([...[survivor, ...receivers, ...former].map(({ id }) => id), ...earlier])].slice(
      0,
      replicas,
    );
    const details = { reason: 'recovery', receivers: to.slice(1), bytes } as const;
    this.#moves.apply({ type: 'reassign', topicId, partition, from: former.map(({ id }) => id), to, details });
  }

  #placed(command: ControllerCommand & { type: 'place-replicas' }): null {
    const { topicId, partition, term, offset, replicas } = command;
    const topic = this.topicOf(topicId);
    if (topic === undefined) return null;
    this.#count(topic, -1, partition, partition + 1);
    this.#placements.set(topicId, partition, { term, offset, replicas });
    this.#count(topic, 1, partition, partition + 1);
    return null;
  }

  #create(command: ControllerCommand & { type: 'create-topic' }): ControllerAnswer {
    const { name, topicId, partitions, settings, properties, assignments, nodes } = command;
    const known = this.#topics.get(name);
    if (known?.topicId === topicId) return null;
    if (known !== undefined) return new VarveError('TOPIC_EXISTS', `topic "${name}" already exists`);
    if (this.isDeleted(topicId))
      return new VarveError('UNKNOWN_TOPIC', `topic "${name}" was created and has since been deleted`);
    // Refuse an id that is in use, so that permission to create a topic gives no access to another topic.
    if (this.topicOf(topicId) !== undefined)
      return new VarveError('INVALID_ARGUMENT', `topic id ${topicId} is in use by another topic: choose a random one`);
    const replicas =
      command.replicas || this.#towardsTarget(settings, nodes) || Math.min(DEFAULT_REPLICAS, nodes?.all.length ?? 0);
    const initialVoters = assignments
      ? this.#assign(assignments, partitions, nodes)
      : this.#place(0, partitions, replicas, nodes);
    if (initialVoters instanceof VarveError) return initialVoters;
    const implied = supports(this.#begunLevel, 'implied-settings') ? impliedSettings(properties) : {};
    return this.#set({
      name,
      topicId,
      partitions: initialVoters,
      settings: 'machine' in settings ? settings : merged(this.#topicDefaults, { ...implied, ...settings }),
      isConfigured: false,
      isAltered: false,
      ...(properties && { properties }),
      ...('machine' in settings && { holdsMachine: true }),
      ...((assignments?.[0]?.length ?? command.replicas) === 1 && { isUnreplicated: true }),
      ...(assignments && { assigned: [...assignments.keys()] }),
    });
  }

  #adopt({ name, topicId, partitions, founders, settings }: ControllerCommand & { type: 'adopt-topic' }): null {
    const known = this.#topics.get(name);
    // The configuration does not bring back a topic that was deleted, or replace one that was recreated.
    if (this.isDeleted(topicId) || (known !== undefined && known.topicId !== topicId)) return null;
    const count = Math.max(partitions, known?.partitions.length ?? 0);
    const all = Array.from({ length: count }, (_, partition) => known?.partitions[partition] ?? founders);
    const isAltered = known?.isAltered === true;
    // Store the configured settings, unless the topic was altered. The stored copy is used when a node's configuration lacks the topic.
    const given = isAltered ? known!.settings : settings;
    const latest = known?.holdsMachine || 'machine' in settings ? withoutCleanup(given) : given;
    const dense = known?.settings['offsets'] === 'dense' && { offsets: 'dense' };
    const targetReplicas = known?.settings['targetReplicas'];
    const machine = known?.settings['machine'] ?? settings['machine'];
    return this.#set({
      ...known,
      name,
      topicId,
      partitions: all,
      settings: {
        ...(targetReplicas !== undefined && { targetReplicas }),
        ...latest,
        ...dense,
        ...(machine !== undefined && { machine }),
      },
      ...(machine !== undefined && { holdsMachine: true }),
      isConfigured: true,
      isAltered,
    });
  }

  #delete(topicId: string): ControllerAnswer {
    const topic = this.topicOf(topicId);
    if (topic === undefined) return this.isDeleted(topicId) ? null : unknownTopic(topicId);
    this.#count(topic, -1);
    this.#topics.delete(topic.name);
    this.#names.delete(topicId);
    this.#placements.forget(topicId);
    this.#fences.forget(topicId);
    this.#moves.forget(topicId);
    this.#growthSuspended.delete(topicId);
    this.#deleted.set(topicId, topic.name);
    if (topic.tierOwner) this.#deletedTiers.set(topicId, topic.tierOwner);
    if (this.#deletedTiers.size > MAX_DELETED) this.#deletedTiers.delete(this.#deletedTiers.keys().next().value!);
    for (const oldest of this.#deleted.keys()) {
      if (this.#deleted.size <= MAX_DELETED) break;
      this.#deleted.delete(oldest);
    }
    return null;
  }

  /** Changes nothing unless every alteration is allowed. */
  #alter(alterations: readonly (ControllerCommand & { type: 'alter-topic' })[]): ControllerAnswer {
    const topics: TopicRecord[] = [];
    for (const alteration of alterations) {
      const altered = this.#altered(alteration);
      if (altered instanceof VarveError) return altered;
      topics.push(altered);
    }
    for (const { topicId, settings } of alterations)
      if (settings['targetReplicas'] !== undefined) this.#growthSuspended.delete(topicId);
    for (const topic of topics) this.#set(topic);
    return null;
  }

  #altered({
    topicId,
    ifProperties = {},
    ...given
  }: ControllerCommand & { type: 'alter-topic' }): TopicRecord | VarveError {
    const topic = this.topicOf(topicId);
    if (topic === undefined) return unknownTopic(topicId);
    if (Object.entries(ifProperties).some(([name, value]) => topic.properties?.[name] !== value))
      return new VarveError('CHANGE_FAILED', `another command has changed topic "${topic.name}"`);
    const changes = supports(this.#begunLevel, 'implied-settings')
      ? withImpliedChanges(topic.properties, given)
      : given;
    const settings = merged(topic.settings, changes.settings);
    if (topic.settings['offsets'] === 'dense' && settings['offsets'] !== 'dense') {
      return new VarveError('INVALID_ARGUMENT', `topic "${topic.name}" has dense offsets, which cannot be undone`);
    }
    if (hasTier({ ...topic, settings }) && (isCompacted(settings) || topic.holdsMachine)) {
      const why = topic.holdsMachine
        ? 'holds a state machine, so it cannot be tiered'
        : 'cannot be both compacted and tiered';
      return new VarveError('INVALID_ARGUMENT', `topic "${topic.name}" ${why}: create another topic`);
    }
    if (topic.holdsMachine && hasCleanup(changes.settings)) {
      return new VarveError(
        'INVALID_ARGUMENT',
        `topic "${topic.name}" holds a state machine, which deletes records itself after a snapshot: retentionMs, retentionBytes and compaction would destroy its state`,
      );
    }
    if (settings['machine'] !== topic.settings['machine']) {
      return new VarveError(
        'INVALID_ARGUMENT',
        `the machine of topic "${topic.name}" cannot be changed: create a new topic`,
      );
    }
    const properties = merged(topic.properties ?? {}, changes.properties ?? {});
    if (Object.keys(properties).length > MAX_PROPERTIES) {
      return new VarveError(
        'INVALID_ARGUMENT',
        `topic "${topic.name}" would have more than ${MAX_PROPERTIES} properties`,
      );
    }
    const { targetReplicas, ...others } = changes.settings;
    // Changing only properties or `targetReplicas` leaves a configured topic's settings under the configuration's control.
    const isMetadata = Object.keys(others).length === 0 && (changes.properties ?? targetReplicas) !== undefined;
    return {
      ...topic,
      settings,
      ...(changes.properties && { properties }),
      isAltered: topic.isAltered || !isMetadata,
    };
  }

  #addPartitions({
    topicId,
    partitions,
    assignments,
    nodes,
  }: ControllerCommand & { type: 'add-partitions' }): ControllerAnswer {
    const topic = this.topicOf(topicId);
    if (topic === undefined) return unknownTopic(topicId);
    const { length } = topic.partitions;
    if (partitions === length) return null;
    if (partitions < length) {
      const advice = 'the partition count cannot be reduced. Create a new topic';
      return new VarveError('INVALID_ARGUMENT', `topic "${topic.name}" has ${length} partitions: ${advice}`);
    }
    if (assignments !== undefined) {
      if (topic.isConfigured) {
        return new VarveError('INVALID_ARGUMENT', `topic "${topic.name}" is static, so its replicas cannot be chosen`);
      }
      const chosen = this.#assign(assignments, partitions - length, nodes);
      if (chosen instanceof VarveError) return chosen;
      const assigned = [...(topic.assigned ?? []), ...chosen.map((_, i) => length + i)];
      return this.#set({ ...topic, partitions: [...topic.partitions, ...chosen], assigned });
    }
    const [first] = topic.partitions;
    // Nodes assume that all partitions of a configured topic have the same initial voters.
    const initialVoters = topic.isConfigured
      ? Array.from({ length: partitions - length }, () => first!)
      : this.#place(length, partitions, Math.max(first!.length, this.#towardsTarget(topic.settings, nodes)), nodes);
    if (initialVoters instanceof VarveError) return initialVoters;
    return this.#set({ ...topic, partitions: [...topic.partitions, ...initialVoters] });
  }

  #addShards({ topicId, shards, nodes = NOBODY }: ControllerCommand & { type: 'add-shards' }): ControllerAnswer {
    const topic = this.topicOf(topicId);
    if (topic === undefined) return unknownTopic(topicId);
    const counts = shardCounts(topic.properties ?? {});
    const present = counts.at(-1)!;
    if (shards === present) return null;
    if (shards < present)
      return new VarveError('INVALID_ARGUMENT', `the queues have ${present} shards: that number cannot be reduced`);
    // The topic may already have more partitions than shards, since earlier releases let clients add partitions.
    const partitions = Math.max(shards, topic.partitions.length);
    const refusal = this.#addPartitions({ type: 'add-partitions', topicId, partitions, nodes });
    if (refusal !== null) return refusal;
    const properties = { ...topic.properties, addedShards: [...counts.slice(1), shards].join(' ') };
    return this.#set({ ...this.topicOf(topicId)!, properties });
  }

  /** The topic's `targetReplicas`, capped at the number of registered nodes; 0 if it has no target. */
  #towardsTarget({ targetReplicas = 0 }: TopicSettings, nodes: KnownNodes = NOBODY): number {
    return Math.min(Number(targetReplicas), nodes.all.filter((id) => this.#nodes.has(id)).length);
  }

  /** Chooses the initial voters of the partitions [from, to). */
  #place(from: number, to: number, replicas: number, nodes: KnownNodes = NOBODY): StoredMember[][] | VarveError {
    const records = this.nodes.filter(({ id }) => nodes.all.includes(id));
    const load = this.replicaCounts();
    const add = (id: number): unknown => load.set(id, (load.get(id) ?? 0) + 1);
    const partners = new Map(records.map(({ id }) => [id, this.partnersOf(id)]));
    const placed: StoredMember[][] = [];
    for (let partition = from; partition < to; partition++) {
      const candidates = records.map(({ id, rack }): Candidate => {
        return { id, rack, load: load.get(id) ?? 0, isUp: nodes.up.includes(id), partners: partners.get(id) };
      });
      const chosen =
        replicas === 0
          ? undefined
          : placeReplicas(candidates, replicas, partition, supports(this.#begunLevel, 'few-neighbors'));
      if (chosen === undefined) return notEnough(replicas, records.length, nodes);
      chosen.forEach(add);
      for (const id of chosen) for (const other of chosen) partners.get(id)?.add(other);
      placed.push(chosen.map((id) => [id, this.#nodes.get(id)!.directory]));
    }
    return placed;
  }

  /** The initial voters of `count` partitions, as the caller chose them. */
  #assign(assignments: Assignments, count: number, { up }: KnownNodes = NOBODY): StoredMember[][] | VarveError {
    if (assignments.length !== count)
      return new VarveError(
        'INVALID_ARGUMENT',
        `${assignments.length} assignments were given for ${count} new partitions`,
      );
    for (const ids of assignments) {
      const unknown = ids.find((id) => !this.#nodes.has(id));
      if (unknown !== undefined) return new VarveError('INVALID_ARGUMENT', `node ${unknown} is not in the cluster`);
      if (ids.filter((id) => up.includes(id)).length <= ids.length / 2)
        return new VarveError('NOT_ENOUGH_NODES', `a majority of the assigned nodes (${ids.join(', ')}) must be up`);
    }
    return assignments.map((ids) => ids.map((id) => [id, this.#nodes.get(id)!.directory]));
  }

  /** Adds the replicas of the partitions [from, to) to the counts, or subtracts them. */
  #count({ topicId, partitions }: TopicRecord, sign: 1 | -1, from = 0, to = partitions.length): void {
    for (let partition = from; partition < Math.min(to, partitions.length); partition++) {
      const ids = (this.placementOf(topicId, partition)?.replicas ?? partitions[partition]!).map(([id]) => id);
      this.#partners.count(ids, sign);
      for (const id of ids) {
        const count = (this.#replicaCounts.get(id) ?? 0) + sign;
        if (count === 0) this.#replicaCounts.delete(id);
        else this.#replicaCounts.set(id, count);
      }
    }
  }

  #set(topic: TopicRecord): null {
    const before = this.#topics.get(topic.name);
    if (before !== undefined) {
      invariant(topic.topicId === before.topicId, 'a topic keeps its id until it is deleted');
      invariant(topic.partitions.length >= before.partitions.length, 'a topic never loses partitions');
      invariant(topic.holdsMachine || !before.holdsMachine, "a state machine's topic stays protected from cleanup");
    }
    this.#count(topic, 1, before?.partitions.length);
    this.#topics.set(topic.name, topic);
    this.#hasTiers ||= hasTier(topic);
    this.#names.set(topic.topicId, topic.name);
    return null;
  }
}

const NOBODY: KnownNodes = { all: [], up: [] };

/** Returns the settings without those for retention and compaction. */
export function withoutCleanup<T extends object>(settings: T): T {
  const names = ['retentionMs', 'retentionBytes', 'cleanup'];
  return Object.fromEntries(Object.entries(settings).filter(([name]) => !names.includes(name))) as T;
}

/** The topic is tiered, or has been. */
function hasTier({ settings, tierOwner }: TopicRecord): boolean {
  return 'localRetentionMs' in settings || 'localRetentionBytes' in settings || tierOwner !== undefined;
}

function isCompacted({ cleanup = 'delete' }: TopicSettings): boolean {
  return cleanup !== 'delete';
}

function hasCleanup({ retentionMs, retentionBytes, cleanup }: TopicChanges): boolean {
  return Number(retentionMs ?? -1) >= 0 || Number(retentionBytes ?? -1) >= 0 || (cleanup ?? 'delete') !== 'delete';
}

/** Merges changes into a record of values. Null removes a value. */
function merged<T>(
  values: Readonly<Record<string, T>>,
  changes: Readonly<Record<string, T | null>>,
): Record<string, T> {
  const all = Object.entries({ ...values, ...changes });
  return Object.fromEntries(all.filter((entry): entry is [string, T] => entry[1] !== null));
}

function unknownTopic(topicId: string): VarveError {
  return new VarveError('UNKNOWN_TOPIC', `no topic has id ${topicId}`);
}

function notEnough(replicas: number, registered: number, { up }: KnownNodes): VarveError {
  return new VarveError(
    'NOT_ENOUGH_NODES',
    `replication factor ${replicas} needs that many nodes, with a majority up: ${registered} are registered, and ${up.length} are up`,
  );
}
