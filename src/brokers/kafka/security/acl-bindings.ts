/** Converts between Kafka's ACL bindings and Varve's rules. A binding that no rule expresses exactly is refused. */
import type { AclRight, AclRule } from '../../../main.js';
import { KafkaError } from '../protocol/errors.js';

export interface Binding {
  readonly resourceType: number;
  readonly resourceName: string;
  readonly patternType: number;
  readonly principal: string;
  readonly host: string;
  readonly operation: number;
  readonly permissionType: number;
}

export interface BindingFilter {
  readonly resourceTypeFilter: number;
  readonly resourceNameFilter: string | null;
  readonly patternTypeFilter: number;
  readonly principalFilter: string | null;
  readonly hostFilter: string | null;
  readonly operation: number;
  readonly permissionType: number;
}

/** The wildcard for a filter's numeric fields. */
const ANY = 1;
const DENY = 2;
const ALLOW = 3;
const PATTERN = { match: 2, literal: 3, prefixed: 4 };
const CLUSTER_NAME = 'kafka-cluster';
const EVERYBODY = 'User:*';

const TYPES: ReadonlyMap<AclRule['on'], number> = new Map([
  ['topic', 2],
  ['group', 3],
  ['cluster', 4],
  ['transactionalId', 5],
]);

const OPERATIONS: ReadonlyMap<AclRight, number> = new Map([
  ['all', 2],
  ['consume', 3],
  ['produce', 4],
  ['create', 5],
  ['delete', 6],
  ['alter', 7],
  ['describe', 8],
  ['clusterAction', 9],
  ['describeConfigs', 10],
  ['alterConfigs', 11],
  ['idempotentWrite', 12],
]);

/** @throws KafkaError INVALID_REQUEST */
export function ruleOf(binding: Binding): AclRule {
  const { resourceName, patternType, principal, host, permissionType } = binding;
  const [on, may] = [keyOf(TYPES, binding.resourceType), keyOf(OPERATIONS, binding.operation)];
  if (permissionType !== ALLOW && permissionType !== DENY) throw invalid('The permission type must be ALLOW or DENY.');
  if (on === undefined) throw invalid('Rules are supported on topics, groups, transactional ids and the cluster.');
  if (may === undefined) throw invalid(`Operation ${binding.operation} is not supported.`);
  if (patternType !== PATTERN.literal && patternType !== PATTERN.prefixed)
    throw invalid('The pattern type must be LITERAL or PREFIXED.');
  if (resourceName === '') throw invalid('The resource name is empty.');
  if (on === 'cluster' && resourceName !== CLUSTER_NAME)
    throw invalid(`The name of the cluster resource is "${CLUSTER_NAME}".`);
  const isWildcard = patternType === PATTERN.literal && resourceName === '*';
  return {
    who: principal === EVERYBODY ? '*' : principal,
    may,
    on,
    name: isWildcard || on === 'cluster' ? '' : resourceName,
    isPrefix: on !== 'cluster' && (isWildcard || patternType === PATTERN.prefixed),
    ...(permissionType === DENY && { isDeny: true }),
    ...(host !== '*' && { host }),
    ...(permissionType === ALLOW && (may === 'produce' || may === 'consume') && { isExact: true }),
  };
}

/** The Kafka ACL bindings of a rule: none for a rule on queues or exchanges, and several for `admin` or a rule on everything. */
export function bindingsOf({ who, may, on, name, isPrefix, isDeny, host = '*' }: AclRule): Binding[] {
  // Denying `admin` has no effect on a transactional id.
  const isVoid = (type: AclRule['on']): boolean => isDeny === true && may === 'admin' && type === 'transactionalId';
  return [...TYPES]
    .filter(([type]) => (on === type || on === 'all') && !isVoid(type))
    .flatMap(([type, resourceType]) =>
      partsOf(may, type).map((right) => ({
        resourceType,
        resourceName: type === 'cluster' ? CLUSTER_NAME : name || '*',
        patternType: isPrefix && name !== '' ? PATTERN.prefixed : PATTERN.literal,
        principal: who === '*' ? EVERYBODY : who,
        host,
        operation: OPERATIONS.get(right)!,
        permissionType: isDeny ? DENY : ALLOW,
      })),
    );
}

/** @throws KafkaError INVALID_REQUEST */
export function checkFilter({ resourceTypeFilter, patternTypeFilter, operation, permissionType }: BindingFilter): void {
  if (Math.min(resourceTypeFilter, patternTypeFilter, operation, permissionType) < ANY)
    throw invalid('The filter has an unknown element.');
}

export function matches(filter: BindingFilter, binding: Binding): boolean {
  const fits = (wanted: number | string | null, value: number | string): boolean =>
    wanted === ANY || wanted === null || wanted === value;
  const { resourceNameFilter: name, patternTypeFilter } = filter;
  const { resourceName, patternType } = binding;
  const fitsResource =
    patternTypeFilter !== PATTERN.match
      ? fits(patternTypeFilter, patternType) && fits(name, resourceName)
      : fits(name, resourceName) ||
        (patternType === PATTERN.prefixed ? name!.startsWith(resourceName) : resourceName === '*');
  return (
    fitsResource &&
    fits(filter.resourceTypeFilter, binding.resourceType) &&
    fits(filter.principalFilter, binding.principal) &&
    fits(filter.hostFilter, binding.host) &&
    fits(filter.operation, binding.operation) &&
    fits(filter.permissionType, binding.permissionType)
  );
}

function partsOf(may: AclRight, type: AclRule['on']): AclRight[] {
  if (type === 'cluster') return may === 'admin' ? ['all'] : may === 'produce' || may === 'consume' ? [] : [may];
  if (may !== 'admin') return [may];
  if (type === 'topic') return ['create', 'delete', 'alter', 'alterConfigs'];
  return type === 'group' ? ['delete', 'alterConfigs'] : ['describe'];
}

function keyOf<Key>(codes: ReadonlyMap<Key, number>, code: number): Key | undefined {
  return [...codes].find(([, each]) => each === code)?.[0];
}

function invalid(message: string): KafkaError {
  return new KafkaError('INVALID_REQUEST', message);
}
