/**
 * `npm run test:streams`: a Kafka Streams word count with exactly_once_v2 on three nodes, which are killed again and again.
 * Each kill waits for counts that were committed after the previous restart. WordCount.java checks the result.
 */
import { randomInt } from 'node:crypto';
import { once } from 'node:events';
import { openSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { install, mavenPackage } from '../../../../dist/bench/peers/install.js';
import { launchCluster } from '../../../../dist/harness/cluster/launcher.js';
import { Cleanup } from '../../../../dist/harness/cleanup.js';
import { script } from '../../../../dist/harness/script.js';
import { integerArgument } from '../../../../dist/src/input/argument.js';

const STREAMS = mavenPackage('kafka-streams-4.4.0', [
  'org.apache.kafka:kafka-streams:4.4.0',
  'org.slf4j:slf4j-simple:1.7.36',
]);
/** A random downtime up to this long brings a node back sometimes before the election, and sometimes after it. */
const DOWN_MS_MAX = 3000;
const COUNTS_BETWEEN_KILLS = 200;

const { kills, keep } = script('test:streams', 'count words with Kafka Streams while nodes are killed')
  .option('--kills <n>', 'every fifth kills all nodes at once', integerArgument(0, 10_000), 20)
  .option('--keep', 'keep the data and logs, as after a failure')
  .parse()
  .opts();

const libs = join(install(STREAMS, console.log), 'libs', '*');
const cleanup = new Cleanup();
const folder = cleanup.folder();
const flags = ['--balance-after-ms', '1000'];
const { nodes, listeners: bootstrap } = await launchCluster({ folder, cleanup, listener: 'kafka', flags });

function startWordCount() {
  const jvm = ['-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC', '-Xmx384m', '-Dorg.slf4j.simpleLogger.showDateTime=true'];
  const program = [join(import.meta.dirname, 'WordCount.java'), bootstrap.join(','), join(folder, 'state')];
  return cleanup.spawn('java', [...jvm, '-cp', libs, ...program], {
    stdio: ['pipe', 'pipe', openSync(join(folder, 'streams.log'), 'a')],
  });
}

cleanup.keepFolders = true;
try {
  const java = startWordCount();
  const exited = once(java, 'close');
  const lines = createInterface({ input: java.stdout });
  let counts = 0;
  let hasEnded = false;
  lines.on('line', (line) => {
    if (line.startsWith('progress ')) counts = Number(line.split(' ')[1]);
    else console.log(line);
  });
  lines.on('close', () => {
    hasEnded = true;
  });
  const started = performance.now();
  for (let kill = 1; kill <= kills; kill++) {
    const wanted = counts + COUNTS_BETWEEN_KILLS;
    while (counts < wanted && !hasEnded) await sleep(100);
    if (hasEnded) break;
    await sleep(randomInt(1000));
    for (const { failure } of nodes) if (failure !== undefined) throw failure;
    const victims = kill % 5 === 0 ? nodes : [nodes[randomInt(nodes.length)]];
    const seconds = Math.round((performance.now() - started) / 1000);
    console.log(
      `${seconds} s, ${counts} counts: kill ${kill} of ${kills}: ${victims.map(({ name }) => name).join(', ')}`,
    );
    await Promise.all(victims.map((node) => node.kill()));
    await sleep(randomInt(DOWN_MS_MAX));
    for (const node of victims) node.start();
  }
  java.stdin.end();
  const [code] = await exited;
  process.exitCode = code === 0 ? 0 : 1;
  cleanup.keepFolders = keep || code !== 0;
} finally {
  if (cleanup.keepFolders) console.log(`data and logs: ${folder}`);
  await cleanup.finish();
}
