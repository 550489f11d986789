/** Digests of the users, ACLs and token issuer in a node's own files and settings, which `varve doctor` compares between nodes. */
import { createHash } from 'node:crypto';
import { ruleKey } from './access-state.js';
import type { AccessRules } from './access-rules.js';
import { issuersOf, TOKEN_ALGORITHMS, type TokenOptions } from './token-options.js';
import type { User } from './users.js';

export type AccessDigests = { readonly users: string; readonly acls: string; readonly tokens?: string };

export interface AclSettings {
  readonly clusterId: string;
  readonly enforceAcls?: 'auto' | 'on' | 'off';
  readonly virtualTopicAcls?: boolean | undefined;
  readonly tokens?: TokenOptions | undefined;
}

/** The digest is kept short, so that it cannot be used to confirm a guessed password. */
const HEX_DIGITS = 4;

/** Computes digests of the node's users and ACLs, ignoring comments and the order of entries. */
export function accessDigestsOf(
  { clusterId, enforceAcls, virtualTopicAcls, tokens }: AclSettings,
  users: ReadonlyMap<string, User> | undefined,
  rules: AccessRules | undefined,
): AccessDigests {
  const digest = (...parts: unknown[]): string =>
    createHash('sha256')
      .update(JSON.stringify([clusterId, parts]))
      .digest('hex')
      .slice(0, HEX_DIGITS);
  // An unset option must give the digest of 0.8.0, whose default was false, or nodes would differ during an upgrade.
  const virtualTopics = virtualTopicAcls === false ? 'off' : virtualTopicAcls === true;
  return {
    users: digest(users && Array.from(users, (entry) => JSON.stringify(entry)).sort()),
    acls: digest(rules?.list.map(ruleKey).sort(), enforceAcls, virtualTopics),
    ...(tokens && { tokens: digest(...issuersOf(tokens).toSorted(byIssuer).map(meaningOf)) }),
  };
}

function byIssuer(a: TokenOptions, b: TokenOptions): number {
  return a.issuer < b.issuer ? -1 : 1;
}

/** Normalizes an issuer's settings for the digest: fills in defaults and sorts lists. Paths may differ between nodes. */
function meaningOf(tokens: TokenOptions): unknown[] {
  const {
    issuer,
    audience,
    jwksUrl,
    userClaim = 'sub',
    groupsClaim = 'groups',
    algorithms = TOKEN_ALGORITHMS,
  } = tokens;
  const meaning = [issuer, [audience].flat().sort(), jwksUrl, userClaim, groupsClaim, [...algorithms].sort()];
  const { audienceClaim = 'aud', prefix = '', jwksFile } = tokens;
  // Settings that an earlier release has too must give that release's digest.
  if (audienceClaim === 'aud' && prefix === '' && jwksFile === undefined) return meaning;
  return [...meaning, audienceClaim, prefix, jwksFile !== undefined];
}
