/** The settings of logins by token: docs/reference/tokens.md. */
import { VarveError } from '../errors.js';
import { shown } from '../shown.js';
import { didYouMean } from '../suggestion.js';

/** The OAuth 2.0 or OpenID Connect server whose signed tokens (JWT) log clients in at the listeners. */
export interface TokenOptions {
  /** The value that the `iss` claim must equal exactly. */
  readonly issuer: string;
  /** The `aud` claim must contain this, or one of these. */
  readonly audience: string | readonly string[];
  /** The URL of the issuer's public keys. Default: the one that `ISSUER/.well-known/openid-configuration` names. */
  readonly jwksUrl?: string;
  /** The claim that holds the user's name. A dotted path selects a nested claim. Default 'sub'. */
  readonly userClaim?: string;
  /** The claim that holds the user's groups, such as 'realm_access.roles'. Default 'groups'. */
  readonly groupsClaim?: string;
  /** The signature algorithms to accept. Default: all that use a public key. */
  readonly algorithms?: readonly string[];
}

export const TOKEN_OPTIONS = ['issuer', 'audience', 'jwksUrl', 'userClaim', 'groupsClaim', 'algorithms'];

/** The allowed signature algorithms. "none" is excluded, and so is HMAC, with which whoever can verify a token can forge one. */
export const TOKEN_ALGORITHMS = [
  ...['RS256', 'RS384', 'RS512', 'PS256', 'PS384', 'PS512'],
  ...['ES256', 'ES384', 'ES512', 'EdDSA', 'Ed25519'],
];

/** @throws VarveError INVALID_CONFIG */
export function checkTokenOptions(options: TokenOptions, allowPlaintext: boolean): void {
  const invalid = (message: string): VarveError => new VarveError('INVALID_CONFIG', `tokens: ${message}`);
  if (typeof options !== 'object' || options === null) throw invalid('expected settings, such as issuer and audience');
  const unknown = Object.keys(options).find((key) => !TOKEN_OPTIONS.includes(key));
  if (unknown !== undefined) throw invalid(`unknown setting ${shown(unknown)}${didYouMean(unknown, TOKEN_OPTIONS)}`);
  const {
    issuer,
    audience,
    jwksUrl,
    userClaim = 'sub',
    groupsClaim = 'groups',
    algorithms = TOKEN_ALGORITHMS,
  } = options;
  const areNames = (values: readonly unknown[]): boolean =>
    values.length > 0 && values.every((value) => typeof value === 'string' && value !== '');
  if (!areNames([issuer])) throw invalid('issuer is missing: expected the "iss" claim of the tokens');
  if (!areNames([audience].flat()))
    throw invalid('audience is missing: without it, a token for any other service would log in here');
  if (!areNames([userClaim, groupsClaim])) throw invalid('userClaim and groupsClaim must be names of claims');
  if (
    !Array.isArray(algorithms) ||
    !areNames(algorithms) ||
    algorithms.some((each) => !TOKEN_ALGORITHMS.includes(each))
  )
    throw invalid(`invalid algorithms ${shown(`${algorithms}`)}: expected some of ${TOKEN_ALGORITHMS.join(', ')}`);
  const obstacle = obstacleToFetching(jwksUrl ?? issuer, allowPlaintext);
  if (obstacle !== undefined) throw invalid(`${jwksUrl === undefined ? 'issuer' : 'jwksUrl'} ${obstacle}`);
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
