/** Turns the protocol's HTTP requests into calls of the store, and their answers into responses. */
import { once } from 'node:events';
import { isText, need, offsetOf, Refusal, toBody, tokenOf } from './protocol.mjs';

const MAX_BODY_BYTES = 2 * 2 ** 20;
/** Caches may merge the live reads that have the same cursor, which changes this often. */
const CURSOR_MS = 20_000;

const cursorAfter = (old) => String(Math.max(Math.floor(Date.now() / CURSOR_MS), (Number(old) || 0) + 1));

function integerOf(headers, name) {
  const text = headers[name];
  need(text === undefined || /^(0|[1-9]\d{0,14})$/.test(text), 400, `${name} is not a whole number`);
  return text === undefined ? undefined : Number(text);
}

/** Reads all of a body that is too large, so that the client gets to see the refusal. */
async function bodyOf(request) {
  const chunks = [];
  let bytes = 0;
  for await (const chunk of request) {
    bytes += chunk.length;
    if (bytes <= MAX_BODY_BYTES) chunks.push(chunk);
  }
  need(bytes <= MAX_BODY_BYTES, 413, `a body may have ${MAX_BODY_BYTES} bytes`);
  return Buffer.concat(chunks);
}

function send(response, status, { end, isClosed }, headers, body) {
  const all = { 'stream-next-offset': tokenOf(end), 'stream-closed': isClosed ? 'true' : undefined, ...headers };
  response.writeHead(status, Object.fromEntries(Object.entries(all).filter(([, value]) => value !== undefined)));
  response.end(body);
}

/** A line loses one leading space, and no data may end its event early. */
function eventOf(name, data) {
  const lines = data.split(/\r\n|\r|\n/).map((line) => `data:${line.startsWith(' ') ? ' ' : ''}${line}\n`);
  return `event: ${name}\n${lines.join('')}\n`;
}

export function handlerOf(store, { pollMs, onError }) {
  async function create({ pathname }, request, response) {
    const { headers } = request;
    const { 'stream-forked-from': source, 'stream-fork-offset': forkToken, 'stream-expires-at': expiresAt } = headers;
    const given = /^[\w-]+\/[\w-]+/.test(headers['content-type']) ? headers['content-type'] : undefined;
    const ttl = integerOf(headers, 'stream-ttl');
    const forkItems = integerOf(headers, 'stream-fork-sub-offset');
    need(expiresAt === undefined || ttl === undefined, 400, 'give either Stream-TTL or Stream-Expires-At');
    need(expiresAt === undefined || !Number.isNaN(Date.parse(expiresAt)), 400, 'Stream-Expires-At is not a time');
    need(
      source === undefined ? forkItems === undefined : /^\/\S*$/.test(source),
      400,
      'a fork needs the path of its source',
    );
    const config = {
      type: given ?? (source === undefined ? 'application/octet-stream' : undefined),
      isClosed: headers['stream-closed'] === 'true',
      ttl,
      expiresAt,
      source,
      forkAt: forkToken === undefined ? undefined : offsetOf(forkToken),
      forkItems: forkItems ?? 0,
    };
    const stream = await store.create(pathname, config, await bodyOf(request));
    const location = stream.isNew ? `http://${headers.host}${pathname}` : undefined;
    send(response, stream.isNew ? 201 : 200, stream, { 'content-type': stream.type, location });
  }

  async function append({ pathname }, request, response) {
    const { headers } = request;
    const { 'content-type': type, 'producer-id': id, 'stream-seq': seq } = headers;
    const fields = { id, epoch: integerOf(headers, 'producer-epoch'), seq: integerOf(headers, 'producer-seq') };
    const given = Object.values(fields).filter((value) => value !== undefined).length;
    need(given === 0 || (given === 3 && id !== ''), 400, 'a producer needs an id, an epoch and a sequence number');
    const closes = headers['stream-closed'] === 'true';
    const body = await bodyOf(request);
    need(body.length > 0 ? type : closes, 400, 'an append needs a body and its content type');
    const answer = await store.append(pathname, { type, seq, closes, producer: given > 0 ? fields : undefined }, body);
    send(response, answer.status, answer, answer.headers);
  }

  async function describe({ pathname }, _, response) {
    const stream = await store.describe(pathname);
    const expiry = { 'stream-ttl': stream.ttl, 'stream-expires-at': stream.expiresAt };
    send(response, 200, stream, { 'content-type': stream.type, 'cache-control': 'no-store', ...expiry });
  }

  async function read({ pathname, searchParams }, request, response) {
    const [token, live, cursor] = ['offset', 'live', 'cursor'].map((name) => searchParams.get(name));
    const tokens = searchParams.getAll('offset').length;
    need(tokens === 1 || (tokens === 0 && live === null), 400, 'give one offset');
    const offset = token === 'now' ? Infinity : token === null || token === '-1' ? 0 : offsetOf(token);
    const left = new AbortController();
    response.once('close', () => left.abort());
    let [page] = await Promise.all([store.read(pathname, offset), store.renew(pathname)]);
    if (live === 'sse') return sendEvents(pathname, page, cursor, response, left.signal);
    if (live === 'long-poll' && page.messages.length === 0) {
      const timer = setTimeout(() => left.abort(), pollMs);
      page = await store.poll(pathname, page, left.signal).finally(() => clearTimeout(timer));
    }
    const { id, type, messages, next, end } = page;
    const isClosed = page.isClosed && next === end;
    const etag = `"${id}:${next - messages.length}:${next}${isClosed ? ':closed' : ''}"`;
    const status = live !== null && messages.length === 0 ? 204 : request.headers['if-none-match'] === etag ? 304 : 200;
    const headers = {
      etag,
      'content-type': type,
      'stream-up-to-date': next === end ? 'true' : undefined,
      'stream-cursor': live === null ? undefined : cursorAfter(cursor),
      'cache-control': token === 'now' ? 'no-store' : undefined,
    };
    send(response, status, { end: next, isClosed }, headers, status === 200 ? toBody(type, messages) : undefined);
  }

  async function sendEvents(path, first, cursor, response, signal) {
    const encoding = isText(first.type) ? 'utf8' : 'base64';
    if (encoding === 'base64') response.setHeader('stream-sse-data-encoding', encoding);
    response.writeHead(200, { 'content-type': 'text/event-stream', 'cache-control': 'no-cache' });
    for (let page = first; !signal.aborted; page = await store.poll(path, page, signal)) {
      const { type, messages, next, end } = page;
      const isLast = page.isClosed && next === end;
      const state = isLast
        ? { streamClosed: true }
        : { streamCursor: cursorAfter(cursor), upToDate: next === end || undefined };
      const data = messages.length > 0 ? eventOf('data', toBody(type, messages).toString(encoding)) : '';
      const control = eventOf('control', JSON.stringify({ streamNextOffset: tokenOf(next), ...state }));
      if (!response.write(data + control)) await once(response, 'drain', { signal });
      if (isLast) break;
    }
    response.end();
  }

  const methods = {
    PUT: create,
    POST: append,
    HEAD: describe,
    GET: read,
    DELETE: ({ pathname }, _, response) => store.delete(pathname).then(() => response.writeHead(204).end()),
    // No origin is allowed, since the server has no logins. A proxy in front of it can add that header.
    OPTIONS: (_url, _request, response) =>
      response.writeHead(204, { 'access-control-allow-headers': '*', 'access-control-allow-methods': '*' }).end(),
  };

  return async (request, response) => {
    response.setHeader('x-content-type-options', 'nosniff').setHeader('cross-origin-resource-policy', 'cross-origin');
    try {
      need(Object.hasOwn(methods, request.method), 405, 'unknown method');
      need(request.url.startsWith('/'), 400, 'malformed path');
      await methods[request.method](new URL(`http://server${request.url}`), request, response);
    } catch (error) {
      const isRefusal = error instanceof Refusal;
      if (!isRefusal && !response.destroyed) onError(error);
      if (response.headersSent) response.end();
      else
        response.writeHead(isRefusal ? error.status : 503, { 'content-type': 'text/plain' }).end(`${error.message}\n`);
    }
  };
}
