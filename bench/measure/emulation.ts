/** `npm run measure -- emulation`: drives a plain writer through each limit of `cloud`, and compares the result with the limit. */
import { once } from 'node:events';
import { connect } from 'node:net';
import { join } from 'node:path';
import { ENVIRONMENTS, emulatedMachine, type Limits } from '../../harness/emulation/limits.js';
import { script } from '../../harness/script.js';
import { median } from '../../harness/statistics.js';
import { Producer } from '../../src/client/producer/producer.js';
import { addon } from '../../src/disk/addon.js';
import { openStore } from '../../src/store/store.js';
import { BenchCluster, topicOf } from '../cluster/cluster.js';
import { inWorkspace, type Workspace } from '../machine/workspace.js';
import { readYardstick } from '../machine/yardstick.js';

const MIB = 2 ** 20;
const cloud = ENVIRONMENTS.cloud as Required<Limits>;
const ECHO = `require('net').createServer({ noDelay: true }, (socket) => socket.on('error', () => {}).pipe(socket))
  .listen(0, '127.0.0.1', function () { console.log(this.address().port) })`;

script('measure emulation', 'check the emulated disk and link against arithmetic').parse();

function report(what: string, measured: number, expected: number, tolerance = 0.1): void {
  const error = measured / expected - 1;
  process.stdout.write(`${what}: ${measured.toFixed(2)}, expected ${expected} (${(100 * error).toFixed(0)} %)\n`);
  if (Math.abs(error) > tolerance) process.exitCode = 1;
}

async function repeat(action: () => Promise<unknown>, ms = 2000): Promise<{ p50Ms: number; perSecond: number }> {
  const times: number[] = [];
  const start = performance.now();
  for (let at = start; at < start + ms; at = performance.now()) {
    await action();
    times.push(performance.now() - at);
  }
  return { p50Ms: median(times), perSecond: (1000 * times.length) / (performance.now() - start) };
}

async function disk({ folder }: Workspace): Promise<void> {
  addon().emulateDisk(0, 0, 0);
  const store = await openStore(join(folder, 'store'), { create: true });
  const log = await store.openLog('t', 0);
  const [small, large] = [[{ value: 'x' }], [{ value: Buffer.alloc(MIB - 1024) }]];
  const appendMs = (await repeat(() => log.append(small))).p50Ms - readYardstick(folder).medianMs;
  addon().emulateDisk(1000 * cloud.fsyncMs, 0, 0);
  report('fsync, without the append, ms', (await repeat(() => log.append(small))).p50Ms - appendMs, cloud.fsyncMs);
  addon().emulateDisk(0, cloud.iops, 0);
  report('IOPS', (await repeat(() => log.append(small))).perSecond, cloud.iops);
  addon().emulateDisk(0, 0, cloud.diskMiBps * MIB);
  const eight = () => Promise.all(Array.from({ length: 8 }, () => log.append(large)));
  await repeat(eight, 1000);
  report('disk, MiB/s', 8 * (await repeat(eight)).perSecond, cloud.diskMiBps);
  await store.close();
}

async function echoClient({ cleanup }: Workspace, limits: Limits): Promise<(bytes: Buffer) => Promise<void>> {
  const command: [string, string[]] = [process.execPath, ['-e', ECHO]];
  const server = cleanup.spawn(...(emulatedMachine(limits)?.command(...command) ?? command), {});
  const socket = connect(Number(`${await once(server.stdout!, 'data')}`), '127.0.0.1').setNoDelay();
  return async (bytes) => {
    const end = socket.bytesRead + bytes.length;
    socket.write(bytes);
    while (socket.bytesRead < end) await once(socket, 'data');
  };
}

async function link(workspace: Workspace): Promise<void> {
  const [plain, echo] = [await echoClient(workspace, {}), await echoClient(workspace, cloud)];
  const loopbackMs = (await repeat(() => plain(Buffer.alloc(1)))).p50Ms;
  const { p50Ms } = await repeat(() => echo(Buffer.alloc(1)));
  report("round trip, without loopback's, ms", p50Ms - loopbackMs, cloud.roundTripMs);
  report('link, Mbit/s', 8 * 50 * (await repeat(() => echo(Buffer.alloc(50e6)))).perSecond, cloud.linkMbps);
}

/** Measures one writer's latency: client to leader, leader to follower, the follower's fsync, and back. The leader's own fsync overlaps. */
async function oneWriter({ folder, cleanup }: Workspace): Promise<void> {
  const cluster = await BenchCluster.start({ folder: join(folder, 'cluster'), cleanup }, cloud);
  const producers = Array.from({ length: 8 }, () => new Producer({ brokers: cluster.brokers }));
  const write = (producer: Producer, ms?: number) =>
    repeat(() => producer.send({ topic: topicOf('sync'), value: 'x' }), ms);
  // Warm up with many producers: one writer alone would take minutes to get the nodes' code JIT-compiled.
  await Promise.all(producers.map((producer) => write(producer, 12_000)));
  report('acks=all, flush=sync, ms', (await write(producers[0]!)).p50Ms, 2 * cloud.roundTripMs + cloud.fsyncMs, 0.3);
  await Promise.all(producers.map((producer) => producer.close()));
  await cluster.stop();
}

for (const check of [disk, link, oneWriter]) await inWorkspace({}, check);
