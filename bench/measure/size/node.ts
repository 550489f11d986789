/** Measures one node with many partitions: first nearly empty, then each filled with a reflinked copy of one written partition. */
import { execFileSync, spawnSync } from 'node:child_process';
import {
  constants,
  copyFileSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statfsSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { deviceBytesOf, memoryBytes, threadCpuMs } from '../../../harness/process-cost.js';
import { findProgram } from '../../../harness/programs.js';
import { mean } from '../../../harness/statistics.js';
import type { LogState } from '../../../src/journal/log-state.js';
import { decodeSnapshot, encodeSnapshot, parseSnapshotFileName } from '../../../src/log/producers/producer-snapshot.js';
import { Consumer, Producer } from '../../../src/main.js';
import type { Workspace } from '../../machine/workspace.js';
import { BULK_RECORD_BYTES, compare, type Figures, MIB, SizedCluster, type Sizes, secondsOf, TOPIC } from './setup.js';

const BUSY_PARTITIONS = 10;
/** The settling time, which exceeds the checkpoint interval. */
const SETTLE_MS = 6000;

export async function measureNode(sizes: Sizes, { folder, cleanup }: Workspace): Promise<void> {
  const { partitions, partitionBytes } = sizes;
  const mkfs = findProgram('mkfs.xfs');
  if (mkfs === undefined || process.getuid?.() !== 0) {
    console.error('the part "node" mounts an XFS image: run it as root, with xfsprogs installed');
    process.exitCode = 1;
    return;
  }
  const [image, path] = [join(folder, 'xfs.img'), join(folder, 'xfs')];
  mkdirSync(path);
  execFileSync(mkfs, [
    '-q',
    '-m',
    'reflink=1',
    '-d',
    `file,name=${image},size=${64 + Math.ceil(partitionBytes / 1e9)}g`,
  ]);
  execFileSync('mount', ['-o', 'loop', image, path]);
  cleanup.atEnd(() => spawnSync('umount', ['--lazy', path]));
  // Small journal files, so that their start-up cost does not hide that of the partitions.
  const cluster = await SizedCluster.launch({
    folder: path,
    cleanup,
    nodes: 1,
    flags: ['--journal-file-bytes', '4MiB'],
  });
  await cluster.admin((admin) => admin.createTopic(TOPIC, { partitions }));
  await produceOnce(cluster, partitions);
  await cluster.stop();
  const startCold = (): Promise<Figures> => {
    execFileSync('umount', [path]);
    execFileSync('mount', ['-o', 'loop', image, path]);
    return exercise(cluster, sizes);
  };
  const empty = await startCold();

  await cluster.fill(Math.ceil(partitionBytes / BULK_RECORD_BYTES), BULK_RECORD_BYTES);
  await cluster.stop();
  cluster.editRows((row, first) => (row === first ? row : clone(cluster, first, row.partition)));
  const full = await startCold();
  compare(
    `${partitions} partitions`,
    ['nearly empty', empty],
    [`${Number(((partitions * partitionBytes) / 1e9).toPrecision(4))} GB`, full],
  );

  await cluster.stop('SIGKILL');
  const freeBytes = 64 * MIB + partitions * 64 * 1024;
  const { bavail, bsize } = statfsSync(path);
  execFileSync('fallocate', ['-l', `${bavail * bsize - freeBytes}`, join(path, 'filler')]);
  const outcome = await cluster
    .start()
    .then(() => produceOnce(cluster, partitions))
    .then(
      () => 'every partition takes a record',
      (error: Error) => `FAILED: ${error.message}`,
    );
  console.log(`  after kill -9 with ${Math.round(freeBytes / MIB)} MiB free: ${outcome}`);
}

/** Reflinks a partition's files, except its seal files, which hold the partition id and only matter to the scrubber. */
function clone(cluster: SizedCluster, source: LogState, partition: number): LogState {
  const row = { ...source, partition };
  const [from, to] = [cluster.directoryOf(source), cluster.directoryOf(row)];
  for (const name of readdirSync(to)) rmSync(join(to, name));
  for (const name of readdirSync(from).filter((each) => !each.endsWith('.seal'))) {
    const offset = parseSnapshotFileName(name);
    if (offset === undefined) {
      copyFileSync(join(from, name), join(to, name), constants.COPYFILE_FICLONE_FORCE);
    } else {
      const snapshot = decodeSnapshot(readFileSync(join(from, name)), { ...source, offset })!;
      writeFileSync(join(to, name), encodeSnapshot({ ...snapshot, partition }));
    }
  }
  return row;
}

async function sweep(producer: Producer, partitions: number, value = Buffer.alloc(100, 'x'), first = 0): Promise<void> {
  await Promise.all(
    Array.from({ length: partitions }, (_, i) => producer.send({ topic: TOPIC, partition: first + i, value })),
  );
}

async function produceOnce(cluster: SizedCluster, partitions: number): Promise<void> {
  const producer = new Producer({ ...cluster.client, requestTimeoutMs: 60_000 });
  await sweep(producer, partitions).finally(() => producer.close());
}

/** Starts the stopped node, and measures its start-up, CPU, memory and checkpoint costs. Leaves the node running. */
async function exercise(cluster: SizedCluster, { partitions, rounds, seconds }: Sizes): Promise<Figures> {
  let peakBytes = 0;
  const sampler = setInterval(() => {
    peakBytes = Math.max(peakBytes, memoryBytes(cluster.pid));
  }, 100);
  const cleanStart = await secondsOf(() => cluster.start());
  const readyMs = threadCpuMs(cluster.pid);
  const consumer = new Consumer({ ...cluster.client, topic: TOPIC, from: 'latest' });
  while (consumer.positions.length < partitions) await consumer.poll();
  const producer = new Producer(cluster.client);
  const roundsMs: number[] = [];
  for (let round = 0; round < rounds; round++) {
    const before = threadCpuMs(cluster.pid);
    await sweep(producer, partitions);
    for (let read = 0; read < partitions; ) read += (await consumer.poll()).length;
    roundsMs.push(threadCpuMs(cluster.pid) - before);
  }
  await consumer.close();
  // Partition 0 stays small, since it is the source of the copies.
  const busy = () => sweep(producer, BUSY_PARTITIONS, Buffer.alloc(4096, 'x'), 1);
  // Checkpoint the last round's high watermarks first, or they would count as the busy partitions' cost.
  await busy();
  await checkpointed(cluster);
  const allMs = threadCpuMs(cluster.pid) - readyMs;

  const checkpointBytes = await checkpointBytesDuring(cluster, seconds, busy);
  await sweep(producer, partitions);
  await producer.close();
  await cluster.stop('SIGKILL');
  const crashStart = await secondsOf(() => cluster.start());
  await produceOnce(cluster, partitions);
  const io = readFileSync(`/proc/${cluster.pid}/io`, 'latin1');
  const kibEach = (field: string): number =>
    Number(new RegExp(`^${field}: (\\d+)`, 'm').exec(io)![1]) / 1024 / partitions;
  clearInterval(sampler);
  return {
    'start after SIGTERM, cold, s': cleanStart,
    'CPU of the first round, ms': roundsMs[0]!,
    'CPU of a round, the first included, ms': mean(roundsMs),
    'CPU of the elections, all rounds and their checkpoints, ms': allMs,
    'peak anonymous memory, MiB': peakBytes / MIB,
    'checkpoints and snapshots of ten busy partitions, KiB/min': (checkpointBytes / 1024) * (60 / seconds),
    'start after kill -9, s': crashStart,
    'that start and a round: read calls, journal too, KiB/partition': kibEach('rchar'),
    'that start and a round: device reads, KiB/partition': kibEach('read_bytes'),
    'that start and a round: writes, KiB/partition': kibEach('write_bytes'),
  };
}

/** Resolves when the node has written nothing for longer than a checkpoint interval. */
async function checkpointed({ pid }: SizedCluster): Promise<void> {
  for (
    let bytes: number | undefined, since = performance.now();
    performance.now() - since < SETTLE_MS;
    await delay(200)
  ) {
    if (bytes !== deviceBytesOf(pid)) since = performance.now();
    bytes = deviceBytesOf(pid);
  }
}

/** Measures the checkpoint bytes written, by comparing files between rounds: a replaced file counts in full, an appended one by its growth. */
async function checkpointBytesDuring(
  { data }: SizedCluster,
  seconds: number,
  round: () => Promise<void>,
): Promise<number> {
  const isBusy = (name: string): boolean =>
    name.startsWith(TOPIC) && Number.parseInt(name.slice(TOPIC.length + 1), 10) <= BUSY_PARTITIONS;
  const folders = [
    data,
    ...readdirSync(data)
      .filter(isBusy)
      .map((name) => join(data, name)),
  ];
  const sizes = new Map<string, number>();
  const look = (): number => {
    let grown = 0;
    for (const folder of folders) {
      for (const name of readdirSync(folder).filter((each) => /checkpoint(\.previous)?$|\.snapshot$/.test(each))) {
        const stat = statSync(join(folder, name), { throwIfNoEntry: false });
        if (stat === undefined) continue;
        const file = `${stat.ino} ${stat.birthtimeMs}`;
        grown += stat.size - (sizes.get(file) ?? 0);
        sizes.set(file, stat.size);
      }
    }
    return grown;
  };
  look();
  let bytes = 0;
  for (const end = performance.now() + 1000 * seconds; performance.now() < end; bytes += look()) {
    await Promise.all([round(), delay(50)]);
  }
  return bytes;
}
