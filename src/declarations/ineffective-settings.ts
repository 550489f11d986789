/** Finds the settings in RabbitMQ's definitions that an import accepts, but that do not do here what they did there. */
import { quoted } from '../input/terminal-text.js';
import type { Plan } from './declarations.js';
import type { Given } from './given.js';

/** Queue arguments and policy keys. They are stored, since clients must be able to declare their queues with them again. */
const PLACEMENT = /^(x-)?((quorum-initial-group|target-group|initial-cluster)-size|queue-(leader|master)-locator)$/;

/** Yields entries for `Plan.warnings`. */
export function* ineffectiveSettings(file: Given, plan: Plan): Generator<string> {
  for (const { where, name, arguments: args } of plan.queues) yield* placement(where, `queue ${quoted(name)}`, args);
  for (const { where, change } of plan.access) {
    if (change.type === 'set-policy')
      yield* placement(where, `policy ${quoted(change.policy.name)}`, change.policy.definition);
    if (change.type !== 'set-user') continue;
    const user = `user ${quoted(change.name)}`;
    if (change.tags?.includes('policymaker') && !change.tags.includes('administrator'))
      yield `${where}: the tag "policymaker" of ${user}: it has no effect, since policies need the tag "administrator"`;
    if (change.password === null)
      yield `${where}: the login of ${user}: it has no password, and a certificate does not get its permissions. Set a password, or add ACL rules for the certificate`;
  }
  // The export of one virtual host has that host's settings at the top.
  const { metadata } = file.fields();
  const type = metadata?.isMapping ? metadata.fields()['default_queue_type'] : undefined;
  if (type !== undefined && !['classic', 'undefined'].includes(type.text()))
    yield `${type.where}: the default queue type ${quoted(type.text())}: set it on the virtual host itself`;
}

function placement(where: string, owner: string, settings: object): string[] {
  return Object.keys(settings)
    .filter((key) => PLACEMENT.test(key))
    .map(
      (key) => `${where}: ${quoted(key)} of ${owner}: it has no effect, since the cluster places replicas and leaders`,
    );
}
