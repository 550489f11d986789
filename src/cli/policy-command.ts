/** `varve policy`: dead-lettering, TTL and limits for the AMQP queues whose names match a pattern. */
import { Command, Option } from 'commander';
import { POLICY_TARGETS } from '../access/access-changes.js';
import type { Policy } from '../access/access-model.js';
import { argument, integerArgument } from '../input/argument.js';
import { quoted } from '../input/terminal-text.js';
import { parseChoice, parseDuration, parseInteger, parseSize } from '../input/values.js';
import { changeAccess, describeAccess, invalid, printList } from './access-command.js';
import { type BrokerFlags, withBroker } from './broker-command.js';

type PolicyFlags = BrokerFlags & Omit<Policy, 'name' | 'definition'>;

export function policyCommand(): Command {
  const command = new Command('policy')
    .description('set dead-lettering, TTL and limits of queues by pattern')
    .addHelpText(
      'after',
      `
The keys are RabbitMQ's: dead-letter-exchange, dead-letter-routing-key, dead-letter-strategy, message-ttl, expires,
max-length, max-length-bytes, overflow, delivery-limit, consumer-timeout and alternate-exchange.
Of the policies that match a queue, only the one with the highest priority applies.

Example:
  $ varve policy set retries --pattern '^orders\\.' message-ttl=10m dead-letter-exchange=failed`,
    );
  command
    .command('set')
    .description('add or replace a policy; it applies to existing queues too')
    .argument('<name>')
    .argument('<key=value...>')
    .requiredOption('--pattern <regex>', 'searched for in the names')
    .addOption(
      new Option('--apply-to <kind>', 'what it matches')
        .choices(POLICY_TARGETS)
        .argParser(argument((text) => parseChoice(text, POLICY_TARGETS)))
        .default('all'),
    )
    .option('--priority <n>', 'the highest wins', integerArgument(-(2 ** 31), 2 ** 31), 0)
    .action(set);
  command.command('remove').description('remove a policy').argument('<name>').action(remove);
  for (const each of command.commands) each.option('--vhost <name>', 'the virtual host', '/');
  command.command('list').description('list the policies of all virtual hosts').action(list);
  command.commands.forEach(withBroker);
  return command;
}

async function set(name: string, pairs: readonly string[], flags: PolicyFlags): Promise<void> {
  const { vhost, pattern, applyTo, priority } = flags;
  const definition = Object.fromEntries(pairs.map(entryOf));
  await changeAccess(flags, () => ({
    changes: [{ type: 'set-policy', policy: { vhost, name, pattern, applyTo, priority, definition } }],
    done: `set policy ${quoted(name)} in ${quoted(vhost)}`,
  }));
}

export function entryOf(pair: string): [string, string | number] {
  const [, key, value = ''] = /^([^=]+)=(.*)$/s.exec(pair) ?? [];
  if (key === undefined) throw invalid(`invalid setting ${quoted(pair)}: expected key=value, such as max-length=1000`);
  if (/-(exchange|key)$/.test(key)) return [key, value];
  if (/^-?\d+$/.test(value)) return [key, Number(value)];
  if (/(ttl|expires|timeout)$/.test(key)) return [key, parseDuration(value, 'ms')];
  if (/-(length|limit|size)$/.test(key)) return [key, parseInteger(value)];
  // Values in RabbitMQ's own syntax are passed through unchanged. There, `M` means months.
  if (key === 'max-age' && !/^\d+[YMDhms]$/.test(value)) return [key, `${parseDuration(value, 's')}s`];
  return [key, key.endsWith('-bytes') ? parseSize(value) : value];
}

function remove(name: string, flags: PolicyFlags): Promise<void> {
  const { vhost } = flags;
  return changeAccess(flags, ({ policies }) => {
    if (!policies.some((each) => each.vhost === vhost && each.name === name))
      throw invalid(`there is no policy ${quoted(name)} in ${quoted(vhost)}: see "varve policy list"`);
    return { changes: [{ type: 'remove-policy', vhost, name }], done: `removed policy ${quoted(name)}` };
  });
}

async function list(flags: BrokerFlags): Promise<void> {
  printList(flags, 'policies', (await describeAccess(flags)).policies, {
    vhost: ({ vhost }) => vhost,
    policy: ({ name }) => name,
    pattern: ({ pattern }) => pattern,
    'applies to': ({ applyTo }) => applyTo,
    priority: ({ priority }) => priority,
    definition: ({ definition }) =>
      Object.entries(definition)
        .map((entry) => entry.join('='))
        .join(' '),
  });
}
