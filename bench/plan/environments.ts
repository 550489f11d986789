/** Benchmark environments: this machine, this machine with an emulated disk and network, or an existing cluster. */
import { ENVIRONMENTS, isEmulated, type Limits, limitsText } from '../../harness/emulation/limits.js';
import { invalidValue, named, parseDuration, parseInteger, parseNumber, parseSize } from '../../src/input/values.js';

export type RemoteKind = 'broker' | 'kafka';
export type EnvironmentName = keyof typeof ENVIRONMENTS | 'custom' | RemoteKind;

export interface BenchEnvironment {
  readonly name: EnvironmentName;
  readonly emulated?: Limits;
}

export const LIMIT_FLAGS = ['fsyncLatency', 'diskIops', 'diskThroughput', 'roundTrip', 'bandwidth'] as const;
type LimitFlags = { readonly [Name in (typeof LIMIT_FLAGS)[number]]?: string };

/** The limit on emulated delays. Longer ones would need a longer election timeout. */
const MAX_DELAY_MS = 200;

export const LOCAL: BenchEnvironment = { name: 'local' };

export function namedEnvironment(name: keyof typeof ENVIRONMENTS): BenchEnvironment {
  return name === 'local' ? LOCAL : { name, emulated: ENVIRONMENTS[name] };
}

export function environmentLabel(name: EnvironmentName = 'local'): string {
  if (name === 'broker' || name === 'kafka') return 'your cluster';
  return name === 'local' ? name : `${name} (emulated)`;
}

/**
 * Describes an emulated environment's limits. For `cloud` it also names the AWS instance and volume whose baseline performance they are.
 */
export function hardwareText(name: EnvironmentName | undefined, limits: Limits): string {
  return name === 'cloud' ? `like AWS's m7g.large with gp3 in three zones (${limitsText(limits)})` : limitsText(limits);
}

/** Applies the disk and network limit flags to the emulated environment, or else to the local one. @throws VarveError INVALID_CONFIG */
export function withLimits(environments: readonly BenchEnvironment[], flags: LimitFlags): readonly BenchEnvironment[] {
  const limit = (name: keyof Limits, flag: string, text: string | undefined, parse: (text: string) => number) =>
    text === undefined ? {} : { [name]: text.trim() === '0' ? 0 : named(flag, () => parse(text)) };
  const given: Limits = {
    ...limit('fsyncMs', '--fsync-latency', flags.fsyncLatency, parseDelay),
    ...limit('iops', '--disk-iops', flags.diskIops, (text) => parseInteger(text, [50, 1e7])),
    ...limit('diskMiBps', '--disk-throughput', flags.diskThroughput, parseThroughput),
    ...limit('roundTripMs', '--round-trip', flags.roundTrip, parseDelay),
    ...limit('linkMbps', '--bandwidth', flags.bandwidth, parseBandwidth),
  };
  const changed = environments.find(({ emulated }) => emulated !== undefined) ?? LOCAL;
  if (changed === LOCAL ? !isEmulated(given) : Object.keys(given).length === 0) return environments;
  const custom: BenchEnvironment = { name: 'custom', emulated: { ...changed.emulated, ...given } };
  return environments.map((one) => (one.name === changed.name ? custom : one));
}

/** Parses a delay in milliseconds, which unlike other durations may be fractional. */
export function parseDelay(text: string): number {
  const microseconds = /^([\d.]+) ?[uµ]s$/.exec(text.trim())?.[1];
  if (microseconds !== undefined) return parseDelay(`${parseNumber(microseconds) / 1000}`);
  const withUnit = Number.isNaN(Number(text.replaceAll('_', ''))) ? text : `${parseNumber(text)}ms`;
  return Math.round(1e6 * parseDuration(withUnit, 's', [0, MAX_DELAY_MS / 1000])) / 1000;
}

function parseThroughput(text: string): number {
  return parseSize(text.replace(/\/s$/, ''), [2 ** 20, 2 ** 40]) / 2 ** 20;
}

function parseBandwidth(text: string): number {
  const [, amount, prefix] = /^([\d.]+) ?([mMgG])(?:bit(?:\/s)?|bps|bE)?$/.exec(text.trim()) ?? [];
  const megabits = Number(amount) * (prefix?.toLowerCase() === 'g' ? 1000 : 1);
  if (megabits >= 10) return megabits;
  throw invalidValue('bandwidth', text, 'at least 10Mbit, such as 100Mbit or 2.5Gbit');
}
