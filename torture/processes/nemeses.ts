/** All faults for real processes, by name. */
import type { Level, Nemesis } from './arena.js';
import { BROKER_NEMESES } from './broker-nemeses.js';
import { brokerOf } from './brokers.js';
import { CLOCK_NEMESES } from './clock-nemeses.js';
import { DISK_NEMESES } from './disk-nemeses.js';
import { MEMBERSHIP_NEMESES } from './membership-nemeses.js';
import { NETWORK_NEMESES } from './network-nemeses.js';
import { OVERLOAD_NEMESES } from './overload-nemeses.js';
import { POINT_NEMESES } from './point-nemeses.js';
import { POWER_NEMESES } from './power-nemeses.js';
import { PROCESS_NEMESES } from './process-nemeses.js';
import { ROT_NEMESES } from './rot-nemeses.js';
import { TIER_NEMESES } from './tier-nemeses.js';

const ALL = {
  ...PROCESS_NEMESES,
  ...POINT_NEMESES,
  ...MEMBERSHIP_NEMESES,
  ...CLOCK_NEMESES,
  ...NETWORK_NEMESES,
  ...OVERLOAD_NEMESES,
  ...POWER_NEMESES,
  ...ROT_NEMESES,
  ...DISK_NEMESES,
  ...BROKER_NEMESES,
  ...TIER_NEMESES,
};
export type NemesisName = keyof typeof ALL;
export const NEMESES: Readonly<Record<NemesisName, Nemesis>> = ALL;

/** A broker's run starts with these faults, and injects each only while all probes are healthy. */
export const PROBED: readonly NemesisName[] = ['freeze', 'full', 'clock-each', 'restore'];

const FOR_BROKERS: readonly NemesisName[] = [
  ...(['kill', 'kill-all', 'kill-leader', 'pause', 'rolling-restart'] as const),
  ...(Object.keys(NETWORK_NEMESES) as NemesisName[]),
  ...(['power', 'power-all', 'power-after-kill'] as const),
  ...PROBED,
];

/** The faults that can strike whole hosts. The others aim at one process or directory, or need a replica on every node. */
export const FOR_HOSTS: readonly NemesisName[] = [
  ...(['kill', 'kill-all', 'kill-leader', 'kill-opening', 'pause', 'rolling-restart'] as const),
  ...(['split', 'one-way', 'clients-cut', 'delay', 'reorder', 'slow-link', 'reset'] as const),
  ...(Object.keys(POWER_NEMESES) as NemesisName[]),
  ...(['slow-disk', 'full', 'dies', 'freeze', 'restore'] as const),
];

const FOR_TIER: readonly NemesisName[] = [
  'kill',
  'kill-all',
  'kill-leader',
  ...(Object.keys(TIER_NEMESES) as NemesisName[]),
];

/**
 * The nodes whose clients may wait during a fault: all of them if it hits a majority, or slows or cuts the links of a leader that
 * keeps leading. Broker nemeses report their own victims.
 */
export function unhealthyIn(
  nemesis: NemesisName,
  struck: readonly number[],
  all: readonly number[],
): readonly number[] {
  if (NEMESES[nemesis].level === 'broker') return [];
  return ['kill', 'pause', 'split', 'power', 'full'].includes(nemesis) ? struck : all;
}

export function nemesesOf(level: Level): NemesisName[] {
  if (brokerOf(level) !== undefined) return [...FOR_BROKERS];
  if (level === 'tier') return [...FOR_TIER];
  return (Object.keys(NEMESES) as NemesisName[]).filter((name) => NEMESES[name].level === level);
}
