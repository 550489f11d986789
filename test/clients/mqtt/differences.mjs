/** All that Varve may do differently from RabbitMQ's MQTT plugin and from Mosquitto. ../README.md describes the entries. */

/** A topic to which a program publishes only once, so that its value is always the current one. */
export const LONE_TOPIC = 'lone';

/** Whether some topic matches both filters. */
function overlap(a, b) {
  const [[x, ...restOfA], [y, ...restOfB]] = [a, b];
  if (x === '#' || y === '#') return true;
  if (x === undefined || y === undefined) return x === y;
  return (x === y || x === '+' || y === '+') && overlap(restOfA, restOfB);
}

export default [
  {
    difference: 'The highest QoS is 1, as in RabbitMQ',
    notice:
      'With MQTT 3, QoS 2 gets PUBREC and PUBCOMP, and delivery is still at least once. There are no shared subscriptions and no enhanced authentication',
  },
  {
    difference: 'Overlapping subscriptions give one copy',
    notice: 'It has the highest QoS. Stored messages of both QoS share a queue and stay in order',
    avoid(steps) {
      const filters = [[], [], []];
      return steps.filter(({ op, client, topic }) => {
        if (op !== 'subscribe') return true;
        if (filters[client].some((other) => other !== topic && overlap(other.split('/'), topic.split('/'))))
          return false;
        return filters[client].push(topic);
      });
    },
  },
  {
    difference: 'Wills are replicated',
    notice: "A will is also published when its client's node crashes. A restarted Mosquitto has forgotten it",
    avoid: (steps, hasKill) => steps.map((step) => (hasKill ? { ...step, will: undefined } : step)),
  },
  {
    difference: 'A will is published whenever its connection is taken over',
    notice:
      'Mosquitto drops it if the new connection resumes the session, and otherwise may send it to that connection',
    avoid: (steps) =>
      steps.map((step, at) => {
        const end = steps.slice(at + 1).find(({ op, client }) => client === step.client && /connect|drop/.test(op));
        return end?.op === 'connect' ? { ...step, will: undefined } : step;
      }),
  },
  {
    difference: "A will reaches its own client's session like any other message",
    notice: 'Mosquitto marks it with `DUP`, or drops it at QoS 0',
    avoid: (steps) =>
      steps.map((step) => {
        const isOwn = ({ op, client, topic }) =>
          op === 'subscribe' && client === step.client && overlap(topic.split('/'), step.will.topic.split('/'));
        return step.will !== undefined && steps.some(isOwn) ? { ...step, will: undefined } : step;
      }),
  },
  {
    difference: 'A persistent session does not expire, as in Mosquitto',
    notice: 'RabbitMQ ends it after a day offline',
  },
  {
    difference: 'A persistent session also keeps messages of QoS 0',
    notice: 'They arrive when it resumes, as with `queue_qos0_messages` in Mosquitto',
  },
  {
    difference: 'A session without subscriptions is kept, also through a crash',
    notice:
      'Its client is told that the session is present, and sends its unacknowledged messages again. RabbitMQ forgets it at once, and Mosquitto at a restart',
    mask: (line, { isAfterKill, expected }) =>
      isAfterKill && expected.includes('no session') ? line.replace('session present', 'no session') : line,
  },
  {
    difference: 'An MQTT 5 session outlives a crash while its client is connected',
    notice: 'A restarted Mosquitto has lost it, with its messages',
    avoid: (steps, hasKill) =>
      steps.map((step) => {
        if (!hasKill) return step;
        const { nl, rap, rh, ...common } = step;
        return step.op === 'connect' ? { ...step, version: 4, isKept: !step.isClean } : common;
      }),
  },
  {
    difference: 'A message that comes again after an UNSUBSCRIBE has no retain flag',
    notice: 'Mosquitto remembers Retain As Published with the message',
    mask: (line, { earlier }) =>
      earlier.some(({ op }) => op === 'unsubscribe') ? line.replaceAll(' retained dup', ' dup') : line,
  },
  {
    difference: 'A repeated subscription replaces all its options',
    notice: 'A change of No Local or Retain As Published takes effect, where Mosquitto keeps the first',
    avoid: (steps) =>
      steps.map((step) => {
        const first = steps.find(
          ({ op, client, topic }) => op === 'subscribe' && client === step.client && topic === step.topic,
        );
        return step.op === 'subscribe' ? { ...step, nl: first.nl, rap: first.rap } : step;
      }),
  },
  {
    difference: 'A retained message that was not acknowledged comes again with its current value',
    notice:
      "It comes before the session's other messages. A crash can repeat those that the client has acknowledged in the second before, or while others of their filter were still unsent",
    /** Lets a client acknowledge what a subscription brings at once. */
    avoid: (steps) =>
      steps.flatMap((step) =>
        step.op === 'subscribe' && step.topic !== LONE_TOPIC
          ? [step, { op: 'acknowledge', client: step.client }]
          : step,
      ),
  },
  {
    difference: 'Dots and asterisks in topics are ordinary characters',
    notice: 'Unlike in RabbitMQ, the topic `a/v1.0` has the routing key `a.v1/0`',
  },
  {
    difference: 'A leading wildcard does not match topics that begin with `$`',
    notice: '`#` gets fewer messages than in RabbitMQ',
  },
  {
    difference: 'Filters with wildcards get retained messages too',
    notice: 'They arrive on every node, unlike in RabbitMQ',
  },
  {
    difference: 'Invalid topics and filters are refused',
    notice: 'So are control characters, `$share/` and topics above 255 bytes',
  },
  { difference: 'Pages of other sites cannot connect by default', notice: 'Their [WebSocket](#websocket) is refused' },
];
