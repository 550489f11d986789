/** The clusters of a run, one for each environment, or the user's own. It starts them, warms them up, loads them and stops them. */
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { BenchCluster, NODES } from '../cluster/cluster.js';
import { FAR_NODE, machinesOf, NEAR_NODE } from '../cluster/far-node.js';
import type { FloorCluster } from '../floor/floor-cluster.js';
import { readFreeCores } from '../machine/free-cores.js';
import type { RecordSource } from '../payload/record-source.js';
import type { BenchEnvironment, EnvironmentName } from '../plan/environments.js';
import { type CellSettings, cellName, cellsOf, remoteOf, windowOf } from '../plan/plan.js';
import { columnsOf, runningEnvironments } from '../plan/main-table.js';
import { isDisturbed } from '../result/round-marks.js';
import { measureCell, measureFloor, measureRemote } from '../round/round.js';
import { firstLoadSeconds } from '../round/rounds.js';
import type { Measure } from '../round/steady-loads.js';
import type { OpenTarget } from './slice-rounds.js';
import { localTarget, remoteTarget } from '../slices/slice-target.js';
import type { RunState } from './state.js';

const FIRST_LOAD_SLICE_SECONDS = 0.25;
/** A baseline reaches its full rate within this time. A cold one would flatter Varve, and add noise to `compare`. */
const FLOOR_FIRST_LOAD_SECONDS = 1.5;

interface Running {
  readonly environment: EnvironmentName;
  readonly farReplicaMs: number | undefined;
  readonly cluster: BenchCluster;
}

export class Clusters {
  readonly #run: RunState;
  #running: Running[] = [];
  readonly #warm = new Set<EnvironmentName>();

  constructor(run: RunState) {
    this.#run = run;
  }

  /** The first cluster of an environment. */
  of(name: EnvironmentName = 'local'): BenchCluster {
    return this.#running.find(({ environment }) => environment === name)!.cluster;
  }

  /** Starts the clusters of those of these environments that have none. */
  async start(names: readonly EnvironmentName[]): Promise<void> {
    const { plan, remote } = this.#run.options;
    if (remote) return;
    const missing = runningEnvironments(plan).filter(
      ({ name }) => names.includes(name) && !this.#running.some(({ environment }) => environment === name),
    );
    const distances = [...new Set(cellsOf(plan).map(({ farReplicaMs }) => farReplicaMs))];
    await Promise.all(missing.flatMap((one) => distances.map((farReplicaMs) => this.#start(one, farReplicaMs))));
  }

  async #start({ name, emulated }: BenchEnvironment, farReplicaMs: number | undefined): Promise<void> {
    const { plan, folder, cleanup } = this.#run.options;
    const { nodes = NODES } = plan;
    const cluster = await BenchCluster.start({
      folder: join(folder, (emulated ? `cluster-${name}` : 'cluster') + (farReplicaMs ? `-far-${farReplicaMs}` : '')),
      cleanup,
      nodes,
      machines: machinesOf(nodes, emulated ?? {}, farReplicaMs ?? 0),
    });
    // A far replica leads nothing. Nor does that node in the row without a distance, so that the rows differ in nothing else.
    await (farReplicaMs === undefined ? cluster.gatherLeaders() : cluster.gatherLeaders(NEAR_NODE, FAR_NODE));
    // Creating a topic mostly waits for round trips, so the main table's topics are created together.
    const rows = columnsOf(plan)
      .flatMap(({ loads }) => loads.map(({ settings }) => settings))
      .filter((cell) => (cell.environment ?? 'local') === name && cell.farReplicaMs === farReplicaMs);
    await Promise.all(rows.map((cell) => cluster.topicFor({ ...cell, retentionMs: plan.retentionMs })));
    this.#running.push({ environment: name, farReplicaMs, cluster });
  }

  async stopAllBut(kept: readonly EnvironmentName[]): Promise<void> {
    const ending = this.#running.filter(({ environment }) => !kept.includes(environment));
    this.#running = this.#running.filter((one) => !ending.includes(one));
    const killed = (await Promise.all(ending.map(({ cluster }) => cluster.stop()))).flat();
    if (killed.length > 0)
      this.#run.findings.warnings.push(`node ${killed.join(', ')} did not shut down in time and was killed`);
  }

  readonly measure: Measure = (given, cell) => {
    const plan = { ...given, window: windowOf(given, cell) };
    const { remote } = this.#run.options;
    const nextSource = (): RecordSource => this.#run.nextSource(cell.recordBytes);
    if (remote !== undefined) return measureRemote(remote, plan, cell, nextSource);
    return measureCell(this.#clusterOf(cell), plan, cell, nextSource());
  };

  readonly openTarget: OpenTarget = (load, { writers }) => {
    const { options, records } = this.#run;
    const { maxRecordBytes } = records.templates.get(load.settings.recordBytes)!;
    if (options.remote !== undefined) return remoteTarget(options.remote, load, maxRecordBytes, writers !== undefined);
    return localTarget(this.#clusterOf(load.settings), load, maxRecordBytes);
  };

  #clusterOf({ environment = 'local', farReplicaMs }: CellSettings): BenchCluster {
    return this.#running.find((one) => one.environment === environment && one.farReplicaMs === farReplicaMs)!.cluster;
  }

  /**
   * As `measure`, for a short run's latencies, which have so few rounds that one disturbed measurement would spoil a row. Such a measurement is
   * repeated once, if the other programs have stopped since. One that found a fault is always kept.
   */
  readonly measureUndisturbed: Measure = async (plan, cell) => {
    const measured = await this.measure(plan, cell);
    const isClean = measured.fault === undefined && measured.errors === 0;
    if (!plan.oneChange || !isClean || !isDisturbed(measured.othersCpuPercent)) return measured;
    return (await readFreeCores()) === availableParallelism() ? this.measure(plan, cell) : measured;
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
    run.progress.note(`warming up for ${seconds.toFixed(1)} s`);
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
