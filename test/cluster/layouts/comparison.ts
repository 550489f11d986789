/** Compares two runs of one layout: whatever the cluster does by itself must not be worse than doing nothing. */
import type { Layout } from './layout.js';
import { type Outcome, TICK_MS } from './layout-run.js';

/** An election takes up to two timeouts of a second, and the client needs as long again to find the new leader. */
const ELECTION_TICKS = 6;

/** @returns a sentence for each way in which the automatic run was worse */
export function harmsOf(layout: Layout, automatic: Outcome, manual: Outcome): string[] {
  const lost = [...automatic.acknowledged].filter((record) => !automatic.kept.has(record) && manual.kept.has(record));
  const names = new Set(manual.ticks.flatMap(({ served }) => [...served]));
  return [
    ...(lost.length > 0 ? [`${lost.length} acknowledged records are lost, such as ${lost[0]}`] : []),
    ...[...names].flatMap((name) => outageOf(layout, name, automatic, manual) ?? []),
    ...(automatic.unsettled === '' ? [] : [`after the faults, ${automatic.unsettled}`]),
  ];
}

function outageOf(layout: Layout, name: string, automatic: Outcome, manual: Outcome): string | undefined {
  let missed = 0;
  for (const [tick, { served }] of manual.ticks.entries()) {
    if (automatic.ticks[tick].served.has(name) || !served.has(name) || isLuck(layout, name, manual, tick)) missed = 0;
    else if (++missed > ELECTION_TICKS) {
      const voters = automatic.ticks[tick].voters.get(name) ?? 'several';
      return `${name} on ${voters} is unavailable from second ${tick - ELECTION_TICKS} on`;
    }
  }
  return undefined;
}

/**
 * Whether the run without automation is served only because the fault has struck another host. A single replica, a pair or a crowded set
 * stops when the wrong host fails, so each move of one exchanges one such host for another. While no host is down, nothing is excused.
 */
function isLuck({ faults, nodes }: Layout, name: string, manual: Outcome, tick: number): boolean {
  const now = tick * TICK_MS;
  // A lost disk has an effect until its replicas are refilled.
  const isStruck = faults.some(
    ({ kind, at, forMs }) => now >= at && (kind === 'disk-lost' || now <= at + forMs + 5000),
  );
  const { voters } = manual.ticks[tick];
  const needed = name === 'queues' ? [...voters.keys()].filter((each) => each.startsWith('__')) : [name];
  const isFragile = (ids: readonly number[] = []): boolean =>
    ids.some((id) => 2 * ids.filter((other) => nodes[other - 1].host === nodes[id - 1].host).length >= ids.length);
  return isStruck && needed.some((each) => isFragile(voters.get(each)));
}
