/** Generated RocketMQ programs, which Programs.java performs, and the RocketMQ broker that they are compared with. */
import { join } from 'node:path';
import { install, JAVA } from '../../../dist/bench/peers/install.js';
import { ROCKETMQ_CLIENT, rocketmq, startRocketmq } from '../../../dist/bench/peers/rocketmq.js';
import { pickWeighted } from '../programs/execution.mjs';
import { connectJava, JVM_FLAGS } from '../programs/java.mjs';
import { restartable } from '../programs/varve.mjs';
import differences from './differences.mjs';

const REFERENCE_PROPERTIES = `enablePropertyFilter=true
brokerFastFailureEnable=false
flushDiskType=SYNC_FLUSH
flushConsumerOffsetInterval=500
transactionTimeOut=2000
transactionCheckInterval=2000
mappedFileSizeCommitLog=67108864
mappedFileSizeConsumeQueue=20000
`;

/** Ways to send a message that is stored later, or never. A `check` leaves the decision to the broker's check-back. */
const DEFERRALS = ['level', 'seconds', 'time', 'past time', 'commit', 'rollback', 'check commit', 'check rollback'];

/**
 * A program reads a topic by hand, or defers its messages, or has a group of push consumers, whose members come and go while messages are
 * sent. An orderly group must keep each queue's order through that, and through a kill.
 */
function generate(random, hasKill) {
  const pick = (...items) => random.pick(items);
  const style = hasKill
    ? pick('orderly', 'orderly', 'orderly', 'by hand', 'deferred')
    : pick('by hand', 'by hand', 'orderly', 'assigned', 'deferred');
  const queues = pick(1, 2, 4);
  const queue = () => random.below(queues);
  const offset = () => pick(0, 0, 0, 1, 3, 7, 500);
  const members = new Set();

  function condition(depth) {
    const [field, number, text] = [pick('v', 'v', 'TAGS', 'absent'), pick(1, 5, 7), pick("'5'", "'A'", "'eu'")];
    return pickWeighted(random, [
      [2, () => `n ${pick('=', '<>', '>', '<=')} ${number}`],
      [2, () => `${field} ${pick('=', '<>')} ${text}`],
      [1, () => `${field} IS ${pick('', 'NOT ')}NULL`],
      [1, () => `${field} IN (${text}, 'B')`],
      [1, () => `n BETWEEN 2 AND ${number + 1}`],
      [depth, () => `NOT (${condition(depth - 1)})`],
      [2 * depth, () => `(${condition(depth - 1)} ${pick('AND', 'OR')} ${condition(depth - 1)})`],
    ]);
  }
  /** Sends one message, or a batch. A consumer fails at its first attempt for a message with `failsOnce`. */
  const send = () => ({
    op: 'send',
    queue: queue(),
    count: pick(1, 1, 3, style === 'by hand' ? 1 : 10),
    bytes: pick(1, 10, 10, 5000),
    tag: pick('A', 'B', 'Aa', 'BB', undefined),
    v: pick('1', '5', 'eu', undefined),
    failsOnce: style === 'orderly' && random.chance(0.2),
  });
  const byHand = () =>
    pickWeighted(random, [
      [6, send],
      [
        3,
        () => ({
          op: 'pull',
          queue: queue(),
          offset: offset(),
          max: pick(1, 3, 32),
          tags: pick('*', 'A', 'A || B', 'Aa', 'Z'),
        }),
      ],
      [4, () => ({ op: 'select', queue: queue(), sql: condition(2) })],
      [1, () => ({ op: 'bounds', queue: queue() })],
      [1, () => ({ op: 'commit', queue: queue(), offset: offset() })],
      [2, () => ({ op: 'committed', queue: queue() })],
    ]);
  function joinOrLeave(member = random.below(2)) {
    if (members.delete(member)) return { op: 'leave', member };
    members.add(member);
    return { op: 'join', member };
  }
  const next = () => (style === 'by hand' ? byHand() : random.chance(0.25) ? joinOrLeave() : send());
  const some = (count, step) => Array.from({ length: count }, () => step());
  const ensureMember = () => (style !== 'by hand' && members.size === 0 ? [joinOrLeave()] : []);

  const start = { op: 'start', style, queues };
  if (style === 'deferred') {
    const defer = () => ({ op: 'defer', queue: queue(), how: random.pick(DEFERRALS) });
    return [start, ...some(10, defer), ...(hasKill ? [{ op: 'kill' }, ...some(4, defer)] : []), { op: 'stored' }];
  }
  const steps = [start, ...some(3, send), ...some(14, next)];
  if (hasKill) steps.push(...ensureMember(), ...some(3, send), { op: 'kill' }, ...some(10, next));
  return style === 'by hand' ? steps : [...steps, ...ensureMember(), { op: 'consumed' }];
}

export default {
  generate,
  differences,
  needs: JAVA,
  listener: 'rocketmq',
  connect: (broker, context) =>
    connectJava(join(import.meta.dirname, 'Programs.java'), ROCKETMQ_CLIENT, broker, context),

  async startReference(context) {
    const home = install(rocketmq.server, context.say);
    const { address, servers, launcher } = await startRocketmq(home, context, JVM_FLAGS, REFERENCE_PROPERTIES);
    const [broker] = servers;
    return { ...(await restartable(broker, address, (starts) => broker.logged('boot success', starts))), launcher };
  },
};
