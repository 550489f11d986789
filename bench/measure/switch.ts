/**
 * Times `varve migrate switch` from one Kafka broker to three Varve nodes, for a verified topic and for one of a tenth of its size. New
 * records arrive before each rehearsal, and again before each switch. It exits with 1 if a limit is missed.
 */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { launchCluster } from '../../harness/cluster/launcher.js';
import { freePorts } from '../../harness/free-ports.js';
import { compiled } from '../../harness/package-root.js';
import { whole } from '../../harness/report/format.js';
import { markdownTable } from '../../harness/report/table.js';
import { script } from '../../harness/script.js';
import { median } from '../../harness/statistics.js';
import { alterTopic } from '../../src/client/admin/topics.js';
import { ClusterClient } from '../../src/client/cluster-client.js';
import { resolveClientOptions } from '../../src/client/resolved-options.js';
import { COPYING, MIGRATION, RESTORED, RESTORING } from '../../src/cluster/partition-settings.js';
import { integerArgument } from '../../src/input/argument.js';
import type { Rehearsal } from '../../src/migration/rehearsal.js';
import { SWITCHED, targetTopic } from '../../src/migration/target.js';
import { inWorkspace, say } from '../machine/workspace.js';
import { loadEvents } from '../payload/record-source.js';
import { install } from '../peers/install.js';
import { kafka, serverProperties, startKafkaNode } from '../peers/kafka.js';
import { batchOf, JVM_FLAGS, KafkaTopics } from './survey/kafka-topics.js';

const MB = 1e6;
const LIMITS = { readRatio: 1.2, seconds: 10 };
const BATCH_BYTES = 64 * 1024;
const NEW_MB = 10;
const QUIET_SECONDS = 1;
/** Makes a command tell how many bytes it has read, from files and sockets alike. */
const COUNTER = `data:text/javascript,import { readFileSync } from 'node:fs';
  process.on('exit', () => console.error(readFileSync('/proc/self/io', 'utf8')));`;

const flags = script('measure switch', 'the outage of varve migrate switch; needs Linux, a JDK and Maven')
  .option('--mb <n>', 'MB in the larger topic; the disk needs five times as much', integerArgument(10, 1e6), 5000)
  .option('--partitions <n>', 'partitions of each topic', integerArgument(1, 1000), 12)
  .option('--runs <n>', 'switches of each topic', integerArgument(1, 100), 3)
  .option('--keep', 'keep the logs')
  .parse()
  .opts<{ mb: number; partitions: number; runs: number; keep?: boolean }>();

interface Cost {
  readonly seconds: number;
  readonly readMb: number;
  readonly output: string;
}

async function migrate(...words: string[]): Promise<Cost> {
  const beganMs = performance.now();
  const args = ['--import', COUNTER, compiled('src/cli/main.js'), 'migrate', ...words];
  const { stdout, stderr } = await promisify(execFile)(process.execPath, args);
  return {
    seconds: (performance.now() - beganMs) / 1000,
    readMb: Number(/rchar: (\d+)/.exec(stderr)![1]) / MB,
    output: stdout,
  };
}

function eventBatch(): Promise<Buffer> {
  const values: Buffer[] = [];
  let bytes = 0;
  for (const event of loadEvents()) {
    if (bytes >= BATCH_BYTES) break;
    values.push(Buffer.from(event));
    bytes += event.length;
  }
  return batchOf(values, Date.now(), 'none');
}

/** Nothing was written to the opened topic, so it can serve as a copy for the next run. */
async function closeAgain(target: ClusterClient, name: string): Promise<void> {
  const origin = (await targetTopic(target, name)).properties[RESTORED]!;
  await alterTopic(target, name, {
    properties: { [MIGRATION]: COPYING, [RESTORING]: origin, [RESTORED]: null, [SWITCHED]: null },
  });
}

function spreadOf(values: readonly number[]): string {
  return `${median(values).toFixed(1)} (${Math.min(...values).toFixed(1)}–${Math.max(...values).toFixed(1)})`;
}

const jars = kafka.find() ?? `${install(kafka.server!, say)}/libs`;
await inWorkspace(flags, async (workspace) => {
  const [from, controller] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`) as [string, string];
  const server = startKafkaNode(jars, workspace, JVM_FLAGS, 0, serverProperties(0, [from], [controller]));
  const { brokers } = await launchCluster({ folder: workspace.folder, cleanup: workspace.cleanup, listener: 'kafka' });
  const source = await KafkaTopics.connect(from, [server]);
  const target = new ClusterClient(resolveClientOptions({ brokers }));
  const batches = new Array<Buffer>(flags.partitions).fill(await eventBatch());
  const codeMb = (await migrate('--help')).readMb;

  const rows = [['Stored MB', '`verify`, seconds', 'Rehearsal says, seconds', 'Switch, seconds', 'Switch reads, MB']];
  const reads: number[] = [];
  for (const mb of [flags.mb / 10, flags.mb]) {
    const name = `stored-${mb}`;
    const step = (...words: string[]): Promise<Cost> =>
      migrate(...words, name, '--from', from, '--broker', brokers.join());
    const produce = async (moreMb: number): Promise<void> => {
      for (let bytes = 0; bytes < moreMb * MB; bytes += batches.length * batches[0]!.length)
        await source.write(name, batches);
    };
    say(`filling, copying and verifying ${whole(mb)} MB`);
    await source.create([{ name, replicas: batches.map(() => [1]), configs: {} }]);
    await produce(mb);
    await step('copy', '--once');
    const verified = await step('verify');
    const estimates: number[] = [];
    const switches: Cost[] = [];
    for (let run = 0; run < flags.runs; run++) {
      await produce(NEW_MB);
      await step('copy', '--once');
      const { outage }: Rehearsal = JSON.parse((await step('switch', '--dry-run', '--json')).output);
      estimates.push(outage!.workMs / 1000);
      await produce(NEW_MB);
      switches.push(await step('switch', '--quiet-period', `${QUIET_SECONDS}s`));
      await closeAgain(target, name);
    }
    const seconds = switches.map((each) => each.seconds - QUIET_SECONDS);
    const readMb = median(switches.map((each) => each.readMb - codeMb));
    reads.push(readMb);
    if (Math.max(...seconds) > LIMITS.seconds || readMb > LIMITS.readRatio * reads[0]!) process.exitCode = 1;
    rows.push([whole(mb), verified.seconds.toFixed(1), spreadOf(estimates), spreadOf(seconds), readMb.toFixed(1)]);
  }
  const verdict = process.exitCode ? 'FAILED' : 'All limits are kept.';
  process.stdout.write(`${markdownTable(rows, 0)}\nThe times leave out the quiet period. ${verdict}\n`);
  target.close();
  await source.client.close();
});
