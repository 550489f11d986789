/**
 * Shows a store's doubt of the clock, and ends the one doubt that could last for years: a stored time in the future.
 *
 * To a node, clocks that were ahead look the same as clocks that are behind now, and dating records by the latter would delete them
 * early. So it takes an operator's word, and the operator's own clock as evidence.
 */
import { VarveError } from '../../errors/errors.js';
import { HOLD_MS } from '../../log/segments/store-clock.js';
import type { NodeEvent } from '../../diagnostics/node-event.js';
import { shownTime } from '../../errors/shown.js';
import type { Store } from '../../store/store.js';
import { type Finding, found } from '../finding.js';

/** How far the operator's clock may be from the cluster's. A stored time that is no further ahead soon passes by itself. */
const AGREEMENT_MS = 60_000;

export function clockFindings({ clock }: Store): Finding[] {
  const { doubt, now } = clock.read();
  if (doubt === 'leapt') return found('clock-leapt', true, { detail: HOLD_MS / 60_000 });
  if (doubt !== 'behind') return found('clock-disputed', doubt === 'disputed');
  const particulars = { detail: shownTime(clock.trusted), command: ['cluster', 'accept-clock'] };
  return found('clock-behind', clock.trusted - now > AGREEMENT_MS, particulars);
}

/** @returns how far the stored time was ahead; 0 if it was not @throws VarveError CHANGE_FAILED, DISK_FAILED */
export async function acceptClock(
  store: Store,
  operatorsTime: number,
  event: (level: NodeEvent['level'], event: string, details: NodeEvent['details']) => void,
): Promise<number> {
  const { doubt, now } = store.clock.read();
  if (doubt === 'uncompared' || doubt === 'disputed')
    throw new VarveError('CHANGE_FAILED', 'no majority of the nodes agrees on the time: start them, and check NTP');
  if (Math.abs(now - operatorsTime) > AGREEMENT_MS) {
    const times = `the cluster's time is ${shownTime(now)}, but the caller's is ${shownTime(operatorsTime)}`;
    throw new VarveError('CHANGE_FAILED', `${times}: correct the wrong clocks first`);
  }
  const aheadMs = doubt === 'behind' ? store.clock.trusted - now : 0;
  await store.acceptClock();
  if (aheadMs > 0) event('warn', 'clock-accepted', { now, aheadMs });
  return aheadMs;
}
