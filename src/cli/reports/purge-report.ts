/** The progress of `varve table purge`, as lines. */
import type { PurgeProgress } from '../../table-state/table-calls.js';

const STEPS: Readonly<Record<Exclude<PurgeProgress['step'], 'done'>, string>> = {
  preparing: 'preparing',
  copying: 'copying the live values',
  trimming: 'deleting the old log, after any running backup',
  erasing: 'replacing the journal files',
};
const PERCENT_STEP = 5;

/** @returns a listener that writes a line whenever there is something new to say */
export function purgeReporter(write: (line: string) => void): (progress: PurgeProgress) => void {
  let last = '';
  return ({ step, copied, waitingFor }) => {
    if (step === 'done') return;
    const share = step === 'copying' ? `: ${PERCENT_STEP * Math.floor((100 * copied) / PERCENT_STEP)}%` : '';
    const nodes = waitingFor.length === 0 ? '' : `: waiting for node ${waitingFor.join(', ')}`;
    const line = STEPS[step] + share + nodes;
    if (line !== last) write(line);
    last = line;
  };
}
