/**
 * The users file. A user has either SCRAM credentials, which `varve user set` writes, or a password in plain text. Errors never
 * quote a value.
 *
 *   users:
 *     alice:
 *       scram:
 *         - SCRAM-SHA-256$<iterations>:<salt>$<stored key>:<server key>     # RFC 5803, in base64
 *         - SCRAM-SHA-512$…
 *       signingSecret: secret     # optional: for RocketMQ, whose signatures cannot be checked with a hash
 *     bob:
 *       password: secret
 */
// biome-ignore lint/style/noRestrictedImports: password hashing is not simulated
import { createHash, createHmac, pbkdf2, randomBytes } from 'node:crypto';
import { promisify } from 'node:util';
import type { Pair, Node as YamlNode } from 'yaml';
import type { PasswordHash, StoredUser } from './access-model.js';
import { quoted } from '../input/terminal-text.js';
import { isEmpty, isMap, isScalar, isSeq, nameOf, parseYaml, type WrongYaml } from '../input/yaml-file.js';

/** The SASL names of SCRAM with each supported hash. */
export type ScramMechanism = 'SCRAM-SHA-256' | 'SCRAM-SHA-512';

/** What a server keeps to check a password (RFC 5802 §3). */
export interface ScramCredential {
  /** PBKDF2 iterations. */
  readonly iterations: number;
  readonly salt: Buffer;
  /** Verifies the client's proof. */
  readonly storedKey: Buffer;
  /** Signs the server's answer. */
  readonly serverKey: Buffer;
}

/** An entry of the users file, or a user that the cluster stores. */
export interface User {
  /** The password in plain text; undefined if the user has SCRAM credentials instead. */
  readonly password?: string;
  /** The secret with which the user's RocketMQ clients sign their requests, kept in plain text beside the SCRAM credentials. */
  readonly signingSecret?: string;
  /** Credentials by mechanism. A plain-text login is checked against the first. */
  readonly scram?: Readonly<Partial<Record<ScramMechanism, ScramCredential>>>;
  /** Replaces the other credentials for a user imported from RabbitMQ. */
  readonly passwordHash?: PasswordHash;
  /** A stored user's RabbitMQ tags. */
  readonly tags?: readonly string[];
  /** True for a stored `guest`, whom RabbitMQ admits from this machine only. */
  readonly isLoopbackOnly?: boolean;
}

export const SCRAM_MECHANISMS: readonly ScramMechanism[] = ['SCRAM-SHA-256', 'SCRAM-SHA-512'];

/** Kafka's limits on SCRAM iterations: its clients refuse fewer, and more would let a login occupy a thread for long. */
const ITERATIONS = { min: 4096, max: 16_384 };
const CREDENTIAL = /^(SCRAM-SHA-(256|512))\$(\d{1,9}):([\w+/=]+)\$([\w+/=]+):([\w+/=]+)$/;

export function isUserName(name: string): boolean {
  return /^[^\p{Cc}]{1,255}$/u.test(name) && name.trim() === name;
}

/** Derives a SCRAM credential. The password is hashed as UTF-8 without SASLprep, as Kafka's clients do. */
export async function deriveCredential(
  mechanism: ScramMechanism,
  password: string,
  salt: Buffer = randomBytes(16),
  iterations: number = ITERATIONS.min,
): Promise<ScramCredential> {
  const bits = Number(mechanism.slice(-3));
  const salted = await promisify(pbkdf2)(password, salt, iterations, bits / 8, `sha${bits}`);
  return credentialOf(mechanism, salted, salt, iterations);
}

export function credentialOf(
  mechanism: ScramMechanism,
  saltedPassword: Buffer,
  salt: Buffer,
  iterations: number,
): ScramCredential {
  const hash = `sha${mechanism.slice(-3)}`;
  const key = (name: string): Buffer => createHmac(hash, saltedPassword).update(name).digest();
  const storedKey = createHash(hash).update(key('Client Key')).digest();
  return { iterations, salt, storedKey, serverKey: key('Server Key') };
}

const decoded = new WeakMap<StoredUser, User>();

/** Decodes a stored user, and returns the same object until the user changes. */
export function decodeUser(stored: StoredUser): User {
  if (!decoded.has(stored)) {
    const { name, tags, secrets } = stored;
    const scram = Object.fromEntries(secrets.scram.map((each) => parseCredential(each) as [string, ScramCredential]));
    decoded.set(stored, { ...secrets, scram, tags, isLoopbackOnly: name === 'guest' });
  }
  return decoded.get(stored)!;
}

export function formatCredential(mechanism: ScramMechanism, credential: ScramCredential): string {
  const [salt, stored, server] = [credential.salt, credential.storedKey, credential.serverKey].map((bytes) =>
    bytes.toString('base64'),
  );
  return `${mechanism}$${credential.iterations}:${salt}$${stored}:${server}`;
}

/** @throws VarveError INVALID_CONFIG with file and line */
export function parseUsers(text: string, path: string): Map<string, User> {
  const { contents, wrong } = parseYaml(text, path, { isSecret: true });
  const [top, ...others] = entriesOf(contents);
  if (top?.name !== 'users' || others.length > 0 || !(isMap(top.value) || isEmpty(top.value))) {
    throw wrong(
      others[0]?.at ?? top?.at ?? 0,
      'expected one key, "users", with a mapping from user names to credentials',
    );
  }
  const users = new Map<string, User>();
  for (const entry of entriesOf(top.value)) {
    if (!isUserName(entry.name))
      throw wrong(entry.at, 'a user name has 1 to 255 characters, without control characters');
    users.set(entry.name, readUser(entry, wrong));
  }
  return users;
}

interface Entry {
  readonly name: string;
  readonly at: number | undefined;
  readonly value: YamlNode | null;
}

function entriesOf(node: YamlNode | null): Entry[] {
  const pairs = isMap(node) ? (node.items as Pair<YamlNode, YamlNode | null>[]) : [];
  return pairs.map(({ key, value }) => ({ name: isScalar(key) ? nameOf(key) : '', at: key?.range?.[0], value }));
}

function readUser({ name, at, value }: Entry, wrong: WrongYaml): User {
  const entries = entriesOf(value);
  const secret = entries.find((entry) => entry.name === 'signingSecret');
  const [only, ...others] = entries.filter((entry) => entry !== secret);
  const signingSecret = isScalar(secret?.value) && !isEmpty(secret.value) ? nameOf(secret.value) : '';
  if (secret !== undefined && signingSecret === '') throw wrong(secret.at, 'the key "signingSecret" needs a value');
  const signing = secret && { signingSecret };
  if (others.length === 0 && only?.name === 'password' && isScalar(only.value) && !isEmpty(only.value)) {
    const password = nameOf(only.value);
    if (password !== '') return { password, ...signing };
  }
  if (others.length === 0 && only?.name === 'scram' && !isEmpty(only.value)) {
    const items = isSeq<YamlNode>(only.value) ? only.value.items : [only.value!];
    if (items.length > 0)
      return { scram: Object.fromEntries(items.map((item) => readCredential(item, wrong))), ...signing };
  }
  throw wrong(at, `user ${quoted(name)} needs either the key "password" or the key "scram", with a value`);
}

function readCredential(node: YamlNode, wrong: WrongYaml): [string, ScramCredential] {
  const parsed = parseCredential(isScalar(node) ? nameOf(node) : '');
  if (typeof parsed === 'string') throw wrong(node.range?.[0], parsed);
  return parsed;
}

/** @returns the mechanism and the credential, or what is wrong */
export function parseCredential(text: string): [string, ScramCredential] | string {
  const [, mechanism, bits, count, ...parts] = CREDENTIAL.exec(text) ?? [];
  const [salt, storedKey, serverKey] = parts.map((part) => Buffer.from(part, 'base64'));
  const keyBytes = Number(bits) / 8;
  if (!salt?.length || storedKey?.length !== keyBytes || serverKey?.length !== keyBytes)
    return 'invalid SCRAM credential: create it with "varve user set"';
  const iterations = Number(count);
  if (iterations < ITERATIONS.min || iterations > ITERATIONS.max)
    return `a SCRAM credential needs ${ITERATIONS.min} to ${ITERATIONS.max} iterations`;
  return [mechanism!, { iterations, salt, storedKey, serverKey }];
}
