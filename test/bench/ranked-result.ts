/** A result of the preset start, whose single producer ran on a model of a cluster. */
import { latencyHistogram } from '../../bench/load/load.js';
import { adviceFor } from '../../bench/report/advice.js';
import { Findings } from '../../bench/result/findings.js';
import { SingleProducer } from '../../bench/round/single-producer.js';
import { cannedResult } from './canned-result.js';

/** A cluster whose rate is set by the waits of one writer, by five batches in flight, or by the link. */
async function modelled({ window, environments }, { acks, flush, batch, compression, environment = 'local' }) {
  const { linkMbps = Infinity } = environments.find(({ name }) => name === environment).emulated ?? {};
  const p50Ms = acks === 0 ? 0.1 : (acks === 1 ? 1 : 2) + (flush === 'sync' ? 2 : 0);
  const waiting = (1000 * Math.min(window, batch === 'record' ? 5 : (5 * batch) / 1024)) / p50Ms;
  const link = 60 * linkMbps * { none: 1, lz4: 4, zstd: 7 }[compression];
  return {
    recordsPerSecond: Math.min(waiting, link),
    limitedBy: link < waiting ? 'network' : 'node',
    processes: [{ cpuPercent: acks === 0 ? 95 : 20 }],
    latency: latencyHistogram(),
    p50Ms,
    p99Ms: p50Ms,
  };
}

/** @param factor scales the rate of each measurement */
export async function rankedResult(factor = (_cell, _plan) => 1) {
  const canned = cannedResult('start');
  const findings = Object.assign(new Findings(), { cells: canned.cells });
  const start = { ...canned.plan, rounds: 1 };
  const measure = async (plan, cell) => {
    const measured = await modelled(plan, cell);
    return { ...measured, recordsPerSecond: factor(cell, plan) * measured.recordsPerSecond };
  };
  await new SingleProducer(start, findings, { begin() {}, end() {} }, measure).run(() => true);
  const result = { ...canned, plan: start, warnings: [], rankings: findings.rankings, lightLoads: findings.lightLoads };
  return { ...result, ...adviceFor(result) };
}
