/**
 * Preloaded into a `varve node` process (`node --import`) to simulate power cuts without root. The node's store records its
 * writes and fsyncs. On SIGUSR2 the process erases what no fsync covers and kills itself. The next process gets a new boot id,
 * so recovery does not trust the page cache. The boot id lies in a file beside the data directory.
 */
import { randomUUID } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { type NodeStorage, systemRuntime } from '../../src/cluster/node/node-runtime.js';
import { openDisk } from '../../src/disk/native-disk.js';
import { Trace } from '../../src/disk/trace.js';
import { resolveStoreOptions } from '../../src/log/resolved-options.js';
import { Store } from '../../src/store/partition-store.js';
import { UnsyncedWrites } from './unsynced-writes.js';

/** How often the write trace is drained. Until then it holds a copy of every write in memory. */
const READ_INTERVAL_MS = 20;

const openStore: NodeStorage['openStore'] = async (root, options) => {
  const trace = new Trace();
  const unsynced = new UnsyncedWrites();
  const read = (): void => {
    for (const event of trace.take()) unsynced.apply(event);
  };
  setInterval(read, READ_INTERVAL_MS).unref();

  const bootIdFile = `${root}.boot-id`;
  process.on('SIGUSR2', () => {
    // Fail all further I/O: the journal thread is still running, and must not build on bytes about to be erased.
    trace.fail({ error: 'EIO', call: 1, repeat: true });
    read();
    unsynced.erase(root);
    writeFileSync(bootIdFile, randomUUID());
    process.kill(process.pid, 'SIGKILL');
  });

  mkdirSync(root, { recursive: true });
  const bootId = existsSync(bootIdFile) ? readFileSync(bootIdFile, 'utf8') : 'first boot';
  const disk = await openDisk(root, { ...resolveStoreOptions(options), trace });
  return Store.open({ disk, path: root, bootId }, options);
};

Object.assign(systemRuntime.storage, { openStore });
