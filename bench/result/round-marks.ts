/**
 * Which rounds can be quoted. A machine that is shared has moods: a disk that suddenly takes five times as long, programs of others that
 * take the processors. Such a round is kept and marked, and left out of the summary as long as the setting has others.
 */
import type { CellResult, CellRound } from './result.js';
import { median } from '../../harness/statistics.js';

/** A disk that is this much slower than it mostly was in the run. */
const SLOW_DISK = 2;
/** Percent of all processors together. */
const OTHERS_PERCENT = 20;

export type RoundMark = 'slow disk' | 'busy machine';

type Measured = Pick<CellRound, 'yardstickMs' | 'othersCpuPercent'>;

/** @param usualMs what the disk mostly took to make 4 KiB durable */
export function marksOf(round: Measured, storage: CellResult['floor'], usualMs: number): RoundMark[] {
  const marks: RoundMark[] = [];
  if (storage === 'disk' && round.yardstickMs > SLOW_DISK * usualMs) marks.push('slow disk');
  if ((round.othersCpuPercent ?? 0) > OTHERS_PERCENT) marks.push('busy machine');
  return marks;
}

/** Those without a mark; all, if each has one. */
export function quotable<Round extends Pick<CellRound, 'marks'>>(rounds: readonly Round[]): readonly Round[] {
  const unmarked = rounds.filter(({ marks }) => marks === undefined || marks.length === 0);
  return unmarked.length === 0 ? rounds : unmarked;
}

export interface MarkNotes {
  /** Why the figures are not to be quoted. */
  readonly problems: readonly string[];
  readonly warnings: readonly string[];
}

/** What a reader has to know of the marks. */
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
