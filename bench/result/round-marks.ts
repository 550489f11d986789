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
  if ((round.othersCpuPercent ?? 0) > OTHERS_PERCENT) marks.push('busy machine');
  return marks;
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

export function notesOnMarks(cells: readonly Pick<CellResult, 'rounds'>[]): MarkNotes {
  const rounds = cells.flatMap((cell) => cell.rounds);
  const marked = (mark: RoundMark) => rounds.filter(({ marks }) => marks?.includes(mark));
  const [slow, busy] = [marked('slow disk'), marked('busy machine')];
  const taken = busy.map(({ othersCpuPercent = 0 }) => othersCpuPercent);
  const percent = busy.length === 0 ? 0 : Math.round(median(taken));
  const others = `other programs used ${percent} % of the CPU (median) in ${busy.length} of ${rounds.length} measurements`;
  const isBusy = 2 * busy.length > rounds.length;
  return {
    problems: isBusy ? [`${others}: repeat the run on an idle machine`] : [],
    warnings: [
      ...(slow.length === 0
        ? []
        : [
            `fsync latency was over ${SLOW_DISK} times its median in ${slow.length} of ${rounds.length} measurements, which are excluded if the setting has other rounds`,
          ]),
      ...(busy.length === 0 || isBusy ? [] : [`${others}, which are excluded if the setting has other rounds`]),
    ],
  };
}
