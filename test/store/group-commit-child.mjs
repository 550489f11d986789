// Flushes 512 partitions with pending bytes once, and prints the journal's count of syncs during the flush. A lookup of
// a missing file marks the flush's start and end in a system call trace.
import { accessSync } from 'node:fs';
import { BatchBuilder, openStore } from '../../dist/src/main.js';

const PARTITIONS = 512;
const VALUE_BYTES = 100;

function mark(name) {
  try {
    accessSync(name);
  } catch {}
}

const store = await openStore(process.argv[2], { create: true, checkpointIntervalMs: 3_600_000 });
const partitions = Array.from({ length: PARTITIONS }, (_, partition) => partition);
const logs = await Promise.all(partitions.map((partition) => store.openLog('many', partition, { flush: 'none' })));
const builder = new BatchBuilder();
builder.append(0, null, Buffer.alloc(VALUE_BYTES));
const batch = builder.finish();
for (const log of logs) log.appendProduced(batch, 0, batch.length, 0);
const before = store.stats().journal.syncs;
mark('flush-begins');
await logs[0].flush();
mark('flush-ended');
const durable = logs.filter((log) => log.durable === 1).length;
console.log(JSON.stringify({ syncs: store.stats().journal.syncs - before, durable }));
// Skip closing, whose checkpoint of 512 logs is not under test.
process.exit(0);
