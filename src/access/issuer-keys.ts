/**
 * The public keys of a token issuer (RFC 7517). They are fetched at the start, every few minutes, and when a token names an unknown
 * one. While the issuer is down, the last keys stay in use. Clients cannot cause more than one fetch in `MIN_INTERVAL_MS`.
 */
import type { JSONWebKeySet, JWTVerifyGetKey } from 'jose';
import { type Environment, sleep, type Timer } from '../environment.js';
import { VarveError } from '../errors.js';
import { printable } from '../input/terminal-text.js';
import type { NodeEvent } from '../node-event.js';
import { SerialQueue } from '../serial-queue.js';
import { shown } from '../shown.js';
import { obstacleToFetching, type TokenOptions } from './token-options.js';

/** How long a key that the issuer has withdrawn is still accepted. */
const REFRESH_MS = 300_000;
/** The shortest time between fetches. Together with `FETCH_MS`, it must stay below a client's login timeout. */
const MIN_INTERVAL_MS = 2000;
const FETCH_MS = 5000;
const DOCUMENT_BYTES_MAX = 1024 * 1024;
/** The limit on logins that wait for a fetch, which leaves room for logins whose key is known. */
const MAX_WAITING = 512;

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
  #waiting = 0;
  #timer: Timer | undefined;

  constructor(parts: IssuerParts) {
    this.#parts = parts;
  }

  start(): void {
    void this.#refresh();
    this.#timer = this.#parts.environment.every(REFRESH_MS, () => void this.#refresh());
    this.#timer.unref();
  }

  stop(): void {
    this.#parts.environment.cancel(this.#timer);
    this.#stopping.abort();
  }

  /**
   * The keys that can have signed a token. For an unknown key, this waits for the next fetch instead of failing, because clients give
   * up after a refused login. So forged tokens that use up the fetches cannot get a valid token refused after a key rotation.
   * @throws VarveError CONNECTION_LOST if the issuer would have to be asked, and does not answer; OVERLOADED
   */
  async find(header: KeyWanted): Promise<object[]> {
    const known = await this.#matching(header);
    if (known.length > 0) return known;
    if (this.#waiting >= MAX_WAITING) throw new VarveError('OVERLOADED', 'too many tokens with unknown keys at once');
    this.#waiting++;
    const isFresh = await this.#refresh();
    this.#waiting--;
    const found = await this.#matching(header);
    if (isFresh || found.length > 0) return found;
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
    const document = await this.#get(options.jwksUrl ?? this.#discoveredUrl ?? (await this.#discover()));
    const text = JSON.stringify(document);
    if (text === this.#document) return;
    this.#keys = createLocalJWKSet(document as JSONWebKeySet);
    [this.#document, this.#failure] = [text, ''];
    onEvent({ level: 'info', event: 'token-keys-renewed', details: { keys: (document as JSONWebKeySet).keys.length } });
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

  async #get(url: string): Promise<unknown> {
    const { environment } = this.#parts;
    const { signal } = this.#stopping;
    const request = new AbortController();
    const abort = (): void => request.abort(new Error(`no answer within ${FETCH_MS} ms`));
    signal.throwIfAborted();
    signal.addEventListener('abort', abort);
    const timer = environment.after(FETCH_MS, abort);
    try {
      // A redirect could lead away from TLS.
      // biome-ignore lint/style/noRestrictedGlobals: the issuer is not simulated
      const response = await fetch(url, { signal: request.signal, redirect: 'error' });
      if (!response.ok) throw new Error(`status ${response.status}`);
      const chunks: Uint8Array[] = [];
      let bytes = 0;
      for await (const chunk of response.body ?? []) {
        bytes += chunk.length;
        if (bytes > DOCUMENT_BYTES_MAX) throw new Error(`more than ${DOCUMENT_BYTES_MAX} bytes`);
        chunks.push(chunk);
      }
      return JSON.parse(new TextDecoder().decode(Buffer.concat(chunks)));
    } catch (error) {
      const { message, code } = ((error as Error).cause ?? error) as NodeJS.ErrnoException;
      throw new Error(`${url}: ${message || code}`);
    } finally {
      environment.cancel(timer);
      signal.removeEventListener('abort', abort);
      abort();
    }
  }

  #report({ message }: Error): false {
    const isNew = message !== this.#failure && !this.#stopping.signal.aborted;
    [this.#document, this.#failure, this.#discoveredUrl] = ['', message, undefined];
    const effect = this.#keys === undefined ? 'No token can log in yet' : 'The previous keys stay in use';
    const details = { message: printable(`cannot fetch the keys of the token issuer: ${message}. ${effect}`) };
    if (isNew) this.#parts.onEvent({ level: 'warn', event: 'token-keys-unavailable', details });
    return false;
  }
}
