/** Verifies access tokens (RFC 7519), and reads a user and its groups from their claims. No error quotes a token. */
import type { CryptoKey, JWTPayload } from 'jose';
import { VarveError } from '../errors.js';
import { SerialQueue } from '../serial-queue.js';
import { shown } from '../shown.js';
import { IssuerKeys, type IssuerParts } from './issuer-keys.js';
import { TOKEN_ALGORITHMS } from './token-options.js';
import { isUserName } from './users.js';

/** How far the issuer's clock may be ahead. No such tolerance applies to a token's expiry. */
const CLOCK_SKEW_SECONDS = 60;
/** With `MAX_WAITING`, bounds the memory of tokens that wait for a key or a thread. */
const TOKEN_BYTES_MAX = 32 * 1024;
const MAX_WAITING = 1024;
/** The size limit of a user's groups, which are stored with each of its MQTT wills and delayed messages. */
const GROUPS_BYTES_MAX = 8192;
/** Names that a token's user must not have, because rules, listings and MQTT use them for anonymous clients and certificates. */
const RESERVED_NAME = /^(?:ANONYMOUS$|\*$|(?:CN|DNS|URI|email):|(?:CN|C|L|ST|STREET|O|OU|UID|DC|\d+(?:\.\d+)+)=)/;

export interface VerifiedToken {
  readonly user: string;
  readonly groups: readonly string[];
  /** When the token expires, by the monotonic clock. */
  readonly endsAt: number;
}

/** Whether a password has the form of a signed token. */
export function isToken(text: string): boolean {
  return /^e[wy][\w-]+\.[\w-]+\.[\w-]*$/.test(text);
}

export function refusedToken(reason: string): VarveError {
  return new VarveError('AUTHENTICATION_FAILED', `invalid token: ${reason}`);
}

export class Tokens {
  readonly keys: IssuerKeys;
  readonly #parts: IssuerParts;
  /** Signatures are checked one at a time, since the same threads also do the store's file operations. */
  readonly #checks = new SerialQueue();
  #waiting = 0;

  constructor(parts: IssuerParts) {
    this.#parts = parts;
    this.keys = new IssuerKeys(parts);
  }

  /** @throws VarveError AUTHENTICATION_FAILED; OVERLOADED, CONNECTION_LOST, after which the client should try again */
  async verify(token: string): Promise<VerifiedToken> {
    if (token.length > TOKEN_BYTES_MAX) throw refusedToken(`it is longer than ${TOKEN_BYTES_MAX} bytes`);
    if (this.#waiting >= MAX_WAITING) throw new VarveError('OVERLOADED', 'too many logins at once');
    this.#waiting++;
    const claims = await this.#claimsOf(token).finally(() => this.#waiting--);
    const { environment, options } = this.#parts;
    const { userClaim = 'sub', groupsClaim = 'groups' } = options;
    const lifetimeMs = claims.exp! * 1000 - environment.now();
    if (lifetimeMs <= 0) throw refusedToken('it has expired');
    const user = claimOf(claims, userClaim);
    if (typeof user !== 'string' || !isUserName(user) || /\p{Cs}/u.test(user))
      throw refusedToken(`its claim ${shown(userClaim)} is missing, or is not a name of 1 to 255 characters`);
    if (RESERVED_NAME.test(user)) throw refusedToken(`the name ${shown(user)} is reserved`);
    return { user, groups: groupsOf(claims, groupsClaim), endsAt: environment.monotonic() + lifetimeMs };
  }

  async #claimsOf(token: string): Promise<JWTPayload> {
    const { decodeJwt, decodeProtectedHeader, errors, jwtVerify } = await import('jose');
    const { issuer, audience, algorithms = TOKEN_ALGORITHMS } = this.#parts.options;
    try {
      // Check the algorithm and the issuer first, so that such invalid tokens cause no key fetch.
      const { alg = '', kid } = decodeProtectedHeader(token);
      if (!algorithms.includes(alg)) throw refusedToken('its signature algorithm is not allowed');
      if (decodeJwt(token).iss !== issuer) throw refusedToken('it is from another issuer');
      for (const key of await this.keys.find({ alg, ...(kid !== undefined && { kid }) })) {
        const expected = {
          issuer,
          audience: [audience].flat(),
          algorithms: [...algorithms],
          requiredClaims: ['exp'],
          clockTolerance: CLOCK_SKEW_SECONDS,
          // biome-ignore lint/style/noRestrictedGlobals: it only wraps the environment's time
          currentDate: new Date(this.#parts.environment.now()),
        };
        try {
          return (await this.#checks.run(() => jwtVerify(token, key as CryptoKey, expected))).payload;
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
      if (error.claim === 'aud') throw refusedToken('it is for another audience');
      throw refusedToken(
        error.claim === 'nbf' ? 'it is not valid yet' : `its claim "${error.claim}" is missing or wrong`,
      );
    }
  }
}

/** Finds a claim by its whole name, which may contain dots as a URL does, or else by a dotted path. */
function claimOf(claims: JWTPayload, name: string): unknown {
  const step = (value: unknown, key: string): unknown =>
    typeof value === 'object' && value !== null && Object.hasOwn(value, key) ? Reflect.get(value, key) : undefined;
  return step(claims, name) ?? name.split('.').reduce(step, claims);
}

/** Reads the groups. If they are unreadable the login fails, since a deny rule might name one of them. */
function groupsOf(claims: JWTPayload, name: string): string[] {
  const value = claimOf(claims, name) ?? [];
  const groups = typeof value === 'string' && /^(?:scope|scp)$/.test(name) ? value.split(' ') : [value].flat();
  // OpenID Connect Core 1.0, §5.6.2: the claim is kept elsewhere. Entra ID does that beyond 200 groups.
  if (claimOf(claims, `_claim_names.${name}`) !== undefined || !groups.every((group) => typeof group === 'string'))
    throw refusedToken(`its claim ${shown(name)} is not a list of names`);
  if (Buffer.byteLength(JSON.stringify(groups)) > GROUPS_BYTES_MAX)
    throw refusedToken(`its groups take more than ${GROUPS_BYTES_MAX} bytes`);
  return [...new Set(groups)].sort();
}
