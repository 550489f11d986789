/**
 * The protocol's streams in one table. Each message is a record of a table stream, and an offset is a count of messages. The rest is in
 * plain keys, which are written in the same step as the records, on the condition that they are still as they were read:
 *
 *   stream PATH         the settings, and the random id under which the records are stored
 *   lease PATH          expires when the stream does
 *   producer ID NAME    the epoch and sequence number of a producer's last append
 *   fork ID FORK-ID     keeps the records of a deleted stream while a fork has them as its beginning
 *
 * A stream is deleted by marking it as gone, which fails every write that is under way. Anybody can finish the deletion after that.
 */
import { randomUUID } from 'node:crypto';
import { Refusal, admit, firstItems, isSameConfig, isSameType, need, toMessage } from './protocol.mjs';

/** A response takes no further message beyond either of these. */
const PAGE = { messages: 1000, bytes: 2 ** 20 };
const MAX_FORK_DEPTH = 100;
const MAX_LEASE_MS = 99 * 365 * 86_400_000;

// A path has no space, so the last one keeps a watch from matching longer paths.
const streamKey = (path) => `stream ${path} `;
const leaseKey = (path) => `lease ${path} `;
const pathOf = (key) => key.split(' ')[1];
const under = (prefix) => ({ gte: `${prefix} `, lt: `${prefix}!` });
const put = (key, value) => ({ type: 'put', key, value });
const del = (key) => ({ type: 'del', key });
const unchanged = (key, entry) => ({ key, revision: entry?.revision ?? 0 });
const expires = ({ ttl, expiresAt }) => ttl !== undefined || expiresAt !== undefined;
/** The number of messages that a fork has from its ancestors. */
const inheritedBy = ({ ancestors }) => ancestors.reduce((sum, { last }) => sum + last, 0);

function leaseOf(path, { ttl, expiresAt }) {
  const ms = ttl === undefined ? Date.parse(expiresAt) - Date.now() : 1000 * ttl;
  return { ...put(leaseKey(path), true), ttlMs: Math.min(Math.max(1, ms), MAX_LEASE_MS) };
}

export class Store {
  #table;
  #streams;

  constructor(table) {
    this.#table = table;
    this.#streams = table.streams('messages', { valueEncoding: 'buffer' });
  }

  /** @returns the stream's settings, its `end`, and the `parts` that hold its messages */
  async describe(path) {
    const { value: stream } = await this.#live(path);
    const [own, now] = await Promise.all([this.#streams.end(stream.id), this.#table.get(streamKey(path))]);
    if (now?.id !== stream.id || now.isGone) return this.describe(path);
    return { ...stream, end: inheritedBy(stream) + own.last, parts: [...stream.ancestors, { id: stream.id, ...own }] };
  }

  /** @returns `describe`'s answer, with a page of the messages after an offset, and the offset after them */
  async read(path, offset, limit = PAGE.messages) {
    const stream = await this.describe(path);
    const from = Math.min(offset, stream.end);
    const messages = [];
    let bytes = 0;
    try {
      for await (const message of this.#messagesOf(stream.parts, from)) {
        bytes += message.length;
        if (messages.push(message) === limit || bytes >= PAGE.bytes) break;
      }
    } catch (error) {
      // If the path still has the same stream, its records are gone for another reason, such as salvage.
      if (error.code === 'STREAM_DELETED' && (await this.#live(path)).value.id !== stream.id)
        return this.read(path, offset, limit);
      throw error;
    }
    return { ...stream, messages, next: from + messages.length };
  }

  /** Reads the page after this one. It waits for a message, the stream's closure, or the signal. */
  async poll(path, previous, signal) {
    for (;;) {
      const [after, page] = await Promise.all([this.#table.revision(), this.read(path, previous.next)]);
      need(page.id === previous.id, 404, 'the stream was deleted');
      if (page.messages.length > 0 || page.isClosed || signal.aborted) return page;
      const { id, last, streamId } = page.parts.at(-1);
      const done = new AbortController();
      const stop = () => done.abort();
      signal.addEventListener('abort', stop);
      // However a wait ends, the next read tells what has happened.
      await Promise.race([
        this.#streams.follow(id, { after: last, streamId, signal: done.signal }).next(),
        this.#table.watch({ prefix: streamKey(path), after, signal: done.signal }).next(),
      ]).catch(() => {});
      signal.removeEventListener('abort', stop);
      stop();
    }
  }

  /** @returns the stream, and whether it is new */
  async create(path, config, body) {
    for (;;) {
      const old = await this.#load(path);
      if (old !== undefined) {
        need(!old.value.isGone && isSameConfig(old.value, config), 409, 'another stream has this path');
        return { ...(await this.describe(path)), isNew: false };
      }
      const id = randomUUID();
      const { inherited, values = [], conditions = [], operations = [] } = await this.#fork(id, config);
      const stream = { ...config, id, ancestors: [], ...inherited };
      values.push(...toMessage(stream.type, body));
      conditions.push(unchanged(streamKey(path)));
      operations.push(put(streamKey(path), stream), ...(expires(stream) ? [leaseOf(path, stream)] : []));
      const ends = await this.#streams.append([{ stream: id, values }], { conditions, operations });
      if (ends) return { ...stream, end: inheritedBy(stream) + ends[0].last, isNew: true };
    }
  }

  /** Writers repeat the attempt only if a plain key has changed, never because another has appended. */
  async append(path, request, body) {
    const { producer, seq, closes } = request;
    await this.renew(path);
    for (;;) {
      const entry = await this.#live(path);
      const stream = entry.value;
      const producerKey = producer && `producer ${stream.id} ${producer.id}`;
      const known = producer && (await this.#table.getEntry(producerKey));
      const verdict = admit(stream, known?.value, request, body);
      const conditions = [unchanged(streamKey(path), entry), ...(producer ? [unchanged(producerKey, known)] : [])];
      const operations = [];
      const values = verdict.isNew ? toMessage(stream.type, body) : [];
      if (verdict.isNew) {
        need(values.length > 0 || body.length === 0, 400, 'the array is empty');
        if (producer) operations.push(put(producerKey, producer));
        const changed = {
          ...stream,
          seq: seq ?? stream.seq,
          isClosed: closes,
          closedBy: closes ? producer : undefined,
        };
        if (closes || seq !== undefined) operations.push(put(streamKey(path), changed));
      }
      // An append without values confirms the verdict, and tells where the stream ends.
      const ends = await this.#streams.append([{ stream: stream.id, values }], { conditions, operations });
      const isClosed = verdict.isNew ? closes : stream.isClosed;
      if (ends) return { ...verdict, isClosed, end: inheritedBy(stream) + ends[0].last };
    }
  }

  /** Restarts a stream's time to live. If the condition fails, the stream has expired, or another request has just done the same. */
  async renew(path) {
    const [stream, lease] = await Promise.all([this.#table.get(streamKey(path)), this.#table.getEntry(leaseKey(path))]);
    if (lease !== undefined && stream?.ttl !== undefined)
      await this.#table.batchIf([unchanged(leaseKey(path), lease)], [leaseOf(path, stream)]);
  }

  async delete(path) {
    while (!(await this.#markAsGone(path, await this.#live(path))));
    await this.#load(path);
  }

  /** Deletes the streams that expire, and those whose deletion was interrupted, until the signal ends it. */
  async collectExpired(signal) {
    const after = await this.#table.revision();
    for await (const [key, stream] of this.#table.iterator({ ...under('stream'), signal }))
      if (stream.isGone || expires(stream)) await this.#load(pathOf(key));
    for await (const { changes } of this.#table.watch({ prefix: 'lease ', after, signal }))
      for (const { type, key } of changes) if (type === 'del') await this.#load(pathOf(key));
  }

  async *#messagesOf(parts, from) {
    let after = from;
    for (const { id, last, streamId } of parts) {
      if (after < last) {
        for await (const { number, value } of this.#streams.follow(id, { after, streamId })) {
          yield value;
          if (number === last) break;
        }
      }
      after = Math.max(0, after - last);
    }
  }

  /** @returns what a new stream takes from its source, and the writes that tie it to that */
  async #fork(id, { source: path, type, forkAt, forkItems, ...config }) {
    if (path === undefined) return {};
    const entry = await this.#live(path, 409);
    const source = await this.describe(path);
    const at = forkAt ?? source.end;
    need(type === undefined || isSameType(type, source.type), 409, 'the source has another content type');
    need(at <= source.end, 400, 'the fork offset is after the end of the source');
    need(source.parts.length <= MAX_FORK_DEPTH, 400, `forks are nested more than ${MAX_FORK_DEPTH} deep`);
    let left = at;
    const ancestors = source.parts.map((part) => {
      const last = Math.min(part.last, left);
      left -= last;
      return { ...part, last };
    });
    const { ttl, expiresAt } = expires(config) ? config : source;
    return {
      inherited: { type: type ?? source.type, ancestors, ttl, expiresAt },
      values: forkItems > 0 ? [firstItems(source.type, (await this.read(path, at, 1)).messages[0], forkItems)] : [],
      conditions: [unchanged(streamKey(path), entry)],
      operations: [put(`fork ${source.id} ${id}`, true)],
    };
  }

  async #live(path, statusIfGone = 410) {
    const entry = await this.#load(path);
    if (entry === undefined) throw new Refusal(404, 'no such stream');
    need(!entry.value.isGone, statusIfGone, 'the stream was deleted, and is kept for its forks');
    return entry;
  }

  /** Reads a stream's entry, after it has carried out an expiry or a deletion that is due. */
  async #load(path) {
    const key = streamKey(path);
    for (;;) {
      const [entry, hasLease] = await Promise.all([this.#table.getEntry(key), this.#table.has(leaseKey(path))]);
      if (entry === undefined) return undefined;
      const { id, isGone, source, ancestors } = entry.value;
      if (!isGone) {
        if (hasLease || !expires(entry.value)) return entry;
        await this.#markAsGone(path, entry);
        continue;
      }
      if ((await this.#table.keys({ ...under(`fork ${id}`), limit: 1 }).all()).length > 0) return entry;
      await Promise.all([this.#streams.delete(id), this.#table.clear(under(`producer ${id}`))]);
      const tie = source === undefined ? [] : [del(`fork ${ancestors.at(-1).id} ${id}`)];
      await this.#table.batchIf([unchanged(key, entry)], [del(key), ...tie]);
      if (source !== undefined) await this.#load(source);
    }
  }

  #markAsGone(path, entry) {
    const key = streamKey(path);
    return this.#table.batchIf(
      [unchanged(key, entry)],
      [put(key, { ...entry.value, isGone: true }), del(leaseKey(path))],
    );
  }
}
