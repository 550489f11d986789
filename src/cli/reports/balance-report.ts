/** A balance plan as text, for people. */
import type { BalanceMove, BalancePlan, NodeShare } from '../../client/admin/balance-plan.js';
import { FittedTable } from './fitted-table.js';
import { plural } from './plural.js';

const UNITS = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];

export function renderPlan({ nodes, moves, atRisk, skipped }: BalancePlan): string {
  const hasTraffic = nodes.some(({ before }) => before.traffic);
  const table = new FittedTable({
    head: ['node', 'rack', 'replicas', 'leaders', 'size', ...(hasTraffic ? ['traffic'] : [])],
    style: { head: [], border: [], compact: true },
    colAligns: ['right', 'left', 'right', 'right', 'right', 'right'],
  });
  for (const { id, rack, before, after } of nodes) {
    const cell = (name: keyof NodeShare, text: (value: number) => string = String): string =>
      [...new Set([text(before[name] ?? 0), text(after[name] ?? 0)])].join(' -> ');
    const traffic = hasTraffic ? [cell('traffic', (rate) => `${sizeOf(rate)}/s`)] : [];
    table.push([id, rack, cell('replicas'), cell('leaders'), cell('bytes', sizeOf), ...traffic]);
  }
  const lines = [table.toString()];
  for (const reason of new Set(skipped.map((each) => each.reason))) {
    const [first, ...others] = skipped.filter((each) => each.reason === reason);
    lines.push(
      `skipped ${first!.topic}-${first!.partition}${others.length > 0 ? ` and ${others.length} more` : ''}: ${reason}`,
    );
  }
  if (atRisk.before > 0) {
    const advice = atRisk.after > 0 ? '; three racks are needed to survive the loss of one' : '';
    lines.push(`partitions with a majority in one rack: ${atRisk.before} -> ${atRisk.after}${advice}`);
  }
  const partners = (when: 'before' | 'after'): number => Math.max(...nodes.map((node) => node[when].partners ?? 0));
  if (partners('after') < partners('before'))
    lines.push(`most nodes that one node shares partitions with: ${partners('before')} -> ${partners('after')}`);
  const copied = moves.filter((move) => addedBy(move).length > 0);
  const bytes = sizeOf(copied.reduce((sum, move) => sum + move.bytes, 0));
  const plan = `plan: move replicas of ${plural(copied.length, 'partition')} (${bytes}), and only the leader of ${moves.length - copied.length}`;
  const idle = skipped.length === 0 ? 'the cluster is balanced: nothing to move' : 'nothing else to move';
  return [...lines, moves.length === 0 ? idle : plan].join('\n');
}

export function changeOf(move: BalanceMove): string {
  const { from, to } = move;
  return `${addedBy(move).length > 0 ? `replicas ${from.join()} -> ${to.join()}, ` : ''}leader ${to[0]}`;
}

function addedBy({ from, to }: BalanceMove): number[] {
  return to.filter((id) => !from.includes(id));
}

export function sizeOf(bytes: number): string {
  const power = Math.max(
    0,
    UNITS.findLastIndex((_, each) => bytes >= 1024 ** each),
  );
  return `${(bytes / 1024 ** power).toFixed(power === 0 ? 0 : 1)} ${UNITS[power]}`;
}
