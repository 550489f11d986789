/** What limited a measured rate. */
import { availableParallelism } from 'node:os';
import { sum } from '../../harness/statistics.js';
import type { BenchPlan, CellSettings } from '../plan/plan.js';
import { linkCapacity } from './cross-checks.js';
import type { Limit, ProcessFigures } from './result.js';

/** The usage that counts as saturated: of one core for a process, of all cores for the machine, and of a link or a disk's time. */
export const SATURATED_PERCENT = 80;

type Busy = readonly Pick<ProcessFigures, 'cpuPercent'>[];

/**
 * Identifies the bottleneck. A loaded journal is always in an fsync, so the disk counts only if CPU time was spare.
 * @param syncing the share of the time that the leader spent in fsync
 * @returns undefined if nothing was saturated
 */
export function limitOf(
  clients: Busy,
  nodes: Busy,
  syncing: number,
  cores = availableParallelism(),
): Limit | undefined {
  const percents = (all: Busy): number[] => all.map(({ cpuPercent }) => cpuPercent);
  const [ofClients, ofNodes] = [percents(clients), percents(nodes)];
  if (sum([...ofClients, ...ofNodes]) >= SATURATED_PERCENT * cores)
    return sum(ofClients) > sum(ofNodes) ? 'client' : 'node';
  const [client, node] = [Math.max(...ofClients), Math.max(...ofNodes)];
  if (Math.max(client, node) >= SATURATED_PERCENT) return client > node ? 'client' : 'node';
  return 100 * syncing >= SATURATED_PERCENT ? 'disk' : undefined;
}

/** Whether the leaders' emulated links were saturated. @param rate records per second ÷ their compression ratio */
export function isLinkFull({ environments, nodes }: BenchPlan, cell: CellSettings, rate: number): boolean {
  const limits = environments?.find(({ name }) => name === cell.environment)?.emulated ?? {};
  return (100 * rate) / linkCapacity(limits, cell, nodes) >= SATURATED_PERCENT;
}
