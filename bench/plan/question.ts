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
/** The flags that ask for a preset. */
const PRESET_FLAGS = ['preset', 'rounds', 'survival'] as const;
/** The flags that describe a load of the user's own. */
const LOAD_FLAGS = ['rate', 'producers', 'processes', 'p99', 'keys'] as const;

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
  const ofPreset = flags.curves === false ? 'noCurves' : PRESET_FLAGS.find(isGiven);
  if (ofPreset !== undefined) {
    if (ofQuestion === undefined) return undefined;
    throw new VarveError(
      'INVALID_CONFIG',
      `${flagName(ofQuestion)}: not with ${flagName(ofPreset)}, which runs a preset`,
    );
  }
  const namesDurability = isGiven('acks') || isGiven('flush');
  // Commands with these flags have always measured the real disk, and scripts compare their figures over time.
  const isOnRealDisk = ROW_FLAGS.some(isList) || LOAD_FLAGS.some(isGiven);
  const asks = isScenario
    ? namesDurability && !isOnRealDisk && remote === undefined
    : namesDurability || ROW_FLAGS.some(isList) || isList('producers');
  return asks || ofQuestion !== undefined ? { environment: isOnRealDisk ? 'local' : 'cloud' } : undefined;
}

/** `minInsync` as it is typed: `--min-insync`. */
export function flagName(key: string): string {
  return `--${key.replace(/[A-Z]/g, '-$&').toLowerCase()}`;
}
