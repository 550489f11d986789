import { type Environment, systemEnvironment } from '../src/system/environment.js';

/** The system environment with a replaced wall clock, in milliseconds since 1970. */
export function wallClock(now: () => number): Environment {
  return { ...systemEnvironment, now };
}
