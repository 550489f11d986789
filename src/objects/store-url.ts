/** Opens an object store by its URL. Errors never quote the URL, which may hold a secret by mistake. */
import { fileURLToPath } from 'node:url';
import { VarveError } from '../errors.js';
import { FileStore } from './file-store.js';
import type { ObjectStore } from './object-store.js';

/** Sends no request. @throws VarveError INVALID_CONFIG */
export function openObjectStore(store: string | ObjectStore): ObjectStore {
  if (typeof store !== 'string') {
    if ((['put', 'get', 'list', 'delete'] as const).every((name) => typeof store?.[name] === 'function')) return store;
    throw invalid('expected a URL, or an object with put, get, list and delete');
  }
  if (!/^file:\/\/\//i.test(store)) throw invalid('expected file:///path');
  return new FileStore(fileURLToPath(store));
}

function invalid(why: string): VarveError {
  return new VarveError('INVALID_CONFIG', `invalid object store: ${why}`);
}
