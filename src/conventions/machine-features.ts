/**
 * The feature that each command of a built-in state machine needs. A node refuses to submit a command before the cluster has that feature,
 * since an older replica would stop at it. Each machine's file checks that its table here is complete: see CONTRIBUTING.md.
 */
import type { Feature } from './features.js';

/** The commands that a machine has had since it exists need nothing more than its topic does. */
const FIRST = 'state-machines';

export const SHARD_FEATURES = {
  declare: FIRST,
  delete: FIRST,
  purge: FIRST,
  touch: FIRST,
  chunk: FIRST,
  publish: FIRST,
  deposit: FIRST,
  move: FIRST,
  attach: FIRST,
  consume: FIRST,
  flow: FIRST,
  cancel: FIRST,
  select: FIRST,
  get: FIRST,
  settle: FIRST,
  redeem: FIRST,
  stage: FIRST,
  prepare: FIRST,
  decide: FIRST,
  finish: FIRST,
  noticed: FIRST,
  seal: FIRST,
  moved: FIRST,
  copy: FIRST,
  relocate: FIRST,
  locate: 'added-shards',
  refuse: 'shard-version-2',
  defer: 'shard-version-2',
  retry: 'shard-version-2',
  adjust: 'shard-version-2',
  yield: 'shard-version-2',
  resume: 'shard-version-2',
  forget: 'shard-version-3',
  quota: 'shard-version-3',
  takeOver: 'shard-version-5',
  adopt: 'shard-version-5',
  reject: 'queue-workers',
  extend: 'queue-workers',
  identify: 'shard-version-6',
  worker: 'queue-clients',
  revise: 'queue-revisions',
} as const;

export const TOPOLOGY_FEATURES = {
  notices: FIRST,
  add: FIRST,
  remove: FIRST,
  fence: 'connection-fences',
  guarded: 'connection-fences',
} as const;

export const KAFKA_GROUP_FEATURES = {
  join: FIRST,
  sync: FIRST,
  leave: FIRST,
  subscribe: FIRST,
  assign: FIRST,
  reconcile: FIRST,
  commit: FIRST,
  'end-transaction': FIRST,
  'delete-group': FIRST,
  'delete-offsets': FIRST,
  'clean-up': FIRST,
  'replace-topic-ids': FIRST,
  'share-join': 'share-groups',
  'share-topics': 'share-groups',
  'share-create': 'share-groups',
  seal: 'growing-coordinators',
} as const;

export const KAFKA_TRANSACTION_FEATURES = {
  init: FIRST,
  add: FIRST,
  end: FIRST,
  marked: FIRST,
  'abort-hanging': FIRST,
  retire: 'bounded-state',
  configure: 'bounded-state',
  seal: 'growing-coordinators',
} as const;

export const ROCKETMQ_GROUP_FEATURES = {
  join: FIRST,
  leave: FIRST,
  lock: FIRST,
  unlock: FIRST,
  commit: FIRST,
  reset: FIRST,
  delete: FIRST,
  number: FIRST,
  forget: FIRST,
  configure: 'rocketmq-group-settings',
} as const;

export const MQTT_FEATURES = {
  connect: FIRST,
  disconnect: FIRST,
  published: FIRST,
  retain: FIRST,
  'delete-vhost': FIRST,
  'clear-retained': FIRST,
  bare: 'mqtt-bare-sessions',
  fence: 'connection-fences',
} as const;

export const SHARE_FEATURES = {
  open: FIRST,
  acquire: FIRST,
  settle: FIRST,
  abandon: FIRST,
  fence: FIRST,
  truncate: FIRST,
  reset: FIRST,
  delete: FIRST,
  forget: FIRST,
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

/** The feature that a command of this topic's machine needs beyond the machine itself, if it is a built-in one. */
export function featureOfCommand(topic: string, command: unknown): Feature | undefined {
  const name = Array.isArray(command) ? command[0] : (command as { readonly type?: string } | null)?.type;
  const feature = BY_TOPIC.get(topic)?.[name];
  return feature === FIRST ? undefined : feature;
}
