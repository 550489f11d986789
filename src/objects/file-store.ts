/**
 * An object store in a folder, which all nodes must share. A key is a file's path. An object is written to `.uploads`, synced, and
 * renamed into place.
 */
import { randomUUID } from 'node:crypto';
import { mkdir, open, readdir, rename, rm, rmdir, stat } from 'node:fs/promises';
import { dirname, join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import { abortable } from '../concurrency/abort.js';
import { syncDirectory } from '../disk/file-calls.js';
import {
  checkKey,
  notFound,
  type ObjectBody,
  type ObjectStore,
  readBody,
  type StoredObject,
  unavailable,
} from './object-store.js';

const UPLOADS = '.uploads';
/** An upload that was not written to for this long is taken to belong to a dead process. */
const ABANDONED_MS = 24 * 3600 * 1000;
const WRITE_BYTES = 2 ** 20;
const READ_BYTES = 2 ** 20;

type CallOptions = { signal?: AbortSignal };

export class FileStore implements ObjectStore {
  readonly location: string;
  readonly #root: string;

  constructor(root: string) {
    this.#root = resolve(root);
    this.location = pathToFileURL(this.#root).href;
  }

  async put(key: string, body: ObjectBody, { signal }: CallOptions = {}): Promise<void> {
    const path = this.#pathOf(key);
    const upload = join(this.#root, UPLOADS, randomUUID());
    await this.#call(`write ${key}`, signal, async () => {
      const created = await makeFolders(dirname(upload));
      await this.#removeAbandonedUploads();
      try {
        await writeUpload(upload, body, signal);
        await moveInto(upload, path);
      } finally {
        await rm(upload, { force: true });
      }
      // A concurrent call may have created one of these folders without having synced it yet.
      const top = created === undefined ? this.#root : dirname(created);
      for (let entry = path; entry !== top; entry = dirname(entry)) await unlessMissing(syncDirectory(dirname(entry)));
    });
  }

  async get(
    key: string,
    options: CallOptions & { position?: number; length?: number; onProgress?: () => void } = {},
  ): Promise<Buffer> {
    const { position = 0, length = Number.POSITIVE_INFINITY, signal, onProgress } = options;
    const path = this.#pathOf(key);
    return this.#call(`read ${key}`, signal, async () => {
      const file = await unlessMissing(open(path, 'r'));
      if (file === undefined) throw notFound(this.location, key);
      try {
        const bytes = Buffer.allocUnsafeSlow(Math.max(0, Math.min(length, (await file.stat()).size - position)));
        for (let filled = 0; filled < bytes.length; ) {
          const { bytesRead } = await file.read(
            bytes,
            filled,
            Math.min(READ_BYTES, bytes.length - filled),
            position + filled,
          );
          if (bytesRead === 0) return bytes.subarray(0, filled);
          filled += bytesRead;
          onProgress?.();
        }
        return bytes;
      } finally {
        await file.close();
      }
    });
  }

  async *list(prefix: string, { signal }: CallOptions = {}): AsyncIterable<StoredObject> {
    const look = <T>(call: () => Promise<T>): Promise<T | undefined> =>
      this.#call(`list ${prefix}*`, signal, () => unlessMissing(call()));
    const folders = [''];
    const seen = new Set<string>();
    for (const folder of folders) {
      let hasLostEntries = false;
      for (const entry of (await look(() => readdir(join(this.#root, folder), { withFileTypes: true }))) ?? []) {
        const key = folder + entry.name;
        if (entry.name.startsWith('.') || key === 'lost+found' || seen.has(key)) continue;
        if (!key.startsWith(prefix) && !prefix.startsWith(`${key}/`)) continue;
        const stats = await look(() => stat(join(this.#root, key)));
        seen.add(key);
        if (stats === undefined) hasLostEntries = true;
        else if (stats.isDirectory()) folders.push(`${key}/`);
        else if (key.startsWith(prefix)) yield { key, size: stats.size, modifiedMs: stats.mtimeMs };
      }
      // An entry vanished during the listing. A new object may have replaced it, and backup pruning must see one of the two, so read the
      // folder again.
      if (hasLostEntries) folders.push(folder);
    }
  }

  async delete(keys: readonly string[], { signal }: CallOptions = {}): Promise<void> {
    const paths = keys.map((key) => this.#pathOf(key));
    await this.#call(`delete ${keys[0]}`, signal, async () => {
      for (const path of paths) await rm(path, { force: true });
      for (let folder of new Set(paths.map(dirname))) {
        await unlessMissing(syncDirectory(folder));
        while (folder !== this.#root && (await removeIfEmpty(folder))) folder = dirname(folder);
      }
    });
  }

  async #removeAbandonedUploads(): Promise<void> {
    for (const name of await readdir(join(this.#root, UPLOADS))) {
      const path = join(this.#root, UPLOADS, name);
      const stats = await unlessMissing(stat(path));
      if (stats !== undefined && stats.mtimeMs < Date.now() - ABANDONED_MS) await rm(path, { force: true });
    }
  }

  #pathOf(key: string): string {
    checkKey(key);
    return join(this.#root, key);
  }

  /** Runs file operations. The signal ends the wait even if a network file system hangs. */
  async #call<T>(action: string, signal: AbortSignal | undefined, work: () => Promise<T>): Promise<T> {
    signal?.throwIfAborted();
    try {
      return await abortable(work(), signal);
    } catch (error) {
      const { syscall, message } = Object(error) as NodeJS.ErrnoException;
      throw syscall === undefined ? error : unavailable(this.location, action, message);
    }
  }
}

async function writeUpload(path: string, body: ObjectBody, signal: AbortSignal | undefined): Promise<void> {
  const file = await open(path, 'wx', 0o600);
  try {
    for (let position = 0; position < body.size; position += WRITE_BYTES) {
      await file.writeFile(await readBody(body, position, Math.min(WRITE_BYTES, body.size - position)));
      signal?.throwIfAborted();
    }
    await file.sync();
  } finally {
    await file.close();
  }
}

/** Moves an upload into place. A concurrent deletion may remove the emptied folder between its creation and the rename. */
async function moveInto(upload: string, path: string): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      await makeFolders(dirname(path));
      return await rename(upload, path);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT' || attempt === 20) throw error;
    }
  }
}

/** Like `mkdir -p`. Node's recursive mkdir hangs where nothing can be created, as in /proc. @returns the outermost missing folder */
async function makeFolders(path: string): Promise<string | undefined> {
  if (path === dirname(path) || (await unlessMissing(stat(path))) !== undefined) return undefined;
  const outer = await makeFolders(dirname(path));
  await mkdir(path).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'EEXIST') throw error;
  });
  return outer ?? path;
}

function removeIfEmpty(folder: string): Promise<boolean> {
  return rmdir(folder).then(
    () => true,
    () => false,
  );
}

function unlessMissing<T>(call: Promise<T>): Promise<T | undefined> {
  return call.catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return undefined;
    throw error;
  });
}
