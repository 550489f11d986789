/**
 * Benchmarks embedded stores: better-sqlite3, lmdb and Varve's store. Records sent in one event-loop turn are
 * committed together, as applications typically do.
 */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { VERSION } from '../../src/cluster/version.js';
import { VarveError } from '../../src/errors/errors.js';
import { openStore } from '../../src/main.js';
import { EMBEDDED_STORES, type EmbeddedStore, findStores } from './embedded-stores.js';
import { type Commit, GroupingProducer } from './grouping-producer.js';
import { localLoad } from './local-load.js';
import type { Contender, EmptyLog, Peer, StartedPeer } from './peer.js';

const SHARED = { ack: 'library-disk', isDefault: false, processes: () => [[process.pid]] } as const;

function peerContender(store: EmbeddedStore, folder: string): Contender {
  const file = join(folder, store.name);
  const open = async (): Promise<EmptyLog> => {
    const opened = store.open(file);
    let written = 0;
    const commit: Commit = async (values) => {
      await opened.commit(values);
      written += values.length;
    };
    return {
      ...localLoad(async () => new GroupingProducer(commit)),
      stored: async () => written,
      async remove() {
        await opened.close();
        for (const suffix of ['', '-wal', '-shm', '-lock']) rmSync(file + suffix, { recursive: true, force: true });
      },
    };
  };
  return { ...SHARED, name: store.name, settings: store.settings, role: 'peer', open };
}

/** Varve's entry among the embedded stores: its store in this process, without a node or a network. */
async function varveContender(folder: string): Promise<{ contender: Contender; close: () => Promise<void> }> {
  const store = await openStore(join(folder, 'varve'), { create: true });
  const log = await store.openLog('records', 0);
  const open = async (): Promise<EmptyLog> => {
    const start = log.end;
    return {
      ...localLoad(async () => new GroupingProducer((values) => log.append(values.map((value) => ({ value }))))),
      stored: async () => log.end - start,
      async remove() {
        await log.deleteBefore(log.end);
        await store.checkpoint();
      },
    };
  };
  return {
    contender: { ...SHARED, name: 'Varve, as a library', settings: 'flush=sync', role: 'varve', open },
    close: () => store.close(),
  };
}

export const embedded: Peer = {
  name: 'embedded',
  missing: () => undefined,
  install(say) {
    if (findStores(say).length < EMBEDDED_STORES.length) throw new VarveError('INVALID_CONFIG', 'npm install failed');
  },
  async start({ folder, say }): Promise<StartedPeer> {
    const peers = findStores(say);
    const own = await varveContender(folder);
    return {
      version: VERSION,
      contenders: [own.contender, ...peers.map((peer) => peerContender(peer, folder))],
      close: own.close,
    };
  },
};
