/** Consumer groups as tables. */
import type { GroupDescription, OffsetReset } from '../../client/admin/groups.js';
import { printable } from '../../input/terminal-text.js';
import { newTable } from './topic-report.js';

export function renderGroups(groups: readonly GroupDescription[]): string {
  const table = newTable(['group', 'protocol', 'topics', 'lag'], ['left', 'left', 'left', 'right']);
  for (const { name, protocol, partitions, lag } of groups) {
    const topics = new Set(partitions.map(({ topic }) => topic));
    table.push([printable(name), protocol, [...topics].join(', '), lag ?? 'unknown']);
  }
  return groups.length === 0 ? 'no consumer groups' : table.toString();
}

export function renderGroup({ name, protocol, lag, partitions }: GroupDescription): string {
  const title = `${printable(name)}: protocol ${protocol}`;
  if (partitions.length === 0) return `${title}; no committed offsets`;
  const table = newTable(
    ['topic', 'partition', 'committed', 'end', 'lag'],
    ['left', 'right', 'right', 'right', 'right'],
  );
  const errors: string[] = [];
  for (const { topic, partition, offset, end, lag: own, error } of partitions) {
    table.push([topic, partition, offset ?? '-', end ?? 'unknown', own ?? 'unknown']);
    if (error !== undefined) errors.push(`${topic}-${partition}: ${printable(error)}`);
  }
  return [`${title}; lag ${lag ?? 'unknown'}`, table.toString(), ...errors].join('\n');
}

export function renderResets(group: string, resets: readonly OffsetReset[], isDryRun: boolean): string {
  const table = newTable(['topic', 'partition', 'previous', 'new'], ['left', 'right', 'right', 'right']);
  for (const { topic, partition, previous, offset } of resets) table.push([topic, partition, previous ?? '-', offset]);
  return `${table.toString()}\n${isDryRun ? 'dry run: nothing was changed' : `reset group "${printable(group)}"`}`;
}
