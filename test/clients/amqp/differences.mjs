/** All that Varve may do differently from RabbitMQ. ../README.md describes the entries. */

const DEAD_LETTERS = ['x-dead-letter-exchange', 'x-dead-letter-routing-key'];

const isDeclaration = ({ op }) => op === 'queue.declare';
const isQuorum = (step) => isDeclaration(step) && step.arguments['x-queue-type'] === 'quorum';
const queuesWith = (steps, test) =>
  new Set(steps.filter((step) => isDeclaration(step) && test(step)).map(({ queue }) => queue));
const isLimited = ({ arguments: args }) => (args['x-max-length'] ?? args['x-max-length-bytes']) !== undefined;
const isRead = ({ op }) => op === 'basic.get' || op === 'basic.consume';
const without = (step, argument) => ({ ...step, arguments: { ...step.arguments, [argument]: undefined } });

/** The messages of a line, each with its consumer's tag, or with the channel that fetched it. */
function deliveriesOf(line) {
  return line.split('; ').flatMap((part) => {
    const [reader, events = ''] = part.split(': ');
    const messages = events.split(', ').filter((event) => /^m\d/.test(event));
    return messages.map((text) => ({ reader, text, id: text.split(' ')[0] }));
  });
}

const haveSame = (a, b, keyOf) => a.map(keyOf).sort().join() === b.map(keyOf).sort().join();

export default [
  {
    difference: 'Everything is replicated',
    notice:
      'Transient messages, queues and exchanges survive a restart. Exclusive queues end with their connection. Arguments about storage and placement, such as `x-queue-mode`, are checked and have no effect',
    avoid: (steps, hasKill) =>
      steps.map((step) => {
        if (!hasKill) return step;
        if (step.op === 'publish') return { ...step, deliveryMode: 2 };
        return step.op.endsWith('.declare') ? { ...step, durable: true, autoDelete: undefined } : step;
      }),
  },
  {
    difference: "A node's failure does not count towards `x-delivery-limit`",
    notice:
      'A message can have more deliveries than its limit. Only messages that were delivered are flagged `redelivered` afterwards',
    avoid: (steps, hasKill) =>
      steps.map((step) => (hasKill && isDeclaration(step) ? without(step, 'x-delivery-limit') : step)),
    mask: (line, { isAfterKill }) => (isAfterKill ? line.replace(/ redelivered| count=\d+/g, '') : line),
  },
  {
    difference: "A full queue drops nothing for the messages that a node's failure returns",
    notice: 'It exceeds its length limit until they are consumed',
    avoid(steps) {
      const [limited, kill] = [queuesWith(steps, isLimited), steps.findIndex(({ op }) => op === 'kill')];
      return steps.filter((step, at) => !(at < kill && isRead(step) && limited.has(step.queue)));
    },
  },
  {
    difference: 'A consumer without room keeps its turn',
    notice:
      'It is served first when it has room again, where RabbitMQ serves it last. If one acknowledgement makes room for several, their priorities decide',
    /** The same messages have gone to other consumers of the same queue and priority. */
    explains(line, expected, { step, earlier }) {
      const steps = [...earlier, step];
      const single = queuesWith(steps, (each) => each.arguments['x-single-active-consumer']);
      const rankOf = (tag) => {
        const consumer = steps.find(({ op, consumerTag }) => op === 'basic.consume' && consumerTag === tag);
        if (consumer === undefined || single.has(consumer.queue)) return tag;
        return [consumer.queue, step.rank === 'all' ? 'any' : consumer.arguments?.['x-priority']];
      };
      const [seen, wanted] = [line, expected].map(deliveriesOf);
      const isSame = haveSame(seen, wanted, ({ reader, text }) => `${rankOf(reader)} ${text}`);
      return isSame && !haveSame(seen, wanted, ({ reader, text }) => `${reader} ${text}`);
    },
  },
  {
    difference: 'Delayed messages need no plugin',
    notice: 'They are replicated. `mandatory` does not return them, and a full queue does not reject them',
  },
  {
    difference: 'An expired message never waits behind the head of its queue',
    notice: 'It is dead-lettered on time, and no longer counts towards the length of the queue',
    avoid: (steps) => steps.map((step) => (step.expiration === '0' ? { ...step, expiration: undefined } : step)),
  },
  {
    difference: 'Dead letters and new messages may interleave in another way',
    notice: 'If full queues dead-letter into each other, other messages can remain. RabbitMQ promises no order either',
    avoid(steps) {
      const [_first, ...others] = queuesWith(
        steps,
        (step) => isLimited(step) && step.arguments[DEAD_LETTERS[0]] !== undefined,
      );
      return steps.map((step) =>
        isDeclaration(step) && others.includes(step.queue) ? DEAD_LETTERS.reduce(without, step) : step,
      );
    },
  },
  {
    difference: '`at-least-once` dead-lettering works with any `x-overflow`',
    notice: 'A dead letter waits for its target, where RabbitMQ drops it unless the overflow is `reject-publish`',
  },
  {
    difference: 'A transaction is atomic',
    notice: 'If a queue is full, nothing is published and the channel closes with 406',
    avoid: (steps) =>
      steps.some(({ op }) => op === 'tx.select')
        ? steps.map((step) => (isDeclaration(step) ? without(step, 'x-overflow') : step))
        : steps,
  },
  {
    difference: 'Quorum queues have strict priorities from 0 to 31',
    notice: 'A message waits as long as any has a higher priority. RabbitMQ serves two levels 2:1',
    avoid: (steps) => (steps.some(isQuorum) ? steps.map((step) => ({ ...step, priority: undefined })) : steps),
  },
  {
    difference: 'A full quorum queue drops its oldest message, whatever its priority',
    notice:
      'RabbitMQ drops the one that it would deliver next, which may be a newer one with a priority above 4. A classic queue drops from its highest priority on both',
  },
  {
    difference: 'Quorum queues never exceed their length limit',
    notice: 'With `reject-publish`, the first message above the limit gets a nack. RabbitMQ takes a few more',
    avoid: (steps) => steps.map((step) => (isQuorum(step) ? without(step, 'x-overflow') : step)),
  },
  {
    difference: 'Quorum queues allow more',
    notice:
      'A prefetch per channel, `reject-publish-dlx`, a conditional delete, and `basic.get` beside a single active consumer are not refused',
    avoid(steps) {
      const single = queuesWith(steps, (step) => isQuorum(step) && step.arguments['x-single-active-consumer']);
      const allowed = steps.filter(({ op, queue }) => !(op === 'basic.get' && single.has(queue)));
      return steps.some(isQuorum) ? allowed.map((step) => ({ ...step, global: undefined })) : allowed;
    },
  },
  {
    difference: 'An exclusive consumer is exclusive on any queue',
    notice:
      'A second consumer gets 403. RabbitMQ ignores the flag on a quorum queue, and refuses it beside `x-single-active-consumer`',
    avoid(steps) {
      const special = queuesWith(steps, (step) => isQuorum(step) || step.arguments['x-single-active-consumer']);
      return steps.map((step) =>
        step.op === 'basic.consume' && special.has(step.queue) ? { ...step, exclusive: undefined } : step,
      );
    },
  },
  {
    difference: "A quorum queue's consumer count is that of its running consumers",
    notice: 'It includes standby consumers, and leaves out cancelled ones and `basic.get`, whatever they still hold',
    mask: (line) => line.replace(/\/\d+q/g, ''),
  },
  {
    difference: 'A message goes to a consumer with room before a limit applies',
    notice:
      'Fewer are dropped when requeued messages exceed `x-max-length`, or when a quorum queue has a TTL of 0 or gets a burst for a `no-ack` consumer',
    avoid(steps) {
      const limited = queuesWith(steps, isLimited);
      const hasLimitedQuorum = steps.some((step) => isQuorum(step) && isLimited(step));
      return steps.map((step) => {
        if (step.op === 'basic.qos' && hasLimitedQuorum) return { ...step, prefetchCount: 0 };
        if (isQuorum(step) && step.arguments['x-message-ttl'] === 0) return without(step, 'x-message-ttl');
        return step.op === 'basic.consume' && limited.has(step.queue) ? { ...step, noAck: true } : step;
      });
    },
  },
  {
    difference: 'The `x-delivery-count` that a dead letter brings along counts only rejections',
    notice: 'It is lower than in RabbitMQ if a channel closed while it held the message',
    mask(line, { earlier }) {
      const hasClosed = earlier.some(({ op }) => /close|drop|^tx/.test(op));
      return hasClosed ? line.replace(/ redelivered count=\d+(?=( expires)? \w+\*)/g, '') : line;
    },
  },
  {
    difference: 'Requeued messages return to their places in a quorum queue too',
    notice:
      'RabbitMQ delivers them in the order in which they were returned, and its consumers may take turns in another order',
    /** Leaves a quorum queue one reader at a time, which returns all its messages together. */
    avoid(steps) {
      const quorum = queuesWith(steps, isQuorum);
      const readers = new Map();
      return steps.flatMap((step) => {
        if (step.op === 'kill') readers.clear();
        if (step.op === 'settle' && step.how === 'requeue' && quorum.size > 0) return { ...step, rank: 'all' };
        if (!/^basic.(get|consume)/.test(step.op) || !quorum.has(step.queue) || step.consumerTag?.startsWith('end'))
          return step;
        const reader = step.consumerTag ?? `get ${step.channel}`;
        if (!readers.has(step.queue)) readers.set(step.queue, reader);
        return readers.get(step.queue) === reader ? step : [];
      });
    },
    /** Where the lines part, Varve has a message that was published earlier, and both had been delivered before. */
    explains(line, expected, { earlier, earlierLines }) {
      const [seen, wanted] = [line, expected].map(deliveriesOf);
      const at = seen.findIndex(({ id }, i) => id !== wanted[i]?.id);
      if (!earlier.some(isQuorum) || at < 0 || !haveSame(seen, wanted, ({ reader }) => reader)) return false;
      const [own, other] = [seen[at], wanted[at]];
      const wasReturned = ({ id }) => earlierLines.some((each) => deliveriesOf(each).some((one) => one.id === id));
      return wasReturned(own) && wasReturned(other) && Number(own.id.slice(1)) < Number(other.id.slice(1));
    },
  },
  {
    difference: 'A transaction settles its messages before it publishes',
    notice: 'A message that it requeues comes before those that it publishes, where RabbitMQ can deliver it last',
    avoid: (steps) =>
      steps.some(({ op }) => op === 'tx.select') ? steps.map((step) => ({ ...step, how: step.how && 'ack' })) : steps,
  },
  {
    difference: 'A queue with `x-expires` stays while a delivery is unacknowledged',
    notice: 'The message can still be requeued. RabbitMQ deletes a classic queue with it',
  },
  {
    difference:
      "py-amqp's `basic.qos` also changes the prefetch of each running consumer, as Celery expects of other brokers",
    notice:
      'A Celery worker does not stall behind scheduled tasks, and follows the size of its pool. The limit holds for each of its queues. When another consumer starts on the channel, none keeps a lower limit than it started with',
  },
  {
    difference: 'A channel at its global prefetch may hold back a message of another of its queues',
    notice: "Another client's consumer gets that message up to 100 ms later",
  },
  {
    difference: 'A global prefetch never holds up a `no-ack` consumer',
    notice: 'In RabbitMQ it can wait behind the other consumers of its channel',
    avoid(steps) {
      const hasNoAck = steps.some(({ noAck, consumerTag }) => noAck && consumerTag?.startsWith('c'));
      return hasNoAck ? steps.map((step) => ({ ...step, global: undefined })) : steps;
    },
  },
  {
    difference: 'A requeued message comes first also under a global prefetch',
    notice: 'RabbitMQ can fill the room with a later message',
    explains(line, expected, { step, earlier }) {
      const requeues = step.how === 'requeue' || step.op === 'basic.recover';
      const [seen, wanted] = [line, expected].map(deliveriesOf);
      const at = seen.findIndex(({ text }, i) => text !== wanted[i]?.text);
      if (!requeues || !earlier.some(({ global }) => global) || wanted[at] === undefined) return false;
      if (seen[at].id === wanted[at].id) return false;
      return seen[at].text.includes('redelivered') && !wanted[at].text.includes('redelivered');
    },
  },
  {
    difference: "A classic queue's single active consumer is followed by the oldest one",
    notice: 'RabbitMQ takes the one with the highest `x-priority`',
    avoid(steps) {
      const single = queuesWith(steps, (step) => !isQuorum(step) && step.arguments['x-single-active-consumer']);
      return steps.map((step) =>
        step.arguments?.['x-priority'] && single.has(step.queue) ? without(step, 'x-priority') : step,
      );
    },
  },
  {
    difference: 'A transaction commits although one of its quorum queues has been deleted',
    notice: "That queue's messages go with it, as with a classic queue. RabbitMQ closes the connection with 506",
    avoid(steps) {
      const quorum = queuesWith(steps, isQuorum);
      const hasTransaction = steps.some(({ op }) => op === 'tx.select');
      return steps.filter(({ op, queue }) => !(hasTransaction && op === 'queue.delete' && quorum.has(queue)));
    },
  },
  {
    difference: 'A direct reply-to consumer has an exclusive queue',
    notice:
      'It stores replies that come from transactions or other protocols, exceed 1 MiB, or find the socket full. `mandatory` returns a reply whose requester has gone',
  },
  {
    difference: 'Confirms and properties keep their order',
    notice:
      "Confirms arrive in the order of publishing, and properties byte for byte, with headers in the publisher's order",
  },
  { difference: 'Frames of 4,096 bytes and the field type `U` are accepted', notice: 'Older clients can connect' },
  {
    difference: 'A bad handshake or a malformed frame always gets a reply code',
    notice: 'RabbitMQ may drop the connection or answer 541. Reply texts explain an invalid argument in other words',
  },
  {
    difference: "The server's `product` is `Varve`",
    notice: 'Its `version` is `4.2.0`, since clients enable features by that number',
  },
];
