/**
 * Named points inside multi-step operations that must be crash-safe. Each is published synchronously on the diagnostics channel
 * `varve:crash-point`, where `varve torture` listens and stops the process. None lies on the path of an ordinary append or read.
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
