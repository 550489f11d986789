/**
 * Sends requests to S3 through AWS's client, which is an optional package that finds the credentials and signs. This is the only layer that
 * repeats a request to S3: the client's own attempts are off, and callers take an `S3Error` as final.
 */
import { createHash, subtle } from 'node:crypto';
import { Readable } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import type { S3 } from '@aws-sdk/client-s3';
import { abortable } from '../concurrency/abort.js';
import { retry } from '../concurrency/retry.js';
import { VarveError } from '../errors/errors.js';
import { systemEnvironment } from '../system/environment.js';
import { lookup } from '../system/host-names.js';
import { requireNative } from '../system/package-files.js';
import { type ObjectCallOptions, OUTAGE_RETRY } from './object-store.js';
import { replyError, S3Error } from './s3-errors.js';

/** The tested version, which still supports Node.js 20. */
const CLIENT_PACKAGE = '@aws-sdk/client-s3@3.1194';
/** More than a node uses. With the client's default of 50, a request could time out while it waits for a connection. */
const MAX_SOCKETS = 512;
export const CONNECT_TIMEOUT_MS = 5000;
/** Until a request has succeeded, the URL or the credentials may simply be wrong, so those failures count as final after this much. */
const FIRST_CONTACT = { attempts: 3, ms: 1000 };
const PIECE_BYTES = 64 * 1024;

export interface S3Address {
  readonly location: string;
  readonly bucket: string;
  /** The key prefix, which is empty or ends with "/". */
  readonly prefix: string;
  readonly endpoint: string | undefined;
  readonly region: string | undefined;
}

/** What one attempt at a request is given. */
export interface Attempt {
  readonly s3: S3;
  /** The last argument of the client's calls. */
  readonly sending: { readonly abortSignal?: AbortSignal };
  onProgress(): void;
}

/** The part of PutObject's or UploadPart's input that is about the bytes. The client ignores `onProgress`, which a middleware here calls. */
export interface UploadContent {
  readonly Body: Uint8Array;
  readonly ContentMD5?: string;
  onProgress(): void;
}

interface Reply {
  readonly statusCode: number;
  body: Readable;
}

export class S3Client {
  readonly #location: string;
  readonly #s3: S3;
  #hasSucceeded = false;
  /** The id of the keys that the latest renewal has found. */
  #keyId: string | undefined;

  /** @throws VarveError INVALID_CONFIG if AWS's client is not installed */
  constructor(address: S3Address, idleTimeoutMs: number) {
    this.#location = address.location;
    this.#s3 = createClient(address, idleTimeoutMs);
  }

  /** Repeats a request until it succeeds, is refused, or has failed for the length of an outage. @throws S3Error; the signal's reason */
  request<T>(action: string, options: ObjectCallOptions, send: (attempt: Attempt) => Promise<T>): Promise<T> {
    const { signal } = options;
    const beganAt = systemEnvironment.monotonic();
    // The time in which bytes move is no outage. One attempt on a slow link would otherwise use up the time for all repeats.
    let transferMs = 0;
    /** The failures that a wrong URL or wrong keys would explain. */
    let suspectFailures = 0;
    let triedKeyId: string | undefined;
    let hadExpiredKeys = false;
    const outageMs = (): number => systemEnvironment.monotonic() - beganAt - transferMs;
    const attempt = (): Promise<T> => {
      let movedAt = systemEnvironment.monotonic();
      const onProgress = (): void => {
        const now = systemEnvironment.monotonic();
        transferMs += now - movedAt;
        movedAt = now;
        options.onProgress?.();
      };
      const sending = signal === undefined ? {} : { abortSignal: signal };
      const sendWithKeys = async (): Promise<T> => {
        // The keys may have been replaced during the pause.
        if (hadExpiredKeys) await this.#renewCredentials();
        triedKeyId = this.#keyId;
        return send({ s3: this.#s3, sending, onProgress });
      };
      // The client does not notice the signal while it looks for credentials.
      return abortable(this.#attempt(action, sendWithKeys), signal);
    };
    const when = (error: VarveError): boolean => {
      if (!(error instanceof S3Error) || error.kind === 'refused') return false;
      hadExpiredKeys = error.hasExpiredKeys;
      // A role gives new keys at each renewal, so new keys excuse only an expiry.
      const hasNewKeys = hadExpiredKeys && triedKeyId !== undefined && this.#keyId !== triedKeyId;
      const mayBeMisconfigured = error.kind !== 'busy' && !hasNewKeys && !this.#hasSucceeded;
      if (mayBeMisconfigured && ++suspectFailures >= FIRST_CONTACT.attempts && outageMs() > FIRST_CONTACT.ms)
        return false;
      options.onRepeat?.(error);
      return true;
    };
    return retry(
      { ...systemEnvironment, monotonic: outageMs },
      { ...OUTAGE_RETRY, when, ...(signal && { signal }) },
      attempt,
    );
  }

  async #attempt<T>(action: string, send: () => Promise<T>): Promise<T> {
    try {
      const result = await send();
      this.#hasSucceeded = true;
      return result;
    } catch (cause) {
      const error = new S3Error(this.#location, action, cause as Error);
      // Keys from a file name no expiry, so the client would keep them for ever. A revoked session gets a plain AccessDenied.
      if (error.kind === 'credentials' || (cause as Error).name === 'AccessDenied') await this.#renewCredentials();
      throw error;
    }
  }

  /** A failure is left to the next attempt to report. */
  async #renewCredentials(): Promise<void> {
    const keys = await this.#s3.config.credentials({ forceRefresh: true }).catch(() => undefined);
    this.#keyId = keys?.accessKeyId;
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
    maxAttempts: 1,
    // The client otherwise reads the files of profiles only once in a process's life. It passes this on to its credential providers.
    ...{ ignoreCache: true },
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
  // This is the last step before the connection, so the request is signed, and the client has not yet seen the reply.
  client.middlewareStack.add(
    (next, { commandName }) =>
      async (args) => {
        const request = args.request as { body?: unknown };
        const { onProgress } = args.input as Partial<UploadContent>;
        const isUpload = onProgress !== undefined && request.body instanceof Uint8Array;
        const body = isUpload
          ? Readable.from(piecesOf(request.body as Uint8Array, onProgress), { objectMode: false })
          : request.body;
        const result = await next({ ...args, request: { ...request, body } });
        if (commandName !== 'GetObjectCommand') await refuseErrorIn200(result.response as Reply);
        return result;
      },
    { step: 'deserialize', priority: 'low' },
  );
  return client;
}

/** The connection asks for the next piece once the kernel has taken the last, so each piece is progress. */
function* piecesOf(bytes: Uint8Array, onProgress: () => void): Generator<Uint8Array> {
  for (let at = 0; at < bytes.length; at += PIECE_BYTES) {
    yield bytes.subarray(at, at + PIECE_BYTES);
    onProgress();
  }
}

/** The client notices such an error only if not even a line break follows it, and then takes any for a passing one. */
async function refuseErrorIn200(reply: Reply): Promise<void> {
  if (reply.statusCode !== 200) return;
  const bytes = await buffer(reply.body);
  reply.body = Readable.from([bytes]);
  const xml = bytes.toString();
  if (!/^\s*(<\?xml[^>]*>\s*)?<Error[\s>]/.test(xml)) return;
  throw replyError(/<Code>([^<]*)/.exec(xml)?.[1] ?? 'InternalError', /<Message>([^<]*)/.exec(xml)?.[1] ?? '');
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
