/** What each release does with the machines that have no versions. There, the fields that a command has select the rule. */
const PACKET = Buffer.from('packet');

function mqtt(log) {
  const { level } = log;
  const hasFences = level >= 11;
  const client = `client-${level}`;
  const connect = (user, knownStamp) => {
    const claim = level >= 6 ? [{ user, mayTake: false, mayOwn: true }] : [];
    return log.submit(['connect', client, false, 60_000, undefined, ...claim, ...(hasFences ? [knownStamp] : [])]);
  };
  const retain = (...writer) => log.submit(['retain', `topic-${level}`, PACKET, 60_000, 2 ** 20, ...writer]);
  const first = connect('alice', 0);
  const second = connect('alice', first.connection);
  log.pin('a takeover');
  retain();
  if (hasFences) {
    connect('alice', first.connection);
    log.submit(['fence', client, second.connection]);
    retain(undefined, [client, first.connection]);
    log.submit(['bare', client, second.session, true, first.connection]);
  }
  if (level >= 10) log.submit(['bare', client, second.session, true]);
  log.submit(['disconnect', client, second.connection, 60_000, false, ...(hasFences ? [true] : [])]);
  log.pin('a session without a connection');
  if (level >= 6) connect('bob', second.connection);
}

function topology(log) {
  const { level } = log;
  const queue = { id: level * 256, name: `queue-${level}`, settings: {}, owner: undefined };
  log.submit(['notices', 0, [[level, queue]]]);
  const add = (key) => ['add', { key: `${key}-${level}`, value: 1, queue: queue.id }];
  log.submit(add('removed'));
  log.submit(['remove', `removed-${level}`, false]);
  log.submit(add('kept'));
  if (level >= 7) log.submit(['remove', `kept-${level}`, false, queue.id + 1]);
}

function kafkaGroups(log) {
  if (log.level < 5) return;
  const group = `share-${log.level}`;
  const cleanUp = { type: 'clean-up', retentionMs: 1000, deletedTopicIds: [] };
  log.submit({ type: 'share-create', group });
  log.submit(cleanUp);
  log.pin('a clean-up of all groups');
  if (log.level >= 6) log.submit({ ...cleanUp, groups: [group] });
}

function kafkaTransactions(log) {
  const { level } = log;
  const transactionalId = `producer-${level}`;
  const init = { type: 'init', transactionalId, timeoutMs: 60_000, current: null, unusedProducerId: level };
  const { producerId, producerEpoch } = log.submit(init);
  const producer = { transactionalId, producerId, producerEpoch };
  const participants = [{ topic: 'topic', topicId: '1'.repeat(32), partition: 0 }];
  log.submit({ type: 'add', ...producer, participants });
  log.submit({ type: 'end', ...producer, result: 'commit', bumpsEpoch: false, unusedProducerId: -1 });
  log.pin('a prepared transaction');
  log.submit({ type: 'marked', transactionalId, producerId, coordinatorEpoch: 1, participants });
  if (level >= 6) log.submit({ type: 'configure', idExpiryMs: level * 86_400_000 });
  if (level >= 7) log.submit({ type: 'retire', ids: [transactionalId] });
  if (level >= 9) log.submit({ type: 'seal', index: 0, count: level });
}

function rocketmqGroups(log) {
  const member = { group: `group-${log.level}`, client: 'client' };
  const isLevel5 = log.level >= 5;
  log.submit({ type: 'join', ...member, connection: 1 }, { session: 1 });
  log.submit({ type: 'join', ...member, connection: 2, ...(isLevel5 && { keepsOthers: true }) }, { session: 2 });
  log.submit({ type: 'lock', ...member, queues: [['topic', '1'.repeat(32), 0]], ...(isLevel5 && { ticks: true }) });
  log.wait(30_000);
  log.pin('a lock after a pause');
  for (const session of [1, 2]) log.endSession(session);
}

export const BROKER_SCRIPTS = {
  mqtt,
  topology,
  'kafka-groups': kafkaGroups,
  'kafka-transactions': kafkaTransactions,
  'rocketmq-groups': rocketmqGroups,
};
