/** The source's ACLs, users and quotas. Only ACLs can be copied. */
import { checkStoredChanges } from '../access/access-changes.js';
import { ruleKey } from '../access/access-state.js';
import {
  DescribeAcls,
  DescribeClientQuotas,
  DescribeUserScramCredentials,
} from '../brokers/kafka/protocol/apis/security.js';
import { Errors } from '../brokers/kafka/protocol/errors.js';
import type { Api, Decoded, Encodable } from '../brokers/kafka/protocol/schema.js';
import { ruleOf } from '../brokers/kafka/security/acl-bindings.js';
import { changeAccess, describeAccess } from '../client/access.js';
import { VarveError } from '../errors/errors.js';
import type { KafkaCluster } from '../kafka-client/kafka-cluster.js';
import { errorOf } from '../kafka-client/kafka-connection.js';
import type { AclRule } from '../main.js';
import { patiently } from './failures.js';
import type { Source } from './source.js';
import type { Clusters } from './target.js';

const ANY = 1;
const DENY = 2;
const RULES_PER_REQUEST = 500;

export const ALL_ACLS: Encodable<(typeof DescribeAcls)['request']> = {
  resourceTypeFilter: ANY,
  resourceNameFilter: null,
  patternTypeFilter: ANY,
  principalFilter: null,
  hostFilter: null,
  operation: ANY,
  permissionType: ANY,
};

export interface AclComparison {
  /** The source's rules that Varve can express. */
  readonly rules: readonly AclRule[];
  /** Those of them that it lacks. */
  readonly missing: readonly AclRule[];
  /** Why they cannot be copied. */
  readonly obstacle?: string | undefined;
  readonly notes: readonly string[];
}

/** @param isOptional whether the result serves only notes */
export async function compareAcls({ source, target }: Clusters, isOptional = true): Promise<AclComparison> {
  const unknown = (obstacle: string): AclComparison => ({ rules: [], missing: [], obstacle, notes: [obstacle] });
  const list = question(DescribeAcls, 1, ALL_ACLS);
  const response = await (isOptional ? source.optional(list) : patiently(() => list(source)));
  if (response === undefined) return unknown('the source does not list its ACLs');
  if (response.errorCode === Errors.CLUSTER_AUTHORIZATION_FAILED)
    return unknown("the source's user lacks Describe on the cluster, so ACLs, sizes and some groups are hidden");
  const error = response.errorCode === Errors.SECURITY_DISABLED ? null : errorOf("list the source's ACLs", response);
  if (error !== null) return unknown(error.message);
  const [rules, notes]: [AclRule[], string[]] = [[], []];
  let obstacle: string | undefined;
  for (const binding of response.resources.flatMap(({ acls, ...resource }) =>
    acls.map((acl) => ({ ...resource, ...acl })),
  )) {
    try {
      const rule = ruleOf(binding);
      checkStoredChanges([{ type: 'add-rule', rule }]);
      rules.push(rule);
    } catch (refusal) {
      notes.push(
        `an ACL of ${binding.principal} on "${binding.resourceName}" cannot be copied: ${(refusal as Error).message}`,
      );
      if (binding.permissionType === DENY) obstacle = `a denial would be lost, since ${notes.at(-1)}`;
    }
  }
  const { isEnforced, rules: present } = await describeAccess(target);
  const keys = new Set(present.map(ruleKey));
  const missing = rules.filter((rule) => !keys.has(ruleKey(rule)));
  if (missing.length > 0)
    notes.push(`Varve lacks ${missing.length} of the source's ACLs: "varve migrate copy --acls" adds them`);
  if (rules.length > 0 && !isEnforced) {
    notes.push('the source has ACLs and Varve enforces none, so every client can read the copies');
    obstacle =
      'Varve enforces no ACLs yet, and the first would lock out its present clients. Give them rules with "varve acl add"';
  }
  return { rules, missing, obstacle, notes };
}

/** Adds rules, and removes none. @returns how many */
export async function copyAcls(clusters: Clusters): Promise<number> {
  const { missing, obstacle } = await compareAcls(clusters, false);
  if (obstacle !== undefined) throw new VarveError('CHANGE_FAILED', `no ACL was copied: ${obstacle}`);
  // Denials go first, so that an interruption allows no more than the source does.
  const rules = missing.toSorted((a, b) => Number(b.isDeny === true) - Number(a.isDeny === true));
  while (rules.length > 0)
    await changeAccess(
      clusters.target,
      rules.splice(0, RULES_PER_REQUEST).map((rule) => ({ type: 'add-rule', rule })),
    );
  return missing.length;
}

/** A request whose answer is undefined if the cluster does not serve it. */
function question<A extends Api>(
  api: A,
  version: number,
  body: Encodable<A['request']>,
): (cluster: KafkaCluster) => Promise<Decoded<A['response']> | undefined> {
  return async (cluster) => {
    const broker = await cluster.anyBroker();
    return broker.apiKeys.includes(api.key) ? broker.request(api, version, body) : undefined;
  };
}

/** Names the users and quotas that an operator has to create. */
export async function userNotes(source: Source): Promise<string[]> {
  // An empty list asks for all users, as null does. Kafka fails while it refuses null, and then never answers.
  const credentials = await source.optional(question(DescribeUserScramCredentials, 0, { users: [] }));
  const users = credentials?.results.map(({ user }) => user) ?? [];
  const quotas = await source.optional(question(DescribeClientQuotas, 0, { components: [], strict: false }));
  const condition =
    quotas?.errorCode === Errors.CLUSTER_AUTHORIZATION_FAILED ? ' without DescribeConfigs on the cluster' : '';
  return [
    `passwords cannot be read: create the users with "varve user"${users.length > 0 ? `. SCRAM users: ${users.join(', ')}` : ''}`,
    ...(quotas?.errorCode === 0 ? [] : [`the source's quotas cannot be listed${condition}, and are not copied`]),
    ...(quotas?.entries ?? []).map(({ entity, values }) => {
      const who = entity.map(({ entityType, entityName }) => `${entityType} ${entityName ?? '(default)'}`).join(', ');
      return `the quota of ${who} is not copied (${values.map(({ key, value }) => `${key}=${value}`).join(', ')}): see "varve quota"`;
    }),
  ];
}
