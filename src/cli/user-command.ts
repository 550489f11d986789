/** `varve user`: the users of a cluster, or of a users file. Passwords come from standard input, since others can see arguments. */
import { createInterface } from 'node:readline';
import { Writable } from 'node:stream';
import { Command, Option } from 'commander';
import type { UserDescription } from '../access/access-listing.js';
import { isUserName } from '../access/users.js';
import { VarveError } from '../errors/errors.js';
import { argument } from '../input/argument.js';
import { quoted, shellWord } from '../input/terminal-text.js';
import { parseList } from '../input/values.js';
import { changeAccess, describeAccess, invalid, printList } from './access-command.js';
import { ask, type BrokerFlags, print, withBroker } from './broker-command.js';
import { listFileUsers, removeFileUser, setFileUser } from './brokers/users-file.js';
import { ExitError } from './exit.js';
import { plural } from './reports/plural.js';

interface UserFlags extends BrokerFlags {
  readonly usersFile?: string;
  readonly rocketmq?: boolean;
  readonly tags?: readonly string[];
  readonly keepPassword?: boolean;
}

export function userCommand(): Command {
  const command = new Command('user').description('manage the users whom brokers authenticate').addHelpText(
    'after',
    `
Users are stored in the cluster, and have only the rights that "varve acl" and "varve vhost grant" give them.
With --users-file the commands edit that file instead: copy it to every node, which reloads it within 10 s.

Examples:
  $ varve user set alice
  $ varve user set alice --users-file users.yaml`,
  );
  command
    .command('set')
    .description('add a user or change a password, which is read from standard input')
    .argument('<name>')
    .option('--rocketmq', "also store the password in plain text, which RocketMQ's signatures need")
    .addOption(
      new Option('--tags <names>', 'RabbitMQ\'s tags, or "" for none; administrator gives admin on the cluster')
        .argParser(argument((text) => (text === '' ? [] : parseList(text))))
        .conflicts('usersFile'),
    )
    .addOption(new Option('--keep-password', 'change only the tags').conflicts(['usersFile', 'rocketmq']))
    .action(set);
  command.command('remove').description('remove a user and close its connections').argument('<name>').action(remove);
  command.command('list').description('list the users').action(list);
  for (const each of command.commands)
    withBroker(each.option('--users-file <path>', 'edit this file instead of the cluster'));
  withBroker(command.command('disconnect'))
    .description("close a user's connections on every listener, as after a change of password")
    .argument('<name>')
    .action(disconnect);
  return command;
}

async function set(name: string, flags: UserFlags): Promise<void> {
  const { usersFile, rocketmq = false, tags, keepPassword } = flags;
  if (!isUserName(name))
    throw invalid(`invalid user name ${quoted(name)}: use 1 to 255 printable characters, without spaces around them`);
  if (keepPassword && tags === undefined)
    throw invalid('--keep-password needs --tags: there is nothing else to change');
  const offer = `Open connections stay logged in. End them with: varve user disconnect ${shellWord(name)}`;
  if (usersFile !== undefined) {
    const isNew = await setFileUser(usersFile, name, readPassword, rocketmq);
    const note = isNew ? '' : `\nCopy the file to every node. ${offer}`;
    return print(flags.json === true ? { done: true } : `set the password of ${quoted(name)}${note}`);
  }
  const secret = keepPassword ? {} : { password: await readPassword(), rocketmq };
  await changeAccess(flags, ({ users, rules }) => {
    const changes = [{ type: 'set-user', name, ...secret, ...(tags && { tags }) } as const];
    if (users.some((user) => user.name === name))
      return { changes, done: `changed user ${quoted(name)}${keepPassword ? '' : `\n${offer}`}` };
    if (keepPassword) throw noUser(name);
    const hasRights = tags?.includes('administrator') || rules.some(({ who }) => who === `User:${name}`);
    const advice = `, who has no rights yet. Give some with: varve acl add --who ${shellWord(`User:${name}`)} …`;
    return { changes, done: `added user ${quoted(name)}${hasRights ? '' : advice}` };
  });
}

async function remove(name: string, flags: UserFlags): Promise<void> {
  if (flags.usersFile !== undefined) {
    await removeFileUser(flags.usersFile, name);
    return print(flags.json === true ? { done: true } : `removed ${quoted(name)}`);
  }
  await changeAccess(flags, ({ users, rules }) => {
    if (!users.some((user) => user.name === name)) throw noUser(name);
    const isNamed = rules.some(({ who }) => who === `User:${name}`);
    const note = isNamed ? '. ACL rules still name it, and would apply to a new user of that name' : '';
    return { changes: [{ type: 'remove-user', name }], done: `removed ${quoted(name)}${note}` };
  });
}

async function disconnect(name: string, flags: BrokerFlags): Promise<void> {
  await ask(flags, async (admin) => {
    const down = (await admin.describeCluster()).nodes.filter(({ isUp }) => !isUp).map(({ id }) => id);
    const own = (await admin.listConnections()).filter(({ user }) => user === name);
    if (own.length === 0 && !(await admin.describeAccess()).users.some((user) => user.name === name))
      throw noUser(name);
    let closed = 0;
    for (const { id } of own) if (await admin.closeConnection(id)) closed++;
    print(flags.json === true ? { closed } : `closed ${plural(closed, 'connection')} of ${quoted(name)}`);
    if (down.length === 0) return;
    const message = `node ${down.join(', ')} could not be asked, and may have further connections: repeat this when it is back`;
    throw new ExitError(new VarveError('NOT_ENOUGH_NODES', message), 1);
  });
}

async function list(flags: UserFlags): Promise<void> {
  if (flags.usersFile !== undefined) {
    const names = listFileUsers(flags.usersFile);
    for (const line of flags.json === true ? [names.map((name) => ({ name }))] : names) print(line);
    return;
  }
  printList(flags, 'users', (await describeAccess(flags)).users, {
    user: ({ name }) => name,
    tags: ({ tags }) => tags.join(', '),
    password: passwordKinds,
    source: ({ source }) => (source === 'node' ? 'file' : source),
  });
}

function passwordKinds({ scram, hashAlgorithm, hasPassword, rocketmq }: UserDescription): string {
  const kinds = [...Object.keys(scram), ...(hashAlgorithm === undefined ? [] : [`${hashAlgorithm} hash`])];
  return hasPassword ? [...kinds, ...(rocketmq ? ['plain text'] : [])].join(', ') : 'none';
}

function noUser(name: string): Error {
  return invalid(`the cluster has no user ${quoted(name)}: see "varve user list"`);
}

async function readPassword(): Promise<string> {
  const terminal = process.stdin.isTTY === true;
  if (terminal) process.stderr.write('Password: ');
  const noEcho = new Writable({ write: (_chunk, _encoding, done) => done() });
  const lines = createInterface({ input: process.stdin, output: noEcho, terminal });
  const { value = '' } = await lines[Symbol.asyncIterator]().next();
  lines.close();
  if (terminal) process.stderr.write('\n');
  // PowerShell's pipes and Notepad's files can begin with a byte order mark.
  const password = (value as string).replace(/^\ufeff/, '');
  if (password === '') throw invalid('no password: type it, or pipe it to standard input');
  return password;
}
