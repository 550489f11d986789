/** The report of `varve torture sim`. */
import Table from 'cli-table3';
import { count, duration, whole } from '../harness/report/format.js';
import { PLAIN } from '../harness/report/table.js';
import { headline } from './outcome/outcome.js';
import { replayLine } from './replay-line.js';
import type { Played } from './seeds.js';
import type { SimulationOptions } from './sim/cluster-simulation.js';
import { type FailedRun, SIMULATION_DEFAULTS } from './simulate.js';

const HOUR_MS = 3_600_000;
const MINUTE_MS = 60_000;
/** From this many seeds on, an event that never occurred is a coverage gap, not chance. */
export const SEEDS_FOR_COVERAGE = 100;
/** From this many seeds on, a coverage gap fails the run. */
const SEEDS_THAT_MUST_COVER = 500;

export function progressLine({ seeds, simulatedMs, tookMs, failures }: Played): string {
  const hours = simulatedMs / HOUR_MS;
  const simulated = hours < 1 ? `${duration(simulatedMs / 1000)} simulated` : `${hours.toFixed(1)} simulated hours`;
  // Show failed seeds at once, so that debugging can start while the others run.
  const failed =
    failures.length === 0 ? '' : `, ${failures.length} FAILED (${failures.map(({ seed }) => seed).join()})`;
  return (
    `${whole(seeds)} ${seeds === 1 ? 'seed' : 'seeds'}${failed}, ${simulated} ` +
    `(${(hours / (tookMs / MINUTE_MS)).toFixed(1)} hours per minute) in ${duration(tookMs / 1000)}`
  );
}

/** Rates of appends, faults and simulated time. */
export function densityLine({ acknowledged, faults, simulatedMs, cpuMs }: Played): string {
  const seconds = simulatedMs / 1000;
  const perCore = simulatedMs / HOUR_MS / (cpuMs / MINUTE_MS);
  const faultRate = faults === 0 ? 'no faults' : `a fault every ${(seconds / faults).toFixed(1)} s`;
  return (
    `${(acknowledged / seconds).toFixed(1)} acknowledged appends per simulated second, ` +
    `${faultRate}; ${perCore.toFixed(1)} simulated hours per CPU minute`
  );
}

/** Counts for a single seed, which may have run twice. */
export function countsLine({ faults, acknowledged, twice }: Played): string {
  return `faults ${whole(faults / (1 + twice))}, acknowledged appends ${whole(acknowledged / (1 + twice))}`;
}

/** Warns of requested faults that were never injected, and so never tested. */
export function unstruckLines({ happened }: Played, { faults = [] }: SimulationOptions): string[] {
  const unstruck = faults.filter((fault) => !happened[`fault: ${fault}`]);
  return unstruck.length === 0 ? [] : [`WARNING: requested but never injected: ${unstruck.join(', ')}`];
}

/** Event counts per thousand seeds, including events that never occurred. */
export function coverageTable(played: Played, options: SimulationOptions): string {
  const { seeds, failures, happened } = played;
  const ended = seeds - failures.length;
  const table = new Table({ head: ['event', 'per 1000 seeds'], colAligns: ['left', 'right'], ...PLAIN });
  for (const [what, times] of Object.entries(happened)) table.push([what, count((times * 1000) / ended)]);
  const kind = missing(played, options).length > 0 ? 'FAILED (coverage)' : 'WARNING';
  return [table.toString(), ...unseen(happened).map((what) => `${kind}: never happened: ${what}`)].join('\n');
}

function unseen(happened: Played['happened']): string[] {
  return Object.keys(happened).filter((what) => happened[what] === 0);
}

/** Events that should have occurred in this many seeds but did not. Empty for runs with non-default options. */
export function missing({ seeds, failures, happened }: Played, options: SimulationOptions): string[] {
  const isTold = Object.entries(options).some(
    ([name, value]) => value !== undefined && value !== SIMULATION_DEFAULTS[name as keyof typeof SIMULATION_DEFAULTS],
  );
  return isTold || seeds - failures.length < SEEDS_THAT_MUST_COVER ? [] : unseen(happened);
}

export function failureText(run: FailedRun, version: string): string {
  const { seed, kind, message, options, step, simulatedMs, struck, log, folder } = run;
  const faults = struck.map(([number, fault]) => `${number} ${fault}`).join(', ');
  return [
    `${headline(kind)}: seed ${seed}: ${message}`,
    ...(log.length === 0 ? [] : ['', 'Last events (simulated milliseconds):', ...log.map((line) => `  ${line}`)]),
    '',
    `version  ${version}`,
    `options  ${JSON.stringify(options)}`,
    `step     ${step}, ${(simulatedMs / 1000).toFixed(3)} simulated seconds after the start`,
    `faults   ${faults === '' ? 'none' : faults}`,
    ...(folder === undefined ? [] : [leftLine(folder)]),
    `replay   ${replayLine(run)}`,
  ].join('\n');
}

export function leftLine(folder: string): string {
  return `saved in ${folder}: timeline.html, timeline.json, history.jsonl`;
}
