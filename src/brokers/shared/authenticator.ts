/** Checks passwords and runs SASL exchanges against a listener's users. Unknown users get the same answers as a wrong password. */
import { createHmac, randomBytes, timingSafeEqual } from 'node:crypto';
import { type BrokerSecurity, type ScramCredential, type ScramMechanism, type User, VarveError } from '../../main.js';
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
  /** Answers the client's next token. @throws VarveError AUTHENTICATION_FAILED, with a message for the client; OVERLOADED */
  step(token: Buffer): Promise<Buffer>;
}

const MECHANISMS: readonly string[] = ['PLAIN', ...SCRAM_MECHANISMS];
/** Passwords that wait to be hashed, for some milliseconds each. */
const MAX_WAITING = 1024;

export class Authenticator {
  /** Empty if there are no users to authenticate. */
  readonly mechanisms: readonly string[];
  readonly #security: BrokerSecurity;
  readonly #ownUsers: ReadonlyMap<string, User>;
  readonly #secret = randomBytes(32);
  /** For users with a password in plain text. */
  readonly #derived = new WeakMap<User, Partial<Record<ScramMechanism, ScramCredential>>>();
  #lastDerivation: Promise<unknown> = Promise.resolve();
  #waiting = 0;

  /** @param passwords by user name, in addition to the node's users file */
  constructor(security: BrokerSecurity, passwords: Readonly<Record<string, string>> | undefined) {
    this.#security = security;
    this.#ownUsers = new Map(Object.entries(passwords ?? {}).map(([name, password]) => [name, { password }]));
    this.mechanisms = passwords === undefined && security.users === undefined ? [] : MECHANISMS;
  }

  user(name: string): User | undefined {
    return this.#security.users?.get(name) ?? this.#ownUsers.get(name);
  }

  /** @throws VarveError AUTHENTICATION_FAILED, OVERLOADED */
  async checkPassword(name: string, password: string): Promise<void> {
    const mechanism = SCRAM_MECHANISMS.find((each) => this.user(name)?.scram?.[each]) ?? 'SCRAM-SHA-256';
    const { salt, iterations, storedKey } = await this.#credential(name, mechanism);
    const given = await this.#derive(mechanism, password, salt, iterations);
    if (!timingSafeEqual(given.storedKey, storedKey)) throw wrongPassword();
  }

  /** @param mechanism one of `mechanisms` */
  exchange(mechanism: string, onAuthenticated: (user: string) => void): SaslExchange {
    let challenge: ScramChallenge | undefined;
    let acceptsToken = this.mechanisms.includes(mechanism);
    const complete = (user: string, answer: string): string => {
      exchange.isComplete = true;
      onAuthenticated(user);
      return answer;
    };
    const answer = async (token: string): Promise<string> => {
      if (mechanism === 'PLAIN') return complete(await this.#plain(token), '');
      if (challenge !== undefined) return complete(challenge.user, challenge.verify(token));
      const scram = mechanism as ScramMechanism;
      challenge = await scramChallenge(scram, token, (user) => this.#credential(user, scram));
      acceptsToken = true;
      return challenge.message;
    };
    const exchange = {
      isComplete: false,
      step: async (token: Buffer): Promise<Buffer> => {
        if (!acceptsToken) throw failed('unexpected SASL message');
        acceptsToken = false;
        return Buffer.from(await answer(token.toString()));
      },
    };
    return exchange;
  }

  /** RFC 4616. @returns the user's name */
  async #plain(token: string): Promise<string> {
    const [actAs, user, password, ...rest] = token.split('\0');
    if (!user || !password || rest.length > 0) throw failed('malformed SASL PLAIN message');
    if (actAs !== '' && actAs !== user) throw failed('the authorization id differs from the user name');
    await this.checkPassword(user, password);
    return user;
  }

  /** For an unknown user: a credential that no password matches, with a salt that stays the same, as a real one does. */
  async #credential(name: string, mechanism: ScramMechanism): Promise<ScramCredential> {
    const user = this.user(name);
    const salt = createHmac('sha256', this.#secret).update(`${mechanism} ${name}`).digest().subarray(0, SALT_BYTES);
    if (user?.password === undefined) return user?.scram?.[mechanism] ?? unmatchableCredential(mechanism, salt);
    const derived = this.#derived.get(user) ?? {};
    this.#derived.set(user, derived);
    derived[mechanism] ??= await this.#derive(mechanism, user.password, salt);
    return derived[mechanism];
  }

  /** One at a time: the threads that hash passwords also do the store's file operations. @throws VarveError OVERLOADED */
  async #derive(...args: Parameters<typeof deriveCredential>): Promise<ScramCredential> {
    if (this.#waiting >= MAX_WAITING) throw new VarveError('OVERLOADED', 'too many logins at once');
    this.#waiting++;
    const derived = this.#lastDerivation.then(() => deriveCredential(...args));
    this.#lastDerivation = derived.catch(() => {});
    return derived.finally(() => this.#waiting--);
  }
}
