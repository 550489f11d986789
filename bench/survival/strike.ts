/**
 * Injects one fault under load, and verifies every record afterwards.
 *
 *   500 ms at the full rate ── fault ── a leader again ── more records acknowledged ── read back, compare
 *                                          └ by unclean recovery, if a majority may have lost unflushed data
 *
 * Several loads, one per setting, may share a fault. Their records are told apart by run id.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { VarveError } from '../../src/errors/errors.js';
import type { BenchCluster } from '../cluster/cluster.js';
import { drained } from '../load/load.js';
import { allInTime, RunningLoad, verifyLoads } from './running-load.js';
import type { SurvivalResult } from '../result/result.js';
import type { Verification, Verifier } from '../load/verify.js';
import type { RecordSource } from '../payload/record-source.js';
import { faultKind } from '../plan/fault.js';
import { promiseOf, writesWithoutOneNode } from '../plan/guarantee.js';
import type { CellSettings } from '../plan/plan.js';
import { offeredRate, type PacedStrike } from '../plan/strikes.js';
import { whyBroken } from './promise.js';
import { type FaultTarget, inject } from './injector.js';

/** Minimum load time before the fault: many times the loss window of flush=async. */
const LOAD_MS = 500;
/** How many such intervals the loads get to reach their rate, since new nodes are slow at first. */
const INTERVALS_MAX = 6;
const TIMELINE_BEFORE_MS = 1000;

/** Records of each load that must be acknowledged before the fault, and again after it. */
const RECORDS_MIN = 5;

export interface StruckCluster extends FaultTarget {
  readonly cluster: BenchCluster;
}

/**
 * Injects one fault under the load of all cells, which share a topic. A cluster on which a guarantee was violated must not be
 * used again.
 * @returns a result for each cell, in order; the cells' records come from `sources`
 */
export async function strike(
  target: StruckCluster,
  planned: PacedStrike,
  sources: readonly RecordSource[],
): Promise<SurvivalResult[]> {
  const { cluster } = target;
  const shape = planned.cells[0] as CellSettings;
  const topic = await cluster.topicFor(shape);
  const partitions = Array.from({ length: shape.partitions ?? 1 }, (_, partition) => partition);
  await Promise.all(partitions.map((partition) => cluster.healthy(topic, partition)));
  const starts = await Promise.all(partitions.map((partition) => cluster.endOffset(topic, partition)));
  const running = planned.cells.map(
    (cell, i) => new RunningLoad(cell, sources[i] as RecordSource, planned, cluster.brokers, topic),
  );
  try {
    const outcome = await liveThrough(target, planned, topic, starts, running);
    return running.map((one, i) => resultOf(target, planned, one, outcome, i));
  } finally {
    await Promise.all(running.map(({ load }) => load.close()));
  }
}

/** The cluster's outcome, shared by all loads. */
interface Outcome {
  readonly struckAt: number;
  readonly ledAgainAt: number;
  /** When the load stopped. */
  readonly stoppedAt: number;
  readonly offlineUntilOperator: boolean;
  /** How long the restarted leader took to catch up. Set only for faults that hit the leader alone. */
  readonly catchUpMs?: number;
  /** The verifier that read the log back; absent if the cluster did not recover. */
  readonly found?: Verifier;
  readonly verified?: readonly Verification[];
  /** Why the cluster did not recover. */
  readonly failure?: VarveError;
}

async function liveThrough(
  target: StruckCluster,
  { fault }: PacedStrike,
  topic: string,
  starts: readonly number[],
  running: readonly RunningLoad[],
): Promise<Outcome> {
  const { cluster } = target;
  const { nodes, cutOffMs } = faultKind(fault);
  const inEach = <T>(ask: (partition: number) => Promise<T>): Promise<T[]> =>
    Promise.all(starts.map((_, partition) => ask(partition)));
  // A setting that needs every replica takes no writes until the killed leader is back.
  const restartsAtOnce = nodes === 'all' || !running.every(({ cell }) => writesWithoutOneNode(cell));
  await allInTime(running, ({ load }) => load.acknowledged(RECORDS_MIN), 'records to be acknowledged');
  let struckAt = 0;
  const blow = await inject(target, fault, {
    loaded: untilSteady(running).then(() => {
      // An isolated leader commits nothing, so the rate of acks=all is the one before. The others must keep theirs until the kill.
      if (cutOffMs !== undefined) for (const one of running) if (one.cell.acks === 'all') one.endSample();
    }),
    leader: async () => (await cluster.leader(topic)) - 1,
    onStrike() {
      struckAt = performance.now();
      for (const one of running) one.before();
    },
  });
  // Lower the rate, so that the next fault test begins with an almost empty journal file. Filling a file causes an fsync, which would
  // hide that test's loss.
  if (nodes === 'all') for (const { load, cell } of running) load.changeRate(offeredRate('low', cell.recordBytes));
  let outcome: Outcome = { struckAt, ledAgainAt: struckAt, stoppedAt: struckAt, offlineUntilOperator: false };
  try {
    if (restartsAtOnce) {
      blow.restart();
      const wereOffline = await inEach((partition) => cluster.leads(topic, partition));
      outcome = { ...outcome, offlineUntilOperator: wereOffline.includes(true) };
    }
    await inEach((partition) => cluster.leader(topic, partition));
    outcome = { ...outcome, ledAgainAt: performance.now() };
    await allInTime(running, (one) => one.after(RECORDS_MIN), 'records to be acknowledged again');
    outcome = { ...outcome, stoppedAt: performance.now() };
    for (const one of running) await drained(one.load);
    // The killed leader catches up while the log is read back.
    const restartedAt = performance.now();
    if (!restartsAtOnce) blow.restart();
    const caughtUp = inEach((partition) => cluster.healthy(topic, partition)).then(
      () => performance.now() - restartedAt,
    );
    caughtUp.catch(() => {});
    const found = await verifyLoads(cluster, topic, starts, running);
    const verified = found.finish();
    outcome = { ...outcome, found, verified };
    // A replica that holds committed records which the others have lost stops for good, so it would never catch up.
    const mustKeepAll = ({ cell }: RunningLoad): boolean =>
      promiseOf(fault, cell.acks, cell.flush, cell.replicas).mayLose === 'nothing';
    if (running.some((one, i) => mustKeepAll(one) && verified[i]!.lost > 0)) return outcome;
    const catchUpMs = await caughtUp;
    await inEach(async (partition) =>
      cluster.deleteRecords(topic, await cluster.endOffset(topic, partition), partition),
    );
    return restartsAtOnce ? outcome : { ...outcome, catchUpMs };
  } catch (failure) {
    if (failure instanceof VarveError) return { ...outcome, failure };
    throw failure;
  }
}

/** Resolves after an interval in which every load was at its rate, or after the last one. */
async function untilSteady(running: readonly RunningLoad[]): Promise<void> {
  for (let interval = 0; interval < INTERVALS_MAX; interval += 1) {
    for (const one of running) one.beginSample();
    await delay(LOAD_MS);
    if (running.every((one) => one.isSteady)) return;
  }
}

function resultOf(
  target: StruckCluster,
  { fault, rate, perSecond }: PacedStrike,
  running: RunningLoad,
  outcome: Outcome,
  i: number,
): SurvivalResult {
  const { acks, flush, replicas, partitions = 1 } = running.cell;
  const { offlineUntilOperator, struckAt, ledAgainAt, stoppedAt, catchUpMs, found, failure } = outcome;
  const { takenAgainAt, recordsPerSecond, ...counts } = running.counts(ledAgainAt);
  const window = found && running.times.windowOf(found.lostOf(i));
  const verified = outcome.verified?.[i];
  const promise = promiseOf(fault, acks, flush, replicas);
  const didNotStart = target.cluster.nodeIds.filter((id) => target.cluster.node(id).failure !== undefined);
  const broken = whyBroken(promise, { offlineUntilOperator, verified, window, failure });
  return {
    fault,
    settings: running.cell,
    ...counts,
    ...(verified && { verified }),
    promise,
    ...(window && { windowMs: window.ms }),
    offlineUntilOperator,
    didNotStart,
    // The outage includes the time that the leader was cut off before the kill. With several partitions, the others' acknowledgements
    // would hide it.
    ...(found && partitions === 1 && { unavailableMs: takenAgainAt - struckAt + (faultKind(fault).cutOffMs ?? 0) }),
    ...(catchUpMs !== undefined && { catchUpMs }),
    timeline: running.load.timeline.between(struckAt - TIMELINE_BEFORE_MS, stoppedAt, struckAt),
    ...(broken !== undefined && { broken }),
    strikes: [
      {
        rate,
        offeredPerSecond: perSecond,
        recordsPerSecond,
        lost: verified?.lost ?? null,
        windowMs: window?.ms ?? null,
      },
    ],
  };
}
