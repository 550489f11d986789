/**
 * Validates changes of users, rules, virtual hosts and policies for the controller's log. A password becomes SCRAM credentials
 * in the caller's process, and every field is checked again on the node. Changes that access-model.ts cannot represent are refused. Errors never quote
 * a secret.
 */
import {
  type AclRight,
  type AclRule,
  KAFKA_RIGHTS,
  type PasswordHash,
  type PlainAccessChange,
  type StoredChange,
} from './access-model.js';
import { VarveError } from '../errors/errors.js';
import { shown } from '../errors/shown.js';
import { didYouMean } from '../errors/suggestion.js';
import { OPERATIONS } from './access-rules.js';
import { networkOf } from './networks.js';
import { compilePattern, loadPatterns } from './patterns.js';
import {
  credentialOf,
  deriveCredential,
  formatCredential,
  isUserName,
  parseCredential,
  SCRAM_MECHANISMS,
  type ScramMechanism,
} from './users.js';
import { check, checkInteger, oneOf as choiceOf } from '../errors/arguments.js';

/** One change of a cluster's users, ACL rules, permissions, virtual hosts or policies: docs/reference/access.md. */
export type AccessChange =
  | PlainAccessChange
  /** Adds or changes a user. Omitted fields are unchanged. `password` or `passwordHash` replaces all of the user's secrets. */
  | {
      readonly type: 'set-user';
      readonly name: string;
      /** The user's password. With null, the user cannot log in. */
      readonly password?: string | null;
      readonly passwordHash?: PasswordHash;
      /** Also stores `password` in plain text, which RocketMQ's signatures need. */
      readonly rocketmq?: boolean;
      /** RabbitMQ's tags. `administrator` gives `admin` on the cluster. */
      readonly tags?: readonly string[];
    }
  /** Adds a user or sets one mechanism's credential, as Kafka does (KIP-554). */
  | {
      readonly type: 'set-scram';
      readonly name: string;
      readonly mechanism: ScramMechanism;
      /** Null removes the credential; removing the last one removes the user. */
      readonly credential: {
        readonly iterations: number;
        readonly salt: Buffer;
        readonly saltedPassword: Buffer;
      } | null;
    };

export const ANONYMOUS = 'User:ANONYMOUS';
export const POLICY_TARGETS = ['all', 'queues', 'classic_queues', 'quorum_queues', 'streams', 'exchanges'] as const;
const RIGHTS: readonly AclRight[] = [...OPERATIONS, 'all', ...KAFKA_RIGHTS];

/** The size limit of a list of changes, since a controller command must fit the header of a frame. */
const CHANGES_BYTES_MAX = 768 * 1024;
const PATTERN_MAX = 4096;
const TTL_MS_MAX = 315_360_000_000;

/** @param where the name of the field, for error messages @throws VarveError INVALID_ARGUMENT */
type Check = (value: unknown, where: string) => void;

const expect =
  (expected: string, isValid: (value: never) => boolean, show = shown): Check =>
  (value, where) => {
    if (!isValid(value as never)) throw invalid(`invalid ${where} ${show(value)}: expected ${expected}`);
  };
const hidden = (): string => '(not shown)';
const isText = (value: unknown, min: number, max: number): value is string =>
  typeof value === 'string' && !/\p{Cs}/u.test(value) && value.length >= min && Buffer.byteLength(value) <= max;
const text = (min: number, max: number, show = shown): Check =>
  expect(`text of ${min} to ${max} bytes`, (value) => isText(value, min, max), show);
const integer =
  (min: number, max?: number): Check =>
  (value, where) =>
    checkInteger(where, value, min, max);
const oneOf =
  (...choices: readonly unknown[]): Check =>
  (value, where) =>
    check(where, value, choiceOf(choices));
const optional =
  (check: Check): Check =>
  (value, where) =>
    value === undefined || check(value, where);
const list =
  (check: Check, max: number, show = shown): Check =>
  (value, where) => {
    expect(
      `a list of up to ${max}`,
      (items: unknown) => Array.isArray(items) && items.length <= max,
      show,
    )(value, where);
    for (const item of value as unknown[]) check(item, where);
  };
const isObject = (value: unknown): boolean => Object.prototype.toString.call(value) === '[object Object]';
/** @param also an additional check across the fields */
const fields =
  (checks: Readonly<Record<string, Check>>, also?: (value: never) => void): Check =>
  (value, where) => {
    expect('an object', isObject, hidden)(value, where);
    const known = Object.keys(checks);
    const other = Object.keys(value as object).find((key) => !known.includes(key));
    if (other !== undefined) throw invalid(`${shown(other)} is not supported in ${where}${didYouMean(other, known)}`);
    for (const key of known) checks[key]!((value as Record<string, unknown>)[key], key);
    also?.(value as never);
  };

const NAME = text(1, 255);
const USER = expect(
  '1 to 255 printable characters without spaces around them, and not ANONYMOUS',
  (value) => isText(value, 1, 1020) && isUserName(value) && `User:${value}` !== ANONYMOUS,
);
const TAGS = optional(list(NAME, 32));
const PATTERN = text(0, PATTERN_MAX);
const CREDENTIAL = expect(
  'a salt, and 4096 to 16384 iterations',
  (value) => isText(value, 1, 2048) && typeof parseCredential(value) !== 'string',
  hidden,
);
const PASSWORD_HASH = fields(
  { algorithm: oneOf('sha256', 'sha512'), hash: text(1, 255, hidden) },
  ({ algorithm, hash }: PasswordHash) => {
    if (Buffer.from(hash, 'base64').length === 4 + Number(algorithm.slice(3)) / 8) return;
    throw invalid(`invalid password hash: expected four bytes of salt and a ${algorithm} hash, in base64`);
  },
);

const RULE = fields(
  {
    who: expect(
      '"User:…", "Group:…", "CN:…", "DNS:…", "URI:…", "email:…" or "*"',
      (value) => isText(value, 1, 2048) && /^(\*|(CN|DNS|URI|email|User|Group):\P{Cc}+)$/u.test(value),
    ),
    may: oneOf(...RIGHTS),
    on: oneOf('topic', 'group', 'transactionalId', 'queue', 'exchange', 'cluster', 'all'),
    name: text(0, 2048),
    isPrefix: oneOf(true, false),
    isDeny: optional(oneOf(true, false)),
    host: optional(
      expect(
        'an IP address or a CIDR block, such as 10.1.2.3 or 10.1.0.0/16',
        (value) => isText(value, 1, 64) && networkOf(value) !== undefined,
      ),
    ),
    isExact: optional(oneOf(true, false)),
  },
  ({ may, on, name, isPrefix }: AclRule) => {
    const isWhole = on === 'cluster' || on === 'all';
    if (isWhole && (name !== '' || isPrefix)) throw invalid(`a rule on "${on}" has no name or prefix`);
    if (!isWhole && name === '' && !isPrefix) throw invalid(`a rule on a ${on} needs a name or a prefix`);
    if (on === 'topic' && !/^[\w.-]{0,249}$/.test(name)) throw invalid(`no topic can be called ${shown(name)}`);
    if (on === 'cluster' && (may === 'produce' || may === 'consume'))
      throw invalid(`${may} has no meaning on the cluster: name topics or queues`);
    if ((on === 'queue' || on === 'exchange') && KAFKA_RIGHTS.includes(may))
      throw invalid(`${may} is a right on Kafka's resources: use produce, consume or admin`);
  },
);

/**
 * The supported policy keys. The last seven concern RabbitMQ's storage and placement, and like the queue arguments of those names have no
 * effect.
 */
const POLICY_KEYS: Readonly<Record<string, Check>> = {
  'alternate-exchange': text(0, 255),
  'dead-letter-exchange': text(0, 255),
  'dead-letter-routing-key': text(0, 255),
  'dead-letter-strategy': oneOf('at-most-once', 'at-least-once'),
  'message-ttl': integer(0, TTL_MS_MAX),
  expires: integer(1, TTL_MS_MAX),
  'max-length': integer(0),
  'max-length-bytes': integer(0),
  overflow: oneOf('drop-head', 'reject-publish', 'reject-publish-dlx'),
  'delivery-limit': integer(-(2 ** 31), 2 ** 31),
  'consumer-timeout': integer(0),
  'max-age': expect('an age such as 12h or 7D', (age) => typeof age === 'string' && /^0*[1-9]\d*[YMDhms]$/.test(age)),
  'stream-max-segment-size-bytes': integer(0, 3_000_000_000),
  'stream-filter-size-bytes': integer(16, 255),
  'initial-cluster-size': integer(1),
  'queue-mode': oneOf('default', 'lazy'),
  'queue-version': integer(1, 2),
  'queue-leader-locator': oneOf('client-local', 'balanced', 'random', 'least-leaders'),
  'queue-master-locator': oneOf('client-local', 'balanced', 'random', 'min-masters'),
  'target-group-size': integer(1),
};

const POLICY = fields({
  vhost: NAME,
  name: NAME,
  pattern: PATTERN,
  applyTo: oneOf(...POLICY_TARGETS),
  priority: integer(-(2 ** 31), 2 ** 31),
  definition: fields(
    Object.fromEntries(Object.entries(POLICY_KEYS).map(([key, check]) => [key, optional(check)])),
    (definition: object) => {
      if (Object.keys(definition).length === 0) throw invalid('a policy needs at least one key in its definition');
    },
  ),
});

const CHANGES: Readonly<Record<StoredChange['type'], Readonly<Record<string, Check>>>> = {
  'set-user': {
    name: USER,
    tags: TAGS,
    secrets: optional(
      fields({
        scram: list(CREDENTIAL, SCRAM_MECHANISMS.length, hidden),
        passwordHash: optional(PASSWORD_HASH),
        signingSecret: optional(text(1, 4096, hidden)),
      }),
    ),
  },
  'set-scram': {
    name: USER,
    mechanism: oneOf(...SCRAM_MECHANISMS),
    credential: (value, where) => value === null || CREDENTIAL(value, where),
  },
  'remove-user': { name: USER },
  'add-rule': { rule: RULE },
  'remove-rule': { rule: RULE },
  'stop-enforcing': {},
  'set-permission': {
    permission: fields({ user: USER, vhost: NAME, configure: PATTERN, write: PATTERN, read: PATTERN }),
  },
  'remove-permission': { user: USER, vhost: NAME },
  'set-vhost': {
    vhost: fields({
      name: NAME,
      description: optional(text(0, 1024)),
      tags: TAGS,
      defaultQueueType: optional(oneOf('classic', 'quorum')),
    }),
  },
  'remove-vhost': { name: NAME },
  'set-policy': { policy: POLICY },
  'remove-policy': { vhost: NAME, name: NAME },
};

/** Checks everything except the syntax of patterns. @throws VarveError INVALID_ARGUMENT */
export function checkStoredChanges(changes: unknown): asserts changes is StoredChange[] {
  expect('a list', Array.isArray, hidden)(changes, 'changes');
  const type = oneOf(...Object.keys(CHANGES));
  for (const change of changes as StoredChange[]) {
    type(change?.type, 'type of change');
    fields({ type, ...CHANGES[change.type] })(change, change.type);
  }
  if (Buffer.byteLength(JSON.stringify(changes)) > CHANGES_BYTES_MAX)
    throw invalid(`the changes exceed ${CHANGES_BYTES_MAX} bytes: make them in several calls`);
}

/** @throws VarveError INVALID_ARGUMENT */
export async function checkPatterns(changes: readonly StoredChange[]): Promise<void> {
  const patterns = changes.flatMap((change) => {
    if (change.type !== 'set-permission') return change.type === 'set-policy' ? [change.policy.pattern] : [];
    return [change.permission.configure, change.permission.write, change.permission.read];
  });
  await loadPatterns(patterns);
  for (const pattern of new Set(patterns)) {
    try {
      compilePattern(pattern);
    } catch (error) {
      const syntax = "Patterns have RE2's syntax, without lookaround or backreferences";
      throw invalid(`invalid pattern ${shown(pattern)}: ${(error as Error).message}. ${syntax}`);
    }
  }
}

/** @throws VarveError INVALID_ARGUMENT */
export async function toStoredChanges(changes: readonly AccessChange[]): Promise<StoredChange[]> {
  expect('a list', Array.isArray, hidden)(changes, 'changes');
  const stored: unknown[] = [];
  // Hash one password at a time, since the threads that hash also do the store's file operations.
  for (const change of changes) stored.push(await withCredentials(change));
  checkStoredChanges(stored);
  // Copy through JSON to drop fields that are undefined.
  return JSON.parse(JSON.stringify(stored));
}

/**
 * Checks a change as far as that is possible without a cluster, so that an import can report what it must leave out.
 * @throws VarveError INVALID_ARGUMENT with the reason
 */
export async function checkAccessChange(change: AccessChange): Promise<void> {
  await checkPatterns(await toStoredChanges([change]));
}

async function withCredentials(change: AccessChange): Promise<unknown> {
  if (change?.type === 'set-scram' && change.credential) {
    const { mechanism, credential } = change;
    oneOf(...SCRAM_MECHANISMS)(mechanism, 'mechanism');
    const { iterations, salt, saltedPassword } = credential;
    if (!Buffer.isBuffer(salt) || saltedPassword?.length !== Number(mechanism.slice(-3)) / 8)
      throw invalid(`invalid credential: expected a salt, and a salted password of the length of a ${mechanism} hash`);
    return {
      ...change,
      credential: formatCredential(mechanism, credentialOf(mechanism, saltedPassword, salt, iterations)),
    };
  }
  if (change?.type !== 'set-user') return change;
  const { password, passwordHash, rocketmq, ...rest } = change;
  if (password !== undefined && passwordHash !== undefined) throw invalid('give a password or its hash, not both');
  if (rocketmq && typeof password !== 'string') throw invalid("RocketMQ's signatures need the password itself");
  if (password === undefined && passwordHash === undefined) return rest;
  if (password === undefined || password === null) return { ...rest, secrets: { scram: [], passwordHash } };
  text(1, 4096, hidden)(password, 'password');
  const scram = await Promise.all(
    SCRAM_MECHANISMS.map(async (each) => formatCredential(each, await deriveCredential(each, password))),
  );
  return { ...rest, secrets: { scram, ...(rocketmq && { signingSecret: password }) } };
}

function invalid(message: string): VarveError {
  return new VarveError('INVALID_ARGUMENT', message);
}
