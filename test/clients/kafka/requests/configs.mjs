/** Describing and altering configs. */
import { AlterConfigs, DescribeConfigs, IncrementalAlterConfigs, ListConfigResources } from './protocol.mjs';

const [TOPIC, BROKER, GROUP] = [2, 4, 32];
const [SET, DELETE, APPEND, SUBTRACT] = [0, 1, 2, 3];

/** Values at and beyond the ends of each config's range. */
const VALUES = {
  'cleanup.policy': ['compact', 'compact,delete', ' delete , compact ', 'Compact', '', 'delete,delete', 'other'],
  'compression.type': ['producer', 'gzip', 'other'],
  'delete.retention.ms': ['0', '-1'],
  'flush.messages': ['1', '0', '9223372036854775807'],
  'max.compaction.lag.ms': ['1', '0'],
  'max.message.bytes': ['0', '-1', '2147483647', '2147483648'],
  'message.timestamp.type': ['LogAppendTime', 'logappendtime'],
  'message.timestamp.after.max.ms': ['0', '-1'],
  'min.cleanable.dirty.ratio': ['0', '1', '1.1', '1e-2'],
  'min.compaction.lag.ms': ['0', '-1'],
  'min.insync.replicas': ['1', '3', '4', '0'],
  'retention.bytes': ['-1', '-2', '0', '1k'],
  'retention.ms': ['0', '-2', ' 5 ', '+5', '1.5', '', '9223372036854775807', '9223372036854775808'],
  'segment.bytes': ['1048576', '1048575', '2147483647'],
  'segment.ms': ['1', '0'],
  'unclean.leader.election.enable': ['true', 'FALSE', 'yes'],
};

export async function configValues(s) {
  const resource = { resourceType: TOPIC, resourceName: (await s.topic('t')).name };
  for (const [name, values] of Object.entries(VALUES)) {
    for (const value of values) {
      const resources = [{ ...resource, configs: [{ name, value }] }];
      await s.show(
        `${name}="${value}"`,
        IncrementalAlterConfigs,
        1,
        { resources, validateOnly: true },
        { omit: Object.keys(resource) },
      );
    }
  }
  const { results } = await s.send(DescribeConfigs, 4, { resources: [{ ...resource, configurationKeys: null }] });
  for (const { name, value, configType } of results[0].configs.toSorted((a, b) => (a.name < b.name ? -1 : 1))) {
    s.print(`default ${name}`, `"${value}" of type ${configType}`);
  }
}

export async function configs(s, v) {
  const topic = { resourceType: TOPIC, resourceName: (await s.topic('t')).name };
  const missing = { ...topic, resourceName: s.name('missing') };
  const describe = (label, resource, configurationKeys, fields, options) =>
    s.show(label, DescribeConfigs, v(1, 4), { resources: [{ ...resource, configurationKeys }], ...fields }, options);
  const alter = (label, resource, ...changes) => {
    const configs = changes.map(([configOperation, name, value]) => ({ configOperation, name, value }));
    return s.show(label, IncrementalAlterConfigs, v(0, 1), { resources: [{ ...resource, configs }] });
  };
  const becomes = (label, resource, name, value) =>
    describe(label, resource, [name], {}, { until: ({ results }) => results[0].configs[0]?.value === value });

  await describe('set and default', topic, ['retention.ms', 'cleanup.policy', 'other']);
  await describe('synonyms', topic, ['retention.ms', 'cleanup.policy'], { includeSynonyms: true });
  await describe('missing topic', missing, null);
  await describe('invalid topic', { ...topic, resourceName: 'a b' }, null);
  await describe('unknown type', { ...topic, resourceType: 99 }, null);
  await describe(
    'broker',
    { resourceType: BROKER, resourceName: '1' },
    ['node.id', 'message.max.bytes'],
    {},
    { omit: ['configSource', 'readOnly'] },
  );
  await describe('another broker', { resourceType: BROKER, resourceName: '2' }, ['node.id']);
  await describe('broker that is no number', { resourceType: BROKER, resourceName: 'x' }, null);
  await alter('missing topic', missing, [SET, 'retention.ms', '1']);
  await alter('unknown type', { ...topic, resourceType: 99 }, [SET, 'retention.ms', '1']);
  await alter('unknown config', topic, [SET, 'other', '1']);
  await alter('delete an unknown config', topic, [DELETE, 'other', null]);
  await alter('null value', topic, [SET, 'retention.ms', null]);
  await alter('a config twice', topic, [SET, 'retention.ms', '1'], [SET, 'retention.ms', '2']);
  await alter('unknown operation', topic, [9, 'retention.ms', '1']);
  await alter('append to a number', topic, [APPEND, 'retention.ms', '1']);
  await alter(
    'minimum lag above the maximum',
    topic,
    [SET, 'min.compaction.lag.ms', '2'],
    [SET, 'max.compaction.lag.ms', '1'],
  );
  await s.show('a resource twice', IncrementalAlterConfigs, v(0, 1), { resources: [topic, topic] });
  await alter('append', topic, [APPEND, 'cleanup.policy', 'compact']);
  await becomes('appended', topic, 'cleanup.policy', 'delete,compact');
  await alter('subtract', topic, [SUBTRACT, 'cleanup.policy', 'delete']);
  await becomes('subtracted', topic, 'cleanup.policy', 'compact');
  await alter('delete', topic, [DELETE, 'cleanup.policy', null]);
  await becomes('deleted', topic, 'cleanup.policy', 'delete');

  const replace = (label, resource, ...configs) =>
    s.show(label, AlterConfigs, v(0, 2), { resources: [{ ...resource, configs }] });
  await replace('missing topic', missing);
  await replace('invalid value', topic, { name: 'retention.ms', value: 'x' });
  await replace('null value', topic, { name: 'retention.ms', value: null });
  await replace('replace', topic, { name: 'retention.bytes', value: '5000000' });
  await becomes('replaced', topic, 'retention.ms', '604800000');

  const group = { resourceType: GROUP, resourceName: s.name('g') };
  await alter('group, out of range', group, [SET, 'consumer.session.timeout.ms', '1']);
  await alter('group, unknown config', group, [SET, 'other', '1']);
  await alter('group', group, [SET, 'consumer.session.timeout.ms', '50000']);
  await becomes('group', group, 'consumer.session.timeout.ms', '50000');
  const edit = (response) => {
    response.configResources = response.configResources.filter(
      ({ resourceName }) => resourceName.startsWith(s.name('')) || /^\d$/.test(resourceName),
    );
  };
  await s.show('three types', ListConfigResources, v(0, 1), { resourceTypes: [TOPIC, BROKER, GROUP] }, { edit });
  await s.show('unknown type', ListConfigResources, 1, { resourceTypes: [99] });
}
