/** The login of one connection: its user, its access rights, and the token that it expires with. authenticator.ts checks the credentials. */
import type { X509Certificate } from 'node:crypto';
import { type Environment, type BrokerSecurity, type ClientAccess, type TokenLogin, VarveError } from '../main.js';
import type { Applicant } from './admission.js';
import { type Authenticator, isAdmitted, type SaslExchange } from './authenticator.js';

/** What the logins of a listener share. */
export interface LoginHost {
  readonly environment: Environment;
  readonly protocol: { readonly name: string };
  readonly options: { readonly allowAnonymous: boolean };
  readonly security: BrokerSecurity;
  readonly authenticator: Authenticator;
}

interface LoginEvents {
  onLoggedIn(): void;
  /** Called when the credentials are wrong. */
  onRefused(error: VarveError): void;
  /** Called when the credentials could not be checked. Close the connection: clients retry after that, but give up after a refusal. */
  onError(error: unknown): void;
}

const no = (): boolean => false;
const NO_ACCESS: ClientAccess = {
  names: [],
  // A user without a name never exists, so this principal has no rights.
  principal: '[true]',
  isRevoked: false,
  isBound: true,
  allows: no,
  mayKnow: no,
  allowsSome: no,
  mayOpen: no,
  holds: no,
  allowsExactly: no,
  isDenied: no,
  subject: undefined,
  hasTag: no,
  denialsOf: () => undefined,
  denied() {},
  changed() {},
};

export class ClientLogin {
  readonly #host: LoginHost;
  readonly #from: string;
  readonly #events: LoginEvents;
  #access = NO_ACCESS;
  #user: string | undefined;
  #tokenLogin: TokenLogin | undefined;
  /** The last token passed to `withToken`, kept because some protocols repeat it in every request. */
  #token: string | undefined;
  /** Set while passwords wait to be hashed. */
  #wait: { readonly since: number; readonly hashes: Set<AbortController> } | undefined;
  #waitedMs = 0;
  #isClosed = false;

  /** @param from the client's IP address */
  constructor(host: LoginHost, from: string, certificate: X509Certificate | undefined, events: LoginEvents) {
    this.#host = host;
    this.#from = from;
    this.#events = events;
    if (certificate !== undefined || host.options.allowAnonymous)
      this.#access = host.security.accessOf(certificate, host.protocol.name, from);
  }

  get isAuthenticated(): boolean {
    return this.#access !== NO_ACCESS;
  }

  get user(): string | undefined {
    return this.#user;
  }

  get access(): ClientAccess {
    return this.#access;
  }

  /** The time until the token expires; Infinity without a token. */
  get msLeft(): number {
    return (this.#tokenLogin?.endsAt ?? Number.POSITIVE_INFINITY) - this.#host.environment.monotonic();
  }

  /** How long the client has been waiting for its password to be hashed; 0 if it is not waiting. */
  get waitingMs(): number {
    return this.#wait === undefined ? 0 : this.#host.environment.monotonic() - this.#wait.since;
  }

  /** The sum of such waits, which are the node's delay and not the client's. */
  get waitedMs(): number {
    return this.#waitedMs + this.waitingMs;
  }

  /** Takes the client's passwords out of the line. */
  close(): void {
    this.#isClosed = true;
    for (const hash of this.#wait?.hashes ?? [])
      hash.abort(new VarveError('CONNECTION_LOST', 'the connection closed before its password was checked'));
  }

  sasl(mechanism: string): SaslExchange {
    const exchange = this.#host.authenticator.exchange(mechanism, (...login) => this.#logIn(...login), this.#applicant);
    return {
      get isComplete() {
        return exchange.isComplete;
      },
      get refusal() {
        return exchange.refusal;
      },
      step: async (token) => {
        // A refusal is reported once, and at once, since the client may not take another step.
        if (exchange.refusal !== undefined) throw exchange.refusal;
        const answer = await this.#reportFailure(exchange.step(token));
        if (exchange.refusal !== undefined) this.#events.onRefused(exchange.refusal);
        return answer;
      },
    };
  }

  withPassword(user: string, password: string): Promise<void> {
    const checked = this.#host.authenticator.check(user, password, this.#applicant);
    return this.#reportFailure(checked.then((token) => this.#logIn(token?.user ?? user, token)));
  }

  withToken(token: string): Promise<void> | undefined {
    if (token === this.#token && this.msLeft > 0) return undefined;
    const logIn = (login: TokenLogin): void => {
      this.#logIn(login.user, login);
      this.#token = token;
    };
    return this.#reportFailure(this.#host.authenticator.checkToken(token).then(logIn));
  }

  withSecret(user: string, isSignedWith: (secret: string) => boolean): void {
    const found = this.#host.authenticator.user(user);
    const { password, signingSecret = password } = (isAdmitted(found, this.#from) && found) || {};
    // The signature is checked for an unknown user too, so that timing does not reveal which users exist.
    if (isSignedWith(signingSecret ?? '') && signingSecret !== undefined) {
      if (user !== this.#user) this.#logIn(user);
      return;
    }
    const error = new VarveError('AUTHENTICATION_FAILED', 'the access key or the signature is missing or wrong');
    this.#events.onRefused(error);
    throw error;
  }

  /**
   * Why the login is no longer valid; undefined while it is, and before a login.
   * @param mayRenew the client still has time to replace an expired token
   */
  whyEnded(mayRenew: boolean): string | undefined {
    if (this.#user === undefined) return undefined;
    if (this.#tokenLogin === undefined) {
      const isRemoved = this.#access.isRevoked || this.#host.authenticator.user(this.#user) === undefined;
      return isRemoved ? 'the user has been removed' : undefined;
    }
    if (this.#access.isRevoked) return "a user with a password has been added under the token's name";
    return this.msLeft <= 0 && !mayRenew ? 'the token has expired' : undefined;
  }

  get #applicant(): Applicant {
    return { from: this.#from, waitFor: (hash) => this.#waitFor(hash) };
  }

  #waitFor<T>(hash: (left: AbortSignal) => Promise<T>): Promise<T> {
    const left = new AbortController();
    this.#wait ??= { since: this.#host.environment.monotonic(), hashes: new Set() };
    const hashes = this.#wait.hashes.add(left);
    if (this.#isClosed) this.close();
    return hash(left.signal).finally(() => {
      hashes.delete(left);
      if (hashes.size === 0) [this.#waitedMs, this.#wait] = [this.waitedMs, undefined];
    });
  }

  /** @throws VarveError AUTHENTICATION_FAILED */
  #logIn(user: string, token?: TokenLogin): void {
    const { protocol, security } = this.#host;
    if (this.#tokenLogin !== undefined && token?.user !== this.#user)
      throw new VarveError(
        'AUTHENTICATION_FAILED',
        'a login by token can only be renewed with a token for the same user',
      );
    this.#events.onLoggedIn();
    this.#user = user;
    this.#tokenLogin = token;
    this.#access = token?.accessAt(protocol.name, this.#from) ?? security.accessOf(user, protocol.name, this.#from);
  }

  async #reportFailure<T>(authentication: Promise<T>): Promise<T> {
    try {
      return await authentication;
    } catch (error) {
      if (error instanceof VarveError && error.code === 'AUTHENTICATION_FAILED') this.#events.onRefused(error);
      else this.#events.onError(error);
      throw error;
    }
  }
}
