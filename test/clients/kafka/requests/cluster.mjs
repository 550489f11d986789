/** Framing, version negotiation, metadata and SASL on an open listener. */
import { batch } from './batches.mjs';
import * as protocol from './protocol.mjs';
import { CLOSED, missingTopic, succeeded } from './session.mjs';

const { ApiVersions, DescribeCluster, DescribeTopicPartitions, Fetch, Metadata, Produce } = protocol;
const software = { clientSoftwareName: 'requests', clientSoftwareVersion: '1.0' };

export async function versions(s) {
  const { apiKeys, finalizedFeatures } = await s.send(ApiVersions, 4, software);
  const tables = Object.values(protocol).filter(({ key }) => key !== undefined);
  for (const { key, name } of tables) {
    const range = apiKeys.find(({ apiKey }) => apiKey === key);
    s.print(name, range === undefined ? 'not served' : `${range.minVersion}-${range.maxVersion}`);
  }
  const others = apiKeys.map(({ apiKey }) => apiKey).filter((apiKey) => !tables.some(({ key }) => key === apiKey));
  s.print('other keys', others.join(' ') || 'none');
  for (const feature of ['group.version', 'share.version', 'transaction.version']) {
    s.print(feature, finalizedFeatures.find(({ name }) => name === feature)?.maxVersionLevel ?? 'none');
  }

  const omit = ['apiKeys', 'supportedFeatures', 'finalizedFeatures', 'finalizedFeaturesEpoch'];
  await s.show('v0', ApiVersions, 0, {}, { omit });
  await s.show('v5', ApiVersions, 5, software, { omit });
  await s.show('invalid software name', ApiVersions, 3, { ...software, clientSoftwareName: 'a b' }, { omit });
  await s.show('empty software version', ApiVersions, 3, { ...software, clientSoftwareVersion: '' }, { omit });
  await s.show('node id without cluster id', ApiVersions, 5, { ...software, nodeId: 1 }, { omit });
  await s.show('wrong cluster id', ApiVersions, 5, { ...software, nodeId: 1, clusterId: 'other' }, { omit });
  const connection = await s.connect();
  const future = await connection.exchange(connection.frame(ApiVersions, 99, software));
  const edit = (response) => (response.apiKeys = response.apiKeys.filter(({ apiKey }) => apiKey === ApiVersions.key));
  s.report('v99', ApiVersions, protocol.decodeResponse(ApiVersions, 0, future), { edit });
  s.report('then without a client id', ApiVersions, await connection.send(ApiVersions, 0, {}, null), { omit });
}

export async function framing(s) {
  const topic = await s.topic('t');
  const tryFrame = async (label, build) => {
    const connection = await s.connect();
    s.print(label, (await connection.exchange(build(connection))) === CLOSED ? CLOSED : 'answered');
  };
  const resized = (frame, bytes) => {
    const result = Buffer.concat([frame], frame.length + bytes);
    result.writeInt32BE(result.length - 4);
    return result;
  };
  const metadata = (connection) => connection.frame(Metadata, 1, topic.metadataRequest);
  await tryFrame('negative length', () => Buffer.from('ffffffff', 'hex'));
  await tryFrame('length 0', () => Buffer.from('00000000', 'hex'));
  await tryFrame('length 100 MiB + 1', () => Buffer.from('06400001', 'hex'));
  await tryFrame('HTTP', () => Buffer.from('GET / HTTP/1.1\r\n\r\n'));
  await tryFrame('unknown key', (connection) => connection.frame({ ...Metadata, key: 999 }, 1, {}));
  await tryFrame('unknown version', (connection) => connection.frame(Metadata, 99, {}));
  await tryFrame('negative version', (connection) => connection.frame(Metadata, 1, {}).fill(0xff, 6, 8));
  await tryFrame('body cut off', (connection) => resized(metadata(connection), -3));
  await tryFrame('bytes after the body', (connection) => resized(metadata(connection), 3));
  await tryFrame('array longer than the frame', (connection) => metadata(connection).fill(0x7f, 22, 26));
  await tryFrame('Produce v2', (connection) => connection.frame(Produce, 2, topic.produceRequest(batch())));
  await tryFrame('Fetch v3', (connection) => connection.frame(Fetch, 3, topic.fetchRequest(0)));

  const connection = await s.connect(await topic.to());
  const slow = connection.send(Fetch, 12, topic.fetchRequest(0, {}, { maxWaitMs: 200, minBytes: 1 << 30 }));
  connection.post(Produce, 11, topic.produceRequest(batch(2), { acks: 0 }));
  const produced = connection.send(Produce, 11, topic.produceRequest(batch()));
  s.print('pipelined after a long poll and acks=0', succeeded(await slow) ? 'in order' : 'failed');
  s.report('pipelined', Produce, await produced);
  connection.post(Produce, 11, topic.produceRequest(batch(1, { crc: 1 }), { acks: 0 }));
  s.report('after a failed acks=0', ApiVersions, await connection.send(ApiVersions, 0, {}), { omit: ['apiKeys'] });
}

export async function metadata(s, v) {
  const topic = await s.topic('t', { partitions: 2 });
  const missing = missingTopic(s);
  const version = v(4, 13);
  const omit = ['brokers', 'clusterId', 'controllerId'];
  const show = (label, topics, fields, options) =>
    s.show(label, Metadata, version, { topics, allowAutoTopicCreation: false, ...fields }, { omit, ...options });
  const edit = (response) => (response.topics = response.topics.filter(({ name }) => name === topic.name));
  await show('no topics', [], {}, { omit: [] });
  await s.show('all topics', Metadata, v(0, 13), { topics: v([], null) }, { omit, edit });
  await show(
    'twice',
    [topic, topic].map(({ name }) => ({ name })),
  );
  await show('missing', [{ name: missing.name }]);
  for (const name of ['', '.', '..', 'a b', 'é', 'x'.repeat(250)]) {
    await show(`named "${name.slice(0, 5)}"`, [{ name }]);
    await show(`named "${name.slice(0, 5)}", auto-created`, [{ name }], { allowAutoTopicCreation: true });
  }
  await show(
    'auto-created',
    [{ name: s.name('auto') }],
    { allowAutoTopicCreation: true },
    { until: succeeded, omit: [...omit, 'isrNodes'] },
  );
  await s.coordinator(s.name('group'))();
  await show('internal', [{ name: '__consumer_offsets' }], {}, { omit: [...omit, 'partitions'], until: succeeded });
  if (version < 13) return;
  await show('by id', [{ topicId: topic.id, name: null }]);
  await show('by unknown id', [{ topicId: missing.id, name: null }]);
  await show('by id and by name', [{ topicId: topic.id, name: null }, { name: missing.name }]);
  await s.show('by id in v10', Metadata, 10, { topics: [{ topicId: topic.id, name: '' }] }, { omit });
  const operations = { includeTopicAuthorizedOperations: true, includeClusterAuthorizedOperations: true };
  await s.show(
    'operations',
    Metadata,
    10,
    { ...topic.metadataRequest, ...operations },
    { omit: [...omit, 'partitions'] },
  );
}

export async function describe(s) {
  const [a, b] = [await s.topic('a', { partitions: 2 }), await s.topic('b')];
  await s.show('v0', DescribeCluster, 0, {});
  await s.show('v2', DescribeCluster, 2, { includeClusterAuthorizedOperations: true, includeFencedBrokers: true });
  await s.show('controllers', DescribeCluster, 2, { endpointType: 2 });
  await s.show('unknown endpoint type', DescribeCluster, 2, { endpointType: 9 });
  const show = (label, names, fields, omit = ['replicaNodes', 'isrNodes', 'eligibleLeaderReplicas', 'lastKnownElr']) =>
    s.show(label, DescribeTopicPartitions, 0, { topics: names.map((name) => ({ name })), ...fields }, { omit });
  await show('one', [b.name], {}, []);
  await show('missing and invalid', [s.name('missing'), 'a b']);
  for (const limit of [0, 1, 2, 3]) await show(`limit ${limit}`, [b.name, a.name], { responsePartitionLimit: limit });
  await show('cursor', [a.name, b.name], { cursor: { topicName: a.name, partitionIndex: 1 } });
  await show('cursor past the end', [a.name], { cursor: { topicName: a.name, partitionIndex: 5 } });
  await show('negative cursor', [a.name], { cursor: { topicName: a.name, partitionIndex: -1 } });
  await show('cursor in another topic', [a.name], { cursor: { topicName: b.name } });
}

export async function security(s, v) {
  await s.show('without SASL', protocol.SaslHandshake, v(0, 1), { mechanism: 'PLAIN' });
  await s.show('without SASL', protocol.SaslAuthenticate, v(0, 2), { authBytes: Buffer.from('\0a\0b') });
}
