/** Runs one simulation from a seed, for `varve torture sim` and as a library. */
import { VarveError } from '../src/errors/errors.js';
import { checkOptionNames } from '../src/errors/arguments.js';
import { shown } from '../src/errors/shown.js';
import { decideFailpoints } from '../src/diagnostics/buggify.js';
import type { StateMachine } from '../src/machine/state-machine.js';
import { BrokerSimulation } from './brokers/broker-simulation.js';
import { HOST_WORKLOADS, WORKLOADS } from './brokers/workloads.js';
import { replayLine } from './replay-line.js';
import { SimRecording } from './sim-recording.js';
import { FAULTS } from './sim/cluster-faults.js';
import { ClusterSimulation, type SimulationOptions, type SimulationReport } from './sim/cluster-simulation.js';
import { SeededFailpoints } from './sim/failpoints.js';
import type { MachineTrial } from './sim/machine-trial.js';
import { isSimulatorBug } from './outcome/blame.js';
import { type FailureKind, headline, PASSED, RunError } from './outcome/outcome.js';

/** The default options: at least ten acknowledged appends a second, and a fault every four to five seconds. */
export const SIMULATION_DEFAULTS = Object.freeze({
  simulatedMs: 60_000,
  faultEveryMs: 4000,
  appendsPerSecond: 16,
}) satisfies SimulationOptions;

const BROKER_DEFAULTS = { simulatedMs: 20_000, faultEveryMs: 2500 } satisfies Partial<SimulationOptions>;

const MAX_SEED = 2 ** 32 - 1;

/** The [min, max] of each integer option. */
export const SIMULATION_LIMITS = {
  simulatedMs: [100, 86_400_000],
  faultEveryMs: [0, 86_400_000],
  appendsPerSecond: [1, 10_000],
  nodes: [1, 9],
  nodesPerHost: [1, 8],
  partitions: [1, 100],
  clients: [1, 100],
} as const satisfies Partial<Record<keyof SimulationOptions, readonly [number, number]>>;

/** A run that failed, with all that is needed to play it again. */
export interface FailedRun {
  readonly seed: number;
  readonly options: SimulationOptions;
  readonly kind: FailureKind;
  /** Describes the failure. The first line is a summary. */
  readonly message: string;
  /** The number of events before the failure. */
  readonly step: number;
  readonly simulatedMs: number;
  /** Appends acknowledged until then. Absent if the run's process died. */
  readonly acknowledged?: number;
  /** The faults that had struck. */
  readonly struck: SimulationReport['struck'];
  /** The cluster's most recent events, one per line. */
  readonly log: readonly string[];
  /** The folder with the run's timeline and history, if they were kept. */
  readonly folder?: string;
  /** `simulateMachine` only: how often each failpoint had happened (`buggify`), by its name. */
  readonly failpoints?: Readonly<Record<string, number>>;
}

/** Simulation options, and where to record the run. */
export interface RunOptions extends Partial<SimulationOptions> {
  /**
   * A folder, created if needed, that receives `timeline.html`, `timeline.json` and `history.jsonl` whether the run
   * passes or fails. Recording does not affect the run. Default: nothing is written.
   */
  readonly keepIn?: string;
}

/** A simulated run has failed; `run` has what is needed to play it again. */
export class SimulationError extends Error {
  readonly run: FailedRun;

  constructor(run: FailedRun, cause: unknown) {
    super(`seed ${run.seed}: ${run.message}`, { cause });
    this.name = 'SimulationError';
    this.run = run;
  }
}

/** @throws VarveError INVALID_ARGUMENT */
export function resolveSimulation(seed: number, given: RunOptions): SimulationOptions {
  const names = [...Object.keys(SIMULATION_LIMITS), 'faults', 'onlyFaults', 'keepIn', 'workload'];
  checkOptionNames(given, names);
  const { keepIn, ...options } = given;
  if (keepIn !== undefined && (typeof keepIn !== 'string' || keepIn === ''))
    throw new VarveError('INVALID_ARGUMENT', `keepIn: expected the path of a folder, got ${shown(keepIn)}`);
  checkWhole('seed', seed, 0, MAX_SEED);
  for (const [name, [min, max]] of Object.entries(SIMULATION_LIMITS)) {
    const value = options[name as keyof typeof SIMULATION_LIMITS];
    if (value !== undefined) checkWhole(name, value, min, max);
  }
  for (const number of options.onlyFaults ?? []) checkWhole('onlyFaults', number, 1, Number.MAX_SAFE_INTEGER);
  if (options.faults !== undefined) checkFaults(options.faults);
  if (options.nodesPerHost !== undefined) checkHosts(options);
  if (options.workload === undefined) return { ...SIMULATION_DEFAULTS, ...options };
  if (!Object.hasOwn(WORKLOADS, options.workload)) {
    const known = Object.keys(WORKLOADS).join(', ');
    throw new VarveError('INVALID_ARGUMENT', `workload: expected one of ${known}, got ${shown(options.workload)}`);
  }
  return { ...SIMULATION_DEFAULTS, ...BROKER_DEFAULTS, ...options };
}

function checkHosts({ nodes, workload = '' }: Partial<SimulationOptions>): void {
  if (nodes !== undefined) throw new VarveError('INVALID_ARGUMENT', 'nodes and nodesPerHost are mutually exclusive');
  if (HOST_WORKLOADS.includes(workload)) return;
  throw new VarveError(
    'INVALID_ARGUMENT',
    `several nodes per host need one of the workloads ${HOST_WORKLOADS.join(', ')}`,
  );
}

function checkFaults(faults: unknown): void {
  const advice = `expected a list of one or more of ${FAULTS.join(', ')}`;
  if (!Array.isArray(faults) || faults.length === 0) throw new VarveError('INVALID_ARGUMENT', `faults: ${advice}`);
  for (const name of faults) {
    if (!FAULTS.includes(name))
      throw new VarveError('INVALID_ARGUMENT', `faults: unknown fault ${shown(name)}; ${advice}`);
  }
}

function checkWhole(name: string, value: unknown, min: number, max: number): void {
  if (Number.isSafeInteger(value) && (value as number) >= min && (value as number) <= max) return;
  throw new VarveError('INVALID_ARGUMENT', `${name}: ${shown(value)} is not an integer from ${min} to ${max}`);
}

/**
 * Runs a whole cluster from one seed: nodes, disks, network, clocks, clients and faults. Equal seeds and options give equal runs,
 * event by event (`trace`). One at a time in a process.
 *
 * @param seed a whole number below 2^32
 * @throws SimulationError when a guarantee was violated, the cluster stalled, or the engine threw; its `run` says what, where
 *   and how to replay it
 * @throws VarveError INVALID_ARGUMENT
 */
export async function simulate(seed: number, options: RunOptions = {}): Promise<SimulationReport> {
  return run(seed, options);
}

/** A report of `simulateMachine`. */
export interface MachineReport extends SimulationReport {
  /** How often each failpoint happened (`buggify`), by its name. */
  readonly failpoints: Readonly<Record<string, number>>;
}

/** The machine is the main load; the ordinary topic gets just enough to show that the cluster works. */
const MACHINE_DEFAULTS = {
  simulatedMs: 20_000,
  partitions: 1,
  clients: 1,
  appendsPerSecond: 4,
} satisfies Partial<SimulationOptions>;

/**
 * Runs your state machine in a simulated cluster, as `simulate` does. Every node applies its log to a machine, and your
 * clients send to the current leader, under all of the simulator's faults except the loss of a whole disk. The same
 * seed gives the same run, provided that your code is deterministic. docs/reference/machines.md has an example.
 *
 * @param options default: 20 simulated seconds; one partition and one client process of the ordinary topic, with 4
 *   batches a second
 * @throws SimulationError also when the trial's own functions throw, or replicas diverge
 * @throws VarveError INVALID_ARGUMENT
 */
export async function simulateMachine<Machine extends StateMachine>(
  seed: number,
  trial: MachineTrial<Machine>,
  options: RunOptions = {},
): Promise<MachineReport> {
  if (typeof trial?.create !== 'function' || typeof trial.client !== 'function') {
    throw new VarveError(
      'INVALID_ARGUMENT',
      'the trial needs two functions: create() makes a machine, client() is what a client does',
    );
  }
  const failpoints = new SeededFailpoints(seed);
  decideFailpoints(failpoints.decide);
  try {
    const report = await run(seed, { ...MACHINE_DEFAULTS, ...options }, trial as unknown as MachineTrial<StateMachine>);
    return { ...report, failpoints: failpoints.counts };
  } catch (error) {
    if (!(error instanceof SimulationError)) throw error;
    throw new SimulationError({ ...error.run, failpoints: failpoints.counts }, error.cause);
  } finally {
    decideFailpoints(undefined);
  }
}

async function run(seed: number, given: RunOptions, trial?: MachineTrial<StateMachine>): Promise<SimulationReport> {
  const options = resolveSimulation(seed, given);
  const { keepIn: folder } = given;
  const recording = folder === undefined ? undefined : new SimRecording(folder);
  const keep = (outcome: FailedRun | SimulationReport, verdict: string): void => {
    // The command line cannot replay a user's machine.
    const replay =
      trial === undefined
        ? replayLine({ seed, options })
        : `simulateMachine(${seed}, trial, ${JSON.stringify(options)})`;
    recording?.write(
      { title: `simulated cluster, seed ${seed}`, isFailed: 'kind' in outcome, text: `${replay}\n${verdict}` },
      outcome,
    );
  };
  const simulation =
    options.workload === undefined
      ? new ClusterSimulation(seed, options, trial, recording)
      : new BrokerSimulation(seed, options, await WORKLOADS[options.workload]!(), recording);
  const report = await simulation.run().catch((error: Error) => {
    const kind = error instanceof RunError ? error.kind : isSimulatorBug(error) ? 'tool' : 'correctness';
    const message = isSimulatorBug(error) ? (error.stack ?? error.message) : error.message;
    const { position, log } = simulation;
    const failed = { seed, options, kind, message, ...position, log, ...(folder && { folder }) };
    keep(failed, `${headline(kind)}: ${message}`);
    throw new SimulationError(failed, error);
  });
  keep(report, PASSED);
  return report;
}
