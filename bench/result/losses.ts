/** Reduces the results of single fault injections to the worst one for each fault and setting. */
import { isSustained } from '../load/arrivals.js';
import { type CellSettings, cellName } from '../plan/plan.js';
import { offeredRate } from '../plan/strikes.js';
import type { BenchResult, KillResult, StrikeFigures, SurvivalResult } from './result.js';

/** The rate that an injection offered. Earlier releases always offered the highest. */
export function offeredIn({ rate, offeredPerSecond }: StrikeFigures, { recordBytes }: CellSettings): number {
  return offeredPerSecond ?? offeredRate(rate, recordBytes);
}

/**
 * How long the producers took to write the lost records. This is the larger of two estimates, since each can only be too low. `windowMs`,
 * the time from the first to the last lost acknowledgement, is too low because a batch's records are acknowledged at once. The lost records
 * divided by the offered rate are too low if the producers fell behind that rate.
 */
export function lostSpanMs(lost: number, windowMs: number, offeredPerSecond: number): number {
  return Math.max(windowMs, (1000 * lost) / offeredPerSecond);
}

/** Whether the load fell short of its rate in this injection. */
export function isShort(strike: StrikeFigures, settings: CellSettings): boolean {
  return !isSustained(strike.recordsPerSecond, offeredIn(strike, settings));
}

/** The injection that a result's loss comes from. Of several with that loss, it is the one under the highest load. */
export function worstStrike({ strikes, verified }: SurvivalResult): StrikeFigures {
  const same = strikes.filter(({ lost }) => lost === (verified?.lost ?? null));
  return same.toSorted((a, b) => b.recordsPerSecond - a.recordsPerSecond)[0] ?? strikes[0]!;
}

export function summarizeStrikes(
  strikes: readonly SurvivalResult[],
): Pick<BenchResult, 'survival' | 'lossByBatching' | 'kills'> {
  const comparesBatching = (one: SurvivalResult): boolean => one.strikes[0]?.rate === 'moderate';
  const merged = (some: readonly SurvivalResult[]): SurvivalResult[] =>
    groupBy(some, ({ fault, settings }) => `${fault} ${cellName(settings)}`).map(worstOf);
  const survival = merged(strikes.filter((one) => !comparesBatching(one)));
  return { survival, lossByBatching: merged(strikes.filter(comparesBatching)), kills: survival.flatMap(killOf) };
}

/**
 * Returns the worst result, with the injections of all results attached. A violated guarantee ranks worst, and ties
 * go to the first result.
 */
export function worstOf(results: readonly SurvivalResult[]): SurvivalResult {
  const lost = ({ verified }: SurvivalResult): number => verified?.lost ?? Number.MAX_SAFE_INTEGER;
  const isBroken = ({ broken }: SurvivalResult): number => Number(broken !== undefined);
  const [worst] = results.toSorted((a, b) => isBroken(b) - isBroken(a) || lost(b) - lost(a));
  return {
    ...(worst as SurvivalResult),
    offlineUntilOperator: results.some((one) => one.offlineUntilOperator),
    strikes: results.flatMap((one) => one.strikes),
  };
}

export function groupBy<T>(items: readonly T[], keyOf: (item: T) => string): T[][] {
  const groups = new Map<string, T[]>();
  for (const item of items) groups.set(keyOf(item), [...(groups.get(keyOf(item)) ?? []), item]);
  return [...groups.values()];
}

function killOf({ fault, settings, verified, unavailableMs, promise, ...rest }: SurvivalResult): KillResult[] {
  if (fault !== 'kill-leader' || verified === undefined || unavailableMs === undefined) return [];
  const { acks, flush, recordBytes } = settings;
  const { acknowledgedBeforeKill, acknowledged, inFlightAtKill, catchUpMs, timeline } = rest;
  const counts = {
    acknowledgedBeforeKill,
    acknowledged,
    inFlightAtKill,
    ...(catchUpMs !== undefined && { catchUpMs }),
  };
  const mustLoseNothing = promise.mayLose === 'nothing';
  return [{ acks, flush, recordBytes, ...counts, verified, unavailableMs, timeline, mustLoseNothing }];
}
