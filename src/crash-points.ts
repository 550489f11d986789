/**
 * Named places in the middle of steps that a crash must not harm. Each is published on the diagnostics channel `varve:crash-point`, in the
 * turn in which it is passed; `varve torture` listens there, and stops the process. None lies on the path of an ordinary append or read.
 */
import { channel } from 'node:diagnostics_channel';

export type CrashPoint =
  | 'recovery'
  | 'roll'
  | 'checkpoint'
  | 'snapshot'
  | 'compaction'
  | 'retention'
  | 'upload'
  | 'truncate'
  | 'vote'
  | 'membership';

/** How many times recovery passes the `recovery` point: once between any two steps that write. */
export const RECOVERY_POINTS = 5;

export const crashPoints = channel('varve:crash-point');

export function crashPoint(name: CrashPoint): void {
  crashPoints.publish(name);
}
