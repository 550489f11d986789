/**
 * Advises on batching and compression for a workload. It computes the grid, and measures its best point against the present settings.
 * A point that loses gives way to a milder one. If none wins, the advice is to change nothing.
 */
import { bytes } from '../../harness/report/format.js';
import {
  type Batching,
  batchBytesFor,
  CLIENT_DEFAULTS,
  type ClientName,
  DEFAULT_LIMIT_BYTES,
  withinLimit,
} from '../clients/client-settings.js';
import { CLIENTS, type Client } from './batching.js';
import {
  AS_GOOD,
  CODECS_BY_COST,
  choose,
  chooseCodec,
  keepsBudget,
  LINGER_SHARE,
  type Objection,
  objectionTo,
} from './choice.js';
import { computeGrid, GRID_AXES, type GridAxes, type GridPoint, predict } from './grid.js';
import type { ReplayTarget } from './replay.js';
import { runTrial, type TrialMeasurement } from './trial.js';
import { factsOf, type Workload, type WorkloadFacts } from '../load/workload.js';

/** A point of the grid: its own figures are computed, and those in `measured` are not. */
export interface MeasuredPoint extends GridPoint {
  readonly measured: TrialMeasurement;
}

/** Holds no key and no value. */
export interface Advice {
  readonly workload: WorkloadFacts;
  /** The client that the grid is computed for. */
  readonly client: Client;
  readonly grid: readonly GridPoint[];
  readonly present: MeasuredPoint;
  /** Absent if nothing should change. */
  readonly advised?: MeasuredPoint;
  /** The present settings with only the advised codec, if the advice changes more. With an objection, it is no step of its own. */
  readonly codecStep?: MeasuredPoint & { readonly objection?: Objection };
  /** The settings that were measured and lost, in that order. */
  readonly rejected: readonly (MeasuredPoint & { readonly objection: Objection })[];
  /** Whether the advised settings, or else the present ones, kept the p99 budget. */
  readonly keepsBudget: boolean;
  /** What each client should use, with its computed figures. */
  readonly clients: Readonly<Record<Client, GridPoint>>;
  /** Each client's defaults with only the advised codec, where that alone saves bytes. */
  readonly codecAlone?: Readonly<Partial<Record<ClientName, GridPoint>>>;
}

export interface AdviceOptions {
  /** The client that has the present settings. Default: the one that the target's producers batch like. */
  readonly client?: Client;
  readonly axes?: GridAxes;
  /** The length of one round. A trial takes about 7 times as long for each of its settings. Default: 2. */
  readonly seconds?: number;
  /** The cores that the nodes and the producers share. If the workload saturates them, the p99 budget cannot be judged. */
  readonly cores?: number;
  /** Called before each trial. */
  readonly say?: (line: string) => void;
}

const TRIALS_MAX = 3;
/** Nodes that take this share of the cores leave too little for the producers, and so do nodes that leave no whole core. */
const SATURATED_SHARE = 0.7;

/** @throws RecordsMissing, or the error of a failed send */
export function advise(
  workload: Workload,
  present: Batching,
  target: ReplayTarget,
  { client = target.client, axes = GRID_AXES, seconds = 2, cores, say }: AdviceOptions = {},
): Promise<Advice> {
  return adviseBy(
    workload,
    present,
    client,
    axes,
    (all) => {
      const [, candidate, alone] = all;
      const others = candidate ? ` against ${batchingText(candidate)}` : '';
      say?.(`measuring the present settings${others}${alone ? `, and ${alone.compression} alone` : ''}`);
      return runTrial(target, workload, all, seconds);
    },
    cores,
  );
}

/** @param measure runs a trial of the present settings and, if there are any, a candidate and its codec alone */
export async function adviseBy(
  workload: Workload,
  settings: Batching,
  client: Client,
  axes: GridAxes,
  measure: (all: readonly Batching[]) => Promise<TrialMeasurement[]>,
  cores = Infinity,
): Promise<Advice> {
  const { p99BudgetMs } = workload;
  const grid = gridAround(workload, client, settings, axes);
  const computed = predict(workload, client, settings);
  const rejected: Advice['rejected'][number][] = [];
  let measured: TrialMeasurement | undefined;
  let advised: MeasuredPoint | undefined;
  let codecStep: Advice['codecStep'];
  for (let left = grid; advised === undefined && rejected.length < TRIALS_MAX; ) {
    let point = choose(left, computed, p99BudgetMs);
    if (point === undefined) {
      measured ??= (await measure([settings]))[0]!;
      const lost = { ...computed, measured };
      const quicker = left.filter((one) => mayAvoid('over-budget', one.settings, lost, settings, p99BudgetMs));
      if (measured.p99Ms > p99BudgetMs) point = choose(quicker, computed, p99BudgetMs, true);
    }
    if (point === undefined) break;
    const alone = { ...settings, compression: point.settings.compression };
    const hasTwoSteps = [settings, point.settings].every((one) => batchingText(one) !== batchingText(alone));
    const trial = await measure([settings, point.settings, ...(hasTwoSteps ? [alone] : [])]);
    measured = trial[0]!;
    const candidate = { ...point, measured: trial[1]! };
    const busyCores = ((candidate.measured.nodesCpuUs ?? 0) * workload.trace.length) / (1000 * workload.durationMs);
    // On saturated cores, latency is the wait for the CPU. Bytes and the peak rate can still be compared.
    const isSaturated = busyCores > Math.min(SATURATED_SHARE * cores, cores - 1);
    const isSlow = !keepsBudget(measured, p99BudgetMs + computed.waitP99Ms);
    const budgetMs = isSaturated || isSlow ? Infinity : p99BudgetMs;
    const objection = objectionTo(candidate.measured, measured, budgetMs);
    if (objection === undefined) {
      advised = candidate;
      if (hasTwoSteps)
        codecStep = judgedStep({ ...predict(workload, client, alone), measured: trial[2]! }, measured, budgetMs);
    } else {
      rejected.push({ ...candidate, objection });
      left = left.filter((one) => mayAvoid(objection, one.settings, candidate, settings, p99BudgetMs));
    }
  }
  const present = { ...computed, measured: measured! };
  const forClient = (other: Client): GridPoint => {
    if (other === client) return predict(workload, client, (advised ?? present).settings);
    return advised ? translated(workload, other, advised.settings) : predict(workload, other, CLIENT_DEFAULTS[other]);
  };
  return {
    workload: factsOf(workload),
    client,
    grid,
    present,
    ...(advised && { advised }),
    ...(codecStep && { codecStep }),
    rejected,
    keepsBudget: keepsBudget((advised ?? present).measured, p99BudgetMs),
    clients: Object.fromEntries(CLIENTS.map((one) => [one, forClient(one)])) as Advice['clients'],
    ...(advised && { codecAlone: codecStep?.objection ? {} : codecAlone(workload, advised.settings) }),
  };
}

/** The codec alone must do no harm. Whether it saves enough depends on each client's batches, so `codecAlone` decides that. */
function judgedStep(
  step: MeasuredPoint,
  present: TrialMeasurement,
  budgetMs: number,
): NonNullable<Advice['codecStep']> {
  const objection = objectionTo(step.measured, present, keepsBudget(present, budgetMs) ? budgetMs : Infinity);
  return objection === undefined || objection === 'no-saving' ? step : { ...step, objection };
}

/** The grid of the axes and the present settings, with the batch sizes that the client and the topic can take. */
export function gridAround(
  workload: Workload,
  client: Client,
  present: Batching,
  axes: GridAxes,
  limitBytes = DEFAULT_LIMIT_BYTES,
): GridPoint[] {
  const sizes = axes.batchBytes.map((size) => Math.min(size, batchBytesFor(client, size, workload.partitions)));
  return computeGrid(workload, client, {
    lingerMs: [...new Set([...axes.lingerMs, present.lingerMs])].sort((a, b) => a - b),
    batchBytes: [...new Set([...sizes.map((size) => withinLimit(size, limitBytes)), present.batchBytes])],
    compression: [...new Set([...axes.compression, present.compression])],
  });
}

function codecAlone(workload: Workload, { compression }: Batching): NonNullable<Advice['codecAlone']> {
  if (compression === 'none') return {};
  const entry = (name: ClientName, model: Client, settings: Batching): [ClientName, GridPoint][] => {
    const point = predict(workload, model, settings);
    const plain = predict(workload, model, { ...settings, compression: 'none' });
    return chooseCodec(new Map([[settings.compression, point.bytesPerRecord]]), plain.bytesPerRecord)
      ? [[name, point]]
      : [];
  };
  return Object.fromEntries([
    ...CLIENTS.flatMap((one) => entry(one, one, { ...CLIENT_DEFAULTS[one], compression })),
    ...entry('kafkajs', 'java', { ...CLIENT_DEFAULTS.java, lingerMs: 0, compression: 'gzip' }),
  ]);
}

/** Whether `next` may avoid the objection to the settings that lost. */
function mayAvoid(
  objection: Objection,
  next: Batching,
  lost: MeasuredPoint,
  present: Batching,
  budgetMs: number,
): boolean {
  const cost = ({ compression }: Batching): number => CODECS_BY_COST.indexOf(compression);
  const isShorter = next.lingerMs < lost.settings.lingerMs;
  if (objection === 'over-budget')
    return (
      isShorter &&
      (next.lingerMs === present.lingerMs || next.lingerMs + lost.measured.p99Ms - lost.waitP99Ms <= budgetMs)
    );
  if (objection === 'lower-peak')
    return cost(lost.settings) > cost(present) ? cost(next) < cost(lost.settings) : isShorter;
  return false;
}

/**
 * The same linger and codec for another client. Its batch size stays at its default unless a larger one saves bytes, since Java
 * allocates a whole batch for each partition, however little it holds.
 */
export function translated(
  workload: Workload,
  client: Client,
  advised: Batching,
  limitBytes = DEFAULT_LIMIT_BYTES,
): GridPoint {
  const sizes = [
    ...new Set(
      GRID_AXES.batchBytes.map((size) => withinLimit(batchBytesFor(client, size, workload.partitions), limitBytes)),
    ),
  ];
  // A linger below the client's default would only lower its peak rate.
  const usualMs = CLIENT_DEFAULTS[client].lingerMs;
  const lingerMs = Math.max(advised.lingerMs, usualMs <= LINGER_SHARE * workload.p99BudgetMs ? usualMs : 0);
  const points = sizes.map((batchBytes) => predict(workload, client, { ...advised, lingerMs, batchBytes }));
  return points.find(({ bytesPerRecord }) => bytesPerRecord <= AS_GOOD * points.at(-1)!.bytesPerRecord)!;
}

export function batchingText({ lingerMs, batchBytes, compression }: Batching): string {
  return `linger ${lingerMs} ms, ${bytes(batchBytes)} batches, ${compression === 'none' ? 'no compression' : compression}`;
}
