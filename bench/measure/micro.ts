/**
 * `npm run measure -- micro [TEXT]`: what single operations cost, by tinybench. With TEXT, only those whose name has it.
 *
 * The figures are medians of one process on one machine: they tell a change that halves a cost, not one of five percent.
 */
import Table from 'cli-table3';
import { Bench } from 'tinybench';
import { script } from '../../harness/script.js';
import { type MicroTask, recordTasks } from './record-tasks.js';

const TIME_MS = 400;
const WARMUP_MS = 100;

async function main(filter: string): Promise<void> {
  const table = new Table({
    head: ['operation', 'ns/record', 'records/s', 'MB/s', 'p99 ÷ p50', 'calls'],
    colAligns: ['left', 'right', 'right', 'right', 'right', 'right'],
    style: { head: [], border: [] },
  });
  for (const task of await recordTasks()) if (task.name.includes(filter)) table.push(await measure(task));
  console.log(`Node.js ${process.version}, medians of ${TIME_MS} ms per operation`);
  console.log(table.toString());
}

async function measure(task: MicroTask): Promise<string[]> {
  // One task's garbage is not the next one's pause.
  globalThis.gc?.();
  const bench = new Bench({ time: TIME_MS, warmupTime: WARMUP_MS, iterations: 8 });
  bench.add(task.name, task.run);
  const [done] = await bench.run();
  const result = done!.result;
  if (result.state === 'errored') throw result.error;
  if (result.state !== 'completed') throw new Error(`${task.name}: tinybench ended in state ${result.state}`);
  const { p50, p99 } = result.latency;
  return [
    task.name,
    nanoseconds((p50 * 1e6) / task.records),
    Math.round((task.records / p50) * 1000).toLocaleString('en-US'),
    (task.bytes / p50 / 1000).toFixed(0),
    (p99 / p50).toFixed(1),
    String(done!.runs),
  ];
}

function nanoseconds(value: number): string {
  return value.toFixed(value < 10 ? 1 : 0);
}

await script('measure micro', 'what single operations on record batches cost')
  .argument('[text]', 'only operations whose name contains it', '')
  .action(main)
  .parseAsync();
