/**
 * Prometheus' text format, version 0.0.4: for each metric its help, its type, and a line for each series.
 */
import type { Metric, Sample } from '../diagnostics/metric.js';

export type { Metric, Sample };

/** Merges metrics of the same name from several sources, since the format allows each name only once. */
export function merged(metrics: readonly Metric[]): Metric[] {
  const byName = new Map<string, Metric>();
  for (const metric of metrics) {
    const first = byName.get(metric.name);
    byName.set(
      metric.name,
      first === undefined ? metric : { ...first, samples: [...first.samples, ...metric.samples] },
    );
  }
  return [...byName.values()];
}

export function written({ name, type, help, samples }: Metric): string {
  const lines = samples.map(([value, labels = {}, suffix = '']) => `${name}${suffix}${inBraces(labels)} ${value}\n`);
  return `# HELP ${name} ${help}\n# TYPE ${name} ${type}\n${lines.join('')}`;
}

/**
 * Builds a histogram with cumulative buckets, as Prometheus expects.
 * @param counts the count in each bucket; the last bucket has no upper bound
 */
export function histogram(
  counts: readonly number[],
  boundOf: (bucket: number) => number,
  sum: number,
  labels: Sample[1] = {},
): Sample[] {
  let count = 0;
  const buckets = counts.map((counted, i): Sample => {
    count += counted;
    return [count, { ...labels, le: i === counts.length - 1 ? '+Inf' : boundOf(i) }, '_bucket'];
  });
  return [...buckets, [sum, labels, '_sum'], [count, labels, '_count']];
}

function inBraces(labels: Readonly<Record<string, string | number>>): string {
  const all = Object.entries(labels).map(([name, value]) => `${name}="${escaped(String(value))}"`);
  return all.length === 0 ? '' : `{${all.join(',')}}`;
}

function escaped(value: string): string {
  return value.replaceAll('\\', '\\\\').replaceAll('"', '\\"').replaceAll('\n', '\\n');
}
