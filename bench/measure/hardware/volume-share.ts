/**
 * The share of a slow volume's throughput that goes to records, and where the rest goes.
 *
 * A journalled byte is written again later. So a short run would flatter Varve, as it would flatter Kafka, which acknowledges before it
 * writes at all. The *sustained* share therefore counts the time until the volume has written the dirty pages too.
 */
import { join } from 'node:path';
import { count, ratioSpread } from '../../../harness/report/format.js';
import { spread, sum } from '../../../harness/statistics.js';
import { BenchCluster } from '../../cluster/cluster.js';
import type { Load } from '../../load/load.js';
import type { TargetProducer } from '../../load/target.js';
import { inWorkspace, say, type Workspace } from '../../machine/workspace.js';
import { startSessions } from '../../peers/broker.js';
import { install } from '../../peers/install.js';
import { kafka } from '../../peers/kafka.js';
import type { EmptyLog } from '../../peers/peer.js';
import { drive, producerOf, RECORD_BYTES, recordSource, WINDOW, warmed } from './loads.js';
import { type BlockTraffic, BYTES_PER_SECOND, emulatedVolumes, LIMITS, realVolumes, type Volumes } from './volumes.js';

export interface Flags {
  readonly rounds: number;
  readonly seconds: number;
  readonly partitions: readonly number[];
  readonly realDevice?: boolean;
  readonly kafka?: boolean;
}

/** Before the full load, a quarter of the volume's throughput leaves journalled pages dirty. */
const LIGHT = { perSecond: BYTES_PER_SECOND / RECORD_BYTES / 4, ms: 3000 };
const STEP_MS = 2000;
const POLL_MS = 1000;

/** The first node's counters. */
interface Reading {
  readonly atMs: number;
  readonly operations: number;
  readonly deviceBytes: number;
  readonly journalBytes: number;
  readonly directBytes: number;
  readonly dirtyBytes: number;
}

/** The longest wait of an append, and the records' share, while the load ran for a time. */
interface Round {
  readonly longestMs: number;
  readonly share: number;
}

interface Run {
  readonly partitions: number;
  /** The records between the two readings. */
  readonly records: number;
  /** The first seconds of the full load, directly after the light one. */
  readonly step: Round;
  readonly rounds: readonly Round[];
  readonly first: Reading;
  readonly last: Reading;
}

const shareOf = (records: number, seconds: number): number => (records * RECORD_BYTES) / (seconds * BYTES_PER_SECOND);
const perRecordByte = (writtenBytes: number, records: number): string =>
  `${(writtenBytes / (records * RECORD_BYTES)).toFixed(2)} bytes written for each byte of records`;

export async function volume(workspace: Workspace, flags: Flags): Promise<void> {
  const isReal = flags.realDevice === true || flags.kafka === true;
  console.log(`${isReal ? 'real' : 'emulated'} volume of ${LIMITS.diskMiBps} MiB/s and ${count(LIMITS.iops)} IOPS`);
  const volumes = isReal ? realVolumes(workspace) : emulatedVolumes(workspace);
  const place = { ...workspace, folder: join(workspace.folder, 'varve'), ...volumes.launch };
  const cluster = await warmed(await BenchCluster.start(place));
  for (const partitions of flags.partitions) await measureVarve(cluster, volumes, partitions, flags);
  await Promise.all(cluster.nodes.map((node) => node.kill()));
  if (flags.kafka) await inWorkspace({}, (own) => measureKafka(own, flags));
}

async function measureVarve(cluster: BenchCluster, volumes: Volumes, partitions: number, flags: Flags): Promise<void> {
  const settled = async (): Promise<Reading> => {
    const dirtyBytes = await volumes.settle();
    const [{ journal }, { operations, bytes }] = await Promise.all([cluster.status(1), volumes.traffic()]);
    return {
      atMs: performance.now(),
      operations,
      deviceBytes: bytes,
      journalBytes: journal.writtenBytes,
      directBytes: journal.directBytes,
      dirtyBytes,
    };
  };
  const round = async (load: Load, ms: number): Promise<Round> => {
    const { records, seconds, latency } = await load.measure(ms);
    return { longestMs: latency.maxValue / 1000, share: shareOf(records, seconds) };
  };
  const producer = await producerOf(cluster, partitions);
  const keptOpen: TargetProducer = { send: (value, done) => producer.send(value, done), close: async () => {} };
  await drive(keptOpen, { perSecond: LIGHT.perSecond, warmUpMs: 0 }, (load) => load.measure(LIGHT.ms));
  const step = await drive(keptOpen, { warmUpMs: 0 }, (load) => round(load, STEP_MS));
  const first = await settled();
  const rounds: Round[] = [];
  const { acknowledged } = await drive(producer, { warmUpMs: 0 }, async (load) => {
    while (rounds.length < flags.rounds) rounds.push(await round(load, 1000 * flags.seconds));
    return load.ledger;
  });
  report({ partitions, records: acknowledged, step, rounds, first, last: await settled() });
}

function report({ partitions, records, step, rounds, first, last }: Run): void {
  const during = (figure: keyof Reading): number => last[figure] - first[figure];
  const leftBytes = during('dirtyBytes');
  const seconds = during('atMs') / 1000 + leftBytes / BYTES_PER_SECOND;
  const writtenBytes = during('deviceBytes') + leftBytes;
  const sustained = shareOf(records, seconds);
  const part = (bytes: number): string => (bytes / (seconds * BYTES_PER_SECOND)).toFixed(2);
  const otherBytes = writtenBytes - sum([during('journalBytes'), during('directBytes')]);
  const longestMs = Math.max(...rounds.map((each) => each.longestMs));
  console.log(`Varve, ${partitions} partitions: the records' sustained share ${sustained.toFixed(2)}
  ${perRecordByte(writtenBytes, records)}
  share in each round ${ratioSpread(spread(rounds.map(({ share }) => share))!)}
  the volume's throughput: direct flushes ${part(during('directBytes'))}, journal ${part(during('journalBytes'))}, second writes and metadata ${part(otherBytes)}, idle ${part(Math.max(0, seconds * BYTES_PER_SECOND - writtenBytes))}; ${count(during('operations') / seconds)} IOPS
  from light to full load: share ${step.share.toFixed(2)}, longest wait ${count(step.longestMs)} ms; later ${count(longestMs)} ms`);
}

/**
 * Kafka acknowledges before it writes, and the kernel writes back up to 30 s later. In a short run the volume would be idle meanwhile,
 * which it is not in a long one. So Kafka is charged only for the time in which the volume works, until its data is on the disk.
 */
async function measureKafka(workspace: Workspace, flags: Flags): Promise<void> {
  if (kafka.find() === undefined) install(kafka.server!, say);
  const volumes = realVolumes(workspace);
  const [session] = await startSessions(kafka, { ...workspace, disks: volumes.launch.disks, say });
  await session!.connect();
  const settled = (): Promise<BlockTraffic> => volumes.settle().then(volumes.traffic);
  const volumeRecords = (flags.seconds * flags.rounds * BYTES_PER_SECOND) / RECORD_BYTES;
  for (const partitions of flags.partitions) {
    const log = await session!.open({ options: { replicas: 3, 'min.insync.replicas': 2, partitions } });
    const first = await settled();
    const records = await write(log, volumeRecords);
    const last = await settled();
    const share = shareOf(records, (last.busyMs - first.busyMs) / 1000);
    console.log(`Kafka, ${partitions} partitions: the records' share while the volume works ${share.toFixed(2)}
  ${perRecordByte(last.bytes - first.bytes, records)}`);
    await log.remove();
  }
}

/** @returns how many records were acknowledged, which is at least `count` */
async function write(log: EmptyLog, count: number): Promise<number> {
  const load = await log.start({ producers: 1, window: WINDOW }, recordSource());
  for (let records = 0; records < count; ) records += (await load.measure(POLL_MS)).records;
  return (await load.stop()).acknowledged;
}
