/** The table of small operations, which `npm run measure -- operations` prints and the results page shows. */
import { ratioSpread } from '../../../harness/report/format.js';
import type { Cells } from '../../../harness/report/table.js';
import { median, type Spread, spread } from '../../../harness/statistics.js';
import { PEER_PACKAGES } from '../operations/peers.js';
import { figure } from './cells.js';
import type { TableDefinition } from './definition.js';
import type { OperationsResult, OperationTimes } from './program-results.js';

/** Varve's time divided by the peer's, within each round. */
export function ratiosOf({ varveMs, peerMs }: OperationTimes): Spread {
  return spread(varveMs.map((ms, round) => ms / peerMs[round]!))!;
}

function timeOf(roundsMs: readonly number[]): string {
  const ms = median([...roundsMs]);
  return ms < 1 ? `${figure(1000 * ms)} µs` : `${figure(ms)} ms`;
}

export function cellsOfOperations({ rows }: OperationsResult): Cells {
  return [
    ['Operation', 'Peer', "Varve's time", "The peer's", 'Times as long'],
    ...rows.map((row) => [
      row.operation,
      row.peer,
      timeOf(row.varveMs),
      timeOf(row.peerMs),
      `${ratioSpread(ratiosOf(row))}${row.isWarm ? '' : '‡'}`,
    ]),
  ];
}

export function methodOfOperations({ roundMs, rows, skipped }: OperationsResult): string {
  return [
    `The figures are medians of ${rows[0]!.varveMs.length} alternating rounds of about ${roundMs / 1000} s.`,
    ...(rows.every(({ isWarm }) => isWarm) ? [] : ['‡ No two warm-up rounds of one of the systems agreed.']),
    ...(skipped.length === 0 ? [] : [`Not measured: ${skipped.join('; ')}.`]),
  ].join(' ');
}

export const OPERATIONS: TableDefinition = {
  name: 'operations',
  heading: 'One small operation',
  minutes: 8,
  servers: PEER_PACKAGES,
  runs: [{ program: 'measure', words: 'operations', trial: '--rounds 1 --round-ms 10', output: '--json' }],
  findings([json]) {
    const result = JSON.parse(json!) as OperationsResult;
    return {
      peer: PEER_PACKAGES.map(({ folder }) => folder.replace(/-(?=\d)/, ' ')).join(', '),
      method: methodOfOperations(result),
      cells: cellsOfOperations(result),
      leftColumns: 2,
    };
  },
};
