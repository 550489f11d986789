/** The chart sections of the HTML report: latency by rate, and failover. */
import { legend, type Section, type Tone, table } from '../../harness/report/elements.js';
import { count, milliseconds, whole } from '../../harness/report/format.js';
import { type CellSettings, cellName } from '../plan/plan.js';
import { groupBy } from '../result/losses.js';
import type { BenchResult } from '../result/result.js';
import { barChart, curveChart } from './charts.js';

export function latencySection({ curves = [] }: BenchResult): Section {
  const title = 'Latency by rate';
  if (curves.length === 0) return { title, body: '' };
  const toneOf = ({ acks, flush }: CellSettings): Tone => (acks === 1 ? 'one' : flush);
  const points = curves.flatMap(({ settings, points }) =>
    points.map((point) => ({ ...point, settings, tone: toneOf(settings) })),
  );
  const rows = points.map((point) => [
    cellName(point.settings),
    ...[point.ratePerSecond, point.recordsPerSecond].map(count),
    ...[point.p50Ms, point.p99Ms, point.p999Ms].map(milliseconds),
  ]);
  return {
    title,
    note: 'From when a record was due until its acknowledgement.',
    body:
      legend(curves.map(({ settings }) => [toneOf(settings), cellName(settings)])) +
      curveChart(title, points) +
      table(title, ['setting', 'offered/s', 'acknowledged/s', 'p50 ms', 'p99 ms', 'p99.9 ms'], rows, 1),
  };
}

export function failoverSection({ kills }: BenchResult): Section {
  const label = ({ acks, flush }: Pick<CellSettings, 'acks' | 'flush'>): string => `acks=${acks}, flush=${flush}`;
  const rows = groupBy(
    kills.filter(({ acks }) => acks !== 0),
    label,
  ).map((same) => {
    const value = Math.max(...same.map(({ unavailableMs }) => unavailableMs));
    return { label: label(same[0]!), value, text: `${whole(value)} ms` };
  });
  return {
    title: 'Failover',
    note: 'The outage: from kill -9 of the leader until a new record was acknowledged.',
    body: rows.length === 0 ? '' : barChart('outage', rows),
  };
}
