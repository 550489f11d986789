/** `varve user`: edits a users file. Passwords come from standard input, since other users of a machine can see arguments. */
import { existsSync, realpathSync, statSync } from 'node:fs';
import { open, rename } from 'node:fs/promises';
import { dirname } from 'node:path';
import { createInterface } from 'node:readline';
import { Writable } from 'node:stream';
import { Command } from 'commander';
import { type Document, isMap, isScalar, parseDocument, YAMLMap } from 'yaml';
import { onFiles, syncDirectory } from '../../backup/files.js';
import { deriveCredential, SCRAM_MECHANISMS } from '../../brokers/shared/scram.js';
import { formatCredential, isUserName, parseUsers } from '../../cluster/users.js';
import { VarveError } from '../../errors.js';
import { readSettingsFile } from '../../input/settings-file.js';
import { quoted } from '../../input/terminal-text.js';
import { nameOf } from '../../input/yaml-file.js';

interface UserFlags {
  readonly usersFile: string;
  readonly rocketmq?: boolean;
}

export function userCommand(): Command {
  const subcommand = (name: string, description: string): Command =>
    new Command(name).description(description).requiredOption('--users-file <path>', 'the file that nodes are given');
  return new Command('user')
    .description('manage the users whom brokers authenticate')
    .addCommand(
      subcommand('set', 'add a user or change a password, which is read from standard input')
        .argument('<name>')
        .option('--rocketmq', "also store the password in plain text, which RocketMQ's signatures need")
        .action(set),
    )
    .addCommand(subcommand('remove', 'remove a user').argument('<name>').action(remove))
    .addCommand(subcommand('list', 'list the users').action(list))
    .addHelpText(
      'after',
      '\nCopy the file to every node; nodes reload it within 10 s.\n\nExample:\n  $ varve user set alice --users-file users.yaml',
    );
}

async function set(name: string, { usersFile, rocketmq }: UserFlags): Promise<void> {
  if (!isUserName(name)) {
    throw new VarveError(
      'INVALID_ARGUMENT',
      `invalid user name ${quoted(name)}: use 1 to 255 printable characters, without spaces around them`,
    );
  }
  const { document, users } = edit(existsSync(usersFile) ? read(usersFile) : '', usersFile);
  const password = await readPassword();
  const scram = await Promise.all(
    SCRAM_MECHANISMS.map(async (each) => formatCredential(each, await deriveCredential(each, password))),
  );
  users.set(
    keyOf(users, name) ?? document.createNode(name),
    document.createNode({ scram, ...(rocketmq && { signingSecret: password }) }),
  );
  await save(usersFile, document);
  process.stdout.write(`set the password of ${quoted(name)}\n`);
}

async function remove(name: string, { usersFile }: UserFlags): Promise<void> {
  const { document, users } = edit(read(usersFile), usersFile);
  const key = keyOf(users, name);
  if (key === undefined) throw new VarveError('INVALID_ARGUMENT', `${usersFile} has no user ${quoted(name)}`);
  users.delete(key);
  await save(usersFile, document);
  process.stdout.write(`removed ${quoted(name)}\n`);
}

function list({ usersFile }: UserFlags): void {
  for (const name of parseUsers(read(usersFile), usersFile).keys()) process.stdout.write(`${name}\n`);
}

function read(path: string): string {
  return readSettingsFile(path, { isSecret: true, what: 'the users file' });
}

/** Keeps comments. The failsafe schema keeps a name or password such as `007` as it was typed. */
function edit(text: string, path: string): { document: Document; users: YAMLMap } {
  if (text.trim() !== '') parseUsers(text, path);
  const document: Document = parseDocument(text, { schema: 'failsafe' });
  const found = document.get('users');
  const users = isMap(found) ? found : new YAMLMap();
  users.flow = false;
  document.set('users', users);
  return { document, users };
}

function keyOf(users: YAMLMap, name: string): unknown {
  return users.items.find(({ key }) => isScalar(key) && nameOf(key) === name)?.key;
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
  if (password === '') throw new VarveError('INVALID_ARGUMENT', 'no password: type it, or pipe it to standard input');
  return password;
}

/** Replaces the file atomically, since a node may be reading it, and keeps its owner and mode. */
function save(given: string, document: Document): Promise<void> {
  const write = async (): Promise<void> => {
    const old = statSync(given, { throwIfNoEntry: false });
    const path = old === undefined ? given : realpathSync(given);
    const temporary = `${path}.${process.pid}.tmp`;
    const file = await open(temporary, 'wx', 0o600);
    try {
      if (old !== undefined && process.getuid?.() === 0) await file.chown(old.uid, old.gid);
      if (old !== undefined) await file.chmod(old.mode);
      await file.writeFile(document.toString({ lineWidth: 0 }));
      await file.sync();
    } finally {
      await file.close();
    }
    await rename(temporary, path);
    if (process.platform !== 'win32') await syncDirectory(dirname(path));
  };
  return onFiles(given, write, 'INVALID_CONFIG');
}
