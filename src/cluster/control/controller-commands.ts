/** Validates controller commands from the network field by field, since every node applies whatever enters the log. */

import { checkStoredChanges } from '../../access/access-changes.js';
import { checkInteger, invalid, isInteger } from '../../errors/arguments.js';
import { type ControllerCommand, MAX_ALTERED_TOPICS } from '../../controller/commands.js';
import { MAX_PROPERTIES, type TopicChanges } from '../../controller/records.js';
import { HEALING_REASONS, REQUEST_REASONS } from '../../controller/moves.js';
import { MAX_QUEUE_SHARDS } from '../../controller/internal-topics.js';
import { checkQuotaChanges } from '../../controller/quotas.js';
import { VarveError } from '../../errors/errors.js';
import type { LogOptions } from '../../log/options.js';
import { DEFAULT_LOG_OPTIONS, resolveLogOptions } from '../../log/resolved-options.js';
import { didYouMean } from '../../errors/suggestion.js';
import { isInternalTopic } from '../../conventions/topic-name.js';
import { checkTopicName, MAX_PARTITIONS } from '../node-options.js';
import { checkPartitionSettings, MAX_REPLICAS, PARTITION_SETTING_NAMES, splitSettings } from '../partition-settings.js';

type Type = ControllerCommand['type'];
type Check = (value: unknown) => void;

export const FOR_CLIENTS: ReadonlySet<unknown> = new Set<Type>([
  'create-topic',
  'delete-topic',
  'alter-topic',
  'alter-topics',
  'alter-topic-defaults',
  'add-partitions',
  'add-shards',
  'add-node',
  'remove-node',
  'pause-healing',
  'end-share',
]);

const MAX_TEXT = 255;
const MAX_SETTINGS = 100;
const MAX_PROPERTY_LENGTH = 4096;
const SETTING_NAMES = [...Object.keys(DEFAULT_LOG_OPTIONS), ...PARTITION_SETTING_NAMES];
const WITHOUT_DEFAULT = ['machine', 'offsets', 'targetReplicas', 'localRetentionMs', 'localRetentionBytes'];

const text: Check = (value) => must(typeof value === 'string' && value.length <= MAX_TEXT);
const id: Check = (value) => must(typeof value === 'string' && /^[0-9a-f]{32}$/.test(value));
const address: Check = (value) => must(typeof value === 'string' && value !== '' && value.length <= MAX_TEXT);
const node = integer(1, 2 ** 31 - 1);

const members: Check = (value) => {
  must(Array.isArray(value) && value.length > 0);
  for (const member of value) {
    must(Array.isArray(member) && member.length === 2);
    node(member[0]);
    id(member[1]);
  }
};

const HEALING_MOVE: Readonly<Record<string, Check>> = {
  topicId: id,
  partition: integer(0, MAX_PARTITIONS - 1),
  from: node,
  to: node,
  directory: id,
  bytes: integer(0, Number.MAX_SAFE_INTEGER),
  reason: (value) => must(HEALING_REASONS.some((reason) => reason === value)),
};

const MOVE_DETAILS: Readonly<Record<string, Check>> = {
  reason: (value) => must(REQUEST_REASONS.some((reason) => reason === value)),
  receivers: (value) => (Array.isArray(value) ? value.forEach(node) : must(false)),
  directories: (value = []) => (Array.isArray(value) ? value.forEach(id) : must(false)),
  bytes: (value = 0) => must(isInteger(value, 0, Number.MAX_SAFE_INTEGER)),
  bytesPerSecond: (value = 0) => must(isInteger(value, 0, Number.MAX_SAFE_INTEGER)),
};

const member: Check = (value) => checkFields(value, { id: node, directory: id });
const memberList =
  (least: number): Check =>
  (value) => {
    must(Array.isArray(value) && value.length >= least);
    for (const each of value) member(each);
  };

const RECOVERY_PLAN: Readonly<Record<string, Check>> = {
  survivor: member,
  former: memberList(1),
  replicas: integer(1, Number.MAX_SAFE_INTEGER),
  receivers: memberList(0),
  bytes: integer(0, Number.MAX_SAFE_INTEGER),
  kept: (value) =>
    value === undefined ||
    checkFields(value, { lastEpoch: integer(-1, 2 ** 31 - 1), end: integer(0, Number.MAX_SAFE_INTEGER) }),
};

/** The fields of each command, besides `type`. */
const FIELDS: Readonly<Record<Type, Readonly<Record<string, Check>>>> = {
  'allocate-producer-ids': {},
  'begin-level-5': {},
  'begin-level-6': {},
  'begin-level-7': { identity: id },
  'begin-level-8': {},
  'begin-level-9': {},
  'begin-level-10': {},
  'begin-level-11': {},
  'begin-level-12': {},
  'begin-level-13': {},
  'record-store': { storeId: id },
  'claim-store': { node, claim: id, stored: (value) => must(Array.isArray(value)) },
  'change-access': { changes: checkStoredChanges },
  'change-quotas': { changes: checkQuotaChanges },
  'register-node': {
    node: (value) =>
      checkFields(value, { id: node, directory: id, host: text, port: integer(1, 65_535), rack: text, location }),
  },
  'add-node': { node, host: address, port: integer(1, 65_535, 'port') },
  'remove-node': { node },
  advertise: { node, listeners },
  'suspend-growth': { topicId: id },
  'protect-machine': { topicId: id },
  'begin-tier': { topicId: id, owner: (value) => must(typeof value === 'string' && /^[0-9a-f]{16}$/.test(value)) },
  reassign: {
    topicId: id,
    partition: integer(0, MAX_PARTITIONS - 1),
    from: checkReplicas,
    to: (value) => value === null || checkReplicas(value),
    details: (value) => value === undefined || checkFields(value, MOVE_DETAILS),
  },
  'delay-move': {
    topicId: id,
    partition: integer(0, MAX_PARTITIONS - 1),
    to: checkReplicas,
    obstacle: (value) => must(typeof value === 'string'),
  },
  'end-reassignment': { topicId: id, partition: integer(0, MAX_PARTITIONS - 1), to: checkReplicas },
  'start-healing': HEALING_MOVE,
  'end-healing': HEALING_MOVE,
  'pause-healing': { isPaused: (value) => must(typeof value === 'boolean') },
  'end-share': { node, isServed: (value) => must(value === undefined || value === true) },
  'fence-partition': {
    topicId: id,
    partition: integer(0, MAX_PARTITIONS - 1),
    epoch: integer(1, 2 ** 31 - 1),
    previous: integer(0, 2 ** 31 - 1),
    recovery: (value) => value === undefined || checkFields(value, RECOVERY_PLAN),
  },
  'confirm-recovery': {
    topicId: id,
    partition: integer(0, MAX_PARTITIONS - 1),
    epoch: integer(1, 2 ** 31 - 1),
    offset: integer(0, Number.MAX_SAFE_INTEGER),
    voters: memberList(1),
  },
  'place-replicas': {
    topicId: id,
    partition: integer(0, MAX_PARTITIONS - 1),
    term: integer(1, Number.MAX_SAFE_INTEGER),
    offset: integer(0, Number.MAX_SAFE_INTEGER),
    replicas: members,
  },
  'create-topic': {
    name: topicName,
    topicId: id,
    partitions: integer(1, MAX_PARTITIONS, 'partitions'),
    replicas: integer(0, MAX_REPLICAS, 'replicas'),
    settings: (value) => topicSettings(value, ['partitions', 'replicas', 'properties']),
    properties: (value) => properties(value, false),
    assignments,
  },
  'adopt-topic': {
    name: topicName,
    topicId: id,
    partitions: integer(1, MAX_PARTITIONS),
    founders: members,
    settings: (value) => topicSettings(value),
  },
  'delete-topic': { topicId: id },
  'alter-topic': {
    topicId: id,
    settings: (value) => topicSettings(withoutNulls(value)),
    properties: (value) => properties(value, true),
    ifProperties: (value) => properties(value, false),
  },
  'alter-topics': {
    topics: (value) => {
      must(Array.isArray(value) && value.length >= 1 && value.length <= MAX_ALTERED_TOPICS);
      for (const topic of value) checkFields(topic, { topicId: id, properties: (own) => properties(own, false) });
    },
    properties: (value) => properties(value, true),
    ifProperties: (value) => properties(value, false),
  },
  'alter-topic-defaults': { settings: topicDefaults },
  'add-partitions': { topicId: id, partitions: integer(1, MAX_PARTITIONS, 'partitions'), assignments },
  'add-shards': { topicId: id, shards: integer(1, MAX_QUEUE_SHARDS, 'shards') },
};

/**
 * @param from the sender; clients may send only the commands in FOR_CLIENTS
 * @throws VarveError PROTOCOL_ERROR if malformed; INVALID_TOPIC or INVALID_ARGUMENT for an invalid value
 */
export function readCommand(value: unknown, from: 'client' | 'node'): ControllerCommand {
  must(typeof value === 'object' && value !== null);
  const { type, ...fields } = value as { readonly type?: unknown };
  must(typeof type === 'string' && Object.hasOwn(FIELDS, type) && (from === 'node' || FOR_CLIENTS.has(type)));
  checkFields(fields, FIELDS[type as Type]);
  return value as ControllerCommand;
}

/** Validates a command from this process, reporting a malformed one as an invalid argument. @throws VarveError */
export function checkOwnCommand(command: ControllerCommand): ControllerCommand {
  try {
    return readCommand(command, 'client');
  } catch (cause) {
    if (!(cause instanceof VarveError) || cause.code !== 'PROTOCOL_ERROR') throw cause;
    const expected = 'a topic name is a string, counts are integers, and settings are strings or numbers';
    throw new VarveError('INVALID_ARGUMENT', `invalid arguments for ${command.type}: ${expected}`, { cause });
  }
}

function checkFields(value: unknown, checks: Readonly<Record<string, Check>>): void {
  must(typeof value === 'object' && value !== null);
  const names = Object.keys(checks);
  must(Object.keys(value).every((name) => names.includes(name)));
  for (const name of names) checks[name]!((value as Record<string, unknown>)[name]);
}

function location(value: unknown): void {
  if (value !== undefined) checkFields(value, { machine: text, device: text });
}

/** Returns a range check. With the `name` of a user-supplied value it fails as an invalid argument, otherwise as a protocol error. */
function integer(min: number, max: number, name?: string): Check {
  return (value) => {
    must(Number.isSafeInteger(value));
    if (name === undefined) must(isInteger(value, min, max));
    else checkInteger(name, value, min, max);
  };
}

/** @throws VarveError INVALID_ARGUMENT */
export function checkReplicas(value: unknown): void {
  const isValid =
    Array.isArray(value) &&
    value.length >= 1 &&
    value.length <= MAX_REPLICAS &&
    new Set(value).size === value.length &&
    Array.from(value).every((each) => Number.isSafeInteger(each) && each >= 1);
  if (isValid) return;
  throw invalid('replicas', value, `1 to ${MAX_REPLICAS} different node ids`);
}

function assignments(value: unknown): void {
  if (value === undefined) return;
  must(Array.isArray(value) && value.length >= 1 && value.length <= MAX_PARTITIONS);
  for (const replicas of value) checkReplicas(replicas);
}

function listeners(value: unknown): void {
  mustBePlain(value);
  for (const each of Object.values(value)) checkFields(each, { host: address, port: integer(1, 65_535) });
}

function topicName(value: unknown): void {
  must(typeof value === 'string');
  checkTopicName(value);
  if (!isInternalTopic(value)) return;
  throw new VarveError('INVALID_TOPIC', `"${value}" is reserved for an internal topic`);
}

/** Validates a topic's settings. @param besides further names to suggest for a misspelled setting */
function topicSettings(value: unknown, besides: readonly string[] = []): void {
  mustBePlain(value);
  must(Object.values(value).every((setting) => typeof setting === 'string' || typeof setting === 'number'));
  const other = Object.keys(value).find((name) => !SETTING_NAMES.includes(name));
  if (other !== undefined) {
    const meant = didYouMean(other, [...besides, ...SETTING_NAMES]);
    throw new VarveError('INVALID_ARGUMENT', `unknown topic setting "${other}"${meant}`);
  }
  const { log, partition } = splitSettings(value);
  resolveLogOptions(log);
  checkPartitionSettings(partition, log);
}

/** Validates a change of the topic defaults. Removed names are checked too, so that a misspelling does not appear to succeed. */
function topicDefaults(value: unknown): void {
  mustBePlain(value);
  const names = SETTING_NAMES.filter((name) => !WITHOUT_DEFAULT.includes(name));
  const other = Object.keys(value).find((name) => !names.includes(name));
  if (other !== undefined) {
    const advice = didYouMean(other, names) || ': give it when you create a topic';
    throw new VarveError('INVALID_ARGUMENT', `"${other}" cannot have a default for the cluster${advice}`);
  }
  topicSettings(withoutNulls(value));
}

function properties(value: unknown, mayRemove: boolean): void {
  if (value === undefined) return;
  const isPlain = typeof value === 'object' && value !== null && Object.getPrototypeOf(value) === Object.prototype;
  if (!isPlain || Object.keys(value).length > MAX_PROPERTIES) {
    throw new VarveError(
      'INVALID_ARGUMENT',
      `invalid properties: expected an object with at most ${MAX_PROPERTIES} strings`,
    );
  }
  for (const [name, text] of Object.entries(value)) {
    // Reject "__proto_" too, since the command encoding renames "__proto__" to that.
    if (name === '' || name.length > MAX_TEXT || name === '__proto__' || name === '__proto_')
      throw invalid('property name', name, `1 to ${MAX_TEXT} characters, and not "__proto__"`);
    if (typeof text === 'string' ? text.length <= MAX_PROPERTY_LENGTH : text === null && mayRemove) continue;
    throw invalid('property', name, `a string of at most ${MAX_PROPERTY_LENGTH} characters`);
  }
}

function withoutNulls(value: unknown): unknown {
  mustBePlain(value);
  return Object.fromEntries(Object.entries(value).filter(([, setting]) => setting !== null));
}

/** Extracts the log's options. Null means the default. */
export function logOptionsOf(settings: TopicChanges): Partial<LogOptions> {
  return splitSettings(settings).log as Partial<LogOptions>;
}

/** Accepts only plain objects: others, such as a Set, would decode from the log as a different type. */
function mustBePlain(value: unknown): asserts value is object {
  must(typeof value === 'object' && value !== null && Object.getPrototypeOf(value) === Object.prototype);
  const names = Object.keys(value);
  must(names.length <= MAX_SETTINGS && names.every((name) => name.length <= MAX_TEXT));
}

function must(condition: unknown): asserts condition {
  if (!condition) throw new VarveError('PROTOCOL_ERROR', 'malformed controller command');
}
