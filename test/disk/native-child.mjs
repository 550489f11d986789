// Scenarios for child processes (native-process.test.ts): they crash, hold memory, or kill themselves. They use the addon
// directly, since a child runs plain JavaScript; VARVE_TEST_ADDON names another build of it. Usage: native-child.mjs <scene>
// <data directory> [<worker threads to terminate>]
import { mkdirSync, readdirSync, readFileSync, rmSync, truncateSync } from 'node:fs';
import { createRequire } from 'node:module';
import { basename, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { isMainThread, parentPort, Worker, workerData } from 'node:worker_threads';

const native = createRequire(import.meta.url)(process.env['VARVE_TEST_ADDON'] ?? '../../build/Release/varve.node');
native.configure((code, message) => Object.assign(new Error(message), { code }));

const MIB = 1024 * 1024;

const openStore = (root) => native.openStore(root, 1024, undefined);

function openJournal(store, root, progress) {
  mkdirSync(join(root, 'journal'), { recursive: true });
  const id = Buffer.from('00112233445566778899aabbccddeeff', 'hex');
  native.openJournal(store, join(root, 'journal'), id, 1, 0, 0, MIB, MIB, 60_000, MIB, 0, 0, 50, [], progress);
  return native.registerLog(store, Buffer.alloc(16, 1), 0, 0);
}

const report = (value) => process.stdout.write(`${JSON.stringify(value)}\n`);
const isNativeThread = (id) => {
  try {
    return readFileSync(`/proc/self/task/${id}/comm`, 'utf8').startsWith('varve-');
  } catch (error) {
    // The thread has exited since it was listed.
    if (error.code === 'ENOENT' || error.code === 'ESRCH') return false;
    throw error;
  }
};
const nativeThreads = () => readdirSync('/proc/self/task').filter(isNativeThread).length;
const isMapped = (name) => readFileSync('/proc/self/maps', 'utf8').includes(name);

async function collectUntil(condition) {
  const deadline = Date.now() + 60_000;
  while (!condition() && Date.now() < deadline) {
    global.gc();
    await new Promise((resolve) => setImmediate(resolve));
  }
  return condition();
}

function storeWithView(root, name) {
  const store = openStore(root);
  const segment = native.createSegment(store, join(root, name), 8 * MIB, 0);
  native.appendSegment(segment, Buffer.alloc(MIB, 7), 0, MIB);
  return { store, segment, view: Buffer.from(native.segmentWindow(segment, 0, MIB, 2 ** 30), 0, MIB) };
}

/** Returns batches that take one offset each and hold no records. */
function emptyBatches(count) {
  const bytes = Buffer.alloc(61 * count);
  for (let i = 0; i < count; i++) {
    const batch = bytes.subarray(61 * i, 61 * (i + 1));
    batch.writeUInt32BE(i, 4);
    batch.writeInt32BE(49, 8);
    batch[16] = 2;
    batch.writeUInt32BE(native.crc32c(batch, 21, 61, 0), 17);
  }
  return bytes;
}

/** Terminates a worker thread while it repeats one operation and counts its iterations. */
async function terminateAtWork(scene, root, batches) {
  const turns = new Int32Array(new SharedArrayBuffer(4));
  const worker = new Worker(new URL(import.meta.url), { workerData: { scene, root, turns, batches } });
  while (Atomics.load(turns, 0) < 3) await sleep(2);
  await worker.terminate();
}

/** Calls for the `worker-calls` scenario. Each entry returns the function that a worker repeats. */
const CALLS = [
  () => () => native.crc32c('no bytes'),
  ({ segment }) =>
    () =>
      native.touchSegment(segment, 0, 1),
  ({ store }) =>
    () =>
      native.segmentStats(store),
  ({ store }, root) =>
    () =>
      native.segmentWindow(native.openSegmentReadOnly(store, join(root, 'called.log')), 0, MIB, 2 ** 30),
  ({ store }, root) => {
    openJournal(store, root, () => {
      for (;;) Atomics.add(workerData.turns, 0, 1);
    });
  },
];

const scenes = {
  /** Holds a view across close, deletion and garbage collections. The file is unmapped once the view is collected. */
  async 'view-outlives-close'(root) {
    let { store, segment, view } = storeWithView(root, 'pinned.log');
    native.closeSegment(segment);
    segment = undefined;
    await native.closeStore(store);
    store = undefined;
    rmSync(join(root, 'pinned.log'));
    for (let i = 0; i < 5; i++) await collectUntil(() => true);
    const intact = view.equals(Buffer.alloc(MIB, 7));
    const mappedWhileHeld = isMapped('pinned.log');
    view = undefined;
    report({ intact, mappedWhileHeld, unmapped: await collectUntil(() => !isMapped('pinned.log')) });
  },

  /** Drops all handles and views without closing anything. */
  async 'forgotten-segment'(root) {
    (() => storeWithView(root, 'forgotten.log'))();
    report({ unmapped: await collectUntil(() => !isMapped('forgotten.log')) });
  },

  /** Reads, copies and clones a view of a file that was truncated externally. */
  async sigbus(root) {
    const { store, segment, view } = storeWithView(root, 'short.log');
    truncateSync(join(root, 'short.log'), 4096);
    const sum = view.reduce((total, byte) => total + byte, 0);
    report({ sum, poisoned: native.segmentPoisoned(segment) });
    await native.closeStore(store);
  },

  /** Writes to a view of an active segment, which kills the process. */
  'write-to-view'(root) {
    const { segment, view } = storeWithView(root, 'written.log');
    native.appendSegment(segment, Buffer.alloc(MIB, 8), 0, MIB);
    report({ first: view[0] });
    view[0] = 9;
    report({ written: view[0] });
  },

  /** Writes to a view of a sealed, read-only segment, which kills the process. */
  'write-to-read-only-view'(root) {
    const { store } = storeWithView(root, 'written.log');
    const segment = native.openSegmentReadOnly(store, join(root, 'written.log'));
    const view = Buffer.from(native.segmentWindow(segment, 0, MIB, 2 ** 30), 0, MIB);
    report({ first: view[0] });
    view.fill(9);
    report({ written: view[0] });
  },

  /** Reserves address space until it is exhausted, and continues once some is released. */
  async 'address-space'(root) {
    const store = openStore(root);
    const segments = [];
    const create = (name) => native.createSegment(store, join(root, name), 2 ** 40, 0);
    let error;
    while (error === undefined && segments.length < 1000) {
      try {
        segments.push(create(`${segments.length}.log`));
      } catch (caught) {
        error = caught;
      }
    }
    const leftBehind = readdirSync(root).includes(`${segments.length}.log`);
    for (const segment of segments) native.closeSegment(segment);
    native.appendSegment(create('again.log'), Buffer.alloc(10), 0, 10);
    const advises = error.message.includes('vm.max_map_count');
    report({ code: error.code, advises, leftBehind, several: segments.length > 10 });
    await native.closeStore(store);
  },

  /** Pages beyond the end of the file are readable: Node copies the whole buffer here. */
  async 'structured-clone'(root) {
    const { store, segment, view } = storeWithView(root, 'cloned.log');
    const whole = native.segmentWindow(segment, 0, 8 * MIB, 2 ** 30);
    for (const each of [view, Buffer.from(whole, 0, MIB)]) {
      const clone = structuredClone(each);
      report({ same: Buffer.from(clone).equals(view), bytes: clone.buffer.byteLength });
    }
    await native.closeStore(store);
  },

  /** The process exits although nothing was closed, after pending callbacks have run. */
  'no-close'(root) {
    const store = openStore(root);
    let known = 0;
    const log = openJournal(store, root, (durable) => {
      if (durable !== known) report({ durable });
      known = durable;
    });
    native.journalAppend(store, log, 2, 0, 0, Buffer.from('x'), 0);
  },

  /** As `no-close`, with only records that nobody waits for. */
  'no-close-idle'(root) {
    const store = openStore(root);
    const log = openJournal(store, root, () => {});
    native.journalAppend(store, log, 2, 0, 0, Buffer.from('x'), 2);
    report({ idle: true });
  },

  /** Exits while syncs and appends are in progress. */
  'exit-under-load'(root) {
    const { store, segment } = storeWithView(root, 'load.log');
    const log = openJournal(store, root, () => {});
    native.prepareSegment(segment, 4 * MIB);
    native.syncSegment(segment).catch(() => {});
    for (let i = 0; i < 1000; i++) native.journalAppend(store, log, 2, 0, i, Buffer.alloc(1000), 0);
    report({ leaving: true });
    process.exit(0);
  },

  /** Appends for ever and reports what is durable, until it is killed. */
  'append-until-killed'(root) {
    const store = openStore(root);
    let epoch = 0;
    const log = openJournal(store, root, (durable) => {
      report({ durable });
      setImmediate(more);
    });
    const more = () => {
      for (let i = 0; i < 20; i++) {
        epoch++;
        native.journalAppend(store, log, 2, 0, epoch, Buffer.alloc(epoch % 500, epoch), 0);
      }
    };
    more();
  },

  /** Two worker threads with stores of their own: one closes, one is terminated in the middle. */
  async workers(root) {
    const start = (folder, scene) => {
      mkdirSync(join(root, folder));
      return new Worker(new URL(import.meta.url), { workerData: { scene, root: join(root, folder) } });
    };
    const message = (worker) => new Promise((resolve) => worker.once('message', resolve));
    const closing = start('a', 'worker-closes');
    const endless = start('b', 'worker-endless');
    const [durable] = await Promise.all([message(closing), message(endless)]);
    await endless.terminate();
    // The terminated worker's lock is free again.
    const store = openStore(join(root, 'b'));
    await native.closeStore(store);
    // A thread that was joined may still be listed for a moment.
    await collectUntil(() => nativeThreads() === 0);
    report({ durable, threadsLeft: nativeThreads() });
  },

  /** Worker threads are terminated while native code scans batches for them. */
  async 'terminated-scans'(root, count = 5) {
    const batches = emptyBatches(20_000);
    for (let i = 0; i < count; i++) await terminateAtWork('worker-scans', root, batches);
    report({ lives: true });
  },

  'worker-scans'() {
    const batches = Buffer.from(workerData.batches.buffer);
    for (;;) {
      native.scanBatches(batches, 0, batches.length, 0, -1, batches.length, 0);
      Atomics.add(workerData.turns, 0, 1);
    }
  },

  /** Worker threads are terminated while native code makes segments for them. */
  async 'terminated-creations'(root, count = 20) {
    for (let i = 0; i < count; i++) {
      mkdirSync(join(root, `${i}`));
      await terminateAtWork('worker-creates', join(root, `${i}`));
    }
    report({ mapped: isMapped('created-') });
  },

  'worker-creates'(root) {
    const store = openStore(root);
    for (let i = 0; ; i++) {
      native.closeSegment(native.createSegment(store, join(root, `created-${i}.log`), MIB, 0));
      Atomics.add(workerData.turns, 0, 1);
    }
  },

  /** Worker threads are terminated inside calls that throw, make a promise, a buffer or an object, or run a callback: `count` in each. */
  async 'terminated-calls'(root, count = 4) {
    for (let i = 0; i < count * CALLS.length; i++) {
      mkdirSync(join(root, `${i}`));
      await terminateAtWork('worker-calls', join(root, `${i}`));
    }
    // A thread that was joined may still be listed for a moment.
    await collectUntil(() => nativeThreads() === 0);
    report({ threads: nativeThreads() });
  },

  'worker-calls'(root) {
    const call = CALLS[Number(basename(root)) % CALLS.length](storeWithView(root, 'called.log'), root);
    // If `call` is undefined, the worker is already spinning in a callback.
    while (call !== undefined) {
      try {
        call();
      } catch {}
      Atomics.add(workerData.turns, 0, 1);
    }
  },

  'worker-closes'(root) {
    const store = openStore(root);
    const log = openJournal(store, root, (durable, _error, stopped) => {
      if (stopped) native.closeStore(store).then(() => parentPort.postMessage(durable));
      else if (durable === 100) native.journalStop(store);
    });
    for (let i = 0; i < 100; i++) native.journalAppend(store, log, 2, 0, i, Buffer.alloc(100), 0);
  },

  'worker-endless'(root) {
    const { store, segment, view } = storeWithView(root, 'endless.log');
    const log = openJournal(store, root, () => {
      parentPort.postMessage(view[0]);
      for (let i = 0; i < 100; i++) native.journalAppend(store, log, 2, 0, i, Buffer.alloc(100), 0);
      native.prepareSegment(segment, 8 * MIB);
    });
    native.journalAppend(store, log, 2, 0, 0, Buffer.alloc(100), 0);
  },
};

if (isMainThread) await scenes[process.argv[2]](process.argv[3], ...process.argv.slice(4).map(Number));
else await scenes[workerData.scene](workerData.root);
