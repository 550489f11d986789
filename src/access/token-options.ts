/** The settings of logins by token: docs/reference/tokens.md. */
import { VarveError } from '../errors/errors.js';
import { shown } from '../errors/shown.js';
import { didYouMean } from '../errors/suggestion.js';

/** The OAuth 2.0 or OpenID Connect server whose signed tokens (JWT) log clients in at the listeners. */
export interface TokenOptions {
  /** The value that the `iss` claim must equal exactly. */
  readonly issuer: string;
  /** The claim `audienceClaim` must contain this, or one of these. */
  readonly audience: string | readonly string[];
  /** The claim that says whom a token is for, such as 'client_id' if the tokens have no `aud`. Default 'aud'. */
  readonly audienceClaim?: string;
  /** The URL of the issuer's public keys. Default: the one that `ISSUER/.well-known/openid-configuration` names. */
  readonly jwksUrl?: string;
  /** A file with the bearer token that `jwksUrl` requires. It is read for each fetch, and sent to no other URL. */
  readonly jwksTokenFile?: string;
  /** A file with the issuer's public keys as a JWK set, in place of `jwksUrl`. */
  readonly jwksFile?: string;
  /** The claim that holds the user's name. A dotted path selects a nested claim. Default 'sub'. */
  readonly userClaim?: string;
  /** The claim that holds the user's groups, such as 'realm_access.roles'. Default 'groups'. */
  readonly groupsClaim?: string;
  /** The signature algorithms to accept. Default: all that use a public key. */
  readonly algorithms?: readonly string[];
  /** Text that is put before the names of this issuer's users and groups. Only one issuer may go without. Default: none. */
  readonly prefix?: string;
  /** Further issuers, each with settings of its own. Default: none. */
  readonly otherIssuers?: readonly Omit<TokenOptions, 'otherIssuers'>[];
}

/** The settings of one issuer. */
export const TOKEN_OPTIONS = [
  ...['issuer', 'audience', 'audienceClaim', 'jwksUrl', 'jwksTokenFile', 'jwksFile'],
  ...['userClaim', 'groupsClaim', 'algorithms', 'prefix'],
];

/** Names that a token's user must not have, because rules, listings and MQTT use them for anonymous clients and certificates. */
export const RESERVED_NAME =
  /^(?:ANONYMOUS$|\*$|(?:CN|DNS|URI|email):|(?:CN|C|L|ST|STREET|O|OU|UID|DC|\d+(?:\.\d+)+)=)/;

/** The allowed signature algorithms. "none" is excluded, and so is HMAC, with which whoever can verify a token can forge one. */
export const TOKEN_ALGORITHMS = [
  ...['RS256', 'RS384', 'RS512', 'PS256', 'PS384', 'PS512'],
  ...['ES256', 'ES384', 'ES512', 'EdDSA', 'Ed25519'],
];

export function issuersOf({ otherIssuers = [], ...first }: TokenOptions): TokenOptions[] {
  return [first, ...otherIssuers];
}

/** @throws VarveError INVALID_CONFIG */
export function checkTokenOptions(options: TokenOptions, allowPlaintext: boolean): void {
  const invalid = (message: string): VarveError => new VarveError('INVALID_CONFIG', `tokens: ${message}`);
  if (typeof options !== 'object' || options === null) throw invalid('expected settings, such as issuer and audience');
  if (!Array.isArray(options.otherIssuers ?? []) || options.otherIssuers === null)
    throw invalid('otherIssuers must be a list of settings');
  const issuers = issuersOf(options);
  for (const [i, each] of issuers.entries()) {
    const fault = faultOf(each, allowPlaintext);
    if (fault !== undefined) throw invalid(issuers.length === 1 ? fault : `entry ${i + 1}: ${fault}`);
    for (const earlier of issuers.slice(0, i)) {
      if (earlier.issuer === each.issuer) throw invalid(`the issuer ${shown(each.issuer)} is given twice`);
      if (!mayShareNames(earlier, each)) continue;
      const advice = 'Give each a prefix that does not begin with another, such as "pod:". One issuer may have none';
      throw invalid(`${shown(earlier.issuer)} and ${shown(each.issuer)} could name each other's users. ${advice}`);
    }
  }
}

/** An issuer without a prefix shares no names with one that has a prefix, since its tokens are refused if they use that prefix. */
function mayShareNames({ prefix: a }: TokenOptions, { prefix: b }: TokenOptions): boolean {
  return a === undefined || b === undefined ? a === b : a.startsWith(b) || b.startsWith(a);
}

/** Says what is wrong with the settings of one issuer. */
function faultOf(options: TokenOptions, allowPlaintext: boolean): string | undefined {
  if (typeof options !== 'object' || options === null) return 'expected settings, such as issuer and audience';
  const unknown = Object.keys(options).find((key) => !TOKEN_OPTIONS.includes(key));
  if (unknown !== undefined) return `unknown setting ${shown(unknown)}${didYouMean(unknown, TOKEN_OPTIONS)}`;
  const { issuer, audience, jwksUrl, jwksTokenFile, jwksFile, prefix, algorithms = TOKEN_ALGORITHMS } = options;
  const { audienceClaim = 'aud', userClaim = 'sub', groupsClaim = 'groups' } = options;
  const areNames = (values: readonly unknown[]): boolean =>
    values.length > 0 && values.every((value) => typeof value === 'string' && value !== '');
  if (!areNames([issuer])) return 'issuer is missing: expected the "iss" claim of the tokens';
  if (!areNames([audience].flat()))
    return 'audience is missing: without it, a token for any other service would log in here';
  if (!areNames([audienceClaim, userClaim, groupsClaim]))
    return 'audienceClaim, userClaim and groupsClaim must be names of claims';
  if (
    !Array.isArray(algorithms) ||
    !areNames(algorithms) ||
    algorithms.some((each) => !TOKEN_ALGORITHMS.includes(each))
  )
    return `invalid algorithms ${shown(`${algorithms}`)}: expected some of ${TOKEN_ALGORITHMS.join(', ')}`;
  const isPrefix = typeof prefix === 'string' && /^[^\p{C}\s*]{1,64}$/u.test(prefix) && !RESERVED_NAME.test(prefix);
  if (prefix !== undefined && !isPrefix)
    return `invalid prefix ${shown(prefix)}: expected up to 64 characters, such as "pod:", unlike a certificate's name`;
  if ([jwksFile, jwksTokenFile].some((path) => path !== undefined && !areNames([path])))
    return 'jwksFile and jwksTokenFile must be paths';
  if (jwksTokenFile !== undefined && jwksUrl === undefined)
    return 'jwksTokenFile needs jwksUrl, since its token is not sent to a URL that was discovered';
  if (jwksFile !== undefined)
    return jwksUrl === undefined ? undefined : 'jwksFile and jwksUrl are both set: remove one';
  const obstacle = obstacleToFetching(jwksUrl ?? issuer, allowPlaintext);
  return obstacle && `${jwksUrl === undefined ? 'issuer' : 'jwksUrl'} ${obstacle}`;
}

/** Says why keys may not be fetched from this URL. Without TLS, an attacker could replace them and log in as any user. */
export function obstacleToFetching(url: string, allowPlaintext: boolean): string | undefined {
  const parsed = URL.canParse(url) ? new URL(url) : undefined;
  if (parsed?.username || parsed?.password) return 'must not contain a user or a password';
  if (!/^https?:$/.test(parsed?.protocol ?? '')) return `${shown(url)} is not a URL such as https://login.example.com`;
  const isLocal = /^(?:localhost|\[::1\]|127(?:\.\d+){3})$/.test(parsed!.hostname);
  if (parsed!.protocol === 'https:' || isLocal || allowPlaintext) return undefined;
  return `${shown(url)} has no TLS: use https, or set --allow-plaintext (allowPlaintext) on a trusted network`;
}
