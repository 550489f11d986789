/**
 * Marks rounds that a slow disk or other programs disturbed. They stay in the result, but are left out of the summary if the
 * setting has unmarked rounds.
 */
import type { CellResult, CellRound } from './result.js';
import { median } from '../../harness/statistics.js';

/** A round is marked as disturbed if its fsync latency exceeds this multiple of the run's usual latency. */
const SLOW_DISK = 2;
/** A round is marked if other programs use more than this percentage of all cores. */
const OTHERS_PERCENT = 20;

export type RoundMark = 'slow disk' | 'busy machine';

type Measured = Pick<CellRound, 'yardstickMs' | 'othersCpuPercent'>;

/** @param usualMs the run's usual fsync latency */
export function marksOf(round: Measured, storage: CellResult['floor'], usualMs: number): RoundMark[] {
  const marks: RoundMark[] = [];
  if (storage === 'disk' && round.yardstickMs > SLOW_DISK * usualMs) marks.push('slow disk');
  if (isDisturbed(round.othersCpuPercent)) marks.push('busy machine');
  return marks;
}

export function isDisturbed(othersCpuPercent = 0): boolean {
  return othersCpuPercent > OTHERS_PERCENT;
}

/** The unmarked rounds, or all if every one is marked. */
export function quotable<Round extends { readonly marks?: readonly RoundMark[] | undefined }>(
  rounds: readonly Round[],
): readonly Round[] {
  const unmarked = rounds.filter(({ marks }) => marks === undefined || marks.length === 0);
  return unmarked.length === 0 ? rounds : unmarked;
}

export interface MarkNotes {
  /** Reasons why the run's figures are unreliable. */
  readonly problems: readonly string[];
  readonly warnings: readonly string[];
}

/** Says how busy other programs kept the machine. @param percents their share of the CPU in each measurement */
function othersText(percents: readonly number[]): string {
  const busy = percents.filter(isDisturbed);
  return `other programs used ${Math.round(median(busy))} % of the CPU (median) in ${busy.length} of ${percents.length} measurements`;
}

/** Why these measurements are invalid, if other programs disturbed most of them. */
export function busyProblem(percents: readonly number[]): string | undefined {
  const isBusy = 2 * percents.filter(isDisturbed).length > percents.length;
  return isBusy ? `${othersText(percents)}: repeat the run on an idle machine` : undefined;
}

export function notesOnMarks(cells: readonly Pick<CellResult, 'rounds'>[]): MarkNotes {
  const rounds = cells.flatMap((cell) => cell.rounds);
  const marked = (mark: RoundMark) => rounds.filter(({ marks }) => marks?.includes(mark));
  const [slow, busy] = [marked('slow disk'), marked('busy machine')];
  const percents = rounds.map(({ othersCpuPercent = 0 }) => othersCpuPercent);
  const problem = busyProblem(percents);
  return {
    problems: problem === undefined ? [] : [problem],
    warnings: [
      ...(slow.length === 0
        ? []
        : [
            `fsync latency was over ${SLOW_DISK} times its median in ${slow.length} of ${rounds.length} measurements, which are excluded if the setting has other rounds`,
          ]),
      ...(busy.length === 0 || problem
        ? []
        : [`${othersText(percents)}, which are excluded if the setting has other rounds`]),
    ],
  };
}
