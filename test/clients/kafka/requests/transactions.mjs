/**
 * Transactions. In the sections that run twice, "newest" is the last version before the second part of KIP-890. Later
 * versions use another protocol, in which a write adds its partition and every commit or abort bumps the epoch.
 */
import { Attribute, batch } from './batches.mjs';
import { Group } from './group.mjs';
import {
  AddOffsetsToTxn,
  AddPartitionsToTxn,
  DescribeProducers,
  DescribeTransactions,
  EndTxn,
  InitProducerId,
  ListOffsets,
  ListTransactions,
  Produce,
  TxnOffsetCommit,
  WriteTxnMarkers,
} from './protocol.mjs';
import { missingTopic, succeeded } from './session.mjs';

const READ_COMMITTED = { isolationLevel: 1 };
const stableAt = (offset) => ({ until: ({ responses }) => responses[0].partitions[0].lastStableOffset === offset });

/** The requests of one transactional id. `fields` override the producer's id and epoch. */
class Producer {
  constructor(s, v, word) {
    this.s = s;
    this.v = v;
    this.ids = { transactionalId: s.name(word), producerId: 12_345_678, producerEpoch: 0 };
    this.to = s.coordinator(this.ids.transactionalId, 1);
  }

  show(label, api, version, fields, options) {
    return this.s.show(label, api, version, { ...this.ids, ...fields }, { to: this.to, ...options });
  }

  async init(label, fields, { version = this.v(0, 5), ...options } = {}) {
    const body = { transactionTimeoutMs: 120_000, producerId: -1, producerEpoch: -1, ...fields };
    const response = await this.show(label, InitProducerId, version, body, options);
    if (succeeded(response))
      Object.assign(this.ids, { producerId: response.producerId, producerEpoch: response.producerEpoch });
  }

  add(label, topics, fields, options) {
    const { transactionalId, producerId, producerEpoch } = { ...this.ids, ...fields };
    const body = {
      v3AndBelowTransactionalId: transactionalId,
      v3AndBelowProducerId: producerId,
      v3AndBelowProducerEpoch: producerEpoch,
      v3AndBelowTopics: topics.map(({ name, partitions = [0] }) => ({ name, partitions })),
    };
    return this.show(label, AddPartitionsToTxn, this.v(0, 3), body, options);
  }

  write(label, topic, sequence, fields) {
    const { transactionalId, ...ids } = { ...this.ids, ...fields };
    const records = batch(1, { attributes: Attribute.TRANSACTIONAL, sequence, ...ids });
    return this.s.show(label, Produce, this.v(3, 11, 13), topic.produceRequest(records, { transactionalId }), {
      to: topic.to,
    });
  }

  addOffsets(label, { groupId }, fields) {
    return this.show(label, AddOffsetsToTxn, this.v(0, 4), { groupId, ...fields });
  }

  commitOffset(label, group, topic, partition, { version = this.v(0, 4, 6), ...fields } = {}) {
    const topics = [{ name: topic.name, topicId: topic.id, partitions: [partition] }];
    return group.show(label, TxnOffsetCommit, version, { ...this.ids, topics, ...fields });
  }

  end(label, committed, fields, options) {
    return this.show(label, EndTxn, this.v(0, 4, 5), { committed, ...fields }, options);
  }

  /** Waits until the markers are written. */
  describe(label, options) {
    const until = ({ transactionStates }) => !transactionStates[0].transactionState.startsWith('Prepare');
    return this.show(
      label,
      DescribeTransactions,
      0,
      { transactionalIds: [this.ids.transactionalId] },
      { until, ...options },
    );
  }

  list(label, filters) {
    const edit = (response) => {
      response.transactionStates = response.transactionStates.filter(
        ({ transactionalId }) => transactionalId === this.ids.transactionalId,
      );
    };
    return this.show(label, ListTransactions, this.v(0, 2), filters, { edit });
  }
}

export async function transactionErrors(s, v) {
  const topic = await s.topic('t');
  const producer = new Producer(s, v, 'id');
  const group = new Group(s, v, s.name('g'));
  const elsewhere = { to: async () => ((await producer.to()) % 3) + 1, isFinal: true };
  const tryAll = async (label, fields) => {
    await producer.add(label, [topic], fields);
    await producer.addOffsets(label, group, fields);
    await producer.write(label, topic, 0, fields);
    await producer.commitOffset(label, group, topic, {}, fields);
    await producer.end(label, true, fields);
  };
  await tryAll('unknown id');
  await producer.describe('unknown id');
  await producer.init('empty id', { transactionalId: '' });
  for (const ms of [0, -1, 900_001, 900_000]) await producer.init(`timeout ${ms}`, { transactionTimeoutMs: ms });
  await producer.init('not the coordinator', {}, elsewhere);
  await producer.add('not the coordinator', [topic], {}, elsewhere);
  await producer.end('not the coordinator', true, {}, elsewhere);
  await producer.describe('not the coordinator', elsewhere);
  await producer.init('again');
  await producer.describe('empty');
  await producer.add('empty id', [topic], { transactionalId: '' });
  await producer.end('empty id', true, { transactionalId: '' });
  await tryAll('wrong producer id', { producerId: 12_345_678 });
  await tryAll('old epoch', { producerEpoch: 0 });
  await tryAll('future epoch', { producerEpoch: 9 });
  await producer.end('commit without a transaction', true);
  await producer.end('abort without a transaction', false);
  await producer.write('partition not added', topic, 0);
  await producer.commitOffset('group not added', group, topic, {});
  await producer.add('missing topic', [topic, missingTopic(s)]);
  await producer.add('missing partition', [{ name: topic.name, partitions: [0, 1] }]);
  await producer.describe('still empty');
  const { producerId } = producer.ids;
  const version = v(3, 5);
  await producer.init('id without an epoch', { producerId }, { version });
  await producer.init('raise the epoch', { producerId, producerEpoch: 1 }, { version });
  await producer.init('raise the epoch, repeated', { producerId, producerEpoch: 1 }, { version });
  await producer.init('raise an old epoch', { producerId, producerEpoch: 0 }, { version });
  await producer.init('raise the epoch of another id', { producerId: 12_345_678, producerEpoch: 2 }, { version });
  await topic.showLog('nothing was written');
}

export async function transactions(s, v) {
  const topic = await s.topic('t');
  const producer = new Producer(s, v, 'id');
  await producer.init('first');
  await producer.add('first', [topic]);
  await producer.add('again', [topic]);
  await producer.write('first', topic, 0);
  await producer.write('duplicate', topic, 0);
  await producer.write('gap', topic, 5);
  await producer.write('without the transactional id', topic, 1, { transactionalId: null });
  await producer.write('outside the open transaction', topic, 1, { attributes: 0 });
  await topic.fill(batch());
  await producer.describe('open');
  await producer.list('open');
  await producer.list('state filter', { stateFilters: ['Ongoing', 'nonsense'] });
  await producer.list('other state', { stateFilters: ['Empty'] });
  await producer.list('other producer', { producerIdFilters: [12_345_678] });
  await producer.list('older than a day', { durationFilter: 86_400_000 });
  await producer.list('pattern', { transactionalIdPattern: '.*id' });
  await producer.list('pattern for a part', { transactionalIdPattern: 'id' });
  await producer.list('invalid pattern', { transactionalIdPattern: '(' });
  await s.show(
    'open',
    DescribeProducers,
    0,
    { topics: [{ name: topic.name, partitionIndexes: [0] }] },
    { to: topic.to },
  );
  await topic.showLog('open, read committed', READ_COMMITTED);
  await topic.showLog('open, read uncommitted');
  for (const timestamp of [-1, 0]) {
    await s.show(`open, ${timestamp}`, ListOffsets, v(2, 11), topic.offsetsRequest(timestamp, {}, READ_COMMITTED), {
      to: topic.to,
    });
  }
  await producer.end('commit', true);
  await producer.describe('committed');
  await producer.end('commit again', true);
  await producer.end('abort after the commit', false);
  await producer.write('after the commit', topic, 1);

  await producer.add('second', [topic]);
  await producer.write('second', topic, 1);
  await producer.end('abort', false);
  await producer.describe('aborted');
  await producer.end('commit after the abort', true);
  await topic.showLog('aborted, read committed', READ_COMMITTED, stableAt(5));
  await topic.showLog('aborted, read uncommitted');

  await producer.add('third', [topic]);
  await producer.write('third', topic, 2);
  const fenced = { ...producer.ids };
  await producer.init('fences');
  await producer.write('fenced', topic, 3, fenced);
  await producer.add('fenced', [topic], fenced);
  await producer.end('fenced', true, fenced);
  await topic.showLog('fenced', READ_COMMITTED, stableAt(7));
  await producer.add('new epoch', [topic]);
  await producer.write('new epoch, old sequence', topic, 3);
  await producer.write('new epoch', topic, 0);
  await producer.end('new epoch', true);
}

export async function transactionOffsets(s, v) {
  const topic = await s.topic('t');
  const producer = new Producer(s, v, 'id');
  const group = new Group(s, v, s.name('g'));
  const stable = { version: v(7, 10), requireStable: true };
  await producer.init('first');
  for (const [result, committedOffset] of [
    ['commit', 5],
    ['abort', 6],
  ]) {
    await producer.addOffsets(result, group);
    await producer.commitOffset(result, group, topic, { committedOffset, committedMetadata: result });
    await group.fetch(`before the ${result}`, topic);
    await group.fetch(`before the ${result}, stable`, topic, stable);
    await group.fetch(`before the ${result}, all, stable`, null, stable);
    await producer.end(result, result === 'commit');
    await group.fetch(`after the ${result}`, topic, stable, { until: succeeded });
  }
  await producer.addOffsets('third', group);
  await producer.commitOffset('missing topic', group, missingTopic(s), {});
  await producer.commitOffset('partition 1', group, topic, { partitionIndex: 1 });
  await producer.commitOffset('4097 characters', group, topic, { committedMetadata: 'x'.repeat(4097) });
  await producer.commitOffset(
    'unknown member',
    group,
    topic,
    {},
    { version: v(3, 4), memberId: 'nobody', generationIdOrMemberEpoch: 1 },
  );
  await producer.commitOffset('overtaken', group, topic, { committedOffset: 7 });
  await group.commit('overtakes', topic, { committedOffset: 8 });
  await producer.end('overtaken', true);
  await group.fetch('the later write wins', topic, stable, { until: succeeded });
}

export async function transactionTimeout(s) {
  const topic = await s.topic('t');
  const producer = new Producer(s, (_, newest) => newest, 'id');
  await producer.init('first', { transactionTimeoutMs: 1000 });
  await producer.add('first', [topic]);
  await producer.describe('aborted', {
    until: ({ transactionStates }) => transactionStates[0].transactionState === 'CompleteAbort',
  });
  await topic.showLog('aborted', READ_COMMITTED);
  await producer.write('too late', topic, 0);
  await producer.end('too late', true);
  await producer.init('resumes', producer.ids);
}

export async function epochPerTransaction(s) {
  const [topic, other] = [await s.topic('t'), await s.topic('other')];
  const latest = (...versions) => versions.at(-1);
  const producer = new Producer(s, latest, 'id');
  const group = new Group(s, latest, s.name('g'));
  const end = async (label, committed) => {
    const previous = { ...producer.ids };
    producer.ids.producerEpoch = (await producer.end(label, committed)).producerEpoch;
    await producer.describe(label);
    return previous;
  };
  await producer.init('first');
  await producer.end('commit without a transaction', true);
  await end('abort without a transaction', false);
  await producer.write('first sequence 5', other, 5);
  await producer.write('adds the partition', topic, 0);
  await producer.commitOffset('adds the group', group, topic, { committedOffset: 1 });
  await producer.commitOffset('missing topic', group, missingTopic(s), {});
  let previous = await end('commit', true);
  await producer.end('commit, repeated', true, previous);
  await producer.end('abort of the committed', false, previous);
  await producer.end('commit with the new epoch', true);
  await producer.write('late', topic, 1, previous);
  await producer.write('late, to a new partition', await s.topic('new'), 0, previous);
  await producer.commitOffset('late', group, topic, {}, previous);
  await producer.write('old sequence', topic, 1);
  await producer.write('second', topic, 0);
  previous = await end('abort', false);
  await producer.end('abort, repeated', false, previous);
  await producer.end('commit of the aborted', true, previous);
  await producer.write('third', topic, 0);
  previous = { ...producer.ids };
  await producer.init('fences');
  await producer.end('fenced', true, previous);
  await producer.end('wrong producer id', true, { producerId: 12_345_678 });
  await topic.showLog('the log', READ_COMMITTED, stableAt(6));
  await group.fetch('committed', topic, { requireStable: true });
}

/** An operator aborts a transaction in one partition, as kafka-transactions.sh does. */
export async function markers(s, v) {
  const topic = await s.topic('t');
  const producer = new Producer(s, v, 'id');
  await producer.init('first');
  await producer.init('second');
  await producer.add('first', [topic]);
  await producer.write('first', topic, 0);
  const abort = (label, fields, { name = topic.name, ...options } = {}) => {
    const markers = [{ ...producer.ids, topics: [{ name, partitionIndexes: [0] }], ...fields }];
    return s.show(label, WriteTxnMarkers, v(1, 2), { markers }, { to: topic.to, ...options });
  };
  await abort('missing topic', {}, { name: s.name('missing') });
  await abort('at a follower', {}, { to: topic.follower, isFinal: true });
  await abort('old epoch', { producerEpoch: 0 });
  await abort('open transaction');
  await topic.showLog('aborted', READ_COMMITTED, stableAt(2));
}
