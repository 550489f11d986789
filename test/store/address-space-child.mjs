// Writes and reads more segments than fit in the address space that the process may have.
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { openStore } from '../../dist/src/store/store.js';

const GIB = 2 ** 30;
const store = await openStore(process.argv[2], { create: true, journalFileBytes: 2 ** 20, checkpointIntervalMs: 50 });
const logs = [];
for (let i = 0; i < 8; i++) logs.push(await store.openLog('t', i, { segmentBytes: GIB }));
const usedBytes = 1024 * Number(/VmSize:\s+(\d+)/.exec(readFileSync('/proc/self/status', 'latin1'))[1]);
// Limit the address space. Each log's first view needs another GiB; the rest is left to Node.js.
execFileSync('prlimit', [`--pid=${process.pid}`, `--as=${usedBytes + 2.75 * GIB}`]);

const refusals = new Map();
async function retry(call) {
  for (;;) {
    try {
      return await call();
    } catch (error) {
      if (error.code !== 'DISK_FULL') throw error;
      const refusal = [error.code, store.stats().shortage, error.message.includes('out of address space')];
      refusals.set(refusal.join(), refusal);
      await store.whenSpace();
    }
  }
}

const values = [];
for (const [i, log] of logs.entries()) await retry(() => log.append([{ value: `${i}` }]));
for (const log of logs) {
  // A small `read` copies its bytes, and needs no mapping.
  await retry(() => log.readViews(0));
  values.push(String((await log.read(0)).records[0].value));
}
await store.close();
console.log(JSON.stringify({ refusals: [...refusals.values()], values }));
