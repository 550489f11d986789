/** Generated Kafka programs, which Programs.java performs, and the Kafka node that they are compared with. */
import { join } from 'node:path';
import { install, JAVA } from '../../../dist/bench/peers/install.js';
import { kafka, serverProperties, startKafkaNode } from '../../../dist/bench/peers/kafka.js';
import { freePorts } from '../../../dist/harness/free-ports.js';
import { pickWeighted } from '../programs/execution.mjs';
import { connectJava, JVM_FLAGS } from '../programs/java.mjs';
import { restartable } from '../programs/varve.mjs';
import differences from './differences.mjs';
import { JAVA_CLIENT } from './suite.mjs';

/**
 * Kafka keeps a start offset through a kill only if a periodic task has stored it. The last two properties make that task run often, and
 * from the start: by default it first runs after 30 s, which a short run does not last.
 */
const REFERENCE_PROPERTIES = `offsets.topic.replication.factor=1
offsets.topic.num.partitions=3
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=3
group.initial.rebalance.delay.ms=0
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
share.coordinator.state.topic.num.partitions=3
group.share.min.heartbeat.interval.ms=500
group.share.heartbeat.interval.ms=500
log.flush.start.offset.checkpoint.interval.ms=500
log.initial.task.delay.ms=0
`;

/** Topic configs that refuse some records, or change their times. */
const CONFIGS = [
  'cleanup.policy:compact,delete',
  'max.message.bytes:300',
  'message.timestamp.before.max.ms:7200000',
  'message.timestamp.type:LogAppendTime',
];

/** A program has one partition, one consumer group, one share group and one transactional id. Times are minutes from a fixed moment. */
function generate(random, hasKill) {
  const pick = (...items) => random.pick(items);
  const offset = () => pick(0, 1, 2, 4, 7);
  const isolation = () => pick('read_committed', 'read_uncommitted');
  const hasTransactions = random.chance(0.6);
  const config = hasTransactions ? undefined : random.pick(CONFIGS);
  const hasShareGroup = random.chance(hasKill ? 0.6 : 0.25);
  let sent = 0;
  let isInTransaction = false;

  const send = () => ({
    op: 'send',
    key: pick('a', 'b', undefined),
    value: `m${++sent}`,
    padding: pick(0, 0, 0, 400),
    minutes: pick(0, 5, 5, 30, 90),
  });
  function sendInTransaction() {
    const begins = !isInTransaction;
    isInTransaction = true;
    return { ...send(), isTransactional: true, begins, offset: random.chance(0.3) ? offset() : undefined };
  }
  function endTransaction() {
    isInTransaction = false;
    return { op: 'end transaction', how: pick('commit', 'commit', 'abort', 'fence') };
  }
  const consume = () => ({
    op: 'consume',
    protocol: pick('consumer', 'classic'),
    reset: pick('earliest', 'earliest', 'latest', 'none'),
    isolation: isolation(),
  });
  const next = () =>
    pickWeighted(random, [
      [6, send],
      [4 * hasTransactions, sendInTransaction],
      [4 * isInTransaction, endTransaction],
      [
        4,
        () => ({
          op: 'list',
          what: pick('earliest', 'latest', 'max', 'time'),
          minutes: pick(0, 6, 30, 99),
          isolation: isolation(),
        }),
      ],
      [1, () => ({ op: 'delete records', offset: pick(offset(), 500) })],
      [1, () => ({ op: 'set offset', offset: offset() })],
      [2, () => ({ op: 'offset' })],
      [0.5, () => ({ op: 'delete group' })],
      [1.5 * !isInTransaction, consume],
    ]);
  const some = (count, step) => Array.from({ length: count }, () => step());

  const steps = [{ op: 'start', config }, ...some(3, send), ...some(18, next)];
  // A member of the share group holds records through the kill. Later steps would delete them, or outlast their locks.
  if (hasKill && hasShareGroup) steps.push({ op: 'acquire' }, { op: 'kill' });
  if (hasShareGroup) steps.push({ op: 'share', acceptsAll: hasKill });
  else if (hasKill) steps.push({ op: 'kill' });
  if (hasKill) steps.push(...some(10, next));
  return [
    ...steps,
    ...(isInTransaction ? [endTransaction()] : []),
    { op: 'set offset', offset: 0 },
    { ...consume(), reset: 'earliest' },
  ];
}

export default {
  generate,
  differences,
  needs: JAVA,
  listener: 'kafka',
  connect: (broker, context) => connectJava(join(import.meta.dirname, 'Programs.java'), JAVA_CLIENT, broker, context),

  async startReference(context) {
    const jars = kafka.find() ?? join(install(kafka.server, context.say), 'libs');
    const [address, controller] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`);
    const properties = serverProperties(0, [address], [controller]) + REFERENCE_PROPERTIES;
    return restartable(startKafkaNode(jars, context, JVM_FLAGS, 0, properties), address);
  },
};
