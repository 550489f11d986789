/** Waiting for a condition, in real time. */
import { sleep } from '../system/environment.js';
import { VarveError } from '../errors/errors.js';
import { realTime } from './real-time.js';

/** The timeout for elections and the like. Only a broken cluster takes this long. */
export const CLUSTER_WAIT_MS = 30_000;
const POLL_MAX_MS = 10;

/**
 * @param obstacle returns a description of what is still missing, or undefined to end the wait
 * @throws VarveError TIMEOUT, with the last description; the signal's reason if it is aborted
 */
export async function waitFor(
  signal: AbortSignal,
  timeoutMs: number,
  obstacle: () => string | undefined | Promise<string | undefined>,
): Promise<void> {
  const deadline = realTime.monotonic() + timeoutMs;
  for (let polls = 0; ; polls++) {
    // Time out only after a check that began past the deadline, since the process may be descheduled during a check.
    const isLast = realTime.monotonic() >= deadline;
    signal.throwIfAborted();
    const seen = await obstacle();
    if (seen === undefined) return;
    if (isLast) throw new VarveError('TIMEOUT', `timed out after ${timeoutMs} ms: ${seen}`);
    await sleep(realTime, Math.min(POLL_MAX_MS, 1 + (polls >> 2)), signal);
  }
}
