/** Measures the rounds at the plan's own load: all producers at full speed or at `--rate`, beside the baselines. */
import { join } from 'node:path';
import { Prng } from '../../harness/prng.js';
import { count, milliseconds, whole } from '../../harness/report/format.js';
import type { StepKinds } from '../../harness/report/progress.js';
import { PAIRS_MIN } from '../../harness/statistics.js';
import { type FloorCluster, type FloorStorage, startFloor } from '../floor/floor-cluster.js';
import { runSyncLoop } from '../floor/sync-loop.js';
import { readYardstick, syncFileSystem, type YardstickReading } from '../machine/yardstick.js';
import { LOCAL } from '../plan/environments.js';
import { GATE_ROUNDS, gateCell, gateSteps } from '../plan/gate.js';
import {
  type BenchPlan,
  type CellSettings,
  cellName,
  type PlanStep,
  roundSteps,
  showsCellRates,
} from '../plan/plan.js';
import { stepName } from '../report/progress-text.js';
import { comparisonsOf, isWide, type SettingComparison } from '../result/comparisons.js';
import type { Findings } from '../result/findings.js';
import type { CellRound } from '../result/result.js';
import { measureFloor } from '../round/round.js';
import { runRounds, type Step } from '../round/rounds.js';
import { noteBacklog, noteFaults } from '../round/steady-loads.js';
import type { Clusters } from './clusters.js';
import type { RunState } from './state.js';

/** Write sizes of the disk baseline. 64 KiB is the replicated baseline's frame size. */
const SYNC_LOOP_BYTES = [0, 64 * 1024];
const SYNC_LOOP_MS = 250;
/** The initial estimate of the extra rounds' duration after each round, for the progress line. */
const EXTRA_ROUNDS_SECONDS = 20;

export function peakSteps(plan: BenchPlan, findings: Findings): StepKinds {
  const seconds = plan.seconds + plan.warmUpSeconds;
  const rounds = plan.rounds - findings.rounds;
  const countOf = (kind: PlanStep['kind']): number => {
    const among = (steps: readonly PlanStep[]): number => steps.filter((step) => step.kind === kind).length;
    return rounds * (among(roundSteps(plan)) + (GATE_ROUNDS - 1) * among(gateSteps(plan)));
  };
  return {
    extra: { count: plan.extraRounds ? rounds : 0, expectedSeconds: EXTRA_ROUNDS_SECONDS },
    cell: { count: countOf('cell'), expectedSeconds: seconds + 0.5 },
    floor: { count: countOf('floor'), expectedSeconds: seconds + 0.1 },
    'sync-loop': { count: countOf('sync-loop'), expectedSeconds: (2 * SYNC_LOOP_MS) / 1000 + 0.1 },
  };
}

export class PeakRounds {
  readonly #run: RunState;
  readonly #clusters: Clusters;
  /** The plan of a single measurement. */
  readonly #plan: BenchPlan;
  readonly #floors = new Map<FloorStorage, FloorCluster>();

  constructor(run: RunState, clusters: Clusters) {
    const { plan } = run;
    this.#run = run;
    this.#clusters = clusters;
    // A round whose rates the report does not show mainly verifies records and counts costs, for which half of the time is enough.
    this.#plan = showsCellRates(plan) ? plan : { ...plan, seconds: plan.seconds / 2 };
  }

  /**
   * Starts the clusters and the baselines, and measures the rounds that are left.
   * @param reservedSeconds the time that the later parts of the run need
   * @param afterFirst measures what needs the first round's rates. It counts as a part of that round
   */
  async measure(reservedSeconds: number, afterFirst: () => Promise<void>): Promise<void> {
    const run = this.#run;
    const { plan, findings, progress } = run;
    await this.#startServers();
    const { rounds } = plan;
    let began = run.elapsed;
    const afterRound = async (round: number, readings: readonly YardstickReading[]): Promise<boolean> => {
      const roundSeconds = run.elapsed - began;
      const left = rounds - round - 1;
      if (round === 0) {
        await afterFirst();
        await runRounds(run.options, { steps: this.#steps(gateSteps(plan)), rounds: GATE_ROUNDS, done: 1, progress });
      }
      // The time left over by rounds and fault tests is spread over the run, so that all settings see the same machine conditions.
      const spare = (plan.budgetSeconds ?? Infinity) - reservedSeconds - left * roundSeconds - run.elapsed;
      if (plan.extraRounds) await this.#extraRounds(round, run.elapsed + spare / (left + 1));
      findings.endRound(readings);
      run.save();
      // Without light loads, the main table has only peak rates. It shows them as ranges, so it is first printed after the second round.
      if (round === 1 && left > 0 && !plan.lightLoads) run.publish('main');
      began = run.elapsed;
      return (
        left > 0 && !run.givesUp(roundSeconds + reservedSeconds, `only ${round + 1} of ${rounds} rounds were measured`)
      );
    };
    const steps = this.#steps(roundSteps(plan));
    await runRounds(run.options, { steps, rounds, done: findings.rounds, progress, afterRound });
    for (const { servers } of this.#floors.values()) await Promise.all(servers.map((server) => server.kill()));
  }

  async #startServers(): Promise<void> {
    const { plan, folder, cleanup } = this.#run.options;
    const startFloors = async (): Promise<void> => {
      for (const storage of new Set(roundSteps(plan).flatMap((step) => (step.kind === 'floor' ? step.storage : []))))
        this.#floors.set(storage, await startFloor(storage, join(folder, `floor-${storage}`), cleanup));
    };
    const names = (plan.environments ?? [LOCAL]).map(({ name }) => name);
    await Promise.all([startFloors(), this.#clusters.start(names)]);
    await this.#clusters.warmUp(names, this.#floors.values());
  }

  #steps(planned: readonly PlanStep[]): Step[] {
    return planned.map((step) => ({
      name: stepName(this.#plan, step),
      kind: step.kind,
      measure: (round, yardstickMs) => {
        if (step.kind === 'sync-loop') return this.#syncLoops(step.recordBytes, round, yardstickMs);
        if (step.kind === 'floor') return this.#floor(step.storage, step.recordBytes, round, yardstickMs);
        return this.#cell(step.cell, { round, yardstickMs });
      },
    }));
  }

  /**
   * In an extra round, the reference setting is measured in the middle, close in time to all other settings. Their order is random, so
   * that one setting's after-effects do not always hit the same successor.
   */
  async #extraRounds(round: number, untilSeconds: number): Promise<void> {
    const run = this.#run;
    const { plan, findings, progress } = run;
    const { folder } = run.options;
    const name = `round ${round + 1}/${plan.rounds}  extra rounds where the interval is wide`;
    const random = new Prng(plan.seed + round);
    // Settings ranked last are dropped when time runs out. acks=0 is last, since its backlog makes it slow to measure.
    const rank = ({ settings, decision }: SettingComparison): number =>
      settings.acks === 0 ? 3 : ['throughput', 'bytes', 'latency'].indexOf(decision!.quantity);
    const needsMore = (one: SettingComparison): boolean =>
      one.settings.environment === undefined ? isWide(one) : isWide(one, PAIRS_MIN);
    const wide = () =>
      comparisonsOf(plan, findings.cells, findings.lightLoads)
        .filter(needsMore)
        .sort((a, b) => rank(a) - rank(b));
    progress.begin(name);
    let extra = 0;
    for (let secondsEach = 2.5 * plan.seconds; extra < plan.extraRounds!; ) {
      const began = run.elapsed;
      const comparisons = wide().slice(0, Math.max(0, (untilSeconds - began) / secondsEach - 1));
      if (comparisons.length === 0) break;
      extra += 1;
      const cells: CellSettings[] = [];
      for (const { settings } of comparisons) cells.splice(random.below(cells.length + 1), 0, settings);
      cells.splice((cells.length + (extra % 2)) >> 1, 0, ...new Set(comparisons.map(({ reference }) => reference)));
      for (const cell of cells) {
        await syncFileSystem(folder);
        await this.#cell(cell, { round, extra, yardstickMs: readYardstick(folder).medianMs });
      }
      secondsEach = (run.elapsed - began) / cells.length;
    }
    progress.end('extra', name, `${extra} measured, ${wide().length} intervals are still wide`);
  }

  async #cell(cell: CellSettings, when: Pick<CellRound, 'round' | 'extra' | 'yardstickMs'>): Promise<string> {
    const { findings, options } = this.#run;
    const name = `${cellName(cell)}, round ${when.round + 1}`;
    // Only `compare` reads a rate of a short run's cells, and only that of `gateCell`.
    const isBrief = !showsCellRates(this.#plan) && cellName(cell) !== cellName(gateCell(this.#plan));
    const all = await this.#clusters.measure(
      isBrief ? { ...this.#plan, seconds: this.#plan.seconds / 3 } : this.#plan,
      cell,
    );
    const { fault, leaderChanged, latency, consumerLatency: _, ...measured } = all;
    noteFaults(name, all, findings);
    if (leaderChanged) findings.warnings.push(`${name}: the leader changed during the measurement`);
    noteBacklog(name, this.#plan, all, findings);
    options.latencies.add(cell, latency);
    findings.addCell(cell, { ...measured, ...when });
    if (!showsCellRates(this.#plan)) return fault === undefined ? 'all records verified' : 'verification failed';
    return `${count(measured.recordsPerSecond)} records/s, p50 ${milliseconds(measured.p50Ms)} ms, p99 ${milliseconds(measured.p99Ms)} ms, ${whole(measured.verified.verified)} verified`;
  }

  async #floor(storage: FloorStorage, recordBytes: number, round: number, yardstickMs: number): Promise<string> {
    const measured = await measureFloor(this.#floors.get(storage)!, this.#plan, this.#run.nextSource(recordBytes));
    this.#run.findings.addFloor({ kind: 'server', storage, recordBytes }, { ...measured, round, yardstickMs });
    return `${count(measured.recordsPerSecond)} records/s, p50 ${milliseconds(measured.p50Ms)} ms`;
  }

  async #syncLoops(recordBytes: number, round: number, yardstickMs: number): Promise<string> {
    const run = this.#run;
    const said: string[] = [];
    for (const chunkBytes of SYNC_LOOP_BYTES) {
      const recordsPerSync = Math.max(1, Math.floor(chunkBytes / recordBytes));
      const source = run.nextSource(recordBytes);
      const { records, seconds } = await runSyncLoop(run.options.folder, source, recordsPerSync, SYNC_LOOP_MS);
      const recordsPerSecond = records / seconds;
      const mbPerSecond = (recordsPerSecond * recordBytes) / 1e6;
      const floor = { kind: 'sync-loop', storage: 'disk', recordBytes, recordsPerSync } as const;
      run.findings.addFloor(floor, { round, recordsPerSecond, mbPerSecond, yardstickMs });
      said.push(`${count(recordsPerSecond)} records/s at ${recordsPerSync} per fsync`);
    }
    return said.join(', ');
  }
}
