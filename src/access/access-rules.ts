/**
 * Parses the YAML ACL file. Anything that no rule allows is denied, and an invalid file is rejected.
 *
 *   rules:
 *     - who: CN:orders                # a name of the certificate, or a list of them; "*": everybody who can connect
 *       may: [produce, consume]
 *       topics: [orders, orders-*]    # "*" at the end: a prefix
 *     - who: User:billing             # authenticated by a broker, with a password
 *       may: consume
 *       groups: billing-*             # also transactionalIds, queues and exchanges
 *     - who: CN:alice
 *       may: admin                    # without resources: all of them, and the cluster itself
 */
import type { Pair, Node as YamlNode } from 'yaml';
import type { AclRule } from './access-model.js';
import { didYouMean } from '../errors/suggestion.js';
import { quoted } from '../input/terminal-text.js';
import { isMap, isScalar, isSeq, nameOf, parseYaml, type WrongYaml as Wrong } from '../input/yaml-file.js';

export const OPERATIONS = ['produce', 'consume', 'admin'] as const;
/**
 * An operation that ACLs control. 'produce': append records. 'consume': read them, look up offsets and commit offsets. 'admin':
 * everything else, such as deleting records and moving replicas, and without a topic inspecting the whole cluster.
 */
export type Operation = (typeof OPERATIONS)[number];

/** Something that ACLs protect. */
export interface Resource {
  readonly type: 'topic' | 'group' | 'transactionalId' | 'queue' | 'exchange';
  readonly name: string;
}

/** The key of a rule that lists the resources of each type. */
const RESOURCE_KEYS: Readonly<Record<string, Resource['type']>> = {
  topics: 'topic',
  groups: 'group',
  transactionalIds: 'transactionalId',
  queues: 'queue',
  exchanges: 'exchange',
};

/** The request passed to an `Authorizer`. */
export interface AccessRequest {
  /**
   * The client's identity: all names of the certificate, as "CN:orders", "DNS:…", "URI:…", "email:…", or "User:alice" after a
   * login at a broker, followed by a token's groups as "Group:ops". Empty for an anonymous client.
   */
  readonly names: readonly string[];
  readonly operation: Operation;
  /** The topic of the request; undefined if it is about `resource` or the cluster as a whole. */
  readonly topic: string | undefined;
  /** A resource other than a topic; set by brokers. An authorizer that ignores this field treats the request as one about the cluster. */
  readonly resource?: Resource;
}

/** Decides whether a request is allowed. Runs on the event loop, so it must return at once. */
export type Authorizer = (request: AccessRequest) => boolean;

interface Rule {
  readonly who: readonly string[];
  readonly may: readonly string[];
  /** Name patterns by resource type. If undefined, the rule covers all resources and the cluster itself. */
  readonly patterns: ReadonlyMap<Resource['type'], readonly string[]> | undefined;
}

/** An authorizer with the rules of an ACL file. */
export interface AccessRules extends Authorizer {
  /** The ACL file's rules, in the form of stored rules. */
  readonly list: readonly AclRule[];
}

/** @throws VarveError INVALID_CONFIG with file and line */
export function parseAccessRules(text: string, path: string): AccessRules {
  const { contents, wrong } = parseYaml(text, path);
  const { rules } = mapping(contents, ['rules'], wrong);
  if (!isSeq<YamlNode>(rules)) throw wrong(rules?.range?.[0] ?? 0, 'expected a list of rules under the key "rules"');
  const all = rules.items.map((item) => readRule(item, wrong));
  return Object.assign((request: AccessRequest) => all.some((rule) => allows(rule, request)), {
    list: all.flatMap(flatten),
  });
}

function flatten({ who, may, patterns }: Rule): AclRule[] {
  const resources = [...(patterns ?? [['all', ['']] as const])].flatMap(([on, names]) =>
    names.map((name) => ({ on, name: name.replace(/\*$/, ''), isPrefix: name.endsWith('*') })),
  );
  return who.flatMap((name) =>
    may.flatMap((right) => resources.map((resource) => ({ who: name, may: right as Operation, ...resource }))),
  );
}

function appliesTo({ who, may }: Rule, names: readonly string[], operation: Operation): boolean {
  return may.includes(operation) && who.some((name) => name === '*' || names.includes(name));
}

function allows(rule: Rule, { names, operation, topic, resource }: AccessRequest): boolean {
  if (!appliesTo(rule, names, operation)) return false;
  const { patterns } = rule;
  if (patterns === undefined) return true;
  const name = resource?.name ?? topic;
  return name !== undefined && (patterns.get(resource?.type ?? 'topic') ?? []).some((pattern) => fits(pattern, name));
}

function fits(pattern: string, topic: string): boolean {
  return pattern.endsWith('*') ? topic.startsWith(pattern.slice(0, -1)) : pattern === topic;
}

function readRule(node: YamlNode, wrong: Wrong): Rule {
  const { who, may, ...resources } = mapping(node, ['who', 'may', ...Object.keys(RESOURCE_KEYS)], wrong);
  const at = node.range?.[0];
  if (who === undefined || may === undefined) throw wrong(at, 'a rule needs the keys "who" and "may"');
  const patterns = Object.entries(resources).map(([key, list]) => {
    const [isPattern, what] = key === 'topics' ? [isTopicPattern, 'a topic name'] : [isNamePattern, 'a name'];
    return [RESOURCE_KEYS[key]!, words(list!, isPattern, `is not ${what} or a prefix followed by "*"`, wrong)] as const;
  });
  return {
    who: words(
      who,
      isName,
      'is not a certificate name or user: expected "CN:orders", "DNS:…", "URI:…", "email:…", "User:…", "Group:…" or "*"',
      wrong,
    ),
    may: words(may, isOperation, `is not an operation: expected one of ${OPERATIONS.join(', ')}`, wrong),
    patterns: patterns.length === 0 ? undefined : new Map(patterns),
  };
}

const isName = (word: string): boolean => word === '*' || /^(CN|DNS|URI|email|User|Group):./.test(word);
const isOperation = (word: string): boolean => (OPERATIONS as readonly string[]).includes(word);
const isTopicPattern = (word: string): boolean => /^[a-zA-Z0-9._-]{0,249}\*?$/.test(word) && word !== '';
const isNamePattern = (word: string): boolean => /^[^*]*\*?$/.test(word) && word !== '';

/** Parses a YAML list, or words separated by commas. A name that contains a comma must be quoted. */
function words(node: YamlNode, isRight: (word: string) => boolean, complaint: string, wrong: Wrong): string[] {
  const items = isSeq<YamlNode>(node) ? node.items : [node];
  if (items.length === 0) throw wrong(node.range?.[0], 'an empty list allows nothing: leave the rule out');
  return items.flatMap((item) => {
    const text = isScalar(item) ? nameOf(item) : '';
    const all = isScalar(item) && item.type === 'PLAIN' ? text.replace(/,$/, '').split(/\s*,\s*/) : [text];
    const word = all.find((each) => !isRight(each));
    const hint = all.length > 1 ? '; put a name that contains a comma in quotes' : '';
    if (word !== undefined) throw wrong(item.range?.[0], `${quoted(word)} ${complaint}${hint}`);
    return all;
  });
}

function mapping(
  node: YamlNode | null,
  keys: readonly string[],
  wrong: Wrong,
): Readonly<Record<string, YamlNode | undefined>> {
  if (!isMap<YamlNode, YamlNode | null>(node))
    throw wrong(node?.range?.[0] ?? 0, `expected a mapping with ${keys.join(', ')}`);
  const found: Record<string, YamlNode> = {};
  for (const { key, value } of node.items as Pair<YamlNode, YamlNode | null>[]) {
    const name = isScalar(key) ? String(key.value) : '';
    if (!keys.includes(name)) throw wrong(key.range?.[0], `unknown key ${quoted(name)}${didYouMean(name, keys)}`);
    if (value === null || (isScalar(value) && value.value === null))
      throw wrong(key.range?.[0], `${name} has no value`);
    found[name] = value;
  }
  return found;
}
