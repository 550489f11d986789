/** A stream is a topic with one partition. An entry is a record, and the id of the one at offset 0 is `1-0`. */
import { decodePage, isTransient, retry, sleep } from 'varve';
import { appenderOf } from 'varve/broker';
import { decode, encode } from './resp.mjs';

const TOPIC = { flush: 'sync' };
const PAGE_BYTES = 64 * 1024;

/** Keys may hold any byte, and must not reach other topics: `orders:eu` is `redis.orders_3aeu`. */
export const topicOf = (key) =>
  `redis.${key.replaceAll(/[^a-zA-Z0-9.-]/g, (byte) => `_${Buffer.from(byte, 'latin1').toString('hex')}`)}`;

export const create = (node, topic) => node.cluster.ensureTopic(topic, TOPIC);

/** Resolves with the entry's id once it is fsynced on a majority. With an offset, it stores the entry there or not at all. */
export async function add(node, topic, fields, expectedOffset) {
  const value = Buffer.from(encode(fields), 'latin1');
  const appender = appenderOf(node, topic, 0);
  const { baseOffset } = await appender.append([{ value }], { expectedOffset });
  return `${baseOffset + 1}-0`;
}

/** Runs a read, and retries it after transient errors such as an election. */
function ask(node, topic, question) {
  const partition = node.partition(topic, 0, { forward: true });
  return retry(node.environment, { when: isTransient, timeoutMs: 30_000 }, () => question(partition));
}

/** The 'start' or the 'end' of a stream. Every acknowledged entry lies before the end. */
export async function offsetFor(node, topic, at) {
  // Another node may have just created the topic.
  if (node.cluster.view.topic(topic) === undefined) await node.cluster.sync();
  if (node.cluster.view.topic(topic) === undefined) return 0;
  return (await ask(node, topic, (partition) => partition.offsetFor(at))).offset;
}

/** Reads up to `count` entries with offsets in [from, to). Throws if they exceed the request's memory budget. */
export async function range(node, topic, from, to, count, budget) {
  const [start, end] = await Promise.all(['start', 'end'].map((at) => offsetFor(node, topic, at)));
  const entries = [];
  for (let next = Math.max(from, start); next < Math.min(to, end) && entries.length < count; ) {
    const read = await ask(node, topic, (partition) => partition.read(next, { maxBytes: PAGE_BYTES }));
    const page = decodePage(read, 16 * PAGE_BYTES);
    budget.charge(page.bytes, 'a reply without a lower COUNT');
    for (const { offset, value } of page.records) {
      if (offset < to && entries.length < count) entries.push([`${offset + 1}-0`, decode(value)]);
    }
    next = page.nextOffset;
    await budget.pace(page.records.length);
  }
  return entries;
}

/** Waits until there may be an entry at the offset. */
export async function wait(node, topic, offset, maxWaitMs, signal) {
  try {
    await node.partition(topic, 0, { forward: true }).read(offset, { maxBytes: 1, maxWaitMs, signal });
  } catch {
    // The stream or the offset does not exist yet, or a leader is being elected.
    await sleep(node.environment, Math.min(maxWaitMs, 100), signal);
  }
}
