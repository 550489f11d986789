/** The rules of the Durable Streams protocol that need no storage: offsets, content types, and which appends a stream takes. */

export class Refusal extends Error {
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

export function need(condition, status, message) {
  if (!condition) throw new Refusal(status, message);
}

const mediaOf = (type = '') => type.split(';')[0].trim().toLowerCase();
export const isSameType = (a, b) => mediaOf(a) === mediaOf(b);
export const isJson = (type) => mediaOf(type) === 'application/json';
export const isText = (type) => isJson(type) || mediaOf(type).startsWith('text/');

/** Offsets must sort as text. They have the two parts that the protocol's reference server gives them, and the first is always 0. */
export const tokenOf = (offset) => `${'0'.repeat(16)}_${String(offset).padStart(16, '0')}`;

export function offsetOf(token) {
  const [, high, low] = /^(\d{1,16})_(\d{1,16})$/.exec(token) ?? [];
  need(low !== undefined, 400, 'malformed offset');
  return Number(high) > 0 ? Number.MAX_SAFE_INTEGER : Number(low);
}

function parseJson(text) {
  try {
    return JSON.parse(text);
  } catch {
    throw new Refusal(400, 'the body is not JSON');
  }
}

/** @returns the message for a body; none for an empty one. JSON is stored as the inside of an array, so that messages can be joined */
export function toMessage(type, body) {
  if (body.length === 0) return [];
  if (!isJson(type)) return [body];
  const text = body.toString().trim();
  const value = parseJson(text);
  if (!Array.isArray(value)) return [Buffer.from(text)];
  return value.length === 0 ? [] : [Buffer.from(text.slice(1, -1))];
}

export function toBody(type, messages) {
  return isJson(type) ? Buffer.from(`[${messages.join(',')}]`) : Buffer.concat(messages);
}

/** The first bytes or JSON items of a message, with which a fork begins that cuts it. */
export function firstItems(type, message = Buffer.alloc(0), count = 0) {
  const items = isJson(type) ? JSON.parse(`[${message}]`) : message;
  need(count <= items.length, 400, 'the fork sub-offset is after the end of its message');
  return isJson(type) ? Buffer.from(JSON.stringify(items.slice(0, count)).slice(1, -1)) : items.subarray(0, count);
}

/** Whether a request to create a stream repeats the one that has created it. A fork may have inherited what the request leaves out. */
export function isSameConfig(stream, config) {
  const inherits = config.source !== undefined && config.ttl === undefined && config.expiresAt === undefined;
  const names = ['isClosed', 'source', 'forkAt', 'forkItems', ...(inherits ? [] : ['ttl', 'expiresAt'])];
  return isSameType(config.type ?? stream.type, stream.type) && names.every((name) => stream[name] === config[name]);
}

/**
 * Decides about an append.
 * @param known the producer's last append to this stream
 * @returns the answer's status and headers, and whether the append is to be stored
 */
export function admit(stream, known, { type, seq, producer }, body) {
  const echo = (last) => last && { 'producer-epoch': last.epoch, 'producer-seq': last.seq };
  if (stream.isClosed) {
    const isRepeat = producer ? JSON.stringify(producer) === JSON.stringify(stream.closedBy) : body.length === 0;
    return isRepeat ? { status: 204, headers: echo(producer) } : { status: 409 };
  }
  need(body.length === 0 || isSameType(type, stream.type), 409, 'the stream has another content type');
  if (producer) {
    const last = known ?? { epoch: producer.epoch, seq: -1 };
    if (producer.epoch < last.epoch) return { status: 403, headers: { 'producer-epoch': last.epoch } };
    if (producer.epoch > last.epoch) need(producer.seq === 0, 400, 'a new epoch begins with the sequence number 0');
    else if (producer.seq <= last.seq) return { status: 204, headers: echo(last) };
    else if (producer.seq > last.seq + 1)
      return { status: 409, headers: { 'producer-expected-seq': last.seq + 1, 'producer-received-seq': producer.seq } };
  }
  need(seq === undefined || stream.seq === undefined || seq > stream.seq, 409, 'Stream-Seq has not risen');
  return { status: producer && body.length > 0 ? 200 : 204, headers: echo(producer), isNew: true };
}
