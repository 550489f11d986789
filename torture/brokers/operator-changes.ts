/**
 * The settings that the workload `operators` changes, and every command that changes one. Each setting is modelled as a number that begins
 * at 0. A test compares these commands with each protocol's own table of commands, so a new command cannot be left out unnoticed.
 */
import * as adminApis from '../../src/brokers/kafka/protocol/apis/admin.js';
import * as groupApis from '../../src/brokers/kafka/protocol/apis/groups.js';
import * as securityApis from '../../src/brokers/kafka/protocol/apis/security.js';
import * as shareApis from '../../src/brokers/kafka/protocol/apis/share.js';
import type { Api, Encodable } from '../../src/brokers/kafka/protocol/schema.js';
import { changeAccess, describeAccess } from '../../src/client/access.js';
import { commitOffsets, forgetGroup, offsetsOf } from '../../src/client/admin/group-offsets.js';
import { describeHealing, pauseHealing } from '../../src/client/admin/healing.js';
import { changeQueue, publishToQueue } from '../../src/client/admin/queues.js';
import {
  alterTopic,
  alterTopicDefaults,
  createTopic,
  deleteTopic,
  describeCluster,
  listTopics,
} from '../../src/client/admin/topics.js';
import type { ClusterClient } from '../../src/client/cluster-client.js';
import { changeQuotas, listQuotas } from '../../src/client/quotas.js';
import { FrameType } from '../../src/rpc/protocol.js';

/** The name of a topic, and of a queue, that the workload never deletes. */
export const KEPT = 'kept';
const CYCLED = 'cycled';
/** A change stores its number as a retention time. This much is added to the number, so that no record expires during a run. */
const RETENTION_MS = 100 * 86_400_000;

/** Kafka's numbers for a topic resource, the read operation, an allowing rule and SCRAM-SHA-256. */
const KAFKA = { topic: 2, read: 3, allow: 3, scramSha256: 1 } as const;

interface ChangeOf<Via extends string> {
  readonly via: Via;
  /** The name of the command, frame type or API in its protocol's table. */
  readonly command: string;
  /** The setting's value after the change. @param number is positive, and no other change has it */
  to(number: number, before: number): number;
  /**
   * The error codes that mean that nothing was changed, each with the value that the setting must then have had. After any other error,
   * the outcome is unknown.
   */
  readonly shows?: Readonly<Record<string, number>>;
}

export type Change =
  | (ChangeOf<'native'> & { send(cluster: ClusterClient, number: number): Promise<unknown> })
  | (ChangeOf<'kafka'> & { readonly api: Api; readonly version: number; request(number: number): object });

export interface Setting {
  readonly name: string;
  /** Reads the setting's value, linearizably. */
  read(cluster: ClusterClient): Promise<number>;
  readonly changes: readonly Change[];
}

type Effect = Pick<Change, 'to' | 'shows'>;
const SETS: Effect = { to: (number) => number };
const ADDS: Effect = { to: () => 1 };
const REMOVES: Effect = { to: () => 0 };

function native(
  command: string,
  effect: Effect,
  send: (cluster: ClusterClient, number: number) => Promise<unknown>,
): Change {
  return { via: 'native', command, ...effect, send };
}

function kafka<A extends Api>(
  api: A,
  version: number,
  effect: Effect,
  request: (number: number) => Encodable<A['request']>,
): Change {
  return { via: 'kafka', command: api.name, ...effect, api, version, request };
}

const topicExists: Setting = {
  name: 'existence of a topic',
  read: async (cluster) => (await listTopics(cluster, [CYCLED])).length,
  changes: [
    native('create-topic', { ...ADDS, shows: { TOPIC_EXISTS: 1 } }, (cluster) => createTopic(cluster, CYCLED, {})),
    native('delete-topic', { ...REMOVES, shows: { UNKNOWN_TOPIC: 0 } }, (cluster) => deleteTopic(cluster, CYCLED)),
    kafka(adminApis.CreateTopics, 7, { ...ADDS, shows: { TOPIC_ALREADY_EXISTS: 1 } }, () => ({
      topics: [{ name: CYCLED, numPartitions: 1, replicationFactor: -1 }],
    })),
    kafka(adminApis.DeleteTopics, 5, { ...REMOVES, shows: { UNKNOWN_TOPIC_OR_PARTITION: 0 } }, () => ({
      topicNames: [CYCLED],
    })),
  ],
};

const retentionOf = (retentionMs: unknown): number => Math.max(0, Number(retentionMs ?? 0) - RETENTION_MS);
const retentionConfig = (number: number) => ({
  resources: [
    {
      resourceType: KAFKA.topic,
      resourceName: KEPT,
      configs: [{ name: 'retention.ms', value: `${RETENTION_MS + number}` }],
    },
  ],
});

const retention: Setting = {
  name: 'retention of a topic',
  read: async (cluster) => retentionOf((await listTopics(cluster, [KEPT]))[0]!.settings.retentionMs),
  changes: [
    native('alter-topic', SETS, (cluster, number) => alterTopic(cluster, KEPT, { retentionMs: RETENTION_MS + number })),
    kafka(adminApis.AlterConfigs, 2, SETS, retentionConfig),
    kafka(adminApis.IncrementalAlterConfigs, 1, SETS, retentionConfig),
  ],
};

const property: Setting = {
  name: 'property of a topic',
  read: async (cluster) => Number((await listTopics(cluster, [KEPT]))[0]!.properties['number'] ?? 0),
  changes: [
    native('alter-topics', SETS, async (cluster, number) => {
      const topics = (await listTopics(cluster, [KEPT])).map(({ topicId }) => ({ topicId, properties: {} }));
      const command = { type: 'alter-topics', topics, properties: { number: `${number}` }, ifProperties: {} };
      await cluster.requestAny('the controller', FrameType.Command, [command]);
    }),
  ],
};

const defaults: Setting = {
  name: 'default retention',
  read: async (cluster) => retentionOf((await describeCluster(cluster)).topicDefaults?.retentionMs),
  changes: [
    native('alter-topic-defaults', SETS, (cluster, number) =>
      alterTopicDefaults(cluster, { retentionMs: RETENTION_MS + number }),
    ),
  ],
};

const RULE = {
  who: 'User:contractor',
  may: 'consume',
  on: 'topic',
  name: KEPT,
  isPrefix: false,
  isExact: true,
} as const;
const READING = { operation: KAFKA.read, permissionType: KAFKA.allow };

const rule: Setting = {
  name: 'ACL rule',
  read: async (cluster) => (await describeAccess(cluster)).rules.filter(({ who }) => who === RULE.who).length,
  changes: [
    native('ChangeAccess', ADDS, (cluster) => changeAccess(cluster, [{ type: 'add-rule', rule: RULE }])),
    native('ChangeAccess', REMOVES, (cluster) => changeAccess(cluster, [{ type: 'remove-rule', rule: RULE }])),
    kafka(securityApis.CreateAcls, 3, ADDS, () => ({
      creations: [{ resourceType: KAFKA.topic, resourceName: KEPT, principal: RULE.who, host: '*', ...READING }],
    })),
    kafka(securityApis.DeleteAcls, 3, REMOVES, () => ({
      filters: [
        {
          resourceTypeFilter: KAFKA.topic,
          resourceNameFilter: KEPT,
          principalFilter: RULE.who,
          hostFilter: '*',
          ...READING,
        },
      ],
    })),
  ],
};

const CREDENTIAL = { iterations: 4096, salt: Buffer.alloc(16), saltedPassword: Buffer.alloc(32) };

const user: Setting = {
  name: 'existence of a user',
  read: async (cluster) => (await describeAccess(cluster)).users.length,
  changes: [
    native('ChangeAccess', ADDS, (cluster) =>
      changeAccess(cluster, [{ type: 'set-scram', name: 'alice', mechanism: 'SCRAM-SHA-256', credential: CREDENTIAL }]),
    ),
    native('ChangeAccess', REMOVES, (cluster) => changeAccess(cluster, [{ type: 'remove-user', name: 'alice' }])),
    kafka(securityApis.AlterUserScramCredentials, 0, ADDS, () => ({
      upsertions: [{ name: 'alice', mechanism: KAFKA.scramSha256, ...CREDENTIAL }],
    })),
    kafka(securityApis.AlterUserScramCredentials, 0, { ...REMOVES, shows: { RESOURCE_NOT_FOUND: 0 } }, () => ({
      deletions: [{ name: 'alice', mechanism: KAFKA.scramSha256 }],
    })),
  ],
};

const policy: Setting = {
  name: 'priority of a policy',
  read: async (cluster) => (await describeAccess(cluster)).policies[0]?.priority ?? 0,
  changes: [
    native('ChangeAccess', SETS, (cluster, priority) => {
      const wanted = {
        vhost: '/',
        name: 'p',
        pattern: '^none$',
        applyTo: 'queues',
        priority,
        definition: { 'max-length': 9 },
      } as const;
      return changeAccess(cluster, [{ type: 'set-policy', policy: wanted }]);
    }),
  ],
};

const quota: Setting = {
  name: 'quota',
  read: async (cluster) => (await listQuotas(cluster))[0]?.produceBytesPerSecond ?? 0,
  changes: [
    native('ChangeAccess', SETS, (cluster, number) =>
      changeQuotas(cluster, [{ user: 'bob', produceBytesPerSecond: number }]),
    ),
    kafka(securityApis.AlterClientQuotas, 1, SETS, (value) => ({
      entries: [{ entity: [{ entityType: 'user', entityName: 'bob' }], ops: [{ key: 'producer_byte_rate', value }] }],
    })),
  ],
};

const healing: Setting = {
  name: 'pause of self-healing',
  read: async (cluster) => Number((await describeHealing(cluster)).isPaused),
  changes: [
    native('pause-healing', ADDS, (cluster) => pauseHealing(cluster, true)),
    native('pause-healing', REMOVES, (cluster) => pauseHealing(cluster, false)),
  ],
};

function groupOffset(
  protocol: string,
  commands: readonly [commit: string, forget: string],
  ...more: Change[]
): Setting {
  const group = { name: protocol, protocol };
  return {
    name: `offset of a group of ${protocol}`,
    read: async (cluster) => (await offsetsOf(cluster, group))[0]?.offset ?? 0,
    changes: [
      native(commands[0], SETS, async (cluster, offset) =>
        commitOffsets(cluster, group, [{ topic: KEPT, partition: 0, offset }], await listTopics(cluster, [KEPT])),
      ),
      native(commands[1], REMOVES, (cluster) => forgetGroup(cluster, group)),
      ...more,
    ],
  };
}

const kafkaGroup = groupOffset(
  'kafka',
  ['BrokerGroups', 'BrokerGroups'],
  kafka(groupApis.OffsetCommit, 8, SETS, (committedOffset) => ({
    groupId: 'kafka',
    topics: [{ name: KEPT, partitions: [{ partitionIndex: 0, committedOffset }] }],
  })),
  kafka(groupApis.OffsetDelete, 0, REMOVES, () => ({
    groupId: 'kafka',
    topics: [{ name: KEPT, partitions: [{ partitionIndex: 0 }] }],
  })),
  kafka(groupApis.DeleteGroups, 2, REMOVES, () => ({ groupsNames: ['kafka'] })),
);

const shareGroup = groupOffset(
  'kafka-share',
  ['BrokerGroups', 'BrokerGroups'],
  kafka(shareApis.AlterShareGroupOffsets, 0, SETS, (startOffset) => ({
    groupId: 'kafka-share',
    topics: [{ topicName: KEPT, partitions: [{ partitionIndex: 0, startOffset }] }],
  })),
  kafka(shareApis.DeleteShareGroupOffsets, 0, REMOVES, () => ({
    groupId: 'kafka-share',
    topics: [{ topicName: KEPT }],
  })),
);

const queuesOf = (cluster: ClusterClient): Promise<{ name: string; ready: number }[]> =>
  changeQueue(cluster, ['list', '']);

const queueExists: Setting = {
  name: 'existence of a queue',
  read: async (cluster) => (await queuesOf(cluster)).filter(({ name }) => name === CYCLED).length,
  changes: [
    native('queue create', ADDS, (cluster) => changeQueue(cluster, ['create', CYCLED, {}])),
    native('queue delete', REMOVES, (cluster) => changeQueue(cluster, ['delete', CYCLED, false, false])),
  ],
};

const queueLength: Setting = {
  name: 'length of a queue',
  read: async (cluster) => (await queuesOf(cluster)).find(({ name }) => name === KEPT)!.ready,
  changes: [
    native('queue publish', { to: (_, before) => before + 1 }, (cluster) =>
      publishToQueue(cluster, KEPT, { body: 'x' }),
    ),
    native('queue purge', REMOVES, (cluster) => changeQueue(cluster, ['purge', KEPT])),
  ],
};

export const SETTINGS: readonly Setting[] = [
  topicExists,
  retention,
  property,
  defaults,
  rule,
  user,
  policy,
  quota,
  healing,
  groupOffset('varve', ['CommitPositions', 'ForgetPositions']),
  kafkaGroup,
  shareGroup,
  queueExists,
  queueLength,
];
