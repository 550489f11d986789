/** A result with a main table, whose loads ran on a model of a cluster. */
import { latencyHistogram, recordLatency } from '../../bench/load/load.js';
import { slowFollowerOf } from '../../bench/plan/light-loads.js';
import { columnsOf, pairsOf, runningEnvironments } from '../../bench/plan/main-table.js';
import { planFrom } from '../../bench/plan/options.js';
import { adviceFor } from '../../bench/report/advice.js';
import { Findings } from '../../bench/result/findings.js';
import { loadKey, slicedRatesOf } from '../../bench/result/sliced-rates.js';
import { SingleProducer } from '../../bench/round/single-producer.js';
import { measureSteady } from '../../bench/round/steady-loads.js';
import { cannedResult } from './canned-result.js';

const RATIOS = { none: 1, lz4: 4, zstd: 7 };

/** A hundred latencies, of which the slowest two take twice the time. */
function histogramOf(p50Ms) {
  const histogram = latencyHistogram();
  for (let i = 0; i < 100; i += 1) recordLatency(histogram, i < 98 ? p50Ms : 2 * p50Ms);
  return histogram;
}

const commitMsOf = ({ flush }) => (flush === 'sync' ? 4 : 2);
const writeMsOf = (cell) =>
  cell.acks === 0 ? 0.1 : commitMsOf(cell) - (cell.acks === 1 || cell.replicas === 1 ? 1 : 0);

/** A slice of a second. Its rate is set by the waits of its window, by five batches in flight, or by the link. */
function sliceOf(plan, { settings, window }, factor) {
  const { acks, batch, compression, environment = 'local' } = settings;
  const { linkMbps = Infinity } = runningEnvironments(plan).find(({ name }) => name === environment).emulated ?? {};
  const recordsPerBatch = Math.min(window, batch === 'record' ? 1 : batch / 1024);
  const waiting = (1000 * Math.min(window, acks === 'all' ? 5 * recordsPerBatch : window)) / writeMsOf(settings);
  const records = factor * Math.min(waiting, 60 * linkMbps * RATIOS[compression]);
  const clientCpuMs = (records * (compression === 'none' ? 1 : 2)) / 1000;
  const sizes = { batches: records / recordsPerBatch, storedBytes: records, plainBytes: records * RATIOS[compression] };
  return { records, ms: 1000, clientCpuMs, nodesCpuMs: [10, 10, 10], ...sizes };
}

/**
 * @param factor scales the rate of each slice
 * @param onLoad is told of each light load
 */
export async function slicedResult(
  flags = { preset: 'start' },
  factor = (_cell, _writers) => 1,
  onLoad = (_plan) => {},
) {
  const planned = planFrom(flags);
  const plan = planned.mainTableOnly ? planned : { ...planned, strikes: 2 };
  const { workloadAdvice, ...canned } = cannedResult('start');
  const findings = Object.assign(new Findings(), { cells: canned.cells });
  for (const { writers, loads } of columnsOf(plan))
    for (const load of loads)
      findings.slices[loadKey(writers, load)] = Array.from({ length: pairsOf(plan) }, () =>
        sliceOf(plan, load, factor(load.settings, writers)),
      );
  const progress = { begin() {}, end() {} };
  /** @param slowMs what the slowest replica adds. The consumer waits for the commit */
  const measureWith = (slowMs) => async (load, cell) => {
    onLoad(load);
    const p50Ms = writeMsOf(cell) + (cell.minInSyncReplicas ? slowMs : 0);
    return { latency: histogramOf(p50Ms), consumerLatency: histogramOf(commitMsOf(cell)), p50Ms, p99Ms: p50Ms };
  };
  const single = new SingleProducer(plan, findings, progress, measureWith(0));
  await single.timeWriters(() => true);
  await single.timeSteadyLoads();
  const slow = slowFollowerOf(plan);
  const steady = { plan, settings: slow?.settings, ratePerSecond: 5000, kind: 'slow' };
  const slowFollower = slow && {
    delayMs: slow.delayMs,
    loads: await measureSteady(steady, measureWith(slow.delayMs), findings, progress),
  };
  const measured = { slicedRates: slicedRatesOf(plan, findings.slices), lightLoads: findings.lightLoads, slowFollower };
  const rest = plan.mainTableOnly ? { survival: [], lossByBatching: [], cells: [] } : { workloadAdvice };
  const result = { ...canned, plan, warnings: [], ...measured, ...rest };
  return { ...result, ...adviceFor(result) };
}
