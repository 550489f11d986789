/** Resolves the options of a run against what the target declares and what this machine allows. */
import { setTimeout as delay } from 'node:timers/promises';
import { Cleanup } from '../../harness/cleanup.js';
import { whyNoPackets } from '../../harness/cluster/packet-network.js';
import { LOAD_VERSION } from '../../harness/identified-value.js';
import { outputPath } from '../../harness/output-paths.js';
import { whyNoPowerCut } from '../../harness/power/powered-disk.js';
import type { StoreRoles } from '../../harness/target/checks.js';
import { TARGET_PATIENCE_MS } from '../../harness/target/target-cluster.js';
import { describeTarget } from '../../harness/target/target-module.js';
import type { TargetPromises } from '../../harness/target/target.js';
import { shellWord } from '../../src/input/terminal-text.js';
import { named, parseChoice } from '../../src/input/values.js';
import { ATTACK_DEFAULTS } from '../processes/plan.js';
import { aboutFault, isFailover, isLive, type LiveFault, TARGET_FAULTS, TARGET_NEMESES } from './faults.js';
import type { TargetFault, TargetOptions, TargetReport, TargetStage } from './options.js';
import { withOwnMounts } from './own-mounts.js';
import { STATES, whyPointless } from '../states/stages.js';
import { whyNoTrace } from '../trace/strace.js';

/** What no fault does (docs/guides/crash-states.md). */
const NEVER_TRIED = {
  anywhere: 'read errors, clock jumps, a restart between a failed fsync and a power cut',
  alone: ', damaged files',
  onBrokers: 'values of more than 10 kB',
  inClusters: 'membership changes',
};
const STORE_FAULTS: readonly TargetFault[] = ['hold-fsync', 'fail-fsync', 'fail-write', 'crash-states'];

/** The faults of a default run. Only the key-value workload has a load with large values. */
function faultsFor(store: StoreRoles | undefined): readonly TargetFault[] {
  if (store === undefined) return TARGET_FAULTS.filter((fault) => fault !== 'large-values');
  return store.workload === undefined ? [...STORE_FAULTS, 'large-values'] : STORE_FAULTS;
}

export interface TargetPlan {
  readonly file: string;
  readonly setting: string;
  readonly promises: TargetPromises;
  readonly nodes: number;
  /** Undefined for a broker. */
  readonly store: StoreRoles | undefined;
  readonly stages: readonly TargetStage[];
  readonly faults: readonly LiveFault[];
  /** Describes the faults that the options leave out. */
  readonly notTried: readonly string[];
  readonly skipped: TargetReport['skipped'];
  /** The skipped faults that could break a promise, but that this machine does not allow. */
  readonly unavailable: TargetReport['skipped'];
  readonly states: number;
  readonly fileSystem: TargetOptions['fileSystem'];
  readonly loadVersion: number;
  readonly accept: readonly string[];
  readonly keepGoing: boolean;
  readonly strikes: number;
  readonly records: number;
  readonly outageMs: number | undefined;
  readonly patienceMs: number;
  readonly out: string;
  readonly keep: boolean;
}

/** @throws VarveError INVALID_CONFIG */
export async function planTarget(file: string, options: TargetOptions): Promise<TargetPlan> {
  const { records = ATTACK_DEFAULTS.records, patienceMs = TARGET_PATIENCE_MS } = options;
  const { outageMs, keep = false, states = STATES, fileSystem, accept = [], keepGoing = false } = options;
  const out = outputPath('--out', options.out ?? 'varve-torture', 'folder');
  const { nodes, settings, store } = await describeTarget(file, patienceMs);
  const all = faultsFor(store);
  const { only = all } = options;
  const names = Object.keys(settings);
  const setting = named('setting', () => parseChoice(options.setting ?? names[0]!, names));
  const promises = settings[setting]!;
  const pointless = reasonsOf(only, (fault) => {
    if (all.includes(fault)) return whyInapplicable(fault, nodes, promises);
    return fault === 'large-values' ? 'it needs a key-value store' : 'it needs a broker, and the target is a store';
  });
  const unavailable = await unavailableOf(only.filter((name) => !pointless.some(({ fault }) => fault === name)));
  const skipped = [...pointless, ...unavailable];
  const possible = only.filter((name) => !skipped.some(({ fault }) => fault === name));
  const faults = possible.filter(isLive);
  const stages = possible.filter((name): name is TargetStage => !isLive(name));
  const leftOut = all.filter((name) => !only.includes(name) && !whyInapplicable(name, nodes, promises));
  const notTried = [
    ...leftOut.filter((name) => !isLive(name)).map((name) => `${aboutFault(name)} (${name})`),
    ...(leftOut.some(isLive) ? [leftOut.filter(isLive).join(', ')] : []),
    nodes > 1 ? `${NEVER_TRIED.anywhere}; ${NEVER_TRIED.inClusters}` : NEVER_TRIED.anywhere + NEVER_TRIED.alone,
    ...(store ? [] : [NEVER_TRIED.onBrokers]),
    ...(fileSystem === 'ext4' ? ['crash states that only other file systems than ext4 can leave'] : []),
  ];
  const strikes = faults.length === 0 ? 0 : (options.strikes ?? faults.length);
  return {
    file,
    setting,
    promises,
    nodes,
    store,
    stages,
    faults,
    notTried,
    skipped,
    unavailable,
    states,
    fileSystem,
    loadVersion: LOAD_VERSION,
    accept,
    keepGoing,
    strikes,
    records,
    outageMs,
    patienceMs,
    out,
    keep,
  };
}

export function needsOf(faults: readonly LiveFault[]): { hasDisks: boolean; hasNetwork: boolean } {
  return {
    hasDisks: faults.some((fault) => TARGET_NEMESES[fault].needsDisks),
    hasNetwork: faults.some((fault) => TARGET_NEMESES[fault].cutsLinks),
  };
}

function reasonsOf(
  faults: readonly TargetFault[],
  why: (fault: TargetFault) => string | false | undefined,
): TargetReport['skipped'] {
  return faults.flatMap((fault) => {
    const reason = why(fault);
    return reason ? [{ fault, reason }] : [];
  });
}

function whyInapplicable(fault: TargetFault, nodes: number, promises: TargetPromises): string | undefined {
  if (!isLive(fault)) return whyPointless(fault, { nodes, promises });
  const nodesMin = fault === 'bridge' || isFailover(fault) ? 3 : TARGET_NEMESES[fault].needsOthers ? 2 : 1;
  return nodes < nodesMin ? 'the target has too few nodes' : undefined;
}

async function whyNoDisks(): Promise<string | undefined> {
  // Without root, the probe answers at once and mounts nothing.
  if (process.getuid?.() !== 0) return whyNoPowerCut();
  return withOwnMounts('whyNoDisks', []).catch(({ message }: Error) => `mount namespaces do not work here: ${message}`);
}

async function whyNoNetwork(): Promise<string | undefined> {
  const cleanup = new Cleanup();
  const why = whyNoPackets();
  // Yield briefly: a Ctrl-C makes the synchronous probe above fail, and must reach the cleanup's signal handler.
  if (why !== undefined) await delay(10);
  await cleanup.finish();
  return why;
}

async function unavailableOf(faults: readonly TargetFault[]): Promise<TargetReport['skipped']> {
  const { hasDisks, hasNetwork } = needsOf(faults.filter(isLive));
  const network = hasNetwork ? await whyNoNetwork() : undefined;
  const disks = hasDisks ? await whyNoDisks() : undefined;
  const trace = faults.every(isLive) ? undefined : whyNoTrace();
  return reasonsOf(faults, (fault) => {
    if (!isLive(fault)) return trace;
    const { needsDisks, cutsLinks } = TARGET_NEMESES[fault];
    return (needsDisks && disks) || (cutsLinks && network);
  });
}

export function replayLineOf(plan: TargetPlan, seed: number): string {
  const { file, setting, stages, faults, strikes, records, outageMs, patienceMs } = plan;
  return [
    `npx varve torture --target ${shellWord(file)} --setting ${setting} --seed ${seed}`,
    ...(plan.store ? [] : [`--records ${records}`]),
    ...(strikes > 0 ? [`--strikes ${strikes}`] : []),
    ...(stages.length + faults.length > 0 && !(plan.store && stages.length === faultsFor(plan.store).length)
      ? [`--only ${[...stages, ...faults].join()}`]
      : []),
    ...(outageMs === undefined ? [] : [`--outage ${outageMs / 1000}s`]),
    ...(patienceMs === TARGET_PATIENCE_MS ? [] : [`--patience ${patienceMs / 1000}s`]),
    ...(plan.states === STATES ? [] : [`--states ${plan.states}`]),
    ...(plan.fileSystem === undefined ? [] : [`--file-system ${plan.fileSystem}`]),
    ...(plan.accept.length > 0 ? [`--accept ${shellWord(plan.accept.join())}`] : []),
    ...(plan.keepGoing ? ['--keep-going'] : []),
  ].join(' ');
}
