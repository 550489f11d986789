/** Converts the virtual hosts, users, permissions and policies of RabbitMQ's definitions into access changes. */
import { keyIn } from '../access/access-state.js';
import { type AccessChange, checkStoredChanges } from '../access/access-changes.js';
import type { PasswordHash, Policy } from '../access/access-model.js';
import { VarveError } from '../errors/errors.js';
import { quoted } from '../input/terminal-text.js';
import { parseInteger } from '../input/values.js';
import { amqpName, argumentsOf } from './amqp-rules.js';
import type { Plan } from './declarations.js';
import { type Given, isBlank } from './given.js';

export class AccessReader {
  readonly #plan: Plan;
  readonly #defaultVhost: string;
  readonly #usersLeftOut = new Set<string>();
  /** Users whom topic permissions restrict, by virtual host and name. */
  readonly #limitedByTopic = new Set<string>();

  constructor(plan: Plan, defaultVhost: string) {
    this.#plan = plan;
    this.#defaultVhost = defaultVhost;
  }

  vhost(entry: Given): void {
    const { metadata, ...own } = entry.fields();
    const fields = { ...(isBlank(metadata) ? {} : metadata!.fields()), ...own };
    const name = amqpName(entry.required('name', fields['name']));
    const type = fields['default_queue_type']?.text() ?? 'undefined';
    const defaultQueueType = (['classic', 'quorum'] as const).find((each) => each === type);
    const description = fields['description']?.text() ?? '';
    const vhost = {
      name,
      description,
      tags: tagsOf(fields['tags']),
      ...(defaultQueueType && { defaultQueueType }),
    } as const;
    this.#plan.vhosts.push(name);
    this.#add(entry, `the settings of ${quoted(name)}`, { type: 'set-vhost', vhost });
    if (defaultQueueType === undefined && type !== 'undefined')
      this.#skip(entry, `the default queue type ${quoted(type)}: not supported`);
    if (!isBlank(fields['limits'])) this.#skip(entry, `the limits of ${quoted(name)}: virtual hosts have none`);
  }

  user(entry: Given): void {
    const { name: given, password, password_hash: hashed, hashing_algorithm: hashing, tags, limits } = entry.fields();
    const name = entry.required('name', given).text();
    const hash = hashed?.text() ?? '';
    const algorithm = (hashing?.text() ?? 'sha256').replace('rabbit_password_hashing_', '').toLowerCase();
    const passwordHash = hash === '' ? undefined : ({ algorithm, hash } as PasswordHash);
    const user = { type: 'set-user', name, tags: tagsOf(tags) } as const;
    const refusal = refusalOf({ ...user, secrets: { scram: [], passwordHash } });
    if (refusal !== undefined) {
      this.#usersLeftOut.add(name);
      this.#skip(entry, `user ${quoted(name)}: ${refusal}`);
      return;
    }
    // An entry without any password field leaves the existing password unchanged.
    const plain = (password ?? hashed) && { password: password?.text() || null };
    const secret = passwordHash === undefined ? plain : { passwordHash };
    this.#plan.access.push({ where: entry.where, change: { ...user, ...secret } });
    if (!isBlank(limits)) this.#skip(entry, `the limits of user ${quoted(name)}: users have none`);
  }

  /** Reads a topic permission. Call it before `permission`. */
  topicPermission(entry: Given): void {
    const { user, vhost, write, read } = entry.fields();
    const name = entry.required('user', user).text();
    if ([write, read].every((pattern) => /^\^?\.\*\$?$/.test(pattern?.text() ?? ''))) return;
    this.#limitedByTopic.add(keyIn(this.#vhostOf(vhost), name));
    this.#skip(entry, `a topic permission of user ${quoted(name)}: rights do not depend on routing keys`);
  }

  permission(entry: Given): void {
    const fields = entry.fields();
    const text = (key: string): string => entry.required(key, fields[key]).text();
    const [user, vhost] = [text('user'), this.#vhostOf(fields['vhost'])];
    const patterns = { configure: text('configure'), write: text('write'), read: text('read') };
    const what = `the permission of user ${quoted(user)} on ${quoted(vhost)}`;
    if (this.#usersLeftOut.has(user)) this.#skip(entry, `${what}: the user is not taken over`);
    else if (this.#limitedByTopic.has(keyIn(vhost, user)))
      this.#skip(entry, `${what}: without its topic permissions it would allow more than it did`);
    else
      this.#add(
        entry,
        what,
        { type: 'set-permission', permission: { user, vhost, ...patterns } },
        Object.values(patterns),
      );
  }

  /** Reads a policy. Unsupported keys are left out, and the others still apply. */
  policy(entry: Given): void {
    const { name, vhost, pattern, 'apply-to': applyTo, priority, definition } = entry.fields();
    const scope = {
      vhost: this.#vhostOf(vhost),
      name: entry.required('name', name).text(),
      pattern: entry.required('pattern', pattern).text(),
      applyTo: (applyTo?.text() ?? 'all') as Policy['applyTo'],
      priority: priority?.parse((text) => parseInteger(text, [-(2 ** 31), 2 ** 31])) ?? 0,
    };
    const what = `policy ${quoted(scope.name)}`;
    const supported = Object.entries(argumentsOf(entry.required('definition', definition))).filter(([key, value]) => {
      const refusal = refusalOf({
        type: 'set-policy',
        policy: { ...scope, applyTo: 'all', definition: { [key]: value } },
      });
      if (refusal !== undefined) this.#skip(entry, `a key of ${what}: ${refusal.replace(/; known are .*/, '')}`);
      return refusal === undefined;
    });
    const policy = { ...scope, definition: Object.fromEntries(supported) as Policy['definition'] };
    if (supported.length > 0) this.#add(entry, what, { type: 'set-policy', policy }, [scope.pattern]);
  }

  #vhostOf(given: Given | undefined): string {
    return given === undefined ? this.#defaultVhost : amqpName(given);
  }

  #add(entry: Given, what: string, change: AccessChange, patterns: readonly string[] = []): void {
    const pattern = patterns.find(needsBacktracking);
    const refusal =
      pattern === undefined
        ? refusalOf(change)
        : `${quoted(pattern)} has a lookaround or backreference, which RE2's syntax lacks`;
    if (refusal === undefined) this.#plan.access.push({ where: entry.where, change });
    else this.#skip(entry, `${what}: ${refusal}`);
  }

  #skip(entry: Given, what: string): void {
    this.#plan.skipped.push(`${entry.where}: ${what}`);
  }
}

/** Reads a user's tags: a list, or in older exports one text with commas. */
export function tagsOf(given: Given | undefined): string[] {
  return given === undefined || given.value === '' ? [] : given.names().map((tag) => tag.text());
}

function refusalOf(change: object): string | undefined {
  try {
    checkStoredChanges([change]);
    return undefined;
  } catch (error) {
    if (error instanceof VarveError) return error.message;
    throw error;
  }
}

/**
 * Detects lookaround and backreferences, the usual reasons why RE2 refuses a RabbitMQ pattern. Others surface when it is applied.
 */
function needsBacktracking(pattern: string): boolean {
  return /\(\?<?[=!]|\\[1-9]/.test(pattern.replace(/\\[^1-9]/gs, '_'));
}
