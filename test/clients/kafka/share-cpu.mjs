/**
 * `node test/clients/kafka/share-cpu.mjs [ROUNDS] [RECORDS]`: the server CPU time per record of share consumption on
 * three nodes of Kafka and of Varve, in alternating rounds with ShareLoad.java. The median covers the later half of the
 * rounds, after JIT warm-up. Exits with 1 if Varve takes more than half of Kafka's time, and with 3 if Java is missing.
 */
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { install, missingProgram } from '../../../dist/bench/peers/install.js';
import { kafka } from '../../../dist/bench/peers/kafka.js';
import { Cleanup } from '../../../dist/harness/cleanup.js';
import { cpuMeter } from '../../../dist/harness/process-cost.js';
import { startDevCluster } from '../dev-cluster.mjs';
import { JAVA_CLIENT, whenReady } from './suite.mjs';

const [rounds = 10, records = 2_000_000] = process.argv.slice(2).map(Number);
const missing = missingProgram(JAVA_CLIENT.toolchain);
if (missing !== undefined) {
  console.log(`skipped: ${missing} was not found; ${JAVA_CLIENT.toolchain.install}`);
  process.exit(3);
}
const cleanup = new Cleanup();
try {
  const jars = kafka.find() ?? join(install(kafka.server, console.log), 'libs');
  const [reference] = await kafka.start(jars, { folder: cleanup.folder(), cleanup });
  const pids = [];
  const varve = await startDevCluster('--kafka', { folder: cleanup.folder(), cleanup, pids });
  await whenReady(reference);
  const systems = [
    { name: 'Kafka', address: reference.address, pids: reference.servers.flatMap((server) => server.pids), costs: [] },
    { name: 'Varve', address: varve.join(','), pids, costs: [] },
  ];
  const classPath = join(install(JAVA_CLIENT, console.log), 'libs', '*');
  const args = ['-XX:+UseSerialGC', '-cp', classPath, join(import.meta.dirname, 'ShareLoad.java'), `${records}`];
  const load = cleanup.spawn('java', args, { stdio: ['pipe', 'pipe', 'inherit'] });
  const lines = createInterface(load.stdout)[Symbol.asyncIterator]();
  const nextLine = async () => (await lines.next()).value ?? Promise.reject(new Error('the load has failed'));
  for (let round = 1; round <= rounds; round++) {
    for (const { name, address, pids, costs } of systems) {
      load.stdin.write(`${address} round-${round}\n`);
      await nextLine();
      const [cores, began] = [cpuMeter(() => pids), performance.now()];
      const perSecond = Number(await nextLine()) / ((performance.now() - began) / 1000);
      costs.push((1e6 * cores()) / perSecond);
      console.log(
        `round ${round}  ${name}  ${costs.at(-1).toFixed(2)} µs per record  ${Math.round(perSecond)} records/s`,
      );
    }
  }
  const median = (costs) => costs.sort((a, b) => a - b)[costs.length >> 1];
  const [theirs, ours] = systems.map(({ costs }) => median(costs.slice(rounds >> 1)));
  console.log(
    `median: Kafka ${theirs.toFixed(2)} µs, Varve ${ours.toFixed(2)} µs, ratio ${(ours / theirs).toFixed(2)}`,
  );
  if (ours > theirs / 2) process.exitCode = 1;
} finally {
  await cleanup.finish();
}
