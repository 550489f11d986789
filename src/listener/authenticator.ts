/** Checks passwords and tokens, and runs SASL exchanges. Unknown users get the same answers as a wrong password. */
import { isLoopback } from '../access/open-port.js';
import { createHash, createHmac, randomBytes, timingSafeEqual } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import type { BrokerSecurity, ScramCredential, ScramMechanism, TokenLogin, User, VarveError } from '../main.js';
import { type Applicant, admission } from './admission.js';
import { INVALID_TOKEN, OAUTHBEARER, parseOauthBearer } from './oauthbearer.js';
import {
  deriveCredential,
  failed,
  SALT_BYTES,
  SCRAM_MECHANISMS,
  type ScramChallenge,
  scramChallenge,
  unmatchableCredential,
  wrongPassword,
} from './scram.js';

/** The server's side of one SASL authentication. */
export interface SaslExchange {
  /** True once the client is authenticated. The last answer must still be sent. */
  readonly isComplete: boolean;
  /** Set when the last answer was OAUTHBEARER's error message, which some clients mistake for a success. @internal */
  readonly refusal?: VarveError | undefined;
  /** Answers the client's next token. @throws VarveError AUTHENTICATION_FAILED, with a message for the client; OVERLOADED */
  step(token: Buffer): Promise<Buffer>;
}

const UNKNOWN: Applicant = { from: '' };

export class Authenticator {
  readonly #security: BrokerSecurity;
  readonly #tokens: BrokerSecurity['tokens'];
  readonly #ownUsers: ReadonlyMap<string, User> | undefined;
  readonly #secret = randomBytes(32);
  /** Cached SCRAM credentials of users with a plain-text password. */
  readonly #derived = new WeakMap<User, Partial<Record<ScramMechanism, ScramCredential>>>();
  /**
   * A keyed hash of the password that each user last logged in with, so that only the first login costs a key derivation. A wrong password
   * always does. Any change of a user replaces its `User` object, which invalidates the entry.
   */
  readonly #proved = new WeakMap<User, Buffer>();
  /** The number of passwords hashed, for the metrics. */
  hashes = 0;

  /** @param passwords passwords by user name, in addition to the node's users */
  constructor(security: BrokerSecurity, passwords: Readonly<Record<string, string>> | undefined, allowTokens = true) {
    this.#security = security;
    this.#tokens = allowTokens ? security.tokens : undefined;
    this.#ownUsers = passwords && new Map(Object.entries(passwords).map(([name, password]) => [name, { password }]));
  }

  /** The SASL mechanisms on offer; none while the listener has no users and accepts no tokens. */
  get mechanisms(): readonly string[] {
    const others = [
      ...((this.#ownUsers ?? this.#security.users) === undefined ? [] : SCRAM_MECHANISMS),
      ...(this.#tokens === undefined ? [] : [OAUTHBEARER]),
    ];
    return others.length === 0 ? [] : ['PLAIN', ...others];
  }

  user(name: string): User | undefined {
    return this.#security.users?.get(name) ?? this.#ownUsers?.get(name);
  }

  /** Whether the listener accepts tokens, and the password has the form of a token. */
  isToken(password: string): boolean {
    return this.#tokens?.isToken(password) === true;
  }

  /** @throws VarveError AUTHENTICATION_FAILED, OVERLOADED, CONNECTION_LOST */
  async checkToken(token: string): Promise<TokenLogin> {
    const login = await this.#tokens?.verify(token);
    if (login === undefined) throw failed('this listener accepts no tokens');
    // Refuse the names of local users, or an "admin" at the issuer would get the rights of the cluster's "admin".
    if (this.user(login.user) === undefined) return login;
    throw failed(`the token is for ${JSON.stringify(login.user)}, which is the name of a user with a password`);
  }

  /**
   * Checks a password, which may be a token. The name that comes with a token is ignored, as in RabbitMQ.
   * @returns undefined if it is the user's own password
   * @throws VarveError as `checkToken`
   */
  async check(name: string, password: string, client: Applicant = UNKNOWN): Promise<TokenLogin | undefined> {
    const asPassword = async (): Promise<undefined> => void (await this.checkPassword(name, password, client));
    if (!this.isToken(password)) return asPassword();
    return this.checkToken(password).catch((refusal) => asPassword().catch(() => Promise.reject(refusal)));
  }

  /** @throws VarveError AUTHENTICATION_FAILED, OVERLOADED, CONNECTION_LOST */
  async checkPassword(name: string, password: string, client: Applicant = UNKNOWN): Promise<void> {
    const proof = this.#proofOf(name, password);
    const isProved = (user: User | undefined): boolean => {
      const proved = user && this.#proved.get(user);
      // Skip the cache if the user may not log in from this address: a quick refusal would reveal that the password is right.
      return proved !== undefined && timingSafeEqual(proof, proved) && isAdmitted(user, client.from);
    };
    if (isProved(this.user(name))) return;
    const checked = await admission.hash(client, name, async () => {
      const user = this.user(name);
      // Another connection may have proved the same password during the wait.
      if (isProved(user)) return user;
      const [mechanism = 'SCRAM-SHA-256'] = Object.keys(user?.scram ?? {}) as ScramMechanism[];
      const { salt, iterations, storedKey } = this.#storedCredential(name, mechanism);
      // Derive a key for every kind of credential, so that each guess costs the same, and timing does not reveal the kind.
      const given = await this.#derive(mechanism, password, salt, iterations);
      const isRight =
        user?.password === undefined
          ? timingSafeEqual(given.storedKey, storedKey) || matchesHash(user, password)
          : timingSafeEqual(proof, this.#proofOf(name, user.password));
      if (!isRight) throw wrongPassword();
      this.#proved.set(user!, proof);
      return user;
    });
    this.#confirm(name, checked, client.from);
  }

  #proofOf(name: string, password: string): Buffer {
    return createHmac('sha256', this.#secret).update(`password ${name}\0${password}`).digest();
  }

  /**
   * The last step of a login. The user may have been removed, or given another password, while it was checked.
   * @param checked the user whose secret the client has proved
   * @throws VarveError AUTHENTICATION_FAILED
   */
  #confirm(name: string, checked: User | undefined, from: string): void {
    const user = this.user(name);
    const secretsOf = (of: User | undefined): unknown => of && { ...of, tags: undefined };
    if (!isAdmitted(user, from) || !isDeepStrictEqual(secretsOf(user), secretsOf(checked))) throw wrongPassword();
  }

  /** @param mechanism one of `mechanisms` */
  exchange(
    mechanism: string,
    onAuthenticated: (user: string, token?: TokenLogin) => void,
    client: Applicant = UNKNOWN,
  ): SaslExchange {
    let challenge: ScramChallenge | undefined;
    let challenged: User | undefined;
    let refusal: VarveError | undefined;
    let acceptsToken = this.mechanisms.includes(mechanism);
    const complete = (user: string, answer: string, login?: TokenLogin): string => {
      onAuthenticated(login?.user ?? user, login);
      exchange.isComplete = true;
      return answer;
    };
    const bearer = async (message: string): Promise<string> => {
      if (refusal !== undefined) throw refusal;
      const { token, actAs } = parseOauthBearer(message);
      const login = await this.checkToken(token).catch((error: VarveError) => {
        if (error.code !== 'AUTHENTICATION_FAILED') throw error;
        // RFC 7628 §3.2.3: the exchange fails when the client has acknowledged the error.
        [refusal, acceptsToken] = [error, true];
      });
      if (login === undefined) return INVALID_TOKEN;
      if ((actAs ?? login.user) !== login.user) throw failed("the authorization id differs from the token's user");
      return complete(login.user, '', login);
    };
    const answer = async (token: string): Promise<string> => {
      if (mechanism === OAUTHBEARER) return bearer(token);
      if (mechanism === 'PLAIN') {
        const [user, password] = parsePlain(token);
        return complete(user, '', await this.check(user, password, client));
      }
      if (challenge !== undefined) {
        const signature = challenge.verify(token);
        this.#confirm(challenge.user, challenged, client.from);
        return complete(challenge.user, signature);
      }
      const scram = mechanism as ScramMechanism;
      challenge = await scramChallenge(scram, token, (user) => {
        challenged = this.user(user);
        return this.#credential(user, scram, client);
      });
      acceptsToken = true;
      return challenge.message;
    };
    const exchange = {
      isComplete: false,
      get refusal() {
        return refusal;
      },
      step: async (token: Buffer): Promise<Buffer> => {
        if (!acceptsToken) throw failed('unexpected SASL message');
        acceptsToken = false;
        return Buffer.from(await answer(token.toString()));
      },
    };
    return exchange;
  }

  /** A user's SCRAM credential. Whoever has none gets one that no password matches, with a stable salt like a real one. */
  #storedCredential(name: string, mechanism: ScramMechanism): ScramCredential {
    const salt = createHmac('sha256', this.#secret).update(`${mechanism} ${name}`).digest().subarray(0, SALT_BYTES);
    return this.user(name)?.scram?.[mechanism] ?? unmatchableCredential(mechanism, salt);
  }

  /** Like `#storedCredential`, but derives the credential of a user with a plain-text password. */
  async #credential(name: string, mechanism: ScramMechanism, client: Applicant): Promise<ScramCredential> {
    const [user, stored] = [this.user(name), this.#storedCredential(name, mechanism)];
    if (user?.password === undefined) return stored;
    const derived = this.#derived.get(user) ?? {};
    this.#derived.set(user, derived);
    const derive = async (): Promise<ScramCredential> =>
      (derived[mechanism] ??= await this.#derive(mechanism, user.password!, stored.salt));
    return derived[mechanism] ?? admission.hash(client, name, derive);
  }

  #derive(...args: Parameters<typeof deriveCredential>): Promise<ScramCredential> {
    this.hashes++;
    return deriveCredential(...args);
  }
}

/** Parses a SASL PLAIN message (RFC 4616). */
function parsePlain(message: string): [user: string, password: string] {
  const [actAs, user, password, ...rest] = message.split('\0');
  if (!user || !password || rest.length > 0) throw failed('malformed SASL PLAIN message');
  if (actAs !== '' && actAs !== user) throw failed('the authorization id differs from the user name');
  return [user, password];
}

/** @param from the client's IP address */
export function isAdmitted(user: User | undefined, from: string): boolean {
  return user !== undefined && (!user.isLoopbackOnly || isLoopback(from.replace(/^::ffff:/, '')));
}

function matchesHash(user: User | undefined, password: string): boolean {
  if (user?.passwordHash === undefined || password === '') return false;
  const bytes = Buffer.from(user.passwordHash.hash, 'base64');
  const digest = createHash(user.passwordHash.algorithm).update(bytes.subarray(0, 4)).update(password).digest();
  return timingSafeEqual(digest, bytes.subarray(4));
}
