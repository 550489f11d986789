/** The arguments of `createTopic` and `alterTopic`, and the controller commands they become. For `Admin` and `node.cluster`. */
import type { ControllerCommand } from '../controller/commands.js';
import type { TopicOptions } from './node-options.js';

/** A topic's settings: see `TopicOptions`. */
export type TopicSettings = Omit<TopicOptions, 'name' | 'partitions'>;

/** Options of `createTopic`. Settings that are left out have their defaults. */
export interface CreateTopicOptions extends TopicSettings {
  /** The number of partitions. Default 1. */
  readonly partitions?: number;
  /** The replication factor; replicas are spread over racks. Default: three, or as many as the cluster has nodes. */
  readonly replicas?: number;
  /**
   * The node ids of each partition's replicas, with the preferred leader first, instead of `partitions` and `replicas`.
   */
  readonly assignments?: readonly (readonly number[])[];
  /**
   * Text that is stored with the topic for brokers, and means nothing to Varve: at most 100 entries, with names of up to 255 and
   * values of up to 4,096 characters.
   */
  readonly properties?: Readonly<Record<string, string>>;
}

/** Changes to a topic; null restores a setting's default, or removes a property. */
export type TopicChanges = { readonly [Name in keyof TopicSettings]: TopicSettings[Name] | null } & {
  readonly properties?: Readonly<Record<string, string | null>>;
};

/** The default settings of new topics. */
export type TopicDefaults = Omit<
  TopicSettings,
  'machine' | 'offsets' | 'targetReplicas' | 'localRetentionMs' | 'localRetentionBytes'
>;

/** @param topicId a random id, by which a retry is recognized */
export function createCommand(name: string, topicId: string, options: CreateTopicOptions): ControllerCommand {
  const { assignments, partitions = assignments?.length ?? 1, replicas = 0, properties, ...settings } = options;
  const given = { ...(properties !== undefined && { properties }), ...(assignments !== undefined && { assignments }) };
  return { type: 'create-topic', name, topicId, partitions, replicas, settings: defined(settings), ...given };
}

export function alterCommand(topicId: string, { properties, ...settings }: TopicChanges): ControllerCommand {
  return { type: 'alter-topic', topicId, settings: defined(settings), ...(properties !== undefined && { properties }) };
}

export function defaultsCommand(changes: Pick<TopicChanges, keyof TopicDefaults>): ControllerCommand {
  return { type: 'alter-topic-defaults', settings: defined(changes) };
}

function defined(settings: object): Record<string, string | number> {
  return Object.fromEntries(Object.entries(settings).filter(([, value]) => value !== undefined));
}
