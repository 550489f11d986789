/**
 * An object store on S3. Every request here can be repeated (s3-client.ts); a repeated completion of a multipart upload may fail although
 * the object exists, which the interface allows.
 */
import { createHash } from 'node:crypto';
import type { Readable } from 'node:stream';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { CompletedPart } from '@aws-sdk/client-s3';
import { inParallel } from '../concurrency/in-parallel.js';
import {
  checkKey,
  notFound,
  type ObjectBody,
  type ObjectCallOptions,
  type ObjectStore,
  readBody,
  type StoredObject,
  unavailable,
} from './object-store.js';
import { type Attempt, CONNECT_TIMEOUT_MS, type S3Address, S3Client, type UploadContent } from './s3-client.js';
import { kindOf, replyError, statusOf } from './s3-errors.js';
import { UploadWindow } from './upload-window.js';

/** S3 takes up to 10,000 parts of 5 MiB or more, and deletes up to 1,000 keys at once. */
const PART_BYTES = 8 * 2 ** 20;
const PARTS_MAX = 10_000;
const DELETED_KEYS_MAX = 1000;
const PARALLEL_PARTS = 4;
const PARALLEL_DELETES = 16;
/** Smaller objects, such as a node's claim on the store, do not wait behind other uploads. */
const WINDOWED_BYTES_MIN = 256 * 1024;
const MD5_PIECE_BYTES = 256 * 1024;
const IDLE_TIMEOUT_MS = 30_000;
/** The storage classes whose objects cannot be read. Those of GLACIER_IR can. */
const ARCHIVE_CLASSES: readonly unknown[] = ['GLACIER', 'DEEP_ARCHIVE'];

type ObjectName = { readonly Bucket: string; readonly Key: string };

export class S3Store implements ObjectStore {
  readonly location: string;
  readonly #bucket: string;
  readonly #prefix: string;
  readonly #client: S3Client;
  readonly #window: UploadWindow;
  /** Whether uploads carry a Content-MD5. It costs CPU time, so it is sent only once the bucket has asked for it. */
  #needsMd5 = false;
  #hasDeleteObjects = true;

  /** @throws VarveError INVALID_CONFIG if the client is not installed */
  constructor(address: S3Address, idleTimeoutMs: number = IDLE_TIMEOUT_MS) {
    this.location = address.location;
    this.#bucket = address.bucket;
    this.#prefix = address.prefix;
    this.#client = new S3Client(address, idleTimeoutMs);
    this.#window = new UploadWindow(idleTimeoutMs);
  }

  async put(key: string, body: ObjectBody, options: ObjectCallOptions = {}): Promise<void> {
    const name = this.#nameOf(key);
    if (body.size > PART_BYTES) return this.#putParts(key, body, options);
    const Body = await readBody(body, 0, body.size);
    await this.#client.request(`write ${key}`, options, (attempt) =>
      this.#upload(Body, attempt, (content) => attempt.s3.putObject({ ...name, ...content }, attempt.sending)),
    );
  }

  async get(key: string, options: ObjectCallOptions & { position?: number; length?: number } = {}): Promise<Buffer> {
    const { position = 0, length } = options;
    const name = this.#nameOf(key);
    // Request at least one byte, since HTTP cannot express an empty range.
    const last = length === undefined ? '' : position + Math.max(length, 1) - 1;
    const range = position === 0 && length === undefined ? {} : { Range: `bytes=${position}-${last}` };
    const bytes = await this.#client.request(`read ${key}`, options, async ({ s3, sending, onProgress }) => {
      try {
        const { Body, ContentLength, ContentRange } = await s3.getObject({ ...name, ...range }, sending);
        if (position === 0 || ContentRange?.startsWith(`bytes ${position}-`))
          return await collect(Body as Readable, ContentLength, onProgress);
        (Body as Readable).destroy();
        throw replyError('Error', 'the server ignored the requested range');
      } catch (error) {
        if (statusOf(error) === 416) return Buffer.alloc(0);
        // A 404 without this code may be a proxy's. Pruning would delete the chunks of a manifest that was taken for missing.
        if ((error as Error).name === 'NoSuchKey') return undefined;
        throw error;
      }
    });
    if (bytes === undefined) throw notFound(this.location, key);
    return bytes.subarray(0, length);
  }

  async *list(prefix: string, options: ObjectCallOptions = {}): AsyncIterable<StoredObject> {
    const action = `list ${prefix}*`;
    for (let token: string | undefined, hasMore = true; hasMore; ) {
      const request = { Bucket: this.#bucket, Prefix: this.#prefix + prefix, ContinuationToken: token };
      const page = await this.#client.request(action, options, ({ s3, sending }) => s3.listObjectsV2(request, sending));
      token = page.NextContinuationToken;
      hasMore = page.IsTruncated !== false;
      // An incomplete listing must not pass for a complete one: objects that no listed object refers to get deleted.
      if (hasMore && !token) throw unavailable(this.location, action, 'the reply is not a listing of S3');
      for (const { Key, Size, LastModified, StorageClass } of page.Contents ?? []) {
        // Skip the empty objects that web consoles create for folders.
        if (Key!.endsWith('/')) continue;
        yield {
          key: Key!.slice(this.#prefix.length),
          size: Size!,
          modifiedMs: LastModified!.getTime(),
          ...(ARCHIVE_CLASSES.includes(StorageClass) && { isArchived: true }),
        };
      }
    }
  }

  async delete(keys: readonly string[], options: ObjectCallOptions = {}): Promise<void> {
    keys.forEach(checkKey);
    for (let i = 0; i < keys.length; i += DELETED_KEYS_MAX) {
      const some = keys.slice(i, i + DELETED_KEYS_MAX);
      if (this.#hasDeleteObjects)
        await this.#client.request(`delete ${some[0]}`, options, (attempt) => this.#deleteMany(some, attempt));
      if (this.#hasDeleteObjects) continue;
      await inParallel(some, PARALLEL_DELETES, (key) =>
        this.#client.request(`delete ${key}`, options, (attempt) => this.#deleteOne(key, attempt)),
      );
    }
  }

  /** Sends DeleteObjects, and notes if the server lacks it, as Google Cloud Storage does. */
  async #deleteMany(keys: readonly string[], { s3, sending }: Attempt): Promise<void> {
    const Delete = { Objects: keys.map((key) => ({ Key: this.#nameOf(key).Key })), Quiet: true };
    try {
      // The reply is 200 even if some keys were not deleted.
      const { Errors = [] } = await s3.deleteObjects({ Bucket: this.#bucket, Delete }, sending);
      const failed = Errors.find(({ Code }) => Code !== 'NoSuchKey');
      if (failed !== undefined)
        throw replyError(`${failed.Code}`, `${failed.Code} for ${failed.Key}: ${failed.Message}`);
    } catch (error) {
      // Google Cloud Storage answers NotImplemented with status 400. Single deletions also suit a server that wants another checksum.
      if (![400, 405, 501].includes(statusOf(error) ?? 0) || kindOf(error as Error) !== 'refused') throw error;
      this.#hasDeleteObjects = false;
    }
  }

  async #deleteOne(key: string, { s3, sending }: Attempt): Promise<void> {
    await s3.deleteObject(this.#nameOf(key), sending).catch((error: Error) => {
      if (error.name !== 'NoSuchKey') throw error;
    });
  }

  /** Sends an object or a part. A bucket with a default Object Lock retention refuses those that have no checksum header. */
  async #upload<T>(Body: Uint8Array, attempt: Attempt, send: (content: UploadContent) => Promise<T>): Promise<T> {
    const checksum = this.#needsMd5 && { ContentMD5: await md5Of(Body) };
    const transfer = (onProgress: () => void): Promise<T> => send({ Body, ...checksum, onProgress });
    try {
      if (Body.length < WINDOWED_BYTES_MIN) return await transfer(attempt.onProgress);
      return await this.#window.run(transfer, attempt.onProgress, attempt.sending.abortSignal);
    } catch (error) {
      const { name, message } = error as Error;
      if (checksum || statusOf(error) !== 400 || !/md5|checksum/i.test(`${name} ${message}`)) throw error;
      this.#needsMd5 = true;
      return this.#upload(Body, attempt, send);
    }
  }

  async #putParts(key: string, body: ObjectBody, options: ObjectCallOptions): Promise<void> {
    const call = <T>(send: (attempt: Attempt) => Promise<T>): Promise<T> =>
      this.#client.request(`write ${key}`, options, send);
    const name = this.#nameOf(key);
    const partBytes = Math.max(PART_BYTES, Math.ceil(body.size / PARTS_MAX));
    const Parts: CompletedPart[] = new Array(Math.ceil(body.size / partBytes));
    const { UploadId } = await call(({ s3, sending }) => s3.createMultipartUpload(name, sending));
    const upload = { ...name, UploadId };
    try {
      await inParallel(Parts.keys(), PARALLEL_PARTS, async (i) => {
        const Body = await readBody(body, i * partBytes, Math.min(partBytes, body.size - i * partBytes));
        const PartNumber = i + 1;
        const { ETag } = await call((attempt) =>
          this.#upload(Body, attempt, (content) =>
            attempt.s3.uploadPart({ ...upload, PartNumber, ...content }, attempt.sending),
          ),
        );
        Parts[i] = { PartNumber, ETag };
      });
      await call(({ s3, sending }) => s3.completeMultipartUpload({ ...upload, MultipartUpload: { Parts } }, sending));
    } catch (error) {
      // Abort the upload, since its parts are billed until then. If this fails too, or the process dies, the bucket's lifecycle rule
      // removes them.
      const signal = AbortSignal.timeout(CONNECT_TIMEOUT_MS);
      this.#client
        .request(`abort ${key}`, { signal }, ({ s3, sending }) => s3.abortMultipartUpload(upload, sending))
        .catch(() => {});
      throw error;
    }
  }

  #nameOf(key: string): ObjectName {
    checkKey(key);
    return { Bucket: this.#bucket, Key: this.#prefix + key };
  }
}

/**
 * Reads a reply's body, one piece in each turn of the event loop. Node.js would otherwise read up to 2 MiB from every socket in one
 * turn, and producers would wait behind a whole read-ahead window.
 */
async function collect(stream: Readable, size: number | undefined, onProgress: () => void): Promise<Buffer> {
  const bytes = Buffer.allocUnsafeSlow(size ?? 0);
  const pieces: Buffer[] = [];
  let filled = 0;
  for await (const piece of stream) {
    if (size === undefined) pieces.push(piece);
    else filled += (piece as Buffer).copy(bytes, filled);
    onProgress();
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
