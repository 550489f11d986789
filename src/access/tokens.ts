/** Verifies access tokens (RFC 7519) with the keys of their issuers. No error quotes a token. */
import type { CryptoKey, JWTPayload } from 'jose';
import { VarveError } from '../errors/errors.js';
import { SerialQueue } from '../concurrency/serial-queue.js';
import { shown } from '../errors/shown.js';
import { IssuerKeys, type IssuerParts } from './issuer-keys.js';
import { claimOf, claimPathsOf, identityOf, refusedToken, type TokenIdentity } from './token-claims.js';
import { issuersOf, TOKEN_ALGORITHMS, type TokenOptions } from './token-options.js';

/** How far the issuer's clock may be ahead. No such tolerance applies to a token's expiry. */
const CLOCK_SKEW_SECONDS = 60;
/** With `MAX_WAITING`, bounds the memory of tokens that wait for a key or a thread. */
const TOKEN_BYTES_MAX = 32 * 1024;
const MAX_WAITING = 1024;

export interface VerifiedToken extends TokenIdentity {
  /** When the token expires, by the monotonic clock. */
  readonly endsAt: number;
}

interface Issuer {
  readonly options: TokenOptions;
  readonly keys: IssuerKeys;
  /** The number of valid tokens without the groups claim; undefined once a token has had it. */
  withoutGroups: number | undefined;
}

/** Whether a password has the form of a signed token. */
export function isToken(text: string): boolean {
  return /^e[wy][\w-]+\.[\w-]+\.[\w-]*$/.test(text);
}

/** After this many tokens without the configured groups claim, and none with it, the setting is probably wrong. */
const TOKENS_WITHOUT_GROUPS = 10;

export class Tokens {
  readonly #parts: IssuerParts;
  readonly #issuers: readonly Issuer[];
  readonly #prefixes: readonly string[];
  /** Signatures are checked one at a time, since the same threads also do the store's file operations. */
  readonly #checks = new SerialQueue();
  #waiting = 0;

  /** @throws VarveError INVALID_CONFIG if a file cannot be used */
  constructor(parts: IssuerParts) {
    const all = issuersOf(parts.options);
    // Logins that wait for a fetch leave room for those whose key is known, and for those of other issuers.
    const share = Math.ceil(MAX_WAITING / 2 / all.length);
    this.#parts = parts;
    this.#prefixes = all.flatMap(({ prefix }) => prefix ?? []);
    this.#issuers = all.map((options) => ({
      options,
      keys: new IssuerKeys({ ...parts, options }, share),
      withoutGroups: 0,
    }));
  }

  start(): void {
    for (const { keys } of this.#issuers) keys.start();
  }

  /** One sentence for each issuer whose keys cannot be fetched. */
  get problems(): string[] {
    return this.#issuers.flatMap(({ keys, options: { issuer, groupsClaim }, withoutGroups = 0 }) => {
      // Without that setting, the operator may have no use for groups.
      const isClaimMissing = groupsClaim !== undefined && withoutGroups >= TOKENS_WITHOUT_GROUPS;
      const missing = `no token of ${issuer} has had the claim ${shown(groupsClaim)}, so no rule for a group applies: check groupsClaim`;
      return [keys.problem, isClaimMissing && missing].flatMap((problem) => problem || []);
    });
  }

  stop(): void {
    for (const { keys } of this.#issuers) keys.stop();
  }

  /** @throws VarveError AUTHENTICATION_FAILED; OVERLOADED, CONNECTION_LOST, after which the client should try again */
  async verify(token: string): Promise<VerifiedToken> {
    if (token.length > TOKEN_BYTES_MAX) throw refusedToken(`it is longer than ${TOKEN_BYTES_MAX} bytes`);
    if (this.#waiting >= MAX_WAITING) throw new VarveError('OVERLOADED', 'too many logins at once');
    this.#waiting++;
    const [issuer, claims] = await this.#claimsOf(token).finally(() => this.#waiting--);
    const { environment } = this.#parts;
    const lifetimeMs = claims.exp! * 1000 - environment.now();
    if (lifetimeMs <= 0) throw refusedToken('it has expired');
    const identity = identityOf(claims, issuer.options, this.#prefixes);
    this.#checkGroupsClaim(issuer, claims);
    return { ...identity, endsAt: environment.monotonic() + lifetimeMs };
  }

  /** Reports a groups claim that no token has had, at the 1st, 10th, 100th … token. Some issuers omit it for users without groups. */
  #checkGroupsClaim(issuer: Issuer, claims: JWTPayload): void {
    if (issuer.withoutGroups === undefined) return;
    const { groupsClaim: claim = 'groups' } = issuer.options;
    issuer.withoutGroups = claimOf(claims, claim) === undefined ? issuer.withoutGroups + 1 : undefined;
    if (!/^10*$/.test(`${issuer.withoutGroups}`)) return;
    const effect = `no token has had the claim ${shown(claim)}, so no rule for a group applies, not even one that denies`;
    const message = `${effect}. Check groupsClaim. The latest token has ${claimPathsOf(claims)}`;
    const details = { issuer: issuer.options.issuer, tokens: issuer.withoutGroups, message };
    this.#parts.onEvent({ level: 'warn', event: 'token-claim-missing', details });
  }

  async #claimsOf(token: string): Promise<[Issuer, JWTPayload]> {
    const { decodeJwt, decodeProtectedHeader, errors, jwtVerify } = await import('jose');
    try {
      // Check the issuer and the algorithm first, so that such invalid tokens cause no key fetch.
      const [{ alg = '', kid }, { iss }] = [decodeProtectedHeader(token), decodeJwt(token)];
      const issuer = this.#issuers.find(({ options }) => options.issuer === iss);
      if (issuer === undefined) throw refusedToken('it is from another issuer');
      const { algorithms = TOKEN_ALGORITHMS } = issuer.options;
      if (!algorithms.includes(alg)) throw refusedToken('its signature algorithm is not allowed');
      for await (const key of issuer.keys.candidates({ alg, ...(kid !== undefined && { kid }) })) {
        const expected = {
          issuer: issuer.options.issuer,
          algorithms: [...algorithms],
          requiredClaims: ['exp'],
          clockTolerance: CLOCK_SKEW_SECONDS,
          // biome-ignore lint/style/noRestrictedGlobals: it only wraps the environment's time
          currentDate: new Date(this.#parts.environment.now()),
        };
        try {
          return [issuer, (await this.#checks.run(() => jwtVerify(token, key as CryptoKey, expected))).payload];
        } catch (error) {
          if (!(error instanceof errors.JWSSignatureVerificationFailed)) throw error;
        }
      }
      throw refusedToken("it is not signed with one of the issuer's keys");
    } catch (error) {
      // The JWT library's errors contain the token's claims, so they are never passed on.
      if (error instanceof VarveError) throw error;
      if (error instanceof errors.JWTExpired) throw refusedToken('it has expired');
      if (!(error instanceof errors.JWTClaimValidationFailed)) throw refusedToken('it is not a valid signed JWT');
      throw refusedToken(
        error.claim === 'nbf' ? 'it is not valid yet' : `its claim "${error.claim}" is missing or wrong`,
      );
    }
  }
}
