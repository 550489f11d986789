/**
 * The feature that each command of a built-in state machine needs. A node refuses to submit a command before the cluster has that feature,
 * since an older replica would stop at it. Each machine's file checks that its table here is complete: see CONTRIBUTING.md.
 */
import type { Feature } from './features.js';

export const SHARD_FEATURES = {
  declare: 'base',
  delete: 'base',
  purge: 'base',
  touch: 'base',
  chunk: 'base',
  publish: 'base',
  deposit: 'base',
  move: 'base',
  attach: 'base',
  consume: 'base',
  flow: 'base',
  cancel: 'base',
  select: 'base',
  get: 'base',
  settle: 'base',
  redeem: 'base',
  stage: 'base',
  prepare: 'base',
  decide: 'base',
  finish: 'base',
  noticed: 'base',
  seal: 'base',
  moved: 'base',
  copy: 'base',
  relocate: 'base',
  locate: 'base',
  refuse: 'base',
  defer: 'base',
  retry: 'base',
  adjust: 'base',
  yield: 'base',
  resume: 'base',
  forget: 'base',
  quota: 'base',
  takeOver: 'base',
  adopt: 'base',
  reject: 'base',
  extend: 'base',
  identify: 'base',
  worker: 'base',
  revise: 'base',
  work: 'job-queues',
  removeJob: 'job-queues',
} as const;

export const TOPOLOGY_FEATURES = {
  notices: 'base',
  add: 'base',
  remove: 'base',
  fence: 'base',
  guarded: 'base',
} as const;

export const KAFKA_GROUP_FEATURES = {
  join: 'base',
  sync: 'base',
  leave: 'base',
  subscribe: 'base',
  assign: 'base',
  reconcile: 'base',
  commit: 'base',
  'end-transaction': 'base',
  'delete-group': 'base',
  'delete-offsets': 'base',
  'clean-up': 'base',
  'replace-topic-ids': 'base',
  'share-join': 'base',
  'share-topics': 'base',
  'share-create': 'base',
  seal: 'base',
} as const;

export const KAFKA_TRANSACTION_FEATURES = {
  init: 'base',
  add: 'base',
  end: 'base',
  marked: 'base',
  'abort-hanging': 'base',
  retire: 'base',
  configure: 'base',
  seal: 'base',
} as const;

export const ROCKETMQ_GROUP_FEATURES = {
  join: 'base',
  leave: 'base',
  lock: 'base',
  unlock: 'base',
  commit: 'base',
  reset: 'base',
  delete: 'base',
  number: 'base',
  forget: 'base',
  configure: 'base',
} as const;

export const MQTT_FEATURES = {
  connect: 'base',
  disconnect: 'base',
  published: 'base',
  retain: 'base',
  'delete-vhost': 'base',
  'clear-retained': 'base',
  bare: 'base',
  fence: 'base',
  expire: 'mqtt-session-limit',
} as const;

export const SHARE_FEATURES = {
  open: 'base',
  acquire: 'base',
  settle: 'base',
  abandon: 'base',
  fence: 'base',
  truncate: 'base',
  reset: 'base',
  delete: 'base',
  forget: 'base',
} as const;

/** A table's calls and commands. The node does not refuse these: the table's leader must, for a feature other than 'base'. */
export const TABLE_FEATURES = {
  get: 'base',
  scan: 'base',
  write: 'base',
  clear: 'base',
  stage: 'base',
  piece: 'base',
  commit: 'base',
  append: 'base',
  trim: 'base',
  calls: 'base',
  copy: 'base',
  tick: 'base',
  forget: 'base',
} as const;

const BY_TOPIC: ReadonlyMap<string, Readonly<Record<string, Feature>>> = new Map(
  Object.entries({
    __queue_shards: SHARD_FEATURES,
    __queue_topology: TOPOLOGY_FEATURES,
    __consumer_offsets: KAFKA_GROUP_FEATURES,
    __transaction_state: KAFKA_TRANSACTION_FEATURES,
    __rocketmq_groups: ROCKETMQ_GROUP_FEATURES,
    __mqtt: MQTT_FEATURES,
    __share_group_state: SHARE_FEATURES,
  }),
);

/** The feature that a command of this topic's machine needs beyond the minimum level, if it is a built-in one. */
export function featureOfCommand(topic: string, command: unknown): Feature | undefined {
  const name = Array.isArray(command) ? command[0] : (command as { readonly type?: string } | null)?.type;
  const feature = BY_TOPIC.get(topic)?.[name];
  return feature === 'base' ? undefined : feature;
}
