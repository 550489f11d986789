/** Shortens a failing schedule. Each attempt takes real time on a new cluster, so there are only a few. */
import type { Round } from './schedule.js';

const ATTEMPTS_MAX = 7;

/**
 * Any part of a schedule can be played, since each round names the nodes that run in it.
 * @param failsAfter plays the rounds, and gives those that were played if they failed
 */
export async function shrinkSchedule(
  failed: readonly Round[],
  failsAfter: (rounds: readonly Round[]) => Promise<readonly Round[] | undefined>,
): Promise<readonly Round[]> {
  let best = failed;
  let attempts = 0;
  const adopt = async (rounds: readonly Round[]): Promise<boolean> => {
    const played = attempts++ < ATTEMPTS_MAX ? await failsAfter(rounds) : undefined;
    if (played) best = played;
    return played !== undefined;
  };
  // A schedule ends soon after its first anomaly, so the cause is near the end.
  for (let length = 2; length < best.length; length = Math.ceil(1.5 * length)) await adopt(best.slice(-length));
  for (let at = 0; at < best.length && best.length > 2; ) if (!(await adopt(best.toSpliced(at, 1)))) at++;
  return best;
}
