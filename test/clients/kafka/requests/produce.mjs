/** Produce: invalid batches, limits, timestamps and idempotence. */
import { Attribute, batch, batchOfSize, T0 } from './batches.mjs';
import { DescribeProducers, InitProducerId, ListOffsets, Produce } from './protocol.mjs';
import { missingTopic, Topic } from './session.mjs';

const GZIP = { attributes: Attribute.GZIP };

/** Offsets are omitted by default: an accepted batch shifts later ones, so one difference would change many lines. */
function producer(s, version, topic, omit = ['baseOffset']) {
  return (label, records, fields, options) =>
    s.show(label, Produce, version, topic.produceRequest(records, fields), { to: topic.to, omit, ...options });
}

export async function produce(s, v) {
  const topic = await s.topic('t', { configs: { 'max.message.bytes': '1000' } });
  const show = producer(s, v(3, 13), topic, []);
  await show('first', batch(3));
  await show('acks=1', batch(), { acks: 1 });
  await show('gzip', batch(2, GZIP));
  await show('null key and value', batch([{ key: null, value: null }]));
  await show('at the size limit', batchOfSize(1000));
  await show('over the size limit', batchOfSize(1001));
  await show('over the size limit before compression', batch([{ value: 'x'.repeat(5000) }], GZIP));
  await show('with a leader epoch', batch(1, { leaderEpoch: 77 }));
  for (const acks of [2, -2]) await show(`acks=${acks}`, batch(), { acks });
  for (const index of [1, -1]) await show(`partition ${index}`, batch(), { index });
  await show('at a follower', batch(), {}, { to: topic.follower, isFinal: true });
  await producer(s, v(3, 13), missingTopic(s))('missing topic', batch(), {}, { to: 1 });
  await producer(s, 3, new Topic(s, 'a b'))('invalid topic', batch(), {}, { to: 1 });
  await s.coordinator(s.name('group'))();
  await producer(s, 3, new Topic(s, '__consumer_offsets'))('internal topic', batch());
  await topic.showLog('the log');
}

export async function batches(s, v) {
  const topic = await s.topic('t');
  const show = producer(s, v(3, 13), topic);
  // Null records are not tested, since Kafka never answers such a request.
  await show('no bytes', Buffer.alloc(0));
  await show('no records', batch(0));
  await show('two batches', Buffer.concat([batch(), batch()]));
  await show('cut off in the header', batch().subarray(0, 30));
  await show('cut off in a record', batch().subarray(0, -1));
  await show('bytes after the batch', Buffer.concat([batch(), Buffer.alloc(3)]));
  await show('wrong CRC', batch(1, { crc: 1 }));
  for (const magic of [1, 3]) await show(`magic ${magic}`, batch(1, { magic }));
  await show('length too small', batch(1, { length: 10 }));
  await show('base offset 5', batch(1, { baseOffset: 5 }));
  await show('control batch', batch(1, { attributes: Attribute.CONTROL }));
  await show('transactional without an id', batch(1, { attributes: Attribute.TRANSACTIONAL }));
  await show('unknown codec', batch(1, { attributes: 5 }));
  await show('zstd that is none', batch(1, { attributes: 4 }));
  await show('log append time', batch(1, { attributes: Attribute.APPEND_TIME }));
  for (const [codec, header] of [
    ['plain', {}],
    ['gzip', GZIP],
  ]) {
    await show(`${codec}, count too large`, batch(2, { ...header, count: 3, lastOffsetDelta: 2 }));
    await show(`${codec}, count too small`, batch(2, { ...header, count: 1, lastOffsetDelta: 0 }));
    await show(`${codec}, negative count`, batch(1, { ...header, count: -1 }));
    await show(`${codec}, last offset too large`, batch(2, { ...header, lastOffsetDelta: 5 }));
    await show(`${codec}, offsets repeat`, batch([{}, { offsetDelta: 0 }], header));
    await show(`${codec}, garbage for records`, batch(1, { ...header, body: Buffer.alloc(20, 0xff) }));
  }
  const compacted = await s.topic('compacted', { configs: { 'cleanup.policy': 'compact' } });
  const compact = producer(s, v(3, 13), compacted);
  await compact('compacted, no key', batch([{}, { key: null }]));
  await compact('compacted, no key, gzip', batch([{ key: null }, {}], GZIP));
  await compact('compacted, empty key and no value', batch([{ key: '', value: null }]));
}

export async function timestamps(s) {
  const [topic, bounded, stamped] = [
    await s.topic('t'),
    await s.topic('bounded', { configs: { 'message.timestamp.before.max.ms': '3600000' } }),
    await s.topic('stamped', { configs: { 'message.timestamp.type': 'LogAppendTime' } }),
  ];
  const show = producer(s, 13, topic);
  await show('wrong maximum', batch(3, { maxTimestamp: T0 }));
  await s.show('after a wrong maximum', ListOffsets, 7, topic.offsetsRequest(T0 + 15), { to: topic.to });
  await show('none', batch(1, { firstTimestamp: -1 }));
  await show('negative', batch(1, { firstTimestamp: -5 }));
  await show('in half an hour', batch(1, { firstTimestamp: Date.now() + 1_800_000 }));
  await show('in two hours', batch(1, { firstTimestamp: Date.now() + 7_200_000 }));
  await producer(s, 13, bounded)('too old', batch());
  await producer(
    s,
    13,
    bounded,
  )('second too old, gzip', batch([{}, { timestampDelta: -7_200_000 }], { ...GZIP, firstTimestamp: Date.now() }));
  await producer(s, 13, stamped)('log append time', batch(2));
  await producer(
    s,
    13,
    stamped,
  )('log append time, gzip, in two hours', batch(2, { ...GZIP, firstTimestamp: Date.now() + 7_200_000 }));
  await stamped.showLog('log append time');
  await s.show('log append time', ListOffsets, 7, stamped.offsetsRequest(T0 + 15), { to: stamped.to });
}

export async function idempotence(s, v) {
  const topic = await s.topic('t');
  const init = { transactionalId: null, transactionTimeoutMs: -1 };
  const newId = async () => (await s.send(InitProducerId, 4, init)).producerId;
  await s.show('idempotent', InitProducerId, v(0, 5), init);
  const send = producer(s, v(3, 13), topic, []);
  let producerId = await newId();
  await s.show('idempotent, again', InitProducerId, v(3, 5), { ...init, producerId, producerEpoch: 0 });
  const show = (label, producerEpoch, sequence, count = 1) =>
    send(label, batch(count, { producerId, producerEpoch, sequence }));
  await show('first', 0, 0, 2);
  await show('duplicate', 0, 0, 2);
  await show('overlap', 0, 1, 2);
  await show('gap', 0, 3);
  for (let sequence = 2; sequence < 7; sequence++) await show(`sequence ${sequence}`, 0, sequence);
  await show('fifth-last again', 0, 2);
  await show('sixth-last again', 0, 0, 2);
  await show('new epoch, sequence 7', 1, 7);
  await show('new epoch, sequence 0', 1, 0);
  await show('old epoch', 0, 7);
  await show('no sequence', 1, -1);
  const topics = [
    { name: topic.name, partitionIndexes: [0, 1] },
    { name: s.name('missing'), partitionIndexes: [0] },
  ];
  await s.show('one', DescribeProducers, 0, { topics }, { to: topic.to });
  await s.show(
    'at a follower',
    DescribeProducers,
    0,
    { topics: [{ name: topic.name, partitionIndexes: [0] }] },
    { to: topic.follower, isFinal: true },
  );
  producerId = await newId();
  await show('unknown producer, last sequence', 3, 2 ** 31 - 1);
  await show('sequence wraps', 3, 0);
  producerId = await newId();
  await show('sequence wraps in a batch', 0, 2 ** 31 - 2, 3);
  await show('after the wrap', 0, 1);
}
