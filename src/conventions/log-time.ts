/**
 * The two times of a state machine. The log's time never goes back, so after a wrong clock it stays ahead of the wall clock
 * (leader-clock.ts). A time from a machine's state is therefore compared only with that machine's clock, and converted before it leaves.
 *
 * Both are plain numbers at run time. Public types say `number`.
 */

/** Milliseconds since 1970 by a machine's log. A plain number, such as `Environment.now()`, is not assignable to it. */
export type LogTime = number & { readonly clock: 'log' };

/** Milliseconds since 1970 by the wall clock. A plain number is assignable to it, but a `LogTime` is not. */
export type WallTime = number & { readonly clock?: 'wall' };

/** A replica's view of its log's time. It differs between replicas, so nothing that changes the state may read it. */
export interface MachineClock {
  /** How far the log's time is ahead of the wall clock; normally 0. */
  readonly leadMs: number;
  /** The time that an entry would get now. */
  now(): LogTime;
  /** Returns a conversion to the wall clock that keeps a time's distance from the present. Use it for one answer only. */
  converter(): DateOf;
}

export type DateOf = (time: LogTime) => WallTime;

/** The conversion while the two times agree. */
export const SAME_DATE: DateOf = (time) => time as number;

/** The clock of a machine that is not running, such as one that is replayed from a backup. */
export const STOPPED_CLOCK: MachineClock = { leadMs: 0, now: () => logTime(0), converter: () => SAME_DATE };

/** Marks a time that comes from an entry, a snapshot or a timer of the state. */
export function logTime(time: number): LogTime {
  return time as LogTime;
}

export function plusMs(time: LogTime, ms: number): LogTime {
  return (time + ms) as LogTime;
}

export function msBetween(from: LogTime, to: LogTime): number {
  return to - from;
}
