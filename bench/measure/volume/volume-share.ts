/**
 * The share of a slow volume's throughput that goes to records, and where the rest goes.
 *
 * Varve writes a journalled byte again at a checkpoint, and Kafka acknowledges before it writes at all, so a short run would flatter both.
 * Varve's load therefore lasts for several checkpoints, and Kafka is sent as many records. On a real volume, dirty pages are written back
 * before and after each run. On an emulated one, they are counted as if they had been written.
 */
import { join } from 'node:path';
import { count } from '../../../harness/report/format.js';
import { BenchCluster } from '../../cluster/cluster.js';
import type { TargetProducer } from '../../load/target.js';
import { say, type Workspace } from '../../machine/workspace.js';
import { startSessions } from '../../peers/broker.js';
import { install } from '../../peers/install.js';
import { kafka } from '../../peers/kafka.js';
import type { EmptyLog } from '../../peers/peer.js';
import { drive, producerOf, RECORD_BYTES, recordSource, WINDOW, warmed } from './loads.js';
import { type BlockTraffic, BYTES_PER_SECOND, realVolumes, type Volumes } from './volumes.js';

export interface Share {
  readonly partitions: number;
  readonly records: number;
  /** The records' bytes ÷ the bytes that the volume can write in the time that was counted. */
  readonly share: number;
  /** The bytes that the volume wrote ÷ the records' bytes. */
  readonly writtenPerByte: number;
}

export interface VolumeResult {
  readonly checkpoints: number;
  readonly varve: readonly Share[];
  readonly kafka: { readonly version: string | undefined; readonly shares: readonly Share[] } | undefined;
}

/** This many records are written before the measurement begins, so that every partition has created its files. */
const LEAD_IN_RECORDS = 100_000;
const POLL_MS = 250;

/** The first node's counters. */
interface Reading {
  readonly atMs: number;
  readonly operations: number;
  readonly writtenBytes: number;
  readonly readBytes: number;
  readonly journalBytes: number;
  readonly directBytes: number;
  readonly dirtyBytes: number;
  readonly checkpointedLogs: number;
}

function shareOf(partitions: number, records: number, seconds: number, writtenBytes: number): Share {
  const recordBytes = records * RECORD_BYTES;
  const share = recordBytes / (seconds * BYTES_PER_SECOND);
  return { partitions, records, share, writtenPerByte: writtenBytes / recordBytes };
}

function print(system: string, { partitions, records, share, writtenPerByte }: Share, seconds: number): void {
  console.log(`${system}, ${partitions} partitions: the records' share ${share.toFixed(2)}
  ${count(records)} records in ${seconds.toFixed(0)} s; ${writtenPerByte.toFixed(2)} bytes written for each byte of records`);
}

export async function measureVarve(
  workspace: Workspace,
  volumes: Volumes,
  partitionCounts: readonly number[],
  checkpoints: number,
  flags: readonly string[],
): Promise<Share[]> {
  const place = { ...workspace, folder: join(workspace.folder, 'varve'), ...volumes.launch, flags };
  const cluster = await warmed(await BenchCluster.start(place));
  const shares: Share[] = [];
  for (const partitions of partitionCounts) shares.push(await runVarve(cluster, volumes, partitions, checkpoints));
  await Promise.all(cluster.nodes.map((node) => node.kill()));
  return shares;
}

async function runVarve(
  cluster: BenchCluster,
  volumes: Volumes,
  partitions: number,
  checkpoints: number,
): Promise<Share> {
  const settled = async (): Promise<Reading> => {
    const dirtyBytes = await volumes.settle();
    const [{ journal }, { operations, bytes, readBytes }] = await Promise.all([cluster.status(1), volumes.traffic()]);
    return {
      atMs: performance.now(),
      operations,
      writtenBytes: bytes - readBytes,
      readBytes,
      journalBytes: journal.writtenBytes,
      directBytes: journal.directBytes,
      dirtyBytes,
      checkpointedLogs: await volumes.checkpointedLogs(),
    };
  };
  const producer = await producerOf(cluster, partitions);
  const keptOpen: TargetProducer = { send: (value, done) => producer.send(value, done), close: async () => {} };
  await drive(keptOpen, async (load) => {
    while (load.firstError === undefined && load.ledger.acknowledged < LEAD_IN_RECORDS) await load.measure(POLL_MS);
  });
  const first = await settled();
  // A partial checkpoint covers only some of the logs, so the length of the run is counted in checkpointed logs, not in checkpoints.
  const goal = first.checkpointedLogs + checkpoints * partitions;
  const { acknowledged } = await drive(producer, async (load) => {
    while (load.firstError === undefined && (await volumes.checkpointedLogs()) < goal) await load.measure(POLL_MS);
    return load.ledger;
  });
  return report(partitions, acknowledged, first, await settled());
}

function report(partitions: number, records: number, first: Reading, last: Reading): Share {
  const during = (figure: keyof Reading): number => last[figure] - first[figure];
  const leftBytes = during('dirtyBytes');
  const seconds = during('atMs') / 1000 + leftBytes / BYTES_PER_SECOND;
  const writtenBytes = during('writtenBytes') + leftBytes;
  const share = shareOf(partitions, records, seconds, writtenBytes);
  const part = (bytes: number): string => (bytes / (seconds * BYTES_PER_SECOND)).toFixed(2);
  const parts = [
    `direct flushes ${part(during('directBytes'))}`,
    `journal ${part(during('journalBytes'))}`,
    `second writes and metadata ${part(writtenBytes - during('journalBytes') - during('directBytes'))}`,
    `reads ${part(during('readBytes'))}`,
    `unused ${part(Math.max(0, seconds * BYTES_PER_SECOND - writtenBytes - during('readBytes')))}`,
  ];
  print('Varve', share, seconds);
  console.log(`  the volume's throughput: ${parts.join(', ')}; ${count(during('operations') / seconds)} IOPS`);
  return share;
}

/**
 * Sends Kafka as many records as each of Varve's runs wrote. The kernel begins to write them back only when enough pages are dirty. The
 * volume is idle until then, which would not happen in a steady state, so only the time in which the volume is busy counts for Kafka.
 */
export async function measureKafka(workspace: Workspace, runs: readonly Share[]): Promise<VolumeResult['kafka']> {
  if (kafka.find() === undefined) install(kafka.server!, say);
  const volumes = realVolumes(workspace);
  const [session] = await startSessions(kafka, { ...workspace, disks: volumes.launch.disks, say });
  await session!.connect();
  const settled = (): Promise<BlockTraffic> => volumes.settle().then(volumes.traffic);
  const shares: Share[] = [];
  for (const { partitions, records: wanted } of runs) {
    const log = await session!.open({ options: { replicas: 3, 'min.insync.replicas': 2, partitions } });
    await write(log, LEAD_IN_RECORDS);
    const first = await settled();
    const records = await write(log, wanted);
    const last = await settled();
    const seconds = (last.busyMs - first.busyMs) / 1000;
    shares.push(shareOf(partitions, records, seconds, last.bytes - last.readBytes - (first.bytes - first.readBytes)));
    print('Kafka', shares.at(-1)!, seconds);
    await log.remove();
  }
  return { version: session!.deployment.version, shares };
}

/** @returns how many records were acknowledged, which is at least `count` */
async function write(log: EmptyLog, count: number): Promise<number> {
  const load = await log.start({ producers: 1, window: WINDOW }, recordSource());
  for (let records = 0; records < count; ) records += (await load.measure(POLL_MS)).records;
  return (await load.stop()).acknowledged;
}
