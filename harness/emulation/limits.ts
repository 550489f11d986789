/** The limits of an emulated machine, and how a process is started under them. docs/reference/benchmarks.md has their sources. */
import { pathToFileURL } from 'node:url';
import { named, parseChoice, parseList, parseNumber } from '../../src/input/values.js';
import { compiled } from '../package-root.js';
import type { Machine } from '../server-process.js';

const LIMIT_NAMES = ['fsyncMs', 'iops', 'diskMiBps', 'roundTripMs', 'linkMbps'] as const;

/** The limits of an emulated machine. A limit that is absent or 0 leaves the real machine's behaviour unchanged. */
export type Limits = { readonly [Name in (typeof LIMIT_NAMES)[number]]?: number };

export const ENVIRONMENTS: Readonly<Record<'local' | 'cloud', Limits>> = {
  local: {},
  cloud: { fsyncMs: 1.5, iops: 3000, diskMiBps: 125, roundTripMs: 1, linkMbps: 1000 },
};
export const ENVIRONMENT_NAMES = Object.keys(ENVIRONMENTS) as (keyof typeof ENVIRONMENTS)[];

export function isEmulated(limits: Limits): boolean {
  return Object.values(limits).some((limit) => limit > 0);
}

/** Parses `cloud`, `fsyncMs=2,iops=500` or `cloud,roundTripMs=30`. @throws VarveError INVALID_CONFIG */
export function parseLimits(text: string): Limits {
  const parts = parseList(text).map((item): Limits => {
    const [name, value] = item.split('=') as [string, string?];
    if (value === undefined) return ENVIRONMENTS[parseChoice(name, ENVIRONMENT_NAMES)];
    return { [parseChoice(name, LIMIT_NAMES)]: named(name, () => parseNumber(value)) };
  });
  return Object.assign({}, ...parts);
}

export function limitsText({ fsyncMs, iops, diskMiBps, roundTripMs, linkMbps }: Limits): string {
  const parts = [
    fsyncMs && `fsync ${fsyncMs} ms`,
    iops && `${iops.toLocaleString('en-US')} IOPS`,
    diskMiBps && `${Number(diskMiBps.toPrecision(4))} MiB/s`,
    roundTripMs && `round trip ${roundTripMs} ms`,
    linkMbps && (linkMbps >= 1000 ? `${linkMbps / 1000} Gbit/s` : `${linkMbps} Mbit/s`),
  ];
  return parts.filter(Boolean).join(', ');
}

/** A command wrapper that runs Node.js under `limits`. It must be the innermost wrapper. */
export function emulatedMachine(limits: Limits): Machine | undefined {
  if (!isEmulated(limits)) return undefined;
  const preload = pathToFileURL(compiled('harness/emulation/preload.js')).href;
  const pairs = Object.entries(limits).map(([name, limit]) => `${name}=${limit}`);
  return { command: (program, args) => ['env', [`EMULATE=${pairs.join()}`, program, '--import', preload, ...args]] };
}
