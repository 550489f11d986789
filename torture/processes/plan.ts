/**
 * A run's fault plan, a pure function of seed and options. A seed reproduces the faults, their victims and their order, but not
 * timing or leadership.
 */
import { isDeepStrictEqual } from 'node:util';
import { HOSTS, nodesBeside } from '../../harness/cluster/hosts.js';
import type { FileSystem } from '../../harness/power/powered-disk.js';
import { Prng } from '../../harness/prng.js';
import type { Level } from './arena.js';
import { OUTAGE_MS } from './broker-nemeses.js';
import { brokerOf } from './brokers.js';
import { NEMESES, type NemesisName, nemesesOf, PROBED } from './nemeses.js';

export interface PlanOptions {
  readonly level: Level;
  /** The number of faults. */
  readonly strikes: number;
  /** The number of nodes. Default: 3 or 5, by seed. A single node suffers every fault meant for a minority. */
  readonly nodes?: number;
  /** In place of `nodes`: three hosts with this many nodes each, which share a disk. Faults strike whole hosts. */
  readonly nodesPerHost?: number;
  /** Partitions per topic. Default: 1 to 4, by seed. */
  readonly partitions?: number;
  /** Records per second over all producers. */
  readonly records: number;
  /** The faults to choose from. Default: all faults of the level. */
  readonly nemeses?: readonly NemesisName[];
  /** The file system of the nodes' disks. Default: ext4. */
  readonly fileSystem?: FileSystem;
  /** Cut links by dropping packets instead of in a proxy. Only faults that merely cut links are then allowed. */
  readonly dropsPackets?: boolean;
  /** Timeout for any recovery. Default PATIENCE_MS. */
  readonly patienceMs?: number;
  /** The load goes on after the faults until this many messages are acknowledged. Default 0. */
  readonly messages?: number;
  /** Brokers only: how long a node stays frozen, or its disk full. */
  readonly outageMs?: number;
  /** Brokers only: how long a client of a healthy majority may wait (load/waits.ts). */
  readonly maxWaitMs?: number;
}

export const ATTACK_DEFAULTS = Object.freeze({ strikes: 10, records: 500 });
export const BROKER_DEFAULTS = Object.freeze({ messages: 20_000, outageMs: OUTAGE_MS, maxWaitMs: 5000 });

export interface Strike {
  readonly nemesis: NemesisName;
  /** The victims, in order. */
  readonly nodes: readonly number[];
  readonly forMs: number;
  /** Seeds the fault's other choices. */
  readonly seed: number;
}

/** A pause, then one or two simultaneous faults. */
export interface Step {
  readonly restMs: number;
  readonly strikes: readonly Strike[];
}

export interface Plan {
  readonly seed: number;
  readonly options: PlanOptions;
  readonly nodes: number;
  readonly partitions: number;
  readonly steps: readonly Step[];
}

const REST_MS = [100, 1000] as const;
const TWO_AT_ONCE = 0.2;

export function planOf(seed: number, options: PlanOptions): Plan {
  const random = new Prng(seed);
  // Draw these values even if an option overrides them, so that later draws stay the same.
  const drawn = { nodes: random.pick([3, 3, 5]), partitions: 1 + random.below(4) };
  const { nodesPerHost, partitions = Math.max(drawn.partitions, nodesPerHost ?? 1) } = options;
  const hosts = nodesPerHost === undefined ? (options.nodes ?? drawn.nodes) : HOSTS;
  const nodes = hosts * (nodesPerHost ?? 1);
  const strikeOfHosts = (name: NemesisName): Strike => {
    const strike = strikeOf(random, name, hosts);
    return { ...strike, nodes: strike.nodes.flatMap((id) => nodesBeside(id, nodesPerHost)) };
  };
  const names = options.nemeses ?? nemesesOf(options.level);
  const steps: Step[] = [];
  const isBroker = brokerOf(options.level) !== undefined;
  const due = isBroker ? PROBED.filter((name) => names.includes(name)) : [];
  for (let left = options.strikes; left > 0; ) {
    const [name = random.pick(names)] = due.length > 0 ? due.splice(random.below(due.length), 1) : [];
    const isOutage = isBroker && (name === 'freeze' || name === 'full');
    const first = { ...strikeOfHosts(name), ...(isOutage && { forMs: options.outageMs ?? OUTAGE_MS }) };
    const others = names.filter((name) => NEMESES[name].pairs && name !== first.nemesis);
    const isDouble = random.chance(TWO_AT_ONCE) && NEMESES[first.nemesis].pairs && others.length > 0 && left > 1;
    const strikes = isDouble ? [first, strikeOfHosts(random.pick(others))] : [first];
    steps.push({ restMs: between(random, ...REST_MS), strikes });
    left -= strikes.length;
  }
  return { seed, options, nodes, partitions, steps };
}

/** The node setup that a plan's faults require. */
export interface Needs {
  readonly hasDisks: boolean;
  readonly isThin: boolean;
  readonly hasClocks: boolean;
  readonly hasHealing: boolean;
  /** Whether the run needs probes, which applies only to brokers. */
  readonly hasProbes: boolean;
}

export function isProbed({ strikes }: Step): boolean {
  return strikes.some(({ nemesis }) => PROBED.includes(nemesis));
}

export function needsOf(steps: readonly Step[]): Needs {
  const nemeses = steps.flatMap(({ strikes }) => strikes.map(({ nemesis }) => NEMESES[nemesis]));
  return {
    hasDisks: nemeses.some(({ needsDisks }) => needsDisks),
    isThin: nemeses.some(({ needsThinDisks }) => needsThinDisks),
    hasClocks: nemeses.some(({ needsClocks }) => needsClocks),
    hasHealing: nemeses.some(({ needsHealing }) => needsHealing),
    hasProbes: steps.some(isProbed),
  };
}

/**
 * The first `count` steps, plus as many more as it takes to require the same node setup (disks, for example) as the full plan.
 */
export function beginningOf(plan: Plan, count: number): Plan {
  const needs = needsOf(plan.steps);
  let steps = plan.steps.slice(0, Math.max(1, count));
  while (!isDeepStrictEqual(needsOf(steps), needs)) steps = plan.steps.slice(0, steps.length + 1);
  const strikes = steps.reduce((sum, step) => sum + step.strikes.length, 0);
  return { ...plan, steps, options: { ...plan.options, strikes } };
}

export function strikeOf(random: Prng, nemesis: NemesisName, nodes: number): Strike {
  const { count, forMs } = NEMESES[nemesis];
  const ids = Array.from({ length: nodes }, (_, i) => i + 1);
  for (let i = ids.length - 1; i > 0; i--) {
    const j = random.below(i + 1);
    [ids[i], ids[j]] = [ids[j]!, ids[i]!];
  }
  const minority = Math.max(1, Math.floor((nodes - 1) / 2));
  const size = count === 'one' ? 1 : count === 'all' ? nodes : 1 + random.below(minority);
  return { nemesis, nodes: ids.slice(0, size), forMs: between(random, ...forMs), seed: random.below(2 ** 32) };
}

function between(random: Prng, min: number, max: number): number {
  return min + random.below(max - min + 1);
}

export function describeStrike({
  nemesis,
  nodes,
  forMs,
}: Omit<Strike, 'nemesis'> & { readonly nemesis: string }): string {
  return `${nemesis} ${nodes.join(' ')}${forMs > 0 ? ` (${forMs} ms)` : ''}`;
}
