/**
 * The public keys of a token issuer (RFC 7517), from a URL or a file. They are fetched at the start, every few minutes, and when none of
 * them fits a token. While the issuer is down, the last keys stay in use. Clients cannot cause more than one fetch in `MIN_INTERVAL_MS`.
 * A fetch repeats a request that meets a transient failure, for `FETCH_MS`.
 */
// biome-ignore-start lint/style/noRestrictedImports: the issuer is not simulated
import type { IncomingMessage } from 'node:http';
// biome-ignore-end lint/style/noRestrictedImports: the issuer is not simulated
import type { JSONWebKeySet, JWTVerifyGetKey } from 'jose';
import { type Environment, sleep, type Timer } from '../system/environment.js';
import { VarveError } from '../errors/errors.js';
import { lookup } from '../system/host-names.js';
import { readSettingsFile } from '../input/settings-file.js';
import { printable } from '../input/terminal-text.js';
import type { NodeEvent } from '../diagnostics/node-event.js';
import { builtin } from '../system/package-files.js';
import { isNetworkError, isTransientStatus, SERVICE_PAUSES } from '../concurrency/outside-services.js';
import { attemptMsWithin } from '../concurrency/backoff.js';
import { retryWithin } from '../concurrency/retry.js';
import { SerialQueue } from '../concurrency/serial-queue.js';
import { shown } from '../errors/shown.js';
import { obstacleToFetching, type TokenOptions } from './token-options.js';

/** How long a key that the issuer has withdrawn is still accepted. */
const REFRESH_MS = 300_000;
/** The shortest time between fetches. Together with `FETCH_MS`, it must stay below a client's login timeout. */
const MIN_INTERVAL_MS = 2000;
const FETCH_MS = 5000;
const DOCUMENT_BYTES_MAX = 1024 * 1024;

/** The algorithm and key id in a token's header. */
type KeyWanted = { readonly alg: string; readonly kid?: string };

export interface IssuerParts {
  readonly options: TokenOptions;
  readonly allowPlaintext: boolean;
  readonly environment: Environment;
  readonly onEvent: (event: NodeEvent) => void;
}

export class IssuerKeys {
  readonly #parts: IssuerParts;
  readonly #fetches = new SerialQueue();
  readonly #stopping = new AbortController();
  #keys: JWTVerifyGetKey | undefined;
  /** The last key set (JWKS) that was fetched, as text; empty after a failure. */
  #document = '';
  #failure = '';
  #discoveredUrl: string | undefined;
  #fetchedAt = Number.NEGATIVE_INFINITY;
  /** The scheduled key fetch, until it begins. */
  #next: Promise<boolean> | undefined;
  readonly #maxWaiting: number;
  #waiting = 0;
  #timer: Timer | undefined;

  /**
   * @param maxWaiting the limit on logins that wait for a fetch
   * @throws VarveError INVALID_CONFIG if a file cannot be used
   */
  constructor(parts: IssuerParts, maxWaiting: number) {
    const { jwksFile, jwksTokenFile } = parts.options;
    if (jwksFile !== undefined) readKeySet(jwksFile);
    if (jwksTokenFile !== undefined) readBearerToken(jwksTokenFile);
    this.#parts = parts;
    this.#maxWaiting = maxWaiting;
  }

  start(): void {
    void this.#refresh();
    this.#timer = this.#parts.environment.every(REFRESH_MS, () => void this.#refresh());
    this.#timer.unref();
  }

  /** Why the last fetch of the keys failed; empty if it did not. */
  get problem(): string {
    if (this.#failure === '') return '';
    const effect = this.#keys === undefined ? 'None of its tokens can log in yet' : 'The previous keys stay in use';
    return printable(`cannot fetch the keys of the token issuer: ${this.#failure}. ${effect}`);
  }

  stop(): void {
    this.#parts.environment.cancel(this.#timer);
    this.#stopping.abort();
  }

  /**
   * Yields the keys that can have signed a token: the known ones, and then the new ones of the next fetch, since an issuer may reuse a
   * key id. It waits for that fetch instead of failing, because clients give up after a refused login. So forged tokens that use up the
   * fetches cannot get a valid token refused after a key rotation.
   * @throws VarveError CONNECTION_LOST if the issuer would have to be asked, and does not answer; OVERLOADED
   */
  async *candidates(header: KeyWanted): AsyncGenerator<object> {
    const known = await this.#matching(header);
    yield* known;
    if (this.#waiting >= this.#maxWaiting)
      throw new VarveError('OVERLOADED', 'too many tokens with unknown keys at once');
    this.#waiting++;
    const isFresh = await this.#refresh();
    this.#waiting--;
    yield* (await this.#matching(header)).filter((key) => !known.includes(key));
    if (!isFresh)
      throw new VarveError('CONNECTION_LOST', "the token's key is unknown, and its issuer cannot be reached");
  }

  async #matching(header: KeyWanted): Promise<object[]> {
    const keys: object[] = [];
    try {
      if (this.#keys !== undefined) keys.push(await this.#keys(header, { payload: '', signature: '' }));
    } catch (error) {
      // Several keys fit a token without a key id.
      if ((error as { code?: string }).code === 'ERR_JWKS_MULTIPLE_MATCHING_KEYS')
        for await (const key of error as AsyncIterable<object>) keys.push(key);
    }
    return keys;
  }

  /** Fetches the keys again. Callers share the next fetch, since a running one may miss the newest key. @returns whether it succeeded */
  #refresh(): Promise<boolean> {
    const { environment } = this.#parts;
    const fetchInTurn = async (): Promise<boolean> => {
      const waitMs = this.#fetchedAt + MIN_INTERVAL_MS - environment.monotonic();
      if (waitMs > 0) await sleep(environment, waitMs, this.#stopping.signal);
      this.#next = undefined;
      this.#fetchedAt = environment.monotonic();
      await this.#fetchKeys();
      return true;
    };
    this.#next ??= this.#fetches.run(() => fetchInTurn().catch((error: Error) => this.#report(error)));
    return this.#next;
  }

  async #fetchKeys(): Promise<void> {
    const { createLocalJWKSet } = await import('jose');
    const { options, onEvent } = this.#parts;
    const document = await this.#keySet();
    const text = JSON.stringify(document);
    if (text === this.#document) return;
    this.#keys = createLocalJWKSet(document as JSONWebKeySet);
    [this.#document, this.#failure] = [text, ''];
    const details = { issuer: options.issuer, keys: (document as JSONWebKeySet).keys.length };
    onEvent({ level: 'info', event: 'token-keys-renewed', details });
  }

  async #keySet(): Promise<unknown> {
    const { jwksFile, jwksUrl, jwksTokenFile } = this.#parts.options;
    if (jwksFile !== undefined) return readKeySet(jwksFile);
    if (jwksUrl === undefined) return this.#get(this.#discoveredUrl ?? (await this.#discover()));
    return this.#get(jwksUrl, jwksTokenFile ? { authorization: `Bearer ${readBearerToken(jwksTokenFile)}` } : {});
  }

  /** Looks up the URL of the issuer's keys (OpenID Connect Discovery 1.0, §4). */
  async #discover(): Promise<string> {
    const { options, allowPlaintext } = this.#parts;
    const url = `${options.issuer.replace(/\/$/, '')}/.well-known/openid-configuration`;
    const { issuer, jwks_uri: keysUrl } = Object(await this.#get(url));
    if (issuer !== options.issuer)
      throw new Error(`${url} names the issuer ${shown(issuer)}: set tokens.issuer to that`);
    const obstacle = obstacleToFetching(keysUrl, allowPlaintext);
    if (obstacle !== undefined) throw new Error(`${url}: jwks_uri ${obstacle}`);
    this.#discoveredUrl = keysUrl;
    return keysUrl;
  }

  #get(url: string, headers: Record<string, string> = {}): Promise<unknown> {
    const policy = { ...SERVICE_PAUSES, timeoutMs: FETCH_MS, signal: this.#stopping.signal };
    return retryWithin(this.#parts.environment, policy, (leftMs) =>
      this.#getOnce(url, headers, attemptMsWithin(leftMs)),
    );
  }

  /** @throws VarveError CONNECTION_LOST if another attempt may succeed */
  async #getOnce(url: string, headers: Record<string, string>, timeoutMs: number): Promise<unknown> {
    const { environment } = this.#parts;
    const { signal } = this.#stopping;
    const request = new AbortController();
    const abort = (): void => request.abort(new Error(`no answer within ${timeoutMs} ms`));
    signal.throwIfAborted();
    signal.addEventListener('abort', abort);
    const timer = environment.after(timeoutMs, abort);
    let status = 0;
    try {
      const { get } = builtin(new URL(url).protocol === 'https:' ? 'https' : 'http');
      const response = await new Promise<IncomingMessage>((resolve, reject) => {
        const options = {
          headers: { 'user-agent': 'varve', accept: '*/*', ...headers },
          lookup,
          signal: request.signal,
        };
        get(url, options, resolve).on('error', reject);
      });
      status = response.statusCode!;
      // A redirect could lead away from TLS, or take the bearer token elsewhere.
      if (status !== 200)
        throw new Error(`status ${status}${response.headers.location ? ', an unexpected redirect' : ''}`);
      const chunks: Uint8Array[] = [];
      let bytes = 0;
      for await (const chunk of response) {
        bytes += chunk.length;
        if (bytes > DOCUMENT_BYTES_MAX) throw new Error(`more than ${DOCUMENT_BYTES_MAX} bytes`);
        chunks.push(chunk);
      }
      return JSON.parse(new TextDecoder().decode(Buffer.concat(chunks)));
    } catch (error) {
      const cause = (request.signal.reason ?? error) as NodeJS.ErrnoException;
      const message = `${url}: ${cause.message || cause.code}`;
      throw isTransientStatus(status) || isNetworkError(cause)
        ? new VarveError('CONNECTION_LOST', message)
        : new Error(message);
    } finally {
      environment.cancel(timer);
      signal.removeEventListener('abort', abort);
      abort();
    }
  }

  #report({ message }: Error): false {
    const isNew = message !== this.#failure && !this.#stopping.signal.aborted;
    [this.#document, this.#failure, this.#discoveredUrl] = ['', message, undefined];
    const details = { issuer: this.#parts.options.issuer, message: this.problem };
    if (isNew) this.#parts.onEvent({ level: 'warn', event: 'token-keys-unavailable', details });
    return false;
  }
}

/** @throws VarveError INVALID_CONFIG, which does not quote the file: it may be a private key that was given by mistake */
function readKeySet(path: string): unknown {
  const text = readSettingsFile(path);
  try {
    const document = JSON.parse(text);
    const isPublic = (key: object): boolean => 'kty' in key && !('d' in key) && !('k' in key);
    if (document.keys.every(isPublic)) return document;
  } catch {
    // The parser's message would quote the text.
  }
  throw new VarveError(
    'INVALID_CONFIG',
    `${path} is not a JWK set of public keys: expected JSON such as {"keys": […]}`,
  );
}

/** Kubernetes mounts its tokens readable for all, so the file's mode is not checked. @throws VarveError INVALID_CONFIG */
function readBearerToken(path: string): string {
  const token = readSettingsFile(path).trim();
  // The error of `fetch` for an invalid header would quote the token.
  if (/^[!-~]+$/.test(token)) return token;
  throw new VarveError('INVALID_CONFIG', `${path} does not hold a bearer token: expected one line without spaces`);
}
