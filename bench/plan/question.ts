/**
 * Decides whether a command asks a question. A question gets the main table alone, with a row for each combination of the values that its
 * flags list. Any other command runs a preset, which its flags filter.
 */
import { VarveError } from '../../src/errors/errors.js';
import type { RemoteKind } from './environments.js';
import type { BenchFlags } from './options.js';

/** The flags whose values are rows in a question, and filters in a preset. */
const ROW_FLAGS = ['batch', 'compression', 'size', 'partitions', 'replicas', 'linger', 'environment'] as const;
/** The flags that only a question has. */
export const QUESTION_FLAGS = ['minInsync', 'idempotence', 'farReplica'] as const;
/** The keys that make a scenario file describe a preset's matrix. */
const MATRIX_KEYS = ['rounds', 'survival'] as const;
/** The keys by which a scenario file describes a load of its own, which it measures on the real disk. */
const LOAD_KEYS = ['rate', 'producers', 'processes', 'p99', 'keys'] as const;

export interface Question {
  /** The environment, unless the flags name one. */
  readonly environment: 'local' | 'cloud';
}

/**
 * @param isScenario whether the flags come from a scenario file, whose lists describe a matrix
 * @returns undefined if the flags ask for a preset
 * @throws VarveError INVALID_CONFIG if they ask for both
 */
export function questionOf(
  flags: BenchFlags,
  remote: RemoteKind | undefined,
  isScenario: boolean,
): Question | undefined {
  const isGiven = (name: keyof BenchFlags): boolean => flags[name] !== undefined;
  const isList = (name: (typeof ROW_FLAGS)[number] | 'producers'): boolean => flags[name]?.includes(',') === true;
  const ofQuestion = QUESTION_FLAGS.find(isGiven);
  const ofMatrix = flags.curves === false ? 'noCurves' : MATRIX_KEYS.find(isGiven);
  const ofPreset = isGiven('preset') ? 'preset' : isScenario ? ofMatrix : undefined;
  if (ofPreset !== undefined) {
    if (ofQuestion === undefined) return undefined;
    throw new VarveError(
      'INVALID_CONFIG',
      `${flagName(ofQuestion)}: not with ${flagName(ofPreset)}, which runs a preset`,
    );
  }
  const namesDurability = isGiven('acks') || isGiven('flush');
  const isOnRealDisk = isScenario && (ROW_FLAGS.some(isList) || LOAD_KEYS.some(isGiven));
  const asks = isScenario
    ? namesDurability && !isOnRealDisk && remote === undefined
    : namesDurability || ROW_FLAGS.some(isList) || isList('producers');
  return asks || ofQuestion !== undefined ? { environment: isOnRealDisk ? 'local' : 'cloud' } : undefined;
}

/** @throws VarveError INVALID_CONFIG if one flag would make another do nothing */
export function refuseContradictions(flags: BenchFlags, question: Question | undefined): void {
  const refuse = (name: string, other: string): never => {
    throw new VarveError('INVALID_CONFIG', `${flagName(name)}: not with ${other}: leave out one of them`);
  };
  const { kill, survival, curves, rate, p99, keys, processes } = flags;
  if (kill === false && survival !== undefined && survival !== 'none') refuse('survival', '--no-kill');
  const ofFaults =
    (['faults', 'strikes'] as const).find((name) => flags[name] !== undefined) ??
    (flags.simulatePowerCut && 'simulatePowerCut');
  if (ofFaults && (kill === false || survival === 'none'))
    refuse(ofFaults, `${kill === false ? '--no-kill' : '--survival none'}, which injects no fault`);
  if (question === undefined) return;
  if (curves === false && rate !== undefined && (p99 ?? keys) === undefined)
    refuse('rate', "--no-curves, which skips a question's load at that rate");
  if (processes !== undefined)
    throw new VarveError(
      'INVALID_CONFIG',
      "--processes: a question's producers share one process: add --preset default",
    );
}

/** `minInsync` as it is typed: `--min-insync`. */
export function flagName(key: string): string {
  return `--${key.replace(/[A-Z]/g, '-$&').toLowerCase()}`;
}
