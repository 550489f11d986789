/** Edits a users file, for `varve user --users-file`. */
import { existsSync, realpathSync, statSync } from 'node:fs';
import { open, rename, rm } from 'node:fs/promises';
import { dirname } from 'node:path';
import { type Document, isMap, isScalar, YAMLMap } from 'yaml';
import { onFiles, syncDirectory } from '../../backup/files.js';
import { deriveCredential, formatCredential, parseUsers, SCRAM_MECHANISMS } from '../../access/users.js';
import { VarveError } from '../../errors/errors.js';
import { readSettingsFile } from '../../input/settings-file.js';
import { quoted } from '../../input/terminal-text.js';
import { editableYaml, nameOf } from '../../input/yaml-file.js';

/** @param readPassword is called once the file is known to be valid @returns whether the user is new */
export async function setFileUser(
  usersFile: string,
  name: string,
  readPassword: () => Promise<string>,
  rocketmq: boolean,
): Promise<boolean> {
  const { document, users } = edit(existsSync(usersFile) ? read(usersFile) : '', usersFile);
  const password = await readPassword();
  const scram = await Promise.all(
    SCRAM_MECHANISMS.map(async (each) => formatCredential(each, await deriveCredential(each, password))),
  );
  const key = keyOf(users, name);
  users.set(
    key ?? document.createNode(name),
    document.createNode({ scram, ...(rocketmq && { signingSecret: password }) }),
  );
  await save(usersFile, document);
  return key === undefined;
}

export async function removeFileUser(usersFile: string, name: string): Promise<void> {
  const { document, users } = edit(read(usersFile), usersFile);
  const key = keyOf(users, name);
  if (key === undefined) throw new VarveError('INVALID_ARGUMENT', `${usersFile} has no user ${quoted(name)}`);
  users.delete(key);
  await save(usersFile, document);
}

export function listFileUsers(usersFile: string): string[] {
  return [...parseUsers(read(usersFile), usersFile).keys()];
}

function read(path: string): string {
  return readSettingsFile(path, { isSecret: true, what: 'the users file' });
}

/** Parses the users file for editing, keeping its comments. A name or password such as `007` stays as it was typed. */
function edit(text: string, path: string): { document: Document; users: YAMLMap } {
  if (text.trim() !== '') parseUsers(text, path);
  const document = editableYaml(text);
  const found = document.get('users');
  const users = isMap(found) ? found : new YAMLMap();
  users.flow = false;
  document.set('users', users);
  return { document, users };
}

function keyOf(users: YAMLMap, name: string): unknown {
  return users.items.find(({ key }) => isScalar(key) && nameOf(key) === name)?.key;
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
    } catch (error) {
      await rm(temporary, { force: true });
      throw error;
    } finally {
      await file.close();
    }
    await rename(temporary, path);
    if (process.platform !== 'win32') await syncDirectory(dirname(path));
  };
  return onFiles(given, write, 'INVALID_CONFIG');
}
