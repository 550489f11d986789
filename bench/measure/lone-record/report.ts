/** The table of what one record costs each node. */
import type { Cells } from '../../../harness/report/table.js';
import { sum } from '../../../harness/statistics.js';
import { type Counts, difference } from './counts.js';

/** The counts a second of each node, the leader first. */
export interface Rates {
  readonly loaded: readonly Counts[];
  readonly idle: readonly Counts[];
  readonly recordsPerSecond: number;
}

/** A part gets no row of its own below this count per record. The total of its kind includes it. */
const SMALLEST_PART = 0.05;

const figure = (value: number): string => (Math.abs(value) < 100 ? value.toFixed(2) : value.toFixed(0));

/** One row for each kind of counter, and below it the kind's parts, largest first. Idle work is deducted. */
export function countCells(measurements: readonly Rates[]): Cells {
  return [['per record', 'leader', 'follower', 'all three', 'idle, a second'], ...measurements.flatMap(rowsOf)];
}

function rowsOf({ loaded, idle, recordsPerSecond }: Rates): Cells {
  const perRecord = loaded.map((counts, node) => difference(counts, idle[node]!, recordsPerSecond));
  const total = (nodes: readonly Counts[], names: readonly string[]): number =>
    sum(nodes.flatMap((counts) => names.map((name) => counts[name] ?? 0)));
  const [leader, followers] = [perRecord.slice(0, 1), perRecord.slice(1)];
  const row = (title: string, names: readonly string[]): string[] => [
    title,
    ...[total(leader, names), total(followers, names) / followers.length, total(perRecord, names)].map(figure),
    total(idle, names).toFixed(0),
  ];
  const names = [...new Set(perRecord.flatMap(Object.keys))];
  const kindOf = (name: string): string => name.split(': ')[0]!;
  return [...new Set(names.map(kindOf))].sort().flatMap((kind) => {
    const all = names.filter((name) => kindOf(name) === kind);
    const parts = all
      .filter((name) => name !== kind && total(perRecord, [name]) >= SMALLEST_PART)
      .sort((a, b) => total(perRecord, [b]) - total(perRecord, [a]));
    return [row(kind, all), ...parts.map((name) => row(`  ${name.split(': ')[1]}`, [name]))];
  });
}
