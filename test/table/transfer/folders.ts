/** Local tables that are closed, as the commands find them. */
import { createHash } from 'node:crypto';
import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { temporaryDirectory } from '../../temporary-directory.js';
import { localTable } from '../tables.js';

export const newPath = (name = 'table') => join(temporaryDirectory(), name);
export const hashOf = (bytes) => createHash('sha1').update(bytes).digest('hex');

export async function inFolder(directory: string, work, options = {}) {
  const table = localTable({ directory, store: { journalFileBytes: 2 ** 20, reserveBytes: 0 }, ...options });
  await table.open();
  const result = await work(table);
  await table.close();
  return result;
}

export async function folderWith(fill, options = {}) {
  const directory = newPath();
  await inFolder(directory, fill, options);
  return directory;
}

/** The hash of each value, by the key in Latin-1. */
export async function contentOf(table) {
  const entries = await table.iterator({ keyEncoding: 'buffer', valueEncoding: 'buffer' }).all();
  return Object.fromEntries(entries.map(([key, value]) => [key.toString('latin1'), hashOf(value)]));
}

export function filesOf(folder: string, pattern = /./) {
  const paths = readdirSync(folder, { recursive: true }).map((name) => join(folder, name));
  return paths.filter((path) => pattern.test(path) && statSync(path).isFile()).sort();
}

export const fingerprint = (folder: string) => filesOf(folder).map((path) => [path, hashOf(readFileSync(path))]);
