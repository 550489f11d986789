/** A loopback mock of the S3 requests that Varve makes, with S3's limits. It checks body hashes, not signatures. s3-conditions.ts makes it difficult. */
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import { onTestFinished, vi } from 'vitest';

export const SECRET = 'mock-secret-key';
export const TOKEN = 'mock-session-token';
const PAGE_KEYS = 2;
const PIECE_BYTES = 64 * 1024;

const tag = (name: string, text: unknown) => `<${name}>${String(text).replaceAll('&', '&amp;')}</${name}>`;
const tagged = (name: string, xml: Buffer) =>
  Array.from(String(xml).matchAll(new RegExp(`<${name}>(.*?)</`, 'g')), ([, text]) => text.replaceAll('&amp;', '&'));

export function refuse(response: ServerResponse, status: number, code: string, message = 'refused'): true {
  response.writeHead(status).end(`<Error>${tag('Code', code)}${tag('Message', message)}</Error>`);
  return true;
}

export class MockS3 {
  readonly objects = new Map<string, Buffer>();
  readonly uploads = new Map<string, Buffer[]>();
  readonly undeletable = new Set<string>();
  /** The storage classes other than STANDARD, by key. */
  readonly classes = new Map<string, string>();
  /** Called when a request's head arrives, before its body. */
  onHead: (request: IncomingMessage) => unknown = () => {};
  /** Awaited for each piece of an upload or a download. */
  carry: (bytes: number) => unknown = () => {};
  /** A hook that returns true if it has handled the request. `serve` sends the normal response. */
  intercept: (request: IncomingMessage, response: ServerResponse, serve: () => void) => unknown = () => false;
  url = '';
  #uploadCount = 0;

  /** Starts the mock, and keeps the client from reading this user's profiles or asking for an instance role. */
  static async start(): Promise<MockS3> {
    for (const name of Object.keys(process.env)) if (name.startsWith('AWS_')) vi.stubEnv(name, undefined);
    vi.stubEnv('AWS_EC2_METADATA_DISABLED', 'true');
    vi.stubEnv('AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED', 'true');
    for (const name of ['AWS_CONFIG_FILE', 'AWS_SHARED_CREDENTIALS_FILE']) vi.stubEnv(name, '/dev/null');
    vi.stubEnv('AWS_ACCESS_KEY_ID', 'mock');
    vi.stubEnv('AWS_SECRET_ACCESS_KEY', SECRET);
    vi.stubEnv('AWS_SESSION_TOKEN', TOKEN);
    const mock = new MockS3();
    const server = createServer({ requestTimeout: 0 }, async (request, response) => {
      mock.onHead(request);
      const pieces = request.map(async (piece) => {
        await mock.carry(piece.length);
        return piece;
      });
      const body = await pieces.toArray().then(Buffer.concat, () => undefined);
      if (body === undefined) return;
      const serve = () => mock.#serve(request, body, response);
      if (!mock.intercept(request, response, serve)) serve();
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    onTestFinished(() => void server.close().closeAllConnections());
    mock.url = `s3://bucket/some/prefix?endpoint=http://127.0.0.1:${server.address().port}`;
    return mock;
  }

  #serve({ method, url, headers }: IncomingMessage, body: Buffer, response: ServerResponse): unknown {
    const { pathname, searchParams: query } = new URL(url!, 'http://mock');
    const key = decodeURIComponent(pathname).slice('/bucket/'.length);
    if (headers['x-amz-content-sha256'] !== createHash('sha256').update(body).digest('hex'))
      return refuse(response, 400, 'XAmzContentSHA256Mismatch');
    if (query.has('list-type')) return response.end(this.#page(query));
    if (query.has('delete')) {
      const keys = tagged('Key', body);
      if (keys.length > 1000) return refuse(response, 400, 'MalformedXML');
      if (headers['content-md5'] !== createHash('md5').update(body).digest('base64'))
        return refuse(response, 400, 'MissingContentMD5');
      const kept = keys.filter((each) => this.undeletable.has(each));
      for (const each of keys) if (!kept.includes(each)) this.objects.delete(each);
      const errors = kept.map((each) => `<Error>${tag('Key', each)}${tag('Code', 'AccessDenied')}</Error>`);
      return response.end(`<DeleteResult>${errors.join('')}</DeleteResult>`);
    }
    if (query.has('uploads')) {
      this.uploads.set(String(++this.#uploadCount), []);
      return response.end(`<Result>${tag('UploadId', this.#uploadCount)}</Result>`);
    }
    if (query.has('uploadId')) return this.#servePart(method!, key, query, body, response);
    if (method === 'PUT') return this.objects.set(key, body) && response.end();
    if (method === 'DELETE' && this.objects.delete(key)) return response.writeHead(204).end();
    const object = this.objects.get(key);
    if (object === undefined) return refuse(response, 404, 'NoSuchKey');
    if (['GLACIER', 'DEEP_ARCHIVE'].includes(this.classes.get(key)!))
      return refuse(response, 403, 'InvalidObjectState');
    if (headers.range === undefined)
      return this.#send(response.writeHead(200, { 'content-length': object.length }), object);
    const [, first, last] = /(\d+)-(\d*)/.exec(headers.range)!;
    const range = object.subarray(Number(first), last === '' ? undefined : Number(last) + 1);
    if (range.length === 0) return refuse(response, 416, 'InvalidRange');
    const contentRange = `bytes ${first}-${Number(first) + range.length - 1}/${object.length}`;
    return this.#send(
      response.writeHead(206, { 'content-range': contentRange, 'content-length': range.length }),
      range,
    );
  }

  async #send(response: ServerResponse, bytes: Buffer): Promise<void> {
    for (let at = 0; at < bytes.length && !response.destroyed; at += PIECE_BYTES) {
      const piece = bytes.subarray(at, at + PIECE_BYTES);
      await this.carry(piece.length);
      response.write(piece);
    }
    response.end();
  }

  #servePart(method: string, key: string, query: URLSearchParams, body: Buffer, response: ServerResponse): unknown {
    const parts = this.uploads.get(query.get('uploadId')!);
    if (parts === undefined) return refuse(response, 404, 'NoSuchUpload');
    if (method === 'PUT') {
      parts[Number(query.get('partNumber'))] = body;
      return response.setHeader('etag', query.get('partNumber')!).end();
    }
    if (method === 'POST') {
      const named = tagged('ETag', body).map((etag) => parts[Number(etag)]!);
      if (named.slice(0, -1).some(({ length }) => length < 5 * 2 ** 20)) return refuse(response, 400, 'EntityTooSmall');
      this.objects.set(key, Buffer.concat(named));
    }
    this.uploads.delete(query.get('uploadId')!);
    return response.end('<Result></Result>');
  }

  #page(query: URLSearchParams): string {
    const after = query.get('continuation-token') ?? '';
    const keys = [...this.objects.keys()].filter((key) => key.startsWith(query.get('prefix')!) && key > after).sort();
    const contents = keys.slice(0, PAGE_KEYS).map((key) => {
      const facts = tag('Size', this.objects.get(key)!.length) + tag('LastModified', new Date().toISOString());
      return `<Contents>${tag('Key', key)}${facts}${tag('StorageClass', this.classes.get(key) ?? 'STANDARD')}</Contents>`;
    });
    const hasMore = keys.length > PAGE_KEYS;
    const next = hasMore ? tag('NextContinuationToken', keys[PAGE_KEYS - 1]) : '';
    return `<ListBucketResult>${tag('IsTruncated', hasMore)}${next}${contents.join('')}</ListBucketResult>`;
  }
}
