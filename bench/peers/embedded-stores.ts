/**
 * The embedded stores that people would use instead, each set so that a resolved write is on disk: better-sqlite3 in WAL mode with
 * synchronous=FULL, and lmdb without overlapping syncs. They are installed into tools/store-peers at the first run; without them
 * their rows are left out.
 */
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { packageRoot } from '../../harness/package-root.js';

export interface OpenStore {
  /** Writes the values in one durable transaction, synchronously if that is the store's fastest way. */
  commit(values: readonly Buffer[]): Promise<unknown>;
  close(): unknown;
}

export interface EmbeddedStore {
  /** The npm package's name. */
  readonly name: string;
  readonly settings: string;
  open(file: string): OpenStore;
}

interface SqliteDatabase {
  pragma(text: string): unknown;
  exec(sql: string): unknown;
  prepare(sql: string): { run(...values: unknown[]): unknown };
  transaction<T extends unknown[]>(work: (...given: T) => void): (...given: T) => void;
  close(): void;
}

interface LmdbDatabase {
  putSync(key: number, value: Buffer): void;
  put(key: number, value: Buffer): Promise<boolean>;
  transaction<T>(work: () => T): Promise<T>;
  close(): Promise<void>;
}

const SQLITE_PAGE_CACHE_KIB = 64 * 1024;
const FOLDER = join(packageRoot(), 'tools', 'store-peers');
const load = createRequire(join(FOLDER, 'package.json'));

export const EMBEDDED_STORES: readonly EmbeddedStore[] = [
  {
    name: 'better-sqlite3',
    settings: 'WAL, synchronous=FULL',
    open(file) {
      const database: SqliteDatabase = new (load('better-sqlite3'))(file);
      database.pragma('journal_mode = WAL');
      database.pragma('synchronous = FULL');
      database.pragma(`cache_size = -${SQLITE_PAGE_CACHE_KIB}`);
      database.exec('CREATE TABLE log (offset INTEGER PRIMARY KEY, value BLOB)');
      const insert = database.prepare('INSERT INTO log (value) VALUES (?)');
      const write = database.transaction((values: readonly Buffer[]) => {
        for (const value of values) insert.run(value);
      });
      return { commit: async (values) => write(values), close: () => database.close() };
    },
  },
  {
    name: 'lmdb',
    settings: 'defaults',
    open(path) {
      const options = { path, encoding: 'binary', keyEncoding: 'uint32', overlappingSync: false };
      const database: LmdbDatabase = load('lmdb').open(options);
      let offset = 0;
      return {
        commit(values) {
          if (values.length === 1) return database.put(offset++, values[0]!);
          return database.transaction(() => {
            for (const value of values) database.putSync(offset++, value);
          });
        },
        close: () => database.close(),
      };
    },
  },
];

/** Returns the available embedded stores, installing them if necessary. `say` gets a line for each step that is slow or fails. */
export function findStores(say: (line: string) => void): EmbeddedStore[] {
  if (!existsSync(join(FOLDER, 'node_modules', 'lmdb'))) {
    say(
      'installing better-sqlite3 and lmdb into tools/store-peers (once; better-sqlite3 may be compiled, about a minute)…',
    );
    const { status, stderr } = spawnSync('npm', ['install', '--no-package-lock', '--no-audit', '--no-fund'], {
      cwd: FOLDER,
      encoding: 'utf8',
    });
    if (status !== 0) say(`they could not be installed, their rows are left out: ${stderr.trim().split('\n').at(-1)}`);
  }
  return EMBEDDED_STORES.filter(({ name }) => {
    try {
      return load(name) !== undefined;
    } catch (error) {
      say(`${name} is left out: ${(error as Error).message.split('\n')[0]}; run "npm install" in tools/store-peers`);
      return false;
    }
  });
}
