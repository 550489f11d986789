/** All that Varve may do differently from ActiveMQ. ../README.md describes the entries. */

const withSettings = ([start, ...steps], settings) => [{ ...start, ...settings }, ...steps];
const numberOf = (text) => Number(/\d+/.exec(text)[0]);
/** Whether ActiveMQ delivers this message at a later step. The last line has its dead letters. */
const comesLater = (line, laterLines) => laterLines.slice(0, -1).some((each) => each.includes(`m${numberOf(line)} `));

/** Gives Varve's messages the delivery count of ActiveMQ's where Varve's is higher. A missing mark stays a difference. */
function withoutExtraDeliveries(line, { isReference, expected }) {
  if (isReference) return line;
  const DELIVERY = /\b(m\d+)( \S+(?: from=\S+)?) delivery=(\d+)/g;
  const counts = new Map(Array.from(expected.matchAll(DELIVERY), ([, id, , count]) => [id, Number(count)]));
  return line.replace(DELIVERY, (_, id, origin, count) =>
    counts.has(id) ? `${id}${origin} delivery=${Math.min(count, counts.get(id))}` : id + origin,
  );
}

const COUNT = / delivery=\d+/g;

/** The delivery count of each message of a line, by its name. */
function deliveryCounts(line) {
  return new Map(
    Array.from(line.matchAll(/\b(m\d+) \S+(?: delivery=(\d+))?/g), ([, id, count = 1]) => [id, Number(count)]),
  );
}

/** Whether a connection that had two consumers has closed after a receive. Its one last sequence number leaves messages in doubt. */
function hasClosedInDoubt(steps) {
  const open = new Set();
  let hasReceived = false;
  for (const { op, consumer } of steps) {
    if (op === 'open') open.add(consumer);
    if (op === 'close') open.delete(consumer);
    if (op === 'receive') hasReceived = true;
    if (op !== 'reconnect') continue;
    if (hasReceived && open.size > 0 && steps.some((step) => step.consumer === 1)) return true;
    open.clear();
    hasReceived = false;
  }
  return false;
}

const itemsOf = (list) => (list === '[]' ? [] : list.slice(1, -1).split(', '));
/** A message and its queue, such as `m2 queue://a`. */
const copyOf = (item) => item.split(' ', 2).join(' ');

/** Whether the application has received this copy as often as its policy allows, and ActiveMQ has counted fewer of those deliveries. */
function hasUsedItsRetries(copy, { earlier, earlierLines, earlierExpected }) {
  const receipts = [...earlier.keys()].filter(
    (at) => earlier[at].op === 'receive' && copyOf(earlierLines[at]) === copy,
  );
  if (receipts.length <= earlier[0].maxRedeliveries) return false;
  const countIn = (lines) => Number(/ delivery=(\d+)/.exec(lines[receipts.at(-1)])?.[1] ?? 1);
  return countIn(earlierLines) > countIn(earlierExpected) && countIn(earlierLines) <= receipts.length;
}

/** The messages that only ActiveMQ had left in a queue, and that have used their retries. */
function exhaustedAtDrain(line, expected, place) {
  const drained = itemsOf(line).map(copyOf);
  return itemsOf(expected).filter((item) => !drained.includes(copyOf(item)) && hasUsedItsRetries(copyOf(item), place));
}

/** Moves such messages from Varve's dead letters back into their queues. One that is no dead letter either shows as lost. */
function withExhaustedInQueues(line, place) {
  const { step, earlier, earlierLines, earlierExpected, isReference, expected } = place;
  if (isReference || !line.startsWith('[')) return line;
  if (step.op === 'drain') {
    const items = itemsOf(line);
    for (const item of exhaustedAtDrain(line, expected, place)) {
      const next = items.findIndex((each) => compareMessages(numberOf(item), numberOf(each), earlier) < 0);
      items.splice(next < 0 ? items.length : next, 0, item);
    }
    return `[${items.join(', ')}]`;
  }
  if (step.op !== 'dead letters') return line;
  const letters = itemsOf(line);
  const drains = [...earlier.keys()].filter((at) => earlier[at].op === 'drain');
  for (const item of drains.flatMap((at) => exhaustedAtDrain(earlierLines[at], earlierExpected[at], place))) {
    const [id, queue] = item.split(' ');
    const at = letters.findIndex((letter) => `${letter} `.startsWith(`${id} queue://ActiveMQ.DLQ from=${queue} `));
    if (at < 0) letters.push(`${id} is lost`);
    else letters.splice(at, 1);
  }
  return `[${letters.join(', ')}]`;
}

/** The order of a queue: by priority, and then as sent. */
function compareMessages(a, b, steps) {
  const priorityOf = (number) => steps.find((step) => step.number === number).priority;
  return priorityOf(b) - priorityOf(a) || a - b;
}

export default [
  {
    difference: 'Everything is replicated',
    notice:
      'Non-persistent messages, and those of temporary queues, survive a crash. As in ActiveMQ, non-persistent ones are sent without waiting and are not dead-lettered',
    avoid(steps, hasKill) {
      if (!hasKill) return steps;
      const durable = (name) => (name === 'temporary' ? 'queue://$.a' : name);
      return steps.map((step) => ({ ...step, isTransient: undefined, to: durable(step.to), from: durable(step.from) }));
    },
  },
  {
    difference: 'Delivery counts survive a crash, and the messages that a lost node had dispatched are marked',
    notice:
      "`JMSRedelivered` is set, where a restarted ActiveMQ has forgotten the delivery. The application always gets such a message, because it carries the property `redeliveryDelay`, which exempts it from the client's limit. If it then fails, it has one retry less",
    /** Leaves retries to spare. A program without retries instead finishes what it has seen before the kill. */
    avoid(steps, hasKill) {
      if (!hasKill) return steps;
      if (steps[0].maxRedeliveries > 0) return withSettings(steps, { maxRedeliveries: 6 });
      const kill = steps.findIndex(({ op }) => op === 'kill');
      return steps.flatMap((step, at) =>
        step.op === 'receive' && at < kill ? [step, { op: 'settle', consumer: step.consumer, settles: true }] : step,
      );
    },
    mask: (line, place) => (place.isAfterKill ? withoutExtraDeliveries(line, place) : line),
  },
  {
    difference: 'A message that the application has seen is always marked when its consumer closes',
    notice:
      '`JMSRedelivered` is also set after a rollback or an individual acknowledgement, where ActiveMQ can miss it. If a session or connection closes after one consumer saw a message, it is set on what the others had prefetched before, as after a crash',
    mask(line, place) {
      const { earlier } = place;
      const first = earlier.findIndex(({ op, mode }) => op === 'undo' || mode === 'individual');
      const hasClosed = first >= 0 && earlier.slice(first).some(({ op }) => op === 'close' || op === 'reconnect');
      return hasClosed || hasClosedInDoubt(earlier) ? withoutExtraDeliveries(line, place) : line;
    },
  },
  {
    difference: 'A delivery that ActiveMQ fails to mark also counts towards `maximumRedeliveries`',
    notice:
      'A message that the application has received as often as its policy allows goes to `ActiveMQ.DLQ`. ActiveMQ delivers it once more for each mark that it has missed',
    mask: withExhaustedInQueues,
  },
  {
    difference: 'A closing connection counts a delivery once',
    notice:
      "ActiveMQ can pass one consumer's messages to another consumer of that connection before it closes that too, and so count them again",
    /** Varve's counts are lower by at most one, and every message that the application has seen is marked. */
    explains(line, expected, { earlier, earlierLines }) {
      if (!hasClosedInDoubt(earlier) || line.includes(' topic://')) return false;
      if (line.replace(COUNT, '') !== expected.replace(COUNT, '')) return false;
      const expectedCounts = deliveryCounts(expected);
      return [...deliveryCounts(line)].every(([id, count]) => {
        const wasSeen = earlierLines.some((each) => each.startsWith(`${id} `));
        return count >= expectedCounts.get(id) - 1 && (count > 1 || !wasSeen);
      });
    },
  },
  {
    difference: 'Messages always keep their place in a queue',
    notice:
      'ActiveMQ can put a returned message behind later ones, or ahead of those that a selector has skipped. It orders persistent and non-persistent ones separately',
    avoid(steps) {
      const { isTransient } = steps.find(({ op }) => op === 'send');
      const keepsSelector = ({ from }) => steps[0].kind === 'selectors' || from.startsWith('topic');
      return steps.map((step) => {
        if (step.op === 'send') return { ...step, isTransient };
        return step.op === 'open' && !keepsSelector(step) ? { ...step, selector: undefined } : step;
      });
    },
    /** Sorts only ActiveMQ's list of a whole queue, so Varve must have that order by itself. */
    mask(line, { step, earlier, isReference }) {
      if (!isReference || !['browse', 'drain'].includes(step.op) || !/^\[.+\]$/.test(line)) return line;
      const inOrder = (a, b) => compareMessages(numberOf(a), numberOf(b), earlier);
      return `[${line.slice(1, -1).split(', ').sort(inOrder).join(', ')}]`;
    },
    /** Varve has delivered an earlier message, which ActiveMQ delivers later. */
    explains(line, expected, { step, earlier, laterLines }) {
      if (step.op !== 'receive' || !line.startsWith('m') || !expected.startsWith('m')) return false;
      return comesLater(line, laterLines) && compareMessages(numberOf(line), numberOf(expected), earlier) < 0;
    },
  },
  {
    difference: 'Only a message that was stored is dead-lettered when it expires',
    notice:
      'ActiveMQ also dead-letters one that arrives expired for a topic without subscribers, or in a transaction that never commits',
    avoid: (steps) =>
      steps.map((step) =>
        step.ttlMs === 1 && (step.isInBatch || step.to.includes('topic')) ? { ...step, ttlMs: 0 } : step,
      ),
  },
  {
    difference: 'A consumer with room always gets the next message',
    notice: 'ActiveMQ can hold it back from a small prefetch after an expiry, a rollback or a restart',
    explains(line, expected, { step, earlier, laterLines }) {
      if (step.op !== 'receive' || expected !== 'none' || !line.startsWith('m') || earlier[0].prefetch > 3)
        return false;
      return (
        earlier.some(({ op, ttlMs }) => ttlMs === 1 || op === 'undo' || op === 'kill') && comesLater(line, laterLines)
      );
    },
  },
  {
    difference: 'A message that was sent to a composite destination has no original destination',
    notice:
      '`getOriginalDestination()` is null, and a dead letter names its own queue, so sending it back reaches no other part',
    mask: (line, { earlier }) => (earlier[0]?.kind === 'composite' ? line.replace(/ from=\S*[^\s,\]]/g, '') : line),
  },
  {
    difference: 'Every copy of a message can become a dead letter',
    notice:
      'Of those that a composite destination or a virtual topic has put into several queues, ActiveMQ keeps only the first',
    explains(line, expected, { step, earlier }) {
      if (step.op !== 'dead letters' || !['composite', 'virtual'].includes(earlier[0].kind)) return false;
      const [seen, wanted] = [line, expected].map((text) => text.slice(1, -1).split(', '));
      const isCopy = (letter) => wanted.some((each) => each.split(' ')[0] === letter.split(' ')[0]);
      return wanted.every((letter) => seen.includes(letter)) && seen.every(isCopy);
    },
  },
  {
    difference:
      "After a failover, message groups and exclusiveness go to the connection's consumer that is restored first",
    notice:
      "That may be another consumer than before, whatever their priorities. It gets the group's unacknowledged messages first",
    avoid: (steps, hasKill) =>
      hasKill && ['groups', 'exclusive'].includes(steps[0].kind)
        ? steps.filter(({ consumer }) => consumer !== 1)
        : steps,
  },
  {
    difference: 'Priorities and scheduling are always on',
    notice:
      "Messages arrive as with `prioritizedMessages` and `schedulerSupport`. Priorities also order a topic subscriber's backlog",
    explains(line, expected, { step, earlier }) {
      const isFirstDelivery = (text) => /^m\d+ topic:/.test(text) && !text.includes(' delivery=');
      if (step.op !== 'receive' || ![line, expected].every(isFirstDelivery)) return false;
      return numberOf(line) > numberOf(expected) && compareMessages(numberOf(line), numberOf(expected), earlier) < 0;
    },
  },
  {
    difference: "A transaction's messages reach a consumer with room in the order of sending",
    notice: 'ActiveMQ sorts them by priority first',
    explains(line, expected, { step, earlier }) {
      const isFromBatch = (text) =>
        /^m\d/.test(text) &&
        !text.includes(' delivery=') &&
        earlier.find(({ number }) => number === numberOf(text)).isInBatch;
      if (step.op !== 'receive' || ![line, expected].every(isFromBatch)) return false;
      return numberOf(line) < numberOf(expected) && compareMessages(numberOf(line), numberOf(expected), earlier) > 0;
    },
  },
  {
    difference: 'A message group moves only when its consumer closes',
    notice:
      '`JMSXGroupSeq` of -1 has no effect, and `JMSXGroupFirstForConsumer` is never set. With a prefetch of 0, groups do not stay with one consumer',
  },
  { difference: 'A browser shows the whole queue', notice: 'It does not stop after 400 messages' },
  {
    difference: "A slow subscriber's messages wait on disk",
    notice: 'They are not dropped, and do not slow the producer',
  },
  {
    difference: 'A generated client id (`ID:…`) is not checked for duplicates',
    notice: 'A second connection that copies such an id is not refused',
  },
];
