/** Reads the audience, the user and the groups from the claims of a token. No error quotes a token. */
import { VarveError } from '../errors/errors.js';
import { printable } from '../input/terminal-text.js';
import { shown } from '../errors/shown.js';
import { RESERVED_NAME, type TokenOptions } from './token-options.js';
import { isUserName } from './users.js';

/** The size limit of a user's groups, which are stored with each of its MQTT wills and delayed messages. */
const GROUPS_BYTES_MAX = 8192;
/** The limits on a listing of a token's claims. */
const LISTED = { depth: 3, length: 600 };

/** The payload of a token. The type of jose cannot stand here, because the package's declarations reach this file. */
type Claims = Readonly<Record<string, unknown>>;

export interface TokenIdentity {
  readonly user: string;
  readonly groups: readonly string[];
}

export function refusedToken(reason: string): VarveError {
  return new VarveError('AUTHENTICATION_FAILED', `invalid token: ${reason}`);
}

/**
 * Checks whom a token is for, and returns its names with the issuer's prefix.
 * @param prefixes those of all issuers
 * @throws VarveError AUTHENTICATION_FAILED
 */
export function identityOf(claims: Claims, options: TokenOptions, prefixes: readonly string[]): TokenIdentity {
  const { audience, audienceClaim = 'aud', userClaim = 'sub', groupsClaim = 'groups', prefix = '' } = options;
  const audiences = listOf(claims, audienceClaim);
  if (audiences.length === 0)
    throw refusedToken(`it has no claim ${shown(audienceClaim)}, so it may be for another audience`);
  if (![audience].flat().some((name) => audiences.includes(name))) throw refusedToken('it is for another audience');
  const name = claimOf(claims, userClaim);
  if (typeof name !== 'string' || !isUserName(name) || !isUserName(prefix + name) || /\p{Cs}/u.test(name)) {
    const expected = `a name of 1 to ${255 - prefix.length} characters`;
    throw refusedToken(`its claim ${shown(userClaim)} is missing, or is not ${expected}`);
  }
  const [user, groups] = [prefix + name, groupsOf(claims, groupsClaim, prefix)];
  if (RESERVED_NAME.test(user)) throw refusedToken(`the name ${shown(user)} is reserved`);
  const isForeign = (each: string): boolean => prefixes.some((other) => other !== prefix && each.startsWith(other));
  const foreign = [user, ...groups].find(isForeign);
  if (foreign !== undefined) throw refusedToken(`the name ${shown(foreign)} begins with the prefix of another issuer`);
  return { user, groups };
}

/**
 * Finds a claim by its path. A dot may lead into an object or be part of a name, as in `kubernetes.io.namespace`. The whole path is
 * tried as a name first, and then the names that end at each dot.
 */
export function claimOf(claims: unknown, path: string): unknown {
  if (typeof claims !== 'object' || claims === null) return undefined;
  const member = (name: string): unknown => (Object.hasOwn(claims, name) ? Reflect.get(claims, name) : undefined);
  let value: unknown = member(path) ?? undefined;
  for (let dot = path.indexOf('.'); value === undefined && dot >= 0; dot = path.indexOf('.', dot + 1))
    value = claimOf(member(path.slice(0, dot)), path.slice(dot + 1));
  return value;
}

/** Lists the paths of a token's claims, without their values. */
export function claimPathsOf(claims: Claims): string {
  const pathsIn = (object: object, depth: number): string[] =>
    Object.entries(object).flatMap(([name, value]) => {
      const isNested = depth < LISTED.depth && typeof value === 'object' && value !== null && !Array.isArray(value);
      return isNested ? pathsIn(value, depth + 1).map((path) => `${name}.${path}`) : name;
    });
  const text = pathsIn(claims, 1).join(', ');
  return printable(text.length > LISTED.length ? `${text.slice(0, LISTED.length)}…` : text);
}

/** A claim as a list. Scopes are separated by spaces (RFC 8693 §4.2). */
function listOf(claims: Claims, path: string): unknown[] {
  const value = claimOf(claims, path) ?? [];
  return typeof value === 'string' && /^(?:scope|scp)$/.test(path) ? value.split(' ') : [value].flat();
}

/** Reads the groups. If they are unreadable the login fails, since a deny rule might name one of them. */
function groupsOf(claims: Claims, path: string, prefix: string): string[] {
  if (areGroupsLeftOut(claims, path))
    throw refusedToken(
      `its issuer has left out the claim ${shown(path)}, as Entra ID does for a user with too many groups. ` +
        'Have it send only the groups that are assigned to this application, or use app roles with groupsClaim: roles',
    );
  const names = listOf(claims, path);
  if (!names.every((name) => typeof name === 'string'))
    throw refusedToken(`its claim ${shown(path)} is not a list of names`);
  const groups = names.map((name) => prefix + name);
  if (Buffer.byteLength(JSON.stringify(groups)) > GROUPS_BYTES_MAX)
    throw refusedToken(`its groups take more than ${GROUPS_BYTES_MAX} bytes`);
  return [...new Set(groups)].sort();
}

/**
 * Whether the user has groups that the token does not list. Beyond 200 groups, Entra ID points to them with a distributed claim (OpenID
 * Connect Core 1.0, §5.6.2). Where a token must fit into a URL, it sets `hasgroups` instead.
 */
function areGroupsLeftOut(claims: Claims, path: string): boolean {
  return claimOf(claims, `_claim_names.${path}`) !== undefined || (path === 'groups' && Boolean(claims['hasgroups']));
}
