/** Preloaded into the measured node: answers each connection with a `NodeReading`. The module URL's query is the socket's path. */
import { createServer } from 'node:net';
import { isMainThread } from 'node:worker_threads';
import { addon } from '../../../src/disk/addon.js';
import { Checkpointer } from '../../../src/store/checkpointer.js';
import type { NodeReading } from './volumes.js';

if (isMainThread) {
  let checkpointedLogs = 0;
  const { run } = Checkpointer.prototype;
  Checkpointer.prototype.run = async function (this: Checkpointer, options) {
    await run.call(this, options);
    checkpointedLogs = this.takenCount;
  };
  createServer((socket) =>
    socket.once('data', (question) => {
      const emulated = `${question}` === 'emulated' ? addon().emulatedTotals() : undefined;
      socket.end(JSON.stringify({ checkpointedLogs, emulated } satisfies NodeReading));
    }),
  )
    .listen(decodeURIComponent(new URL(import.meta.url).search.slice(1)))
    .unref();
}
