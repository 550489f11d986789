/**
 * Turns flags into a plan. Every flag is validated here, once. Error messages name the flag, the value and what is
 * allowed; the command prints the message and exits with 2.
 */
import { ENVIRONMENT_NAMES } from '../../harness/emulation/limits.js';
import { optionalAddon } from '../../src/disk/addon.js';
import type { FlushMode } from '../../src/disk/disk.js';
import { VarveError } from '../../src/errors/errors.js';
import { quoted } from '../../src/input/terminal-text.js';
import {
  named,
  parseAcks,
  parseBoolean,
  parseChoice,
  parseDuration,
  parseInteger,
  parseList,
  parseNumber,
  parsePath,
  parseSize,
} from '../../src/input/values.js';
import { COMPRESSIONS, type Compression } from '../../src/record/types.js';
import { ARRIVALS } from '../load/arrivals.js';
import { ORDINARY_WORKLOAD } from '../load/workload.js';
import { NODES } from '../cluster/cluster.js';
import {
  loadEvents,
  MAX_PRODUCERS,
  MAX_RECORD_BYTES,
  MIN_RECORD_BYTES,
  type RecordTemplates,
  wholeEventTemplates,
} from '../payload/record-source.js';
import {
  type BatchSetting,
  type BenchPlan,
  KAFKA_BUFFER_BYTES,
  MAIN_TABLE,
  PRESETS,
  type PresetName,
  type SurvivalScope,
} from './plan.js';
import { LIMIT_FLAGS, LOCAL, namedEnvironment, parseDelay, type RemoteKind, withLimits } from './environments.js';
import { FAULT_NAMES } from './fault.js';
import { flagName, QUESTION_FLAGS, questionOf, refuseContradictions } from './question.js';
import { type Variant, variantsOf } from './variants.js';

export const VALUE_FLAGS = [
  ...(['preset', 'acks', 'flush', 'batch', 'compression', 'size', 'rounds', 'seconds', 'warmup'] as const),
  ...(['producers', 'processes', 'partitions', 'replicas', 'linger', 'window', 'rate', 'arrivals'] as const),
  ...(['payload', 'compressible', 'seed', 'survival', 'faults', 'strikes', 'environment', 'keys', 'p99'] as const),
  ...LIMIT_FLAGS,
  ...QUESTION_FLAGS,
];
export const SWITCHES = ['simulatePowerCut', 'kill', 'curves'] as const;

/** Raw flag values. Commander sets `kill` and `curves` to true unless there is a --no-… flag. */
export type BenchFlags = { readonly [Name in (typeof VALUE_FLAGS)[number]]?: string } & {
  readonly [Name in (typeof SWITCHES)[number]]?: boolean;
};

const SURVIVAL_SCOPES: readonly SurvivalScope[] = ['every', 'cells', 'none'];
const FLUSH_MODES: readonly FlushMode[] = ['sync', 'async', 'none'];
const MAX_WINDOW = 100_000;
const WINDOW_BYTES = 2 * 1024 * 1024;
const MAX_PARTITIONS = 1000;
const MAX_LOCAL_REPLICAS = 5;
const MAX_REMOTE_REPLICAS = 9;
const MAX_PROCESSES = 64;
const MAX_STRIKES = 100;
const MAX_LINGER_MS = 1000;
const MAX_BATCH_BYTES = 1024 * 1024;
/** The limit on record bytes in flight. The process holds two copies of each such record. */
const MAX_IN_FLIGHT_BYTES = 512 * 1024 * 1024;

/** @param isScenario whether the flags come from a scenario file @throws VarveError INVALID_CONFIG */
export function planFrom(flags: BenchFlags, remote?: RemoteKind, isScenario = false): BenchPlan {
  const question = questionOf(flags, remote, isScenario);
  refuseContradictions(flags, question);
  const presetName = flags.preset ?? (remote === undefined && !question ? 'default' : 'start');
  const preset = named('--preset', () => parseChoice(presetName, Object.keys(PRESETS) as PresetName[]));
  const { about: _, extraRounds, firstLoadSeconds, oneChange, ...base } = question ? MAIN_TABLE : PRESETS[preset];
  const producers = numbersOf('--producers', flags.producers, 1, MAX_PRODUCERS);
  // In a preset, a single number of producers belongs to the plan, and the main table has one.
  const variants = variantsFrom(flags, remote, question || producers?.length !== 1 ? producers : undefined);
  const nodes = Math.max(NODES, ...(variants ?? []).map(({ replicas = NODES }) => replicas));
  const events = flags.size === undefined && flags.compressible === undefined ? eventSizesOf(flags.payload) : undefined;
  const recordBytes = listOf('--size', flags.size, recordBytesOf) ?? (events ? [events.recordBytes] : base.recordBytes);
  const largest = Math.max(...recordBytes, events?.maxRecordBytes ?? 0);
  // A preset's larger-than-default window assumes records of about 1 KiB, so it shrinks for larger records.
  const ownWindow = Math.min(base.window, Math.max(PRESETS.default.window, Math.floor(WINDOW_BYTES / largest)));
  const windowWithin = (bytes: number): number =>
    Math.floor(bytes / largest / Math.max(...(producers ?? [base.producers])));
  // A preset's window is too small for Kafka's producer, whose five in-flight batches hold far more records if they are compressed.
  const kafkaWindow = remote === 'kafka' ? Math.min(MAX_WINDOW, windowWithin(KAFKA_BUFFER_BYTES)) : 0;
  const window = Math.min(Math.max(ownWindow, kafkaWindow), windowWithin(MAX_IN_FLIGHT_BYTES));
  const lightLoads =
    flags.curves !== false && (question !== undefined || (flags.rate === undefined && base.lightLoads === true));
  const hasMainTable = question !== undefined || (oneChange === true && lightLoads);
  // Flags that name settings only narrow a short (`oneChange`) run, which compares batch sizes and codecs beside its main table. Without
  // that table, --batch or --compression makes it measure the matrix of settings instead.
  const isOneChange = oneChange && (hasMainTable || (flags.batch ?? flags.compression) === undefined);
  const given = flags.rounds === undefined ? undefined : wholeNumber('--rounds', flags.rounds, 1, 1000);
  // In a scenario file, `rounds` are always those at the peak rate.
  const [pairs, rounds] = hasMainTable && !isScenario ? [given, undefined] : [undefined, given];
  const plan: BenchPlan = {
    ...base,
    ...(variants !== undefined && { variants }),
    // No answer of a one-change run depends on a comparison of peak rates.
    ...(rounds === undefined && !isOneChange && extraRounds !== undefined && { extraRounds }),
    ...(flags.warmup === undefined && firstLoadSeconds !== undefined && { firstLoadSeconds }),
    preset,
    ...(isOneChange && { oneChange }),
    ...(question && flags.batch !== undefined && { hasBatchRows: true }),
    ...(remote === undefined && nodes > NODES && { nodes }),
    ...environmentsOf(flags, question ? { environments: [namedEnvironment(question.environment)] } : base),
    lightLoads,
    acks: listOf('--acks', flags.acks, (text) => named('--acks', () => parseAcks(text))) ?? base.acks,
    flush: choicesOf('--flush', flags.flush, FLUSH_MODES) ?? base.flush,
    compression: choicesOf<Compression>('--compression', flags.compression, COMPRESSIONS) ?? base.compression,
    batch: listOf('--batch', flags.batch, batchOf) ?? base.batch,
    recordBytes,
    ...(events !== undefined && { wholeEvents: true }),
    rounds: rounds ?? base.rounds,
    ...(pairs !== undefined && { pairs }),
    seconds: flags.seconds === undefined ? base.seconds : seconds('--seconds', flags.seconds, 0.05, 3600),
    warmUpSeconds: flags.warmup === undefined ? base.warmUpSeconds : seconds('--warmup', flags.warmup, 0, 600),
    producers: producers === undefined ? base.producers : Math.max(...producers),
    window: flags.window === undefined ? window : wholeNumber('--window', flags.window, 1, MAX_WINDOW),
    seed: flags.seed === undefined ? base.seed : wholeNumber('--seed', flags.seed, 0, 2 ** 32 - 1),
    survival:
      flags.kill === false ? 'none' : (choiceOf('--survival', flags.survival, SURVIVAL_SCOPES) ?? base.survival),
    faults: choicesOf('--faults', flags.faults, FAULT_NAMES) ?? base.faults,
    ...(flags.strikes !== undefined && { strikes: wholeNumber('--strikes', flags.strikes, 1, MAX_STRIKES) }),
    ...(flags.simulatePowerCut === true && { simulatePowerCut: true }),
    curves: flags.curves !== false && flags.rate === undefined && base.curves === true,
    ...(flags.rate !== undefined && { ratePerSecond: decimal('--rate', flags.rate, 1, 1e9) }),
    ...arrivalsOf(flags),
    ...(flags.processes !== undefined && { processes: wholeNumber('--processes', flags.processes, 1, MAX_PROCESSES) }),
    ...(flags.compressible !== undefined && { compressible: compressibleOf(flags) }),
    ...(flags.payload !== undefined && { payloadFile: parsePath(flags.payload) }),
  };
  const inFlightBytes = plan.producers * plan.window * largest;
  if (inFlightBytes > MAX_IN_FLIGHT_BYTES) {
    throw invalid(
      `--producers × --window × the largest record is ${Math.round(inFlightBytes / 2 ** 20)} MiB in flight; at most ${MAX_IN_FLIGHT_BYTES / 2 ** 20} MiB are allowed`,
    );
  }
  if (variants?.every(({ idempotence }) => idempotence === undefined) === false && !plan.acks.includes('all'))
    throw invalid('--idempotence: only acks=all can be idempotent, so add it to --acks');
  const asksForAdvice = !question || (flags.p99 ?? flags.keys) !== undefined;
  return {
    ...(remote === undefined ? plan : remotePlan(plan, flags, remote)),
    ...(asksForAdvice && workloadFrom(flags, plan)),
    ...(plan.sustainedSeconds !== undefined && sustainedTimes(flags, plan)),
  };
}

/** The combinations of the optional settings, without those that cannot exist. */
function variantsFrom(
  flags: BenchFlags,
  remote: RemoteKind | undefined,
  producers: readonly number[] | undefined,
): Variant[] | undefined {
  const mostReplicas = remote === undefined ? MAX_LOCAL_REPLICAS : MAX_REMOTE_REPLICAS;
  const replicas = numbersOf('--replicas', flags.replicas, 1, mostReplicas);
  const farReplicaMs = listOf('--far-replica', flags.farReplica, (text) =>
    named('--far-replica', () => parseDelay(text)),
  );
  // Only then is the far node certain to hold a replica of every partition.
  if (farReplicaMs !== undefined && replicas !== undefined && (replicas.length > 1 || replicas[0]! < NODES))
    throw invalid(`--far-replica: needs a single value of --replicas, from ${NODES} to ${MAX_LOCAL_REPLICAS}`);
  if (farReplicaMs !== undefined && remote === undefined && optionalAddon() === null)
    throw invalid('--far-replica: emulation needs the native addon, which runs on Linux');
  const variants = variantsOf({
    partitions: numbersOf('--partitions', flags.partitions, 1, MAX_PARTITIONS),
    replicas,
    producers,
    lingerMs: listOf('--linger', flags.linger, (text) =>
      named('--linger', () => parseDuration(text, 'ms', [0, MAX_LINGER_MS])),
    ),
    farReplicaMs,
    minInSyncReplicas: numbersOf('--min-insync', flags.minInsync, 1, Math.max(...(replicas ?? [NODES]))),
    idempotence: listOf('--idempotence', flags.idempotence, (text) => named('--idempotence', () => parseBoolean(text))),
  });
  const possible = variants?.filter(({ minInSyncReplicas = 1, replicas = NODES }) => minInSyncReplicas <= replicas);
  const unused = replicas?.find((count) => !possible?.some((one) => one.replicas === count));
  if (unused !== undefined) throw invalid(`--min-insync: every value is more than the ${unused} of --replicas`);
  return possible;
}

/** In a sustained run, --seconds is the time at each rate. The round before, which only finds the peak rates, stays short. */
function sustainedTimes(flags: BenchFlags, plan: BenchPlan): Partial<Pick<BenchPlan, 'seconds' | 'sustainedSeconds'>> {
  if (!plan.curves)
    throw invalid(
      `${flags.rate ? '--rate' : '--no-curves'}: not with --preset sustained, which measures a range of rates`,
    );
  if ((plan.processes ?? 1) > 1)
    throw invalid('--processes: not with --preset sustained, whose producers share a process with their consumer');
  if (flags.seconds === undefined) return {};
  return { seconds: Math.min(plan.seconds, PRESETS.sustained.seconds), sustainedSeconds: plan.seconds };
}

/** The ordinary workload, changed by the flags. Of a list, the largest value counts. */
function workloadFrom(flags: BenchFlags, plan: BenchPlan): Pick<BenchPlan, 'workload'> {
  const varied = (name: 'lingerMs' | 'partitions'): number[] => [
    ...new Set(plan.variants?.flatMap((one) => one[name] ?? [])),
  ];
  const hasChoice = [plan.batch, plan.compression, varied('lingerMs')].some(({ length }) => length > 1);
  if (!hasChoice && (flags.p99 ?? flags.keys) === undefined) return {};
  const { p99 } = flags;
  return {
    workload: {
      ...ORDINARY_WORKLOAD,
      ...(plan.ratePerSecond !== undefined && { ratePerSecond: plan.ratePerSecond }),
      ...arrivalsOf(flags),
      ...(flags.producers !== undefined && { producers: plan.producers }),
      ...(flags.partitions !== undefined && { partitions: Math.max(...varied('partitions')) }),
      ...(flags.keys !== undefined && { keys: wholeNumber('--keys', flags.keys, 0, 1e9) }),
      ...(p99 !== undefined && { p99BudgetMs: named('--p99', () => parseDuration(p99, 'ms', [1, 60_000])) }),
      ...((flags.size ?? flags.compressible) !== undefined && { valueBytes: Math.max(...plan.recordBytes) }),
      axes: {
        ...(flags.linger !== undefined && { lingerMs: varied('lingerMs') }),
        ...(flags.batch !== undefined && { batchBytes: plan.batch.filter((size) => size !== 'record') }),
        ...(flags.compression !== undefined && { compression: plan.compression }),
      },
    },
  };
}

function environmentsOf(flags: BenchFlags, preset: Pick<BenchPlan, 'environments'>): Pick<BenchPlan, 'environments'> {
  const chosen = choicesOf('--environment', flags.environment, ENVIRONMENT_NAMES)?.map(namedEnvironment);
  const canEmulate = optionalAddon() !== null;
  const environments = withLimits(chosen ?? (canEmulate ? preset.environments : undefined) ?? [LOCAL], flags);
  if (canEmulate || environments.every(({ emulated }) => emulated === undefined)) return { environments };
  throw invalid('--environment: emulation needs the native addon, which runs on Linux');
}

function remotePlan(plan: BenchPlan, flags: BenchFlags, name: RemoteKind): BenchPlan {
  const localOnly = [
    'environment',
    ...LIMIT_FLAGS,
    'faults',
    'strikes',
    'simulatePowerCut',
    'processes',
    'farReplica',
  ] as const;
  const refused = [
    ...localOnly.filter((flag) => flags[flag] !== undefined),
    ...(flags.survival !== undefined && plan.survival !== 'none' ? ['survival'] : []),
  ].map(flagName);
  if (refused.length > 0)
    throw invalid(`${refused.join(', ')}: only for the benchmark's own nodes, not with --${name}`);
  const { budgetSeconds: _, ...unhurried } = plan;
  // A Kafka topic keeps the cluster's default, unless an fsync is asked for.
  const flush = name === 'kafka' && flags.flush === undefined ? (['none'] as const) : plan.flush;
  if (name === 'kafka' && flush.some((mode) => mode === 'async'))
    throw invalid("--flush: with --kafka, give sync (flush.messages=1) or none (the cluster's default)");
  return { ...unhurried, flush, environments: [{ name }], survival: 'none', faults: [] };
}

/** The sizes of a payload file's events as records. */
function eventSizesOf(payload: string | undefined): RecordTemplates | undefined {
  if (payload === undefined) return undefined;
  const templates = named('--payload', () => wholeEventTemplates(loadEvents(parsePath(payload)), 0));
  if (templates.maxRecordBytes <= MAX_RECORD_BYTES / 2) return templates;
  throw invalid(
    `--payload: ${quoted(payload)} has an event longer than ${MAX_RECORD_BYTES / 2048} KiB; give --size to cut the file into records`,
  );
}

export function items(flag: string, text: string): string[] {
  return listOf(flag, text, (item) => item)!;
}

function listOf<T>(flag: string, text: string | undefined, parse: (item: string) => T): T[] | undefined {
  if (text === undefined) return undefined;
  const list = named(flag, () => parseList(text)).map((item) => parse(item));
  if (new Set(list).size !== list.length) throw invalid(`${flag}: ${quoted(text)} names a value twice`);
  return list;
}

export function choicesOf<T extends string>(
  flag: string,
  text: string | undefined,
  allowed: readonly T[],
): T[] | undefined {
  return listOf(flag, text, (item) => named(flag, () => parseChoice(item, allowed)));
}

function numbersOf(flag: string, text: string | undefined, min: number, max: number): number[] | undefined {
  return listOf(flag, text, (item) => wholeNumber(flag, item, min, max));
}

function choiceOf<T extends string>(flag: string, text: string | undefined, allowed: readonly T[]): T | undefined {
  const [choice, more] = choicesOf(flag, text, allowed) ?? [];
  if (more !== undefined) throw invalid(`${flag}: give one of ${allowed.join(', ')}`);
  return choice;
}

function compressibleOf({ compressible, payload }: BenchFlags): number {
  if (payload !== undefined) throw invalid('--compressible and --payload exclude each other: give only one');
  return decimal('--compressible', compressible as string, 1, 100);
}

function arrivalsOf({ rate, arrivals }: BenchFlags): Pick<BenchPlan, 'arrivals'> {
  const kind = choiceOf('--arrivals', arrivals, ARRIVALS);
  if (kind === undefined) return {};
  if (rate === undefined) throw invalid('--arrivals: requires --rate');
  return { arrivals: kind };
}

/** Parses a batch size: 1 means one record per batch, and any other number is bytes. */
function batchOf(text: string): BatchSetting {
  const bytes = named('--batch', () => parseSize(text));
  if (bytes === 1) return 'record';
  if (bytes >= 1024 && bytes <= MAX_BATCH_BYTES) return bytes;
  throw invalid(
    `--batch: invalid size ${quoted(text)}: expected 1 (one record per batch), or 1KiB to ${MAX_BATCH_BYTES / 2 ** 20}MiB`,
  );
}

export function recordBytesOf(text: string): number {
  return named('--size', () => parseSize(text, [MIN_RECORD_BYTES, MAX_RECORD_BYTES / 2]));
}

export function wholeNumber(flag: string, text: string, min: number, max: number): number {
  return named(flag, () => parseInteger(text, [min, max]));
}

export function decimal(flag: string, text: string, min: number, max: number): number {
  return named(flag, () => parseNumber(text, [min, max]));
}

/** A duration; a number without a unit is seconds. */
export function seconds(flag: string, text: string, min: number, max: number): number {
  return named(flag, () => parseDuration(text, 's', [min, max]));
}

function invalid(message: string): VarveError {
  return new VarveError('INVALID_CONFIG', message);
}
