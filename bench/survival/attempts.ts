/** Decides how often a fault is injected. It is repeated if it found no record at risk, or if a load fell short of its rate. */
import { count } from '../../harness/report/format.js';
import { FAULTS } from '../plan/fault.js';
import { type CellSettings, cellName } from '../plan/plan.js';
import { exposes, offeredRate, type PacedStrike } from '../plan/strikes.js';
import { isShort } from '../result/losses.js';
import type { SurvivalResult } from '../result/result.js';

/** The most attempts at a fault that is expected to lose records; it is repeated until it does. */
const ATTEMPTS_MAX = 4;
/** The most attempts to get every load to its rate. Each waits for that, so more would not help. */
const RATE_ATTEMPTS_MAX = 2;

/**
 * @param inject injects the fault once
 * @param hasTime whether the run can afford another attempt. A fault without loss gets a second one anyway
 * @returns the results of all attempts, and what they leave open
 */
export async function attemptStrike(
  strike: PacedStrike,
  inject: (attempt: PacedStrike) => Promise<SurvivalResult[]>,
  hasTime: () => boolean,
): Promise<{ readonly results: SurvivalResult[]; readonly warnings: string[] }> {
  const { fault, rate, cells, perSecond } = strike;
  const results: SurvivalResult[] = [];
  const of = (cell: CellSettings): SurvivalResult[] => results.filter(({ settings }) => settings === cell);
  const wasLucky = (cell: CellSettings): boolean =>
    rate !== 'low' && exposes(fault, cell) && of(cell).every(({ verified }) => verified?.lost === 0);
  const fellShort = (cell: CellSettings): boolean => of(cell).every((one) => isShort(one.strikes[0]!, cell));
  const low = { ...strike, rate: 'low', perSecond: offeredRate('low', cells[0]!.recordBytes) } as const;
  for (let attempt = 1; attempt <= ATTEMPTS_MAX; attempt += 1) {
    // At a high rate, fsyncs can follow each other so closely that a fault finds nothing at risk.
    results.push(...(await inject(attempt === ATTEMPTS_MAX && rate === 'high' ? low : strike)));
    const isBroken = results.some(({ broken }) => broken !== undefined);
    const wantsRate = attempt < RATE_ATTEMPTS_MAX && !isBroken && cells.some(fellShort) && hasTime();
    const wantsLoss = cells.some(wasLucky) && (attempt === 1 || hasTime());
    if (!wantsRate && !wantsLoss) break;
  }
  const { about } = FAULTS[fault];
  const short = cells.filter(fellShort).map(cellName);
  const warnings = [
    ...cells
      .filter(wasLucky)
      .map(
        (cell) =>
          `${about}, ${cellName(cell)}: ${of(cell).length} faults found no record at risk, so they do not show what this setting can lose.`,
      ),
    ...(short.length === 0
      ? []
      : [
          `${about}: ${short.join(' and ')} fell short of ${count(perSecond)} records/s, so the losses are not comparable.`,
        ]),
  ];
  return { results, warnings };
}
