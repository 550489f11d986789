/** All that Varve may do differently from RocketMQ. ../README.md describes the entries. */

export default [
  {
    difference: 'A group needs no creation before it commits an offset',
    notice: 'The commit is stored, where RocketMQ refuses it for a group that has never consumed',
  },
  {
    difference: 'Messages are kept until you set a retention',
    notice: 'The disks fill, where RocketMQ deletes messages after 72 hours',
  },
  {
    difference: 'Transaction checks are counted only while a producer of the group is connected',
    notice:
      'Until then a half message waits. After the last check it moves to `@rocketmq:half:GROUP/refused`, where RocketMQ uses a system topic. It stays there until you purge that queue, or have it checked again with `varve queue redrive`',
  },
  {
    difference: 'A delayed or transactional message is stored once',
    notice: 'RocketMQ can store it twice after a restart, or if two checks of a transaction overlap',
    mask: (line, { step, isReference }) =>
      isReference && step.op === 'stored' ? `[${[...new Set(line.slice(1, -1).split(', '))].join(', ')}]` : line,
  },
  {
    difference: 'Queue locks survive a crash',
    notice: 'Orderly consumers go on. After a restart of RocketMQ, two can work on one queue, or none for minutes',
    /** Whatever RocketMQ did, Varve's consumers have got every message, in order and one at a time. */
    explains(line, _, { step, earlier, isAfterKill }) {
      if (step.op !== 'consumed' || !isAfterKill || line.endsWith('overlapping')) return false;
      const queues = (line.match(/\[.*?\]/g) ?? []).map((list) => JSON.parse(list));
      const sent = earlier.reduce((sum, { count = 0 }) => sum + count, 0);
      const isOrdered = (numbers) => numbers.every((number, i) => i === 0 || numbers[i - 1] < number);
      return queues.flat().length === sent && queues.every(isOrdered);
    },
  },
  {
    difference: 'A timer can be up to 3,650 days away',
    notice: 'RocketMQ refuses more than 3 days, and rounds to the second',
  },
  {
    difference: 'A new group reads a queue from its start if no message has been deleted and none is over 72 hours old',
    notice:
      'It gets the offset 0 also in an empty queue, and so cannot skip the first message. Otherwise its `ConsumeFromWhere` applies',
    mask: (line, { step }) => (step.op === 'committed' && line === 'no offset' ? '0' : line),
  },
  {
    difference: 'Each push consumer is filtered by its own subscription',
    notice: 'The latest subscription of its group has no effect on it',
  },
  {
    difference: 'Queues cannot be removed, and all are readable and writable',
    notice: 'Such a change of a topic is refused',
  },
  {
    difference: 'Every message has the properties `CLUSTER`, `MSG_REGION` and `TRACE_ON`',
    notice: 'RocketMQ leaves them out of the messages of a batch, and so does not trace their consumption',
  },
  {
    difference: 'A committed message lacks `TRANSACTION_CHECK_TIMES`',
    notice: 'Only the producer sees that count, in its check',
  },
  {
    difference: 'A message that is sent again with another timer waits again',
    notice: 'RocketMQ ignores the timer of a message whose first timer has run out',
  },
  {
    difference: 'A producer sees each queue once for each node',
    notice:
      'Code that counts the queues of a route finds three times as many. `--rocketmq-single-broker-routes` avoids that, but then a send fails with its node',
  },
  {
    difference: 'A pull returns as many messages as it asks for, up to 256 KiB',
    notice: 'RocketMQ returns at most 32',
  },
  {
    difference: 'Replies are not stored',
    notice: 'They cannot be viewed, and neither can the offset id of a delayed or half message',
  },
  {
    difference: '`mqadmin` does less',
    notice: 'An offset reset is refused while pull consumers run, and there are no in-flight counts',
  },
];
