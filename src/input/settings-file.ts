/**
 * Reads small configured files, such as certificates, keys and ACL rules. Every error is INVALID_CONFIG, and names the
 * path but never quotes the contents.
 */
import { closeSync, fstatSync, openSync, readFileSync } from 'node:fs';
import { VarveError } from '../errors/errors.js';
import { cannotRead, decodeText } from './text-file.js';

/** The size limit of a settings file, so that a device or a log given by mistake cannot fill the memory. */
const MAX_BYTES = 1024 * 1024;

/**
 * Reads a settings file as text. Invalid bytes become U+FFFD, since they may be in a PEM or YAML comment.
 * @throws VarveError INVALID_CONFIG
 */
export function readSettingsFile(
  path: string,
  options: { readonly isSecret?: boolean; readonly what?: string } = {},
): string {
  const { isSecret = false, what = 'the private key' } = options;
  let file: number;
  try {
    file = openSync(path, 'r');
  } catch (cause) {
    throw cannotRead(path, cause);
  }
  try {
    const stats = fstatSync(file);
    if (!stats.isFile() || stats.size > MAX_BYTES) {
      throw new VarveError('INVALID_CONFIG', `${path} is not a regular file, or is larger than ${MAX_BYTES} bytes`);
    }
    // Windows has ACLs instead, and reports every writable file as mode 666.
    if (isSecret && process.platform !== 'win32') checkMode(what, path, stats.mode, stats.uid);
    return decodeText(readFileSync(file), path, { allowInvalid: true });
  } finally {
    closeSync(file);
  }
}

/** As in PostgreSQL, a file owned by root may be group-readable, so that one key can serve several users. */
function checkMode(what: string, path: string, mode: number, owner: number): void {
  const forbidden = owner === 0 ? 0o027 : 0o077;
  if ((mode & forbidden) === 0) return;
  const octal = (mode & 0o777).toString(8);
  throw new VarveError('INVALID_CONFIG', `others can read ${what} ${path} (mode ${octal}): chmod 600 ${path}`);
}
