/** Measures one step of a round, a cell or a baseline, and deletes its data afterwards. */
import type hdr from 'hdr-histogram-js';
import { invariant } from '../../src/errors/errors.js';
import { isLinkFull } from '../result/limits.js';
import { CostMeter, costsBetween, costsPerRecord } from './cell-costs.js';
import { CellLogs } from './cell-logs.js';
import { bufferBytesFor } from '../clients/cell-producer.js';
import type { OfferedRate } from '../load/arrivals.js';
import type { RemoteCluster } from '../remote/remote-cluster.js';
import { ClientProcesses } from '../clients/client-processes.js';
import { type Clients, LocalClients, type Target } from '../clients/clients.js';
import type { BenchCluster } from '../cluster/cluster.js';
import type { FloorCluster } from '../floor/floor-cluster.js';
import { Deliveries } from '../load/deliveries.js';
import { DRAIN_MS, drained, Load, type Measured } from '../load/load.js';
import type { RecordSource } from '../payload/record-source.js';
import type { BenchPlan, CellSettings } from '../plan/plan.js';
import type { CellRound, RoundFigures } from '../result/result.js';
import { latencyMs } from '../result/summary.js';
import { findFault } from '../load/verify.js';
import { syncFileSystem } from '../machine/yardstick.js';

/** A client whose event loop is busy for this share of the time limits the rate. */
const CLIENT_BUSY = 0.8;
/** How much of a load at a fixed rate may be in flight to an existing cluster. */
const BACKLOG_SECONDS = 10;
/** On a slow cluster, acks=0 is offered this multiple of the rate that was shown. It is raised while the cluster takes `PACE_REACHED` of it. */
export const PACE_FACTOR = 2;
export const PACE_REACHED = 0.7;
export const PACE_BACKLOG_MS = 100;

export type MeasuredCell = Omit<CellRound, 'round' | 'yardstickMs' | 'ratioToFloor'> & {
  /** Describes the violated guarantee, if any. */
  readonly fault: string | undefined;
  /** Latencies in microseconds. */
  readonly latency: hdr.Histogram;
  /** The time until the consumer had each record, in microseconds. Absent if the plan has no consumer. */
  readonly consumerLatency?: hdr.Histogram;
  /** The records that retention deleted meanwhile. Absent if the plan has no retention. */
  readonly deletedRecords?: number;
  /** Whether the leader changed during the measurement, which indicates that the machine was overloaded. */
  readonly leaderChanged: boolean;
};

/** @param library the entry point of the build whose Producer sends the load. Default: this build */
export async function measureCell(
  cluster: BenchCluster,
  plan: BenchPlan,
  cell: CellSettings,
  source: RecordSource,
  library?: string,
): Promise<MeasuredCell> {
  const logs = await CellLogs.of(cluster, cell, await cluster.topicFor({ ...cell, retentionMs: plan.retentionMs }));
  const cleanUp = await cleanUpOf(logs, plan);
  const deliveries = plan.consumer ? new Deliveries() : undefined;
  const { topic } = logs;
  const target: Target = { kind: 'cell', cell, topic, brokers: cluster.bootstrap, library };
  const [begun, writtenBefore] = [await cluster.counters(topic), cluster.deviceBytes()];
  const load = await openClients(plan, target, source, cell.producers, deliveries);
  const beganMs = performance.now();
  const meter = new CostMeter();
  try {
    if (deliveries) await logs.consume(source, load, deliveries);
    await load.warmUp(plan.warmUpSeconds * 1000);
    const momentBefore = await meter.moment(cluster, topic, await load.figures());
    const measured = await measureSome(load, plan.seconds * 1000, deliveries);
    const momentAfter = await meter.moment(cluster, topic, await load.figures());
    const [before, after] = [momentBefore.leader, momentAfter.leader];
    await drained(load);
    const recordsPerSecond = await rateOf(plan, cell, { logs, load, measured, beganMs });
    const ended = await cluster.counters(topic);
    // The disk is synced while the CPU verifies the records.
    const [{ verification, compressionRatio, recordsPerBatch }] = await Promise.all([
      logs.readBack(source, load),
      syncFileSystem(cluster.dataFolder(1)),
    ]);
    const { limitedBy: busiest, ...costs } = costsBetween(momentBefore, momentAfter, cell.recordBytes);
    const limitedBy = isLinkFull(plan, cell, recordsPerSecond / compressionRatio) ? 'network' : busiest;
    const perRecord =
      costs.processes && costsPerRecord(begun, ended, costs.processes, cluster.deviceBytes() - writtenBefore);
    const retention = await cleanUp();
    // Otherwise the first fsync of the next setting would wait for what this one has left unflushed.
    if (cell.flush === 'none') await cluster.flush();
    const leaderChanged = before.node !== after.node || before.term !== after.term;
    // Include leader changes during the warm-up: its records are verified too, and acks=1 may have lost some.
    const everChanged = begun.node !== ended.node || begun.term !== ended.term;
    const syncs = after.syncs - before.syncs;
    const seconds = (after.uptimeMs - before.uptimeMs) / 1000;
    return {
      ...figures(recordsPerSecond, measured, source),
      errors: load.errors,
      ...(load.firstError !== undefined && { firstError: load.firstError.message }),
      syncsPerSecond: !leaderChanged && seconds > 0 ? syncs / seconds : 0,
      ...(!leaderChanged && syncs > 0 && { recordsPerSync: (after.logEnd - before.logEnd) / syncs }),
      compressionRatio,
      recordsPerBatch,
      verified: verification,
      ...(plan.ratePerSecond !== undefined && { behindRecords: measured.behindRecords }),
      ...costs,
      ...(perRecord !== undefined && { perRecord }),
      ...(limitedBy !== undefined && plan.ratePerSecond === undefined && { limitedBy }),
      timeline: measured.timeline,
      fault: findFault(verification, everChanged && cell.acks === 1 ? 0 : cell.acks),
      leaderChanged: everChanged,
      latency: measured.latency,
      ...(deliveries && { consumerLatency: deliveries.latency }),
      ...retention,
    };
  } finally {
    meter.close();
    logs.close();
    await load.close();
  }
}

/**
 * Like `measureCell`, for a remote cluster, with only the figures that a client can observe. The load is sized by what the cluster has shown.
 * @param nextSource the records of each attempt
 * @throws ByteCapReached
 */
export async function measureRemote(
  cluster: RemoteCluster,
  given: BenchPlan,
  cell: CellSettings,
  nextSource: () => RecordSource,
): Promise<MeasuredCell> {
  const topic = await cluster.topicFor({ ...cell, retentionMs: given.retentionMs });
  const bytesPerSlot = (cell.producers ?? given.producers) * cell.recordBytes;
  // At a fixed rate, the rate sizes the load, and the window only bounds the backlog of a cluster that falls behind.
  const wantedBytes = bytesPerSlot * given.window;
  const dueBytes = (given.ratePerSecond ?? Infinity) * cell.recordBytes * BACKLOG_SECONDS;
  const bytes = await cluster.capacity.inFlightBytes(
    topic,
    Math.min(wantedBytes, dueBytes),
    cell.compression !== 'none',
  );
  const plan = { ...given, window: Math.max(1, Math.floor(bytes / bytesPerSlot)) };
  const isUnbounded = cell.acks === 0 && plan.ratePerSecond === undefined;
  const slowRate = isUnbounded ? await cluster.capacity.slowBytesPerSecond(topic) : undefined;
  if (slowRate === undefined) return loadRemote(cluster, plan, cell, nextSource(), offeredRateOf(plan));
  for (let perSecond = (PACE_FACTOR * slowRate) / cell.recordBytes; ; perSecond *= PACE_FACTOR) {
    const measured = await loadRemote(cluster, plan, cell, nextSource(), { perSecond, backlogMsMax: PACE_BACKLOG_MS });
    if (measured.recordsPerSecond < PACE_REACHED * perSecond || measured.fault !== undefined) return measured;
  }
}

async function loadRemote(
  cluster: RemoteCluster,
  plan: BenchPlan,
  cell: CellSettings,
  source: RecordSource,
  rate: OfferedRate | undefined,
): Promise<MeasuredCell> {
  const logs = await CellLogs.of(
    cluster.client,
    cell,
    await cluster.topicFor({ ...cell, retentionMs: plan.retentionMs }),
  );
  const cleanUp = await cleanUpOf(logs, plan);
  const deliveries = plan.consumer ? new Deliveries() : undefined;
  const open = () => cluster.producer(cell, logs.topic, bufferBytesFor(plan.window, source.maxRecordBytes));
  const producers = await Promise.all(Array.from({ length: cell.producers ?? plan.producers }, open));
  const beganMs = performance.now();
  const load = new Load(producers, source, plan.window, rate, deliveries);
  try {
    if (deliveries) await cluster.stopped.or(logs.consume(source, load, deliveries));
    await cluster.stopped.or(load.warmUp(plan.warmUpSeconds * 1000));
    const loop = performance.eventLoopUtilization();
    const measured = await cluster.stopped.or(measureSome(load, plan.seconds * 1000, deliveries));
    const isClientBusy = performance.eventLoopUtilization(loop).utilization >= CLIENT_BUSY;
    await cluster.stopped.or(drained(load));
    if (measured.records === 0 && load.firstError !== undefined) throw load.firstError;
    const recordsPerSecond = await rateOf(plan, cell, { logs, load, measured, beganMs });
    const { verification, compressionRatio, recordsPerBatch } = await logs.readBack(source, load);
    const retention = await cleanUp();
    return {
      ...figures(recordsPerSecond, measured, source),
      errors: load.errors,
      ...(load.firstError !== undefined && { firstError: load.firstError.message }),
      syncsPerSecond: 0,
      compressionRatio,
      recordsPerBatch,
      verified: verification,
      ...(plan.ratePerSecond === undefined
        ? { limitedBy: isClientBusy ? 'client' : 'cluster' }
        : { behindRecords: measured.behindRecords }),
      // Remote leader changes are visible only as failed sends. If there were any, allow acks=1 to lose records.
      fault: findFault(verification, load.errors > 0 && cell.acks === 1 ? 0 : cell.acks),
      leaderChanged: false,
      latency: measured.latency,
      ...(deliveries && { consumerLatency: deliveries.latency }),
      ...retention,
    };
  } finally {
    logs.close();
    await load.close();
  }
}

/** @returns the step after a measurement: it deletes the records, or, where that is left to retention, counts what retention has deleted */
async function cleanUpOf(
  logs: CellLogs,
  plan: BenchPlan,
): Promise<() => Promise<Pick<MeasuredCell, 'deletedRecords'>>> {
  if (plan.retentionMs === undefined) return () => logs.clear().then(() => ({}));
  const before = await logs.deletedRecords();
  return async () => ({ deletedRecords: (await logs.deletedRecords()) - before });
}

interface DrainedLoad {
  readonly logs: CellLogs;
  readonly load: Pick<Clients, 'ledger' | 'errors'>;
  readonly measured: Measured;
  readonly beganMs: number;
}

/**
 * Waits until a load's records are replicated, and computes its throughput. With acks 0 or 1, or on an emulated link where one follower can
 * starve the other, acknowledgements can briefly outrun replication, and they can always outrun a consumer. In those cases, use all records
 * ÷ the time until they are fully replicated and consumed.
 */
async function rateOf(
  { consumer }: BenchPlan,
  { acks, environment }: CellSettings,
  { logs, load, measured, beganMs }: DrainedLoad,
): Promise<number> {
  const { records, atMs } = await logs.settle(load);
  const canRunAhead = consumer || acks !== 'all' || environment === 'cloud' || environment === 'custom';
  return canRunAhead ? (1000 * records) / (atMs - beganMs) : measured.records / measured.seconds;
}

function offeredRateOf({ ratePerSecond: perSecond, arrivals }: BenchPlan): OfferedRate | undefined {
  return perSecond === undefined ? undefined : { perSecond, ...(arrivals !== undefined && { arrivals }) };
}

export async function measureFloor(
  floor: FloorCluster,
  plan: BenchPlan,
  source: RecordSource,
): Promise<Omit<RoundFigures, 'round' | 'yardstickMs'>> {
  const load = await openClients(plan, { kind: 'floor', port: floor.port }, source);
  try {
    await load.warmUp(plan.warmUpSeconds * 1000);
    const measured = await measureSome(load, plan.seconds * 1000);
    await drained(load);
    if (load.firstError !== undefined) throw load.firstError;
    return figures(measured.records / measured.seconds, measured, source);
  } finally {
    await load.close();
  }
}

function openClients(
  plan: BenchPlan,
  target: Target,
  source: RecordSource,
  producers = plan.producers,
  deliveries?: Deliveries,
): Promise<Clients> {
  const { window, processes = 1 } = plan;
  const shape = { producers, window, rate: offeredRateOf(plan) };
  const count = Math.min(processes, producers);
  if (count === 1) return LocalClients.open(target, source, shape, deliveries);
  invariant(deliveries === undefined, 'a consumer is timed only beside producers in its own process');
  return ClientProcesses.open(count, target, source, shape, plan);
}

function figures(recordsPerSecond: number, { latency }: Measured, source: RecordSource) {
  return { recordsPerSecond, mbPerSecond: (recordsPerSecond * source.recordBytes) / 1e6, ...latencyMs(latency) };
}

/** Repeats with twice the time if the machine stalled: a rate of zero cannot be compared. */
async function measureSome(
  load: Pick<Clients, 'measure' | 'errors'>,
  ms: number,
  deliveries?: Deliveries,
): Promise<Measured> {
  if (deliveries) return deliveries.during(() => measureSome(load, ms));
  const measured = await load.measure(ms);
  return measured.records > 0 || load.errors > 0 || ms > DRAIN_MS ? measured : measureSome(load, ms * 2);
}
