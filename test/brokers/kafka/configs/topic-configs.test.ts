import { expect, test } from 'vitest';
import {
  checkTopicConfigs,
  configsOf,
  produceConfigOf,
  TOPIC_CONFIGS,
  topicChangesFor,
  topicOptionsFor,
} from '../../../../src/brokers/kafka/configs/topic-configs.js';
import { Errors } from '../../../../src/brokers/kafka/protocol/errors.js';
import { checkOwnCommand } from '../../../../src/cluster/control/controller-commands.js';
import { createCommand } from '../../../../src/cluster/topic-commands.js';

const LONG_MAX = '9223372036854775807';
const checked = (configs) => checkTopicConfigs(new Map(Object.entries(configs)));

function topicWith(configs, nativeSettings = {}) {
  const { properties, ...settings } = topicOptionsFor(checked(configs));
  return { properties, settings: { flush: 'sync', ...settings, ...nativeSettings } };
}

test.each([
  [{}, { retentionMs: 604_800_000, maxBatchBytes: 1_048_588, cleanup: 'delete', uncleanRecovery: 'never' }],
  [{ 'cleanup.policy': 'delete, compact' }, { cleanup: 'compact,delete' }],
  [
    { 'cleanup.policy': '', 'retention.bytes': '5' },
    { cleanup: 'delete', retentionMs: -1, retentionBytes: -1 },
  ],
  [
    { 'retention.ms': LONG_MAX, 'retention.bytes': '-7' },
    { retentionMs: -1, retentionBytes: -1 },
  ],
  [
    { 'retention.ms': ' +0 ', 'delete.retention.ms': '5' },
    { retentionMs: 0, deleteRetentionMs: 5 },
  ],
  [
    { 'min.compaction.lag.ms': '1', 'max.compaction.lag.ms': '2' },
    { minCompactionLagMs: 1, maxCompactionLagMs: 2 },
  ],
  [
    { 'segment.ms': '10', 'segment.jitter.ms': '20' },
    { segmentMs: 10, segmentJitterMs: 10 },
  ],
  [
    { 'min.insync.replicas': '3', 'unclean.leader.election.enable': 'TRUE' },
    { minInSyncReplicas: 3, uncleanRecovery: 'longest-log' },
  ],
])('the Kafka configs %j give the settings %j', (configs, settings) => {
  expect(topicWith(configs).settings).toMatchObject(settings);
});

test('every boundary value that Kafka accepts is accepted by the engine, and reported as it was set', () => {
  for (const [name, definition] of TOPIC_CONFIGS) {
    for (const value of ['-1', '0', '1', '2147483647', LONG_MAX]) {
      if (definition.mapping === undefined || definition.parse(value) !== value) continue;
      checkOwnCommand(createCommand('t', '0'.repeat(32), topicOptionsFor(checked({ [name]: value }))));
      expect([...configsOf(topicWith({ [name]: value }))]).toEqual([[name, value]]);
    }
  }
});

test.each([
  { 'no.such.config': '1' },
  { constructor: '1' },
  { 'retention.ms': '-2' },
  { 'retention.ms': '1d' },
  { 'retention.ms': '' },
  { 'retention.ms': '9223372036854775808' },
  { 'segment.bytes': '1048575' },
  { 'cleanup.policy': 'compact,shred' },
  { 'min.cleanable.dirty.ratio': '1.1' },
  { 'message.timestamp.type': 'logappendtime' },
  { 'min.compaction.lag.ms': '2', 'max.compaction.lag.ms': '1' },
  { 'remote.storage.enable': 'true', 'cleanup.policy': 'compact' },
  { 'remote.storage.enable': 'true', 'retention.ms': '5', 'local.retention.ms': '6' },
])('the Kafka config %j is refused', (configs) => {
  expect(() => checked(configs)).toThrow(expect.objectContaining({ errorCode: Errors.INVALID_CONFIG }));
});

test('a setting changed through the native API is reported as a config, and survives a change of another config', () => {
  const topic = topicWith({ 'retention.ms': '1000' }, { retentionMs: -1, cleanup: 'compact' });
  const configs = configsOf(topic);
  expect(Object.fromEntries(configs)).toEqual({ 'retention.ms': '-1', 'cleanup.policy': 'compact' });
  const { properties, ...settings } = topicChangesFor(topic, new Map([...configs, ['segment.ms', '5']]));
  expect(settings).toEqual({ segmentMs: 5 });
});

test('remote.storage.enable makes a topic tiered, and only then does the local retention apply', () => {
  const local = { 'local.retention.bytes': '7' };
  const enabled = { ...local, 'remote.storage.enable': 'true' };
  expect(topicOptionsFor(checked(local))).not.toHaveProperty('localRetentionBytes');
  expect(topicOptionsFor(checked(enabled))).toMatchObject({ localRetentionMs: -1, localRetentionBytes: 7 });
  const topic = topicWith(enabled);
  expect(Object.fromEntries(configsOf(topic))).toEqual(enabled);
  const stopped = topicChangesFor(topic, checked({ ...enabled, 'remote.log.copy.disable': 'true' }));
  expect(stopped).toMatchObject({ localRetentionMs: null, localRetentionBytes: null });
  expect(() => topicChangesFor(topic, checked(local))).toThrow(/cannot be turned off/);
  const native = configsOf(topicWith({}, { localRetentionMs: 5 }));
  expect(Object.fromEntries(native)).toEqual({ 'remote.storage.enable': 'true', 'local.retention.ms': '5' });
});

test('flush.messages can turn fsync on, but never off', () => {
  expect(topicChangesFor(topicWith({}, { flush: 'none' }), checked({ 'flush.messages': '1' })).flush).toBe('sync');
  expect(topicChangesFor(topicWith({}), checked({ 'flush.messages': '1000' })).flush).toBeUndefined();
});

test("the message size is the config's, within the engine's limit", () => {
  const sizes = ['100', '10000000'].map(
    (size) => produceConfigOf(topicWith({ 'max.message.bytes': size })).maxMessageBytes,
  );
  expect(sizes).toEqual([100, 4 * 1024 * 1024]);
});
