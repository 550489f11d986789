/** A result of the preset start, whose single producer ran on a model of a cluster. */
import { latencyHistogram, recordLatency } from '../../bench/load/load.js';
import { slowFollowerOf } from '../../bench/plan/light-loads.js';
import { planFrom } from '../../bench/plan/options.js';
import { adviceFor } from '../../bench/report/advice.js';
import { Findings } from '../../bench/result/findings.js';
import { SingleProducer } from '../../bench/round/single-producer.js';
import { measureSteady } from '../../bench/round/steady-loads.js';
import { cannedResult } from './canned-result.js';

/** A hundred latencies, of which the slowest two take twice the time. */
function histogramOf(p50Ms) {
  const histogram = latencyHistogram();
  for (let i = 0; i < 100; i += 1) recordLatency(histogram, i < 98 ? p50Ms : 2 * p50Ms);
  return histogram;
}

/**
 * A cluster whose rate is set by the waits of one writer, by five batches in flight, or by the link. Its consumer waits for the commit.
 * @param slowMs what the slowest replica adds
 */
function modelled({ window, environments }, cell, slowMs) {
  const { acks, flush, batch, compression, minInSyncReplicas, environment = 'local' } = cell;
  const { linkMbps = Infinity } = environments.find(({ name }) => name === environment).emulated ?? {};
  const commitMs = flush === 'sync' ? 4 : 2;
  const p50Ms = acks === 0 ? 0.1 : commitMs - (acks === 1 ? 1 : 0) + (minInSyncReplicas ? slowMs : 0);
  const recordsPerBatch = batch === 'record' ? 1 : batch / 1024;
  const waiting = (1000 * Math.min(window, acks === 'all' || cell.client ? 5 * recordsPerBatch : window)) / p50Ms;
  const link = 60 * linkMbps * { none: 1, lz4: 4, zstd: 7 }[compression];
  return {
    recordsPerSecond: Math.min(waiting, link),
    recordsPerBatch,
    limitedBy: link < waiting ? 'network' : 'node',
    processes: [{ cpuPercent: acks === 0 ? 95 : 20 }],
    latency: histogramOf(p50Ms),
    consumerLatency: histogramOf(commitMs),
    p50Ms,
    p99Ms: p50Ms,
  };
}

/** @param factor scales the rate of each measurement @param change replaces other figures of each */
export async function rankedResult(
  factor = (_cell, _plan) => 1,
  change = (_cell, _plan) => ({}),
  hasTime = true,
  flags = {},
) {
  const canned = cannedResult('start');
  const findings = Object.assign(new Findings(), { cells: canned.cells });
  const start = { ...planFrom({ preset: 'start', ...flags }), strikes: 2 };
  const progress = { begin() {}, end() {} };
  const measureWith = (slowMs) => async (plan, cell) => {
    const measured = modelled(plan, cell, slowMs);
    return { ...measured, recordsPerSecond: factor(cell, plan) * measured.recordsPerSecond, ...change(cell, plan) };
  };
  const single = new SingleProducer(start, findings, progress, measureWith(0));
  for (let round = 1; round <= (hasTime ? 4 : 2); round += 1) await single.rankAll(round);
  await single.timeWriters(() => hasTime);
  await single.timeSteadyLoads();
  const slow = slowFollowerOf(start);
  const steady = { plan: start, settings: slow?.settings, ratePerSecond: 5000, kind: 'slow' };
  const slowFollower = slow && {
    delayMs: slow.delayMs,
    loads: await measureSteady(steady, measureWith(slow.delayMs), findings, progress),
  };
  const { rankings, lightLoads } = findings;
  const result = { ...canned, plan: start, warnings: [], rankings, lightLoads, slowFollower };
  return { ...result, ...adviceFor(result) };
}
