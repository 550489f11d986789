// Appends until it is killed, and prints the acknowledged offset on standard output. Runs the built package.
import { openStore } from '../../dist/src/store/store.js';

const [path, flush] = process.argv.slice(2);
const store = await openStore(path, {
  create: true,
  journalFileBytes: 1 << 19,
  journalMaxBytes: 2 << 20,
  checkpointIntervalMs: 50,
});
const log = await store.openLog('t', 0, { flush, segmentBytes: 1 << 20 });
process.stdout.write(`open ${log.end}\n`);

async function worker() {
  for (;;) {
    const first = log.end;
    const { baseOffset } = await log.append([{ value: `record ${first}`.padEnd(200 + ((first * 997) % 12_000), '.') }]);
    process.stdout.write(`acknowledged ${baseOffset + 1}\n`);
  }
}
for (let i = 0; i < 16; i++) void worker();
