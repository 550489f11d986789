import { type Environment, systemEnvironment } from '../src/system/environment.js';

/** The system environment with a replaced wall clock, in milliseconds since 1970. */
export function wallClock(now: () => number): Environment {
  return { ...systemEnvironment, now };
}

/** As `wallClock`, but the monotonic clock moves too, so that a store does not take a move for a wrong clock. */
export function passingTime(now: () => number): Environment {
  const start = now();
  return { ...systemEnvironment, now, monotonic: () => systemEnvironment.monotonic() + now() - start };
}
