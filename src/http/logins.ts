/**
 * Finds out who sends a request: by a bearer token or HTTP Basic, a session cookie or a client certificate, in this order. Sessions are
 * kept in this node's memory, and end when their user is changed or removed, or their token expires.
 */
import { createHmac, randomBytes } from 'node:crypto';
import { TLSSocket } from 'node:tls';
import type { Context } from 'hono';
import { deleteCookie, getCookie, setCookie } from 'hono/cookie';
import { Authenticator, isAdmitted } from '../listener/authenticator.js';
import type { ResolvedListenerOptions } from '../listener/options.js';
import type { Node } from '../cluster/node/node.js';
import type { TokenLogin } from '../access/broker-security.js';
import type { User } from '../access/users.js';
import { VarveError } from '../errors/errors.js';
import { Caller } from './api/caller.js';
import { HttpError, notLoggedIn } from './api/failures.js';
import type { HttpEnv } from './api/handler.js';
import { Sessions } from './sessions.js';

const SESSION_MS = 12 * 3_600_000;
const ATTEMPTS = { windowMs: 60_000, perUser: 10, perAddress: 100, remembered: 10_000 };

const LOG_INTERVAL_MS = 1000;

interface Login {
  readonly name: string;
  /** The logged-in user, compared by identity since any change replaces the object. Undefined for a token login. */
  readonly user?: User;
  readonly token?: TokenLogin;
}

export class Logins {
  readonly #node: Node;
  readonly #allowAnonymous: boolean;
  readonly #authenticator: Authenticator;
  readonly #sessions = new Sessions<Login & { readonly endsAt: number }>();
  readonly #secret = randomBytes(32);
  /** The digest of each user's password once it has been checked: tools send it with every request, and hashing it is slow. */
  readonly #proven = new WeakMap<User, string>();
  /** Password checks in progress, by digest. */
  readonly #checking = new Map<string, Promise<Login>>();
  /**
   * Failed and unfinished logins, by address and by address with user. A limit by user alone would let anybody lock that user
   * out.
   */
  readonly #attempts = new Map<string, { count: number; readonly endsAt: number }>();
  #tokenLoggedAt = Number.NEGATIVE_INFINITY;

  constructor(
    node: Node,
    { allowAnonymous, allowTokens }: ResolvedListenerOptions,
    users: Readonly<Record<string, string>> | undefined,
  ) {
    this.#node = node;
    this.#allowAnonymous = allowAnonymous;
    this.#authenticator = new Authenticator(node.security, users, allowTokens);
  }

  get hasUsers(): boolean {
    return this.#authenticator.mechanisms.length > 0;
  }

  /** Authenticates a request. Returns undefined if the client has to log in. @throws HttpError 401 for wrong credentials, 429, 503 */
  async callerOf(c: Context<HttpEnv>): Promise<Caller | undefined> {
    this.#checkCurrent();
    const { socket } = c.env.incoming;
    const certificate = socket instanceof TLSSocket ? socket.getPeerX509Certificate() : undefined;
    if (certificate !== undefined && !(socket as TLSSocket).authorized) {
      throw notLoggedIn(`invalid client certificate (${(socket as TLSSocket).authorizationError})`);
    }
    const authorization = c.req.header('authorization');
    // RabbitMQ's tools always send a password. A listener without users ignores it, as the brokers' listeners do.
    const login =
      authorization !== undefined && this.hasUsers ? await this.#checkHeader(c, authorization) : this.#sessionOf(c);
    if (login !== undefined) return this.#callerFor(c, login);
    if (certificate === undefined && !this.#allowAnonymous) return undefined;
    const access = this.#node.security.accessOf(certificate, 'http', addressOf(c));
    return new Caller(access.names.join(', ') || null, access);
  }

  /** Begins a session. @throws HttpError 401, 429, 503 */
  async logIn(c: Context<HttpEnv>, given: string, password: string): Promise<Caller> {
    this.#checkCurrent();
    const login = await this.#checkSecret(addressOf(c), given, password);
    const { name } = login;
    const now = this.#node.environment.monotonic();
    const token = randomBytes(32).toString('base64url');
    const endsAt = Math.min(now + SESSION_MS, login.token?.endsAt ?? Number.POSITIVE_INFINITY);
    this.#sessions.add(token, { ...login, endsAt }, now);
    const secure = c.env.incoming.socket instanceof TLSSocket;
    setCookie(c, this.#cookieName, token, { httpOnly: true, sameSite: 'Strict', secure, path: '/' });
    this.#node.options.onEvent({ level: 'info', event: 'http-login', details: { user: name, client: addressOf(c) } });
    return this.#callerFor(c, login);
  }

  logOut(c: Context<HttpEnv>): void {
    this.#sessions.delete(deleteCookie(c, this.#cookieName, { path: '/' }) ?? '');
  }

  /** The session cookie's name, which must not clash with other nodes' because browsers share cookies among the ports of a host. */
  get #cookieName(): string {
    return `varve-${this.#node.options.nodeId}-${this.#node.port}`;
  }

  #checkCurrent(): void {
    if (this.#node.access.isCurrent) return;
    const message = 'this node has had no quorum since its start, so it does not know the users yet: try another';
    throw new HttpError(503, 'NOT_ENOUGH_NODES', message);
  }

  #callerFor(c: Context<HttpEnv>, { name, user, token }: Login): Caller {
    if (token !== undefined) return new Caller(name, token.accessAt('http', addressOf(c)));
    return new Caller(name, this.#node.security.accessOf(name, 'http', addressOf(c)), user?.tags);
  }

  #sessionOf(c: Context<HttpEnv>): Login | undefined {
    const session = this.#sessions.get(getCookie(c, this.#cookieName) ?? '', this.#node.environment.monotonic());
    if (session === undefined) return undefined;
    const { name, user, token } = session;
    if (this.#authenticator.user(name) !== user) return undefined;
    return token !== undefined || isAdmitted(user, addressOf(c)) ? session : undefined;
  }

  /** Checks an Authorization header: a bearer token (RFC 6750 §2.1), or else Basic credentials (RFC 7617). */
  #checkHeader(c: Context<HttpEnv>, authorization: string): Promise<Login> {
    const token = /^bearer +(\S+)$/i.exec(authorization)?.[1];
    if (token === undefined) return this.#checkSecret(addressOf(c), ...basicCredentials(authorization));
    return this.#checkToken(addressOf(c), token).catch((error: unknown) => {
      if (error instanceof HttpError) c.header('www-authenticate', 'Bearer realm="Varve", error="invalid_token"');
      throw error;
    });
  }

  /** Checks a password, or a token that is given in its place. */
  #checkSecret(address: string, name: string, secret: string): Promise<Login> {
    const asPassword = (): Promise<Login> => this.#check(address, name, secret);
    if (!this.#authenticator.isToken(secret)) return asPassword();
    return this.#checkToken(address, secret).catch((refusal) => asPassword().catch(() => Promise.reject(refusal)));
  }

  /** Failures are not counted: tokens cannot be guessed, and expired ones must not lock out all clients behind a proxy. */
  async #checkToken(address: string, text: string): Promise<Login> {
    try {
      const token = await this.#authenticator.checkToken(text);
      return { name: token.user, token };
    } catch (error) {
      if (!(error instanceof VarveError && error.code === 'AUTHENTICATION_FAILED')) throw error;
      const now = this.#node.environment.monotonic();
      if (now - this.#tokenLoggedAt >= LOG_INTERVAL_MS) {
        this.#tokenLoggedAt = now;
        const details = { listener: 'http', client: address, message: error.message };
        this.#node.options.onEvent({ level: 'warn', event: 'login-failed', details });
      }
      throw notLoggedIn(error.message);
    }
  }

  async #check(address: string, name: string, password: string): Promise<Login> {
    const digestOf = (...parts: string[]): string =>
      createHmac('sha256', this.#secret).update(JSON.stringify(parts)).digest('base64');
    const [key, digest] = [`${address} ${digestOf(name)}`, digestOf(name, password)];
    const pending = this.#checking.get(`${address} ${digest}`);
    if (pending !== undefined) return pending;
    // Check the limit before the password cache, which would otherwise allow unlimited guesses.
    if (this.#attemptsOf(address) >= ATTEMPTS.perAddress || this.#attemptsOf(key) >= ATTEMPTS.perUser) {
      throw new HttpError(429, 'OVERLOADED', 'too many failed logins from this address: wait a minute');
    }
    const user = this.#authenticator.user(name);
    if (user !== undefined && this.#proven.get(user) === digest && isAdmitted(user, address)) return { name, user };
    const attempts = [this.#countAttempt(address), this.#countAttempt(key)];
    // The password is checked even if the client leaves, since a right one must not count as a failed attempt.
    const checking = this.#authenticator.checkPassword(name, password, { from: address }).then(
      () => {
        if (user === undefined || this.#authenticator.user(name) !== user)
          throw notLoggedIn('the user has just changed');
        for (const each of attempts) each.count--;
        this.#proven.set(user, digest);
        return { name, user };
      },
      (error: unknown) => {
        if (!(error instanceof VarveError && error.code === 'AUTHENTICATION_FAILED')) throw error;
        const details = { listener: 'http', client: address, message: error.message };
        this.#node.options.onEvent({ level: 'warn', event: 'login-failed', details });
        throw notLoggedIn('wrong user name or password');
      },
    );
    this.#checking.set(`${address} ${digest}`, checking);
    return checking.finally(() => this.#checking.delete(`${address} ${digest}`));
  }

  #attemptsOf(key: string): number {
    dropEnded(this.#attempts, this.#node.environment.monotonic());
    return this.#attempts.get(key)?.count ?? 0;
  }

  #countAttempt(key: string): { count: number } {
    const attempts = this.#attempts.get(key) ?? {
      count: 0,
      endsAt: this.#node.environment.monotonic() + ATTEMPTS.windowMs,
    };
    this.#attempts.set(key, attempts);
    if (this.#attempts.size > ATTEMPTS.remembered) this.#attempts.delete(this.#attempts.keys().next().value!);
    attempts.count++;
    return attempts;
  }
}

/** @param map ordered by expiry */
function dropEnded(map: Map<string, { readonly endsAt: number }>, now: number): void {
  for (const [key, { endsAt }] of map) {
    if (endsAt > now) return;
    map.delete(key);
  }
}

function addressOf(c: Context<HttpEnv>): string {
  return c.env.incoming.socket.remoteAddress ?? '';
}

/** Parses an HTTP Basic `Authorization` header (RFC 7617). */
function basicCredentials(authorization: string): [name: string, password: string] {
  const text = Buffer.from(/^basic +(\S+)$/i.exec(authorization)?.[1] ?? '', 'base64').toString();
  const colon = text.indexOf(':');
  if (colon < 0)
    throw notLoggedIn('the Authorization header must be HTTP Basic, with a user and a password, or a bearer token');
  return [text.slice(0, colon), text.slice(colon + 1)];
}
