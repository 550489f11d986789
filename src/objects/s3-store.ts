/**
 * An object store on S3, through AWS's client. That is an optional package, which finds the credentials, and makes three attempts
 * when a request is throttled or its reply is lost. Every request here can be repeated; a repeated completion of a multipart upload
 * may fail although the object exists, which the interface allows.
 */
import { createHash, subtle } from 'node:crypto';
import type { Readable } from 'node:stream';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { CompletedPart, S3 } from '@aws-sdk/client-s3';
import { abortable } from '../concurrency/abort.js';
import { VarveError } from '../errors/errors.js';
import { lookup } from '../system/host-names.js';
import { inParallel } from '../concurrency/in-parallel.js';
import { requireNative } from '../system/package-files.js';
import {
  checkKey,
  notFound,
  type ObjectBody,
  type ObjectStore,
  readBody,
  type StoredObject,
  unavailable,
} from './object-store.js';

/** The tested version, which still supports Node.js 20. */
const CLIENT_PACKAGE = '@aws-sdk/client-s3@3.1194';
/** S3 takes up to 10,000 parts of 5 MiB or more, and deletes up to 1,000 keys at once. */
const PART_BYTES = 8 * 2 ** 20;
const PARTS_MAX = 10_000;
const DELETED_KEYS_MAX = 1000;
const PARALLEL_PARTS = 4;
const PARALLEL_DELETES = 16;
/** More than a node uses. With the client's default of 50, a request could time out while it waits for a connection. */
const MAX_SOCKETS = 512;
const MD5_PIECE_BYTES = 256 * 1024;
const CONNECT_TIMEOUT_MS = 5000;
const IDLE_TIMEOUT_MS = 30_000;
const CAUSE_CHARS_MAX = 300;
/** The errors with status 400 that say nothing about what a server implements. */
const TRANSIENT_400 = ['ExpiredToken', 'InvalidToken', 'RequestTimeout', 'TokenRefreshRequired'];

export interface S3Address {
  readonly location: string;
  readonly bucket: string;
  /** The key prefix, which is empty or ends with "/". */
  readonly prefix: string;
  readonly endpoint: string | undefined;
  readonly region: string | undefined;
}

type CallOptions = { signal?: AbortSignal };
type Sending = { abortSignal?: AbortSignal };
type ObjectName = { readonly Bucket: string; readonly Key: string };

export class S3Store implements ObjectStore {
  readonly location: string;
  readonly #bucket: string;
  readonly #prefix: string;
  readonly #client: S3;
  /** Whether uploads carry a Content-MD5. It costs CPU time, so it is sent only once the bucket has asked for it. */
  #needsMd5 = false;
  #hasDeleteObjects = true;

  /** @throws VarveError INVALID_CONFIG if the client is not installed */
  constructor(address: S3Address, idleTimeoutMs: number = IDLE_TIMEOUT_MS) {
    this.location = address.location;
    this.#bucket = address.bucket;
    this.#prefix = address.prefix;
    this.#client = createClient(address, idleTimeoutMs);
  }

  async put(key: string, body: ObjectBody, { signal }: CallOptions = {}): Promise<void> {
    const name = this.#nameOf(key);
    if (body.size > PART_BYTES) return this.#putParts(key, body, signal);
    const Body = await readBody(body, 0, body.size);
    await this.#call(`write ${key}`, signal, (sending) =>
      this.#upload(Body, (content) => this.#client.putObject({ ...name, ...content }, sending)),
    );
  }

  async get(
    key: string,
    options: CallOptions & { position?: number; length?: number; onProgress?: () => void } = {},
  ): Promise<Buffer> {
    const { position = 0, length, signal, onProgress } = options;
    const name = this.#nameOf(key);
    // Request at least one byte, since HTTP cannot express an empty range.
    const last = length === undefined ? '' : position + Math.max(length, 1) - 1;
    const range = position === 0 && length === undefined ? {} : { Range: `bytes=${position}-${last}` };
    const bytes = await this.#call(`read ${key}`, signal, async (sending) => {
      try {
        const { Body, ContentLength, ContentRange } = await this.#client.getObject({ ...name, ...range }, sending);
        if (position === 0 || ContentRange?.startsWith(`bytes ${position}-`))
          return await collect(Body as Readable, ContentLength, onProgress);
        (Body as Readable).destroy();
        throw new Error('the server ignored the requested range');
      } catch (error) {
        if ((error as Error).name === 'InvalidRange') return Buffer.alloc(0);
        if ((error as Error).name === 'NoSuchKey') return undefined;
        throw error;
      }
    });
    if (bytes === undefined) throw notFound(this.location, key);
    return bytes.subarray(0, length);
  }

  async *list(prefix: string, { signal }: CallOptions = {}): AsyncIterable<StoredObject> {
    const action = `list ${prefix}*`;
    for (let token: string | undefined, hasMore = true; hasMore; ) {
      const request = { Bucket: this.#bucket, Prefix: this.#prefix + prefix, ContinuationToken: token };
      const page = await this.#call(action, signal, (sending) => this.#client.listObjectsV2(request, sending));
      token = page.NextContinuationToken;
      hasMore = page.IsTruncated !== false;
      // An incomplete listing must not pass for a complete one: objects that no listed object refers to get deleted.
      if (hasMore && !token) throw unavailable(this.location, action, 'the reply is not a listing of S3');
      for (const { Key, Size, LastModified } of page.Contents ?? []) {
        // Skip the empty objects that web consoles create for folders.
        if (Key!.endsWith('/')) continue;
        yield { key: Key!.slice(this.#prefix.length), size: Size!, modifiedMs: LastModified!.getTime() };
      }
    }
  }

  async delete(keys: readonly string[], { signal }: CallOptions = {}): Promise<void> {
    keys.forEach(checkKey);
    for (let i = 0; i < keys.length; i += DELETED_KEYS_MAX) {
      const some = keys.slice(i, i + DELETED_KEYS_MAX);
      if (this.#hasDeleteObjects)
        await this.#call(`delete ${some[0]}`, signal, (sending) => this.#deleteMany(some, sending));
      if (this.#hasDeleteObjects) continue;
      await inParallel(some, PARALLEL_DELETES, (key) =>
        this.#call(`delete ${key}`, signal, (sending) => this.#deleteOne(key, sending)),
      );
    }
  }

  /** Sends DeleteObjects, and notes if the server lacks it, as Google Cloud Storage does. */
  async #deleteMany(keys: readonly string[], sending: Sending): Promise<void> {
    const Delete = { Objects: keys.map((key) => ({ Key: this.#nameOf(key).Key })), Quiet: true };
    try {
      // The reply is 200 even if some keys were not deleted.
      const { Errors = [] } = await this.#client.deleteObjects({ Bucket: this.#bucket, Delete }, sending);
      const failed = Errors.find(({ Code }) => Code !== 'NoSuchKey');
      if (failed !== undefined) throw new Error(`${failed.Code} for ${failed.Key}: ${failed.Message}`);
    } catch (error) {
      // Google Cloud Storage answers NotImplemented with status 400. Single deletions also suit a server that wants another checksum.
      if (![400, 405, 501].includes(statusOf(error) ?? 0) || TRANSIENT_400.includes((error as Error).name)) throw error;
      this.#hasDeleteObjects = false;
    }
  }

  async #deleteOne(key: string, sending: Sending): Promise<void> {
    await this.#client.deleteObject(this.#nameOf(key), sending).catch((error: Error) => {
      if (error.name !== 'NoSuchKey') throw error;
    });
  }

  /** Sends an object or a part. A bucket with a default Object Lock retention refuses those that have no checksum header. */
  async #upload<T>(
    Body: Uint8Array,
    send: (content: { Body: Uint8Array; ContentMD5?: string }) => Promise<T>,
  ): Promise<T> {
    if (this.#needsMd5) return send({ Body, ContentMD5: await md5Of(Body) });
    try {
      return await send({ Body });
    } catch (error) {
      const { name, message } = error as Error;
      if (statusOf(error) !== 400 || !/md5|checksum/i.test(`${name} ${message}`)) throw error;
      this.#needsMd5 = true;
      return this.#upload(Body, send);
    }
  }

  async #putParts(key: string, body: ObjectBody, signal: AbortSignal | undefined): Promise<void> {
    const call = <T>(send: (sending: Sending) => Promise<T>): Promise<T> => this.#call(`write ${key}`, signal, send);
    const name = this.#nameOf(key);
    const partBytes = Math.max(PART_BYTES, Math.ceil(body.size / PARTS_MAX));
    const Parts: CompletedPart[] = new Array(Math.ceil(body.size / partBytes));
    const { UploadId } = await call((sending) => this.#client.createMultipartUpload(name, sending));
    const upload = { ...name, UploadId };
    try {
      await inParallel(Parts.keys(), PARALLEL_PARTS, async (i) => {
        const Body = await readBody(body, i * partBytes, Math.min(partBytes, body.size - i * partBytes));
        const PartNumber = i + 1;
        const { ETag } = await call((sending) =>
          this.#upload(Body, (content) => this.#client.uploadPart({ ...upload, PartNumber, ...content }, sending)),
        );
        Parts[i] = { PartNumber, ETag };
      });
      await call((sending) => this.#client.completeMultipartUpload({ ...upload, MultipartUpload: { Parts } }, sending));
    } catch (error) {
      // Abort the upload, since its parts are billed until then. If this fails too, or the process dies, the bucket's lifecycle rule
      // removes them.
      const abortSignal = AbortSignal.timeout(CONNECT_TIMEOUT_MS);
      this.#client.abortMultipartUpload(upload, { abortSignal }).catch(() => {});
      throw error;
    }
  }

  #nameOf(key: string): ObjectName {
    checkKey(key);
    return { Bucket: this.#bucket, Key: this.#prefix + key };
  }

  /** The client's error is not kept as the cause: it holds the signed request, with the session token. */
  async #call<T>(action: string, signal: AbortSignal | undefined, send: (sending: Sending) => Promise<T>): Promise<T> {
    signal?.throwIfAborted();
    try {
      // The client does not notice the signal while it looks for credentials, or pauses between attempts.
      return await abortable(send(signal === undefined ? {} : { abortSignal: signal }), signal);
    } catch (error) {
      signal?.throwIfAborted();
      throw unavailable(this.location, action, causeOf(error as Error), statusOf(error));
    }
  }
}

function createClient({ endpoint, region: given }: S3Address, idleTimeoutMs: number): S3 {
  const { AWS_REGION, AWS_DEFAULT_REGION, AWS_PROFILE } = process.env;
  // Most other providers have no regions, but a signature needs one.
  const fallback = endpoint !== undefined && !AWS_PROFILE ? 'us-east-1' : undefined;
  const region = given || AWS_REGION || AWS_DEFAULT_REGION || fallback;
  const client = new (loadPackage().S3)({
    ...(region !== undefined && { region }),
    ...(endpoint !== undefined && { endpoint, forcePathStyle: true }),
    // Not every provider knows the newer checksums. S3 checks a body against the SHA-256 in the signature.
    requestChecksumCalculation: 'WHEN_REQUIRED',
    responseChecksumValidation: 'WHEN_REQUIRED',
    // `Expect: 100-continue` would cost each part a round trip and a new connection.
    expectContinueHeader: false,
    requestHandler: {
      connectionTimeout: CONNECT_TIMEOUT_MS,
      socketTimeout: idleTimeoutMs,
      httpAgent: { maxSockets: MAX_SOCKETS, lookup },
      httpsAgent: { maxSockets: MAX_SOCKETS, lookup },
    },
  });
  client.middlewareStack.add(
    (next, { commandName }) =>
      async (args) => {
        const { body, headers } = args.request as { body?: string | Uint8Array; headers: Record<string, string> };
        if (commandName === 'DeleteObjectsCommand') {
          // This request needs a checksum. The client adds a CRC32, which some servers refuse, and older ones require an MD5.
          delete headers['x-amz-checksum-crc32'];
          delete headers['x-amz-sdk-checksum-algorithm'];
          headers['content-md5'] = createHash('md5').update(body!).digest('base64');
        } else if (body instanceof Uint8Array) {
          // Hash the body asynchronously here, or the request signer would do it on the event loop.
          headers['x-amz-content-sha256'] = Buffer.from(await subtle.digest('SHA-256', body)).toString('hex');
        }
        return next(args);
      },
    { step: 'build', priority: 'low' },
  );
  return client;
}

function loadPackage(): typeof import('@aws-sdk/client-s3') {
  try {
    return requireNative('@aws-sdk/client-s3') as typeof import('@aws-sdk/client-s3');
  } catch (cause) {
    const advice = `run "npm install ${CLIENT_PACKAGE}" where Varve is installed, with --global if Varve is global`;
    throw new VarveError('INVALID_CONFIG', `an s3:// store needs AWS's client, which did not load: ${advice}`, {
      cause,
    });
  }
}

/**
 * Reads a reply's body, one piece in each turn of the event loop. Node.js would otherwise read up to 2 MiB from every socket in one
 * turn, and producers would wait behind a whole read-ahead window.
 */
async function collect(stream: Readable, size: number | undefined, onProgress?: () => void): Promise<Buffer> {
  const bytes = Buffer.allocUnsafeSlow(size ?? 0);
  const pieces: Buffer[] = [];
  let filled = 0;
  for await (const piece of stream) {
    if (size === undefined) pieces.push(piece);
    else filled += (piece as Buffer).copy(bytes, filled);
    onProgress?.();
    await nextTurn();
  }
  if (size === undefined) return Buffer.concat(pieces);
  if (filled < size) throw new Error(`the reply ended after ${filled} of ${size} bytes`);
  return bytes;
}

/** Hashes in pieces, since the asynchronous hash functions lack MD5. */
async function md5Of(bytes: Uint8Array): Promise<string> {
  const hash = createHash('md5');
  for (let at = 0; at < bytes.length; at += MD5_PIECE_BYTES) {
    hash.update(bytes.subarray(at, at + MD5_PIECE_BYTES));
    await nextTurn();
  }
  return hash.digest('base64');
}

function statusOf(error: unknown): number | undefined {
  return (error as { $metadata?: { httpStatusCode?: number } }).$metadata?.httpStatusCode;
}

function causeOf(error: NodeJS.ErrnoException): string {
  const { name, message, code } = error;
  // Do not pass on this error's message: it may quote the command line of a profile's credential_process.
  if (name === 'CredentialsProviderError')
    return 'no credentials were found: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or check the profile or role';
  if (message === 'Region is missing') return 'the region is missing: set AWS_REGION, or add ?region= to the URL';
  const kind = code ?? (name === 'Error' ? '' : name);
  let text = message.includes(kind) ? message : `${kind}: ${message}`;
  for (const secret of [process.env['AWS_SECRET_ACCESS_KEY'], process.env['AWS_SESSION_TOKEN']])
    if (secret) text = text.replaceAll(secret, '***');
  return text.replaceAll(/[\s\p{Cc}]+/gu, ' ').slice(0, CAUSE_CHARS_MAX);
}
