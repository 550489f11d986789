/** `varve acl`: the ACL rules that a cluster stores. */
import { Command } from 'commander';
import { type AclRight, type AclRule, KAFKA_RIGHTS } from '../access/access-model.js';
import { ruleKey } from '../access/access-state.js';
import type { VarveError } from '../errors/errors.js';
import { argument } from '../input/argument.js';
import { quoted } from '../input/terminal-text.js';
import { parseList } from '../input/values.js';
import { changeAccess, describeAccess, invalid, printList, warnOfUnmatched } from './access-command.js';
import { ask, type BrokerFlags, print, withBroker } from './broker-command.js';

/** The resource flags, keyed by commander's name for each. */
const RESOURCES = {
  topics: 'topic',
  groups: 'group',
  transactionalIds: 'transactionalId',
  queues: 'queue',
  exchanges: 'exchange',
} as const;

type RuleFlags = BrokerFlags &
  Partial<Record<keyof typeof RESOURCES, readonly string[]>> & {
    readonly who: readonly string[];
    readonly may: readonly AclRight[];
    readonly cluster?: boolean;
    readonly everything?: boolean;
    readonly deny?: boolean;
    readonly hosts?: readonly string[];
  };

export function aclCommand(): Command {
  const command = new Command('acl').description('list, add and remove ACL rules').addHelpText(
    'after',
    `
From the first rule on, clients may do only what a rule of the cluster or of the ACL file allows,
unless the nodes run with --enforce-acls off. A rule with --deny wins over all that allow.
A name that ends in * is a prefix. Kafka's finer rights are ${KAFKA_RIGHTS.join(', ')}.

Examples:
  $ varve acl add --who User:alice --may produce,consume --topics 'orders-*'
  $ varve acl add --who User:alice --may consume --groups billing
  $ varve acl add --who User:root --may all --everything
  $ varve acl add --who '*' --deny --may produce --topics payments --hosts 10.8.0.0/16`,
  );
  withRule(command.command('add').description('add a rule for each principal, right and resource')).action(add);
  withRule(command.command('remove').description('remove rules, named as they were added')).action(remove);
  command
    .command('list')
    .description('list the rules of the cluster and of the ACL file')
    .option('--who <name>', 'only those that name this principal')
    .action(list);
  command.command('disable').description('stop enforcing ACLs, once every rule is removed').action(disable);
  command.commands.forEach(withBroker);
  return command;
}

function withRule(command: Command): Command {
  const names = argument((text, previous) => [...((previous as string[] | undefined) ?? []), ...parseList(text)]);
  const principals = argument((text, previous) => [...((previous as string[] | undefined) ?? []), ...parseWho(text)]);
  return command
    .requiredOption(
      '--who <names>',
      'User:alice, Group:ops, a certificate name such as CN:orders, User:ANONYMOUS, or *',
      principals,
    )
    .requiredOption('--may <rights>', 'produce, consume, admin or all; for monitoring, describe with --cluster', names)
    .option('--topics <names>', 'on these topics', names)
    .option('--groups <names>', 'on these consumer groups', names)
    .option('--transactional-ids <names>', 'on these transactional ids', names)
    .option('--queues <names>', 'on these queues; outside the virtual host /, @VHOST/NAME', names)
    .option('--exchanges <names>', 'on these exchanges and JMS topics', names)
    .option('--cluster', 'on the cluster itself')
    .option('--everything', 'on all resources and the cluster')
    .option('--deny', 'deny the rights instead of allowing them')
    .option('--hosts <addresses>', 'only for clients at these IP addresses or in these CIDR blocks', names);
}

/** A distinguished name contains commas, so it ends only where the next principal begins. */
function parseWho(text: string): string[] {
  if (!/User:[\w.]+=/.test(text)) return parseList(text);
  return text.trim().split(/(?<!\\),\s*(?=[A-Za-z]+:|\*)/);
}

function rulesOf(flags: RuleFlags): AclRule[] {
  const resources: Omit<AclRule, 'who' | 'may'>[] = Object.entries(RESOURCES).flatMap(([flag, on]) =>
    (flags[flag as keyof typeof RESOURCES] ?? []).map((given) => {
      const name = given.replace(/\*$/, '');
      if (name.includes('*')) throw invalid(`invalid name ${quoted(given)}: * may stand only at the end`);
      return { on, name, isPrefix: name !== given };
    }),
  );
  if (flags.cluster) resources.push({ on: 'cluster', name: '', isPrefix: false });
  if (flags.everything) resources.push({ on: 'all', name: '', isPrefix: false });
  if (resources.length === 0)
    throw invalid('name what the rule is about: --topics, --queues, --cluster, --everything …');
  const scopes = (flags.hosts ?? ['*']).flatMap((host) =>
    resources.map((each) => ({ ...each, ...(flags.deny && { isDeny: true }), ...(host !== '*' && { host }) })),
  );
  return flags.who.flatMap((who) => flags.may.flatMap((may) => scopes.map((each) => ({ who, may, ...each }))));
}

async function add(flags: RuleFlags): Promise<void> {
  const rules = rulesOf(flags);
  const note = await ask(flags, async (admin) => {
    const before = await admin.describeAccess();
    await admin.changeAccess(rules.map((rule) => ({ type: 'add-rule', rule })));
    // The new rules may have denied this client the right to list them.
    const after = await admin.describeAccess().catch((error: VarveError) => {
      if (before.isEnforced && error.code === 'NOT_AUTHORIZED') return before;
      throw error;
    });
    warnOfUnmatched(before, after);
    if (before.isEnforced) return [];
    return after.isEnforced
      ? [
          'ACLs are now enforced: on every listener, clients may do only what a rule allows.',
          'To undo that, remove all rules and run "varve acl disable".',
        ]
      : ['The node runs with --enforce-acls off, so rules bind only stored users.'];
  });
  print(flags.json === true ? { done: true } : [...rules.map((rule) => `added: ${textOf(rule)}`), ...note].join('\n'));
}

async function remove(flags: RuleFlags): Promise<void> {
  const rules = rulesOf(flags);
  await changeAccess(flags, (current) => {
    const known = new Set(current.rules.map(ruleKey));
    const missing = rules.find((rule) => !known.has(ruleKey(rule)));
    if (missing !== undefined) throw invalid(`there is no rule ${quoted(textOf(missing))}: see "varve acl list"`);
    return {
      changes: rules.map((rule) => ({ type: 'remove-rule', rule })),
      done: rules.map((rule) => `removed: ${textOf(rule)}`).join('\n'),
    };
  });
}

async function list(flags: BrokerFlags & { readonly who?: string }): Promise<void> {
  const { rules, isEnforced } = await describeAccess(flags);
  const shown = rules.filter(({ who }) => who === (flags.who ?? who));
  printList(flags, 'rules', shown, {
    who: ({ who }) => who,
    may: rightOf,
    on: resourceOf,
    ...(shown.some(({ host }) => host !== undefined) && { host: ({ host = '*' }: AclRule) => host }),
    source: ({ source }) => (source === 'node' ? 'file' : source),
  });
  if (flags.json !== true && rules.length === 0)
    print(
      isEnforced ? 'ACLs are enforced, so everything is denied' : 'ACLs bind only the users that the cluster stores',
    );
}

function disable(flags: BrokerFlags): Promise<void> {
  return changeAccess(flags, () => ({
    changes: [{ type: 'stop-enforcing' }],
    done: 'ACLs now bind only stored users, and the clients of nodes that have an ACL file or --enforce-acls on',
  }));
}

export function textOf(rule: AclRule): string {
  return `${rule.who} may ${rightOf(rule)} on ${resourceOf(rule)}${rule.host === undefined ? '' : ` from ${rule.host}`}`;
}

function rightOf({ may, isDeny }: AclRule): string {
  if (!isDeny) return may;
  return may === 'all' ? 'nothing' : `not ${may}`;
}

function resourceOf({ on, name, isPrefix }: AclRule): string {
  if (on === 'all' || on === 'cluster') return on === 'all' ? 'everything' : 'the cluster';
  return `${on} ${name}${isPrefix ? '*' : ''}`;
}
