/** Builds the command that replays a simulated run. */
import type { SimulationOptions } from './sim/cluster-simulation.js';

const FLAGS: readonly (readonly [flag: string, of: (options: SimulationOptions) => string | number | undefined])[] = [
  ['--workload', ({ workload }) => workload],
  ['--seconds', ({ simulatedMs }) => simulatedMs / 1000],
  ['--fault-every', ({ faultEveryMs }) => faultEveryMs / 1000],
  ['--appends', ({ appendsPerSecond }) => appendsPerSecond],
  ['--nodes', ({ nodes }) => nodes],
  ['--nodes-per-host', ({ nodesPerHost }) => nodesPerHost],
  ['--partitions', ({ partitions }) => partitions],
  ['--clients', ({ clients }) => clients],
  ['--only', ({ faults }) => faults?.join()],
  ['--only-faults', ({ onlyFaults }) => (onlyFaults === undefined ? undefined : onlyFaults.join(',') || 'none')],
];

/** The command that replays a run. It lists every option, so that the run survives changes of defaults. */
export function replayLine({ seed, options }: { readonly seed: number; readonly options: SimulationOptions }): string {
  const flags = FLAGS.map(([flag, of]) => [flag, of(options)]).filter(([, value]) => value !== undefined);
  return `npx varve torture sim --seed ${seed} ${flags.flat().join(' ')}`;
}
