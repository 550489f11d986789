/**
 * Replicated Redis Streams: XADD, XRANGE and XREAD on any node. docs/guides/build-a-broker.md shows how to run it.
 * Unlike in Redis, ids count the entries: an id other than `*` must be the next one, which makes XADD a compare-and-set.
 */
import { runBroker, startListener } from 'varve/broker';
import { decode, encode, parse } from './resp.mjs';
import * as streams from './streams.mjs';

const MAX_STREAMS = 10;
const POLL_MS = 1000;

function check(condition, message = 'ERR syntax error') {
  if (!condition) throw new Error(message);
}

function integer(text) {
  check(/^\d{1,15}$/.test(text), 'ERR value is not an integer or out of range');
  return Number(text);
}

/** The offset of the first entry after an id, or with `orAt`, at or after it. */
function offsetAfter(id, orAt = false) {
  if (id === '-' || id === '+') return id === '-' ? 0 : Infinity;
  const [, exclusive, count, sequence = 0] = /^(\()?(\d{1,15})(?:-(\d+))?$/.exec(id) ?? [];
  check(count, 'ERR Invalid stream ID specified as stream command argument');
  return Number(count) - (orAt !== Boolean(exclusive) && Number(sequence) === 0 ? 1 : 0);
}

function accept(node, connection) {
  const closed = new AbortController();

  /** Library calls run with the node's privileges, so the broker must check the client's ACLs itself. */
  function topicFor(operation, key) {
    check(connection.isAuthenticated, 'NOAUTH Authentication required.');
    const topic = { type: 'topic', name: streams.topicOf(key) };
    if (connection.access.allows(operation, topic)) return topic.name;
    connection.access.denied(operation, topic);
    throw new Error(`NOPERM this user may not ${operation} on the topic ${topic.name}`);
  }

  /** Starts an XADD. Resolves once the append is queued, with a promise for the entry's id. */
  async function beginAdd([key, id, ...fields]) {
    check(fields.length > 0 && fields.length % 2 === 0, "ERR wrong number of arguments for 'xadd' command");
    check(/^(\*|[1-9]\d*(-0)?)$/.test(id), 'ERR expected * or the next id, such as 5-0; XADD takes no options here');
    const topic = topicFor('produce', key);
    await streams.create(node, topic);
    return { id: streams.add(node, topic, fields, id === '*' ? undefined : offsetAfter(id, true)) };
  }

  const commands = {
    PING: ([text]) => text ?? { status: 'PONG' },
    INFO: () => 'loading:0\r\n',
    QUIT: () => ({ status: 'OK' }),

    async AUTH(words) {
      const [password = '', user = 'default'] = words.map((word) => Buffer.from(word, 'latin1').toString()).reverse();
      await connection.login(user, password);
      return { status: 'OK' };
    },

    XRANGE([key, from, to, ...rest], budget) {
      check(to !== undefined && (rest.length === 0 || (rest.length === 2 && /^count$/i.test(rest[0]))));
      const count = rest.length === 0 ? Infinity : integer(rest[1]);
      return streams.range(node, topicFor('consume', key), offsetAfter(from, true), offsetAfter(to), count, budget);
    },

    async XREAD(words, budget) {
      const options = { COUNT: Infinity, BLOCK: 0 };
      while (/^(count|block)$/i.test(words[0]))
        options[words.shift().toUpperCase()] = integer(words.shift()) || Infinity;
      check(/^streams$/i.test(words.shift()) && words.length > 0 && words.length % 2 === 0);
      const ids = words.splice(words.length / 2);
      check(ids.length <= MAX_STREAMS, `ERR XREAD takes up to ${MAX_STREAMS} streams`);
      check(
        ids.every((id) => /^[$\d]/.test(id)),
        'ERR expected $ or an id for each stream',
      );
      const topics = words.map((key) => topicFor('consume', key));
      const offsets = await Promise.all(
        ids.map(async (id, i) => (id === '$' ? streams.offsetFor(node, topics[i], 'end') : offsetAfter(id))),
      );
      const read = async (key, i) => [
        key,
        await streams.range(node, topicFor('consume', key), offsets[i], Infinity, options.COUNT, budget),
      ];
      for (const deadline = performance.now() + options.BLOCK; ; ) {
        const found = (await Promise.all(words.map(read))).filter(([, entries]) => entries.length > 0);
        if (found.length > 0) return found;
        const waitMs = Math.min(POLL_MS, Math.ceil(deadline - performance.now()));
        if (waitMs <= 0) return null;
        const woken = new AbortController();
        const signal = AbortSignal.any([closed.signal, woken.signal]);
        await Promise.race(topics.map((topic, i) => streams.wait(node, topic, offsets[i], waitMs, signal)));
        woken.abort();
      }
    },
  };

  // Commands take effect in order. An XADD waits only until the one before it has begun, so a pipeline shares its fsyncs.
  let begun = Promise.resolve();
  let answered = begun;
  function run(name, words, budget) {
    if (name === 'XADD') {
      const adding = begun.then(() => beginAdd(words));
      begun = adding.catch(() => {});
      return adding.then(({ id }) => id);
    }
    const result = answered.then(() => {
      check(Object.hasOwn(commands, name), `ERR unknown command '${name}'`);
      return commands[name](words, budget);
    });
    begun = result.catch(() => {});
    return result;
  }

  return {
    frameBytes: (head) => parse(head).bytes,
    onFrame(frame, budget) {
      const [name = '', ...words] = decode(frame);
      answered = connection.reply(run(name.toUpperCase(), words, budget).then(encode, encode));
      return /^quit$/i.test(name) ? answered.then(() => connection.close()) : answered;
    },
    onClose: () => closed.abort(),
  };
}

await runBroker({
  name: 'redis',
  start: (node, options) =>
    startListener(node, options, {
      protocol: {
        name: 'redis',
        maxFrameBytes: 4 * 2 ** 20,
        idleMs: 0,
        accept: (connection) => accept(node, connection),
      },
    }),
});
