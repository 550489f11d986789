/**
 * The topics that a node knows: those in the controller's state, plus its configured topics that are not registered yet.
 *
 * A configured topic has a deterministic id and starts on the cluster's initial voters, so it can be served before the controller
 * has a leader. It has the configured settings until they are altered.
 */
import type { ControllerState } from '../../controller/controller-state.js';
import type { TopicProperties, TopicRecord } from '../../controller/records.js';
import { withoutCleanup } from '../../controller/topic-changes.js';
import { VarveError } from '../../errors/errors.js';
import type { Member } from '../../raft/types.js';
import type { ResolvedTopic } from '../node-options.js';
import { type PartitionSettings, splitSettings } from '../partition-settings.js';
import { leadersFirst } from '../replica/preferred-leaders.js';
import type { ConfiguredTopic, ConfiguredTopics } from './configured-topics.js';

export interface KnownTopic extends ResolvedTopic {
  readonly topicId: string;
  readonly partitionSettings: PartitionSettings;
  readonly properties: TopicProperties;
  /** Whether the topic is in this node's configuration, in which case the node has a replica of each partition. */
  readonly isNamedHere: boolean;
  /** Each partition's initial voters, preferred leader first. A missing entry means the cluster's initial voters. */
  readonly initialVoters: readonly (readonly Member[])[];
}

export function unknownTopic(name: string): VarveError {
  return new VarveError('UNKNOWN_TOPIC', `topic "${name}" does not exist: create it with "varve topic create ${name}"`);
}

/** The topics that a node knows. A change of one topic replaces its `KnownTopic` and no other. */
export class KnownTopics {
  readonly #state: ControllerState;
  readonly #configured: ConfiguredTopics;
  /** The topics by name; undefined if the map must be rebuilt at its next use. */
  #byName: Map<string, KnownTopic> | undefined;

  constructor(state: ControllerState, configured: ConfiguredTopics) {
    this.#state = state;
    this.#configured = configured;
  }

  get byName(): ReadonlyMap<string, KnownTopic> {
    if (this.#byName === undefined) {
      this.#byName = new Map();
      for (const name of new Set([...this.#state.topics.keys(), ...this.#configured.byName.keys()])) this.#update(name);
    }
    return this.#byName;
  }

  byId(topicId: string): KnownTopic | undefined {
    const topic = this.byName.get(this.#nameOf(topicId) ?? '');
    return topic?.topicId === topicId ? topic : undefined;
  }

  /** @param topicId the topic that changed; undefined if any may have */
  changed(topicId: string | undefined): void {
    if (topicId === undefined) this.#byName = undefined;
    else if (this.#byName !== undefined) this.#update(this.#nameOf(topicId) ?? '');
  }

  #nameOf(topicId: string): string | undefined {
    const topic = this.#state.topicOf(topicId) ?? this.#configured.byId.get(topicId);
    return topic?.name ?? this.#state.nameOfDeleted(topicId);
  }

  #update(name: string): void {
    const record = this.#state.topics.get(name);
    const configured = this.#configured.byName.get(name);
    // The configuration does not apply to a deleted topic, or to one recreated under its name.
    const isNamedHere =
      configured !== undefined &&
      !this.#state.isDeleted(configured.topicId) &&
      (record === undefined || record.topicId === configured.topicId);
    if (isNamedHere) this.#byName!.set(name, fromConfiguration(configured, record));
    else if (record !== undefined) this.#byName!.set(name, fromRecord(record));
    else this.#byName!.delete(name);
  }
}

function fromRecord({ name, topicId, partitions, settings, properties = {}, assigned }: TopicRecord): KnownTopic {
  const split = splitSettings(settings);
  const log = { flush: 'sync' as const, ...split.log };
  const found = {
    name,
    topicId,
    partitions: partitions.length,
    log,
    initialVoters: initialVotersOf(topicId, partitions, assigned),
  };
  return { ...found, partitionSettings: split.partition, properties, isNamedHere: false };
}

function fromConfiguration(topic: ConfiguredTopic, record: TopicRecord | undefined): KnownTopic {
  const other = record && fromRecord(record);
  const { log, partitionSettings: given } = record?.isAltered ? other! : topic;
  // The controller's `targetReplicas`, `machine` and dense `offsets` take precedence over the node's configuration.
  const { targetReplicas } = other?.partitionSettings ?? {};
  const machine = other?.partitionSettings.machine ?? topic.partitionSettings?.machine;
  const partitionSettings = {
    ...given,
    ...(machine !== undefined && { machine }),
    ...(targetReplicas !== undefined && { targetReplicas }),
    ...(other?.partitionSettings.offsets === 'dense' && { offsets: 'dense' as const }),
  };
  const { initialVoters = [], properties = {} } = other ?? {};
  return {
    name: topic.name,
    topicId: topic.topicId,
    partitions: Math.max(topic.partitions, other?.partitions ?? 0),
    // A tiered topic is never compacted, even if the configuration asks for it later, since uploaded segments cannot be rewritten.
    log: record?.holdsMachine
      ? withoutCleanup(log)
      : record?.tierOwner === undefined
        ? log
        : { ...log, cleanup: 'delete' },
    partitionSettings,
    properties,
    isNamedHere: true,
    initialVoters,
  };
}

/** Caches initial voters by a topic's immutable partition list, which most state changes leave alone. */
const initialVoters = new WeakMap<TopicRecord['partitions'], KnownTopic['initialVoters']>();

function initialVotersOf(
  topicId: string,
  partitions: TopicRecord['partitions'],
  assigned: TopicRecord['assigned'],
): KnownTopic['initialVoters'] {
  let found = initialVoters.get(partitions);
  if (found === undefined) {
    const members = partitions.map((all) => all.map(([id, directory]): Member => ({ id, directory })));
    found = leadersFirst(topicId, members, new Set(assigned));
    initialVoters.set(partitions, found);
  }
  return found;
}
