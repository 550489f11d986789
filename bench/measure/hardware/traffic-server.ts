/** Preloaded into an emulated node: answers each connection with its disk's totals. The module URL's query is the socket's path. */
import { createServer } from 'node:net';
import { isMainThread } from 'node:worker_threads';
import { addon } from '../../../src/disk/addon.js';

if (isMainThread) {
  createServer((socket) => socket.end(JSON.stringify(addon().emulatedTotals())))
    .listen(decodeURIComponent(new URL(import.meta.url).search.slice(1)))
    .unref();
}
