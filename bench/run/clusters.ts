/** The clusters of a run, one for each environment, or the user's own. It starts them, warms them up, loads them and stops them. */
import { join } from 'node:path';
import { BenchCluster } from '../cluster/cluster.js';
import type { FloorCluster } from '../floor/floor-cluster.js';
import type { EnvironmentName } from '../plan/environments.js';
import { type CellSettings, cellName, cellsOf, remoteOf, windowOf } from '../plan/plan.js';
import { runningEnvironments } from '../plan/rankings.js';
import { measureCell, measureFloor, measureRemote } from '../round/round.js';
import { firstLoadSeconds } from '../round/rounds.js';
import type { Measure } from '../round/steady-loads.js';
import type { RunState } from './state.js';

const FIRST_LOAD_SLICE_SECONDS = 0.25;
/** A baseline reaches its full rate within this time. A cold one would flatter Varve, and add noise to `compare`. */
const FLOOR_FIRST_LOAD_SECONDS = 1.5;

export class Clusters {
  readonly #run: RunState;
  readonly #running = new Map<EnvironmentName, BenchCluster>();
  readonly #warm = new Set<EnvironmentName>();

  constructor(run: RunState) {
    this.#run = run;
  }

  of(name: EnvironmentName = 'local'): BenchCluster {
    return this.#running.get(name)!;
  }

  /** Starts the clusters of those of these environments that have none. */
  async start(names: readonly EnvironmentName[]): Promise<void> {
    const { plan, folder, cleanup, remote } = this.#run.options;
    if (remote) return;
    const missing = runningEnvironments(plan).filter(({ name }) => names.includes(name) && !this.#running.has(name));
    const starting = missing.map(async ({ name, emulated }) => {
      const cluster = await BenchCluster.start(
        { folder: join(folder, emulated ? `cluster-${name}` : 'cluster'), cleanup },
        emulated,
      );
      this.#running.set(name, cluster);
      await cluster.gatherLeaders();
    });
    await Promise.all(starting);
  }

  async stopAllBut(kept: readonly EnvironmentName[]): Promise<void> {
    const ending = [...this.#running].filter(([name]) => !kept.includes(name));
    for (const [name] of ending) this.#running.delete(name);
    const killed = (await Promise.all(ending.map(([, cluster]) => cluster.stop()))).flat();
    if (killed.length > 0)
      this.#run.findings.warnings.push(`node ${killed.join(', ')} did not shut down in time and was killed`);
  }

  readonly measure: Measure = (given, cell) => {
    const plan = { ...given, window: windowOf(given, cell) };
    const { remote } = this.#run.options;
    const source = this.#run.nextSource(cell.recordBytes);
    if (remote !== undefined) return measureRemote(remote, plan, cell, source);
    return measureCell(this.of(cell.environment), plan, cell, source);
  };

  /** Warms up the baselines, and those of these environments that have had no load yet. */
  async warmUp(names: readonly EnvironmentName[], floors: Iterable<FloorCluster> = []): Promise<void> {
    const run = this.#run;
    const cold = names.filter((name) => !this.#warm.has(name));
    for (const name of cold) this.#warm.add(name);
    const seconds = ((run.plan.firstLoadSeconds ?? firstLoadSeconds(run.plan)) * cold.length) / names.length;
    if (seconds === 0) return;
    // Interleave the environments, so that a short warm-up reaches all of them.
    const order = ({ environment: _, ...cell }: CellSettings): string => cellName(cell);
    const cells = cellsOf(run.plan)
      .filter(({ environment = 'local' }) => cold.includes(environment))
      .sort((a, b) => order(b).localeCompare(order(a)));
    // Warm up at full speed, even if the plan has a rate.
    const { ratePerSecond: _, ...plan } = { ...run.plan, seconds: Math.min(seconds, FIRST_LOAD_SLICE_SECONDS) };
    run.progress.say(`warming up for ${seconds.toFixed(1)} s`);
    const floorPlan = { ...plan, seconds: Math.min(seconds, FLOOR_FIRST_LOAD_SECONDS) };
    for (const floor of floors) await measureFloor(floor, floorPlan, run.nextSource(cells[0]!.recordBytes));
    // Warm up every setting: the first use of a new code path would deoptimize the others.
    // Kafka's producer also learns each codec's ratio here, so none of its settings may be left out.
    const least = remoteOf(plan) === 'kafka' ? cells.length : 0;
    for (let i = 0, until = run.elapsed + seconds; i < least || run.elapsed < until; i += 1) {
      const cell = cells[i % cells.length]!;
      const { fault } = await this.measure(plan, cell);
      if (fault !== undefined) run.findings.failures.push(`${cellName(cell)}, before the first round: ${fault}`);
    }
  }
}
