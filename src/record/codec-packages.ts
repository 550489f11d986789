/** Loads the native compression packages. If one fails to load, as in a bundled program, only its codec is disabled. */
import { VarveError } from '../errors.js';
import { requireNative } from '../package-files.js';
import type { Compression } from './types.js';

const failures = new Map<Compression, { readonly name: string; readonly cause: unknown }>();

/** Loads a codec's package; undefined if it does not load, which `checkCodecPackage` then reports. */
function load(compression: Compression, name: string): unknown {
  try {
    return requireNative(name);
  } catch (cause) {
    failures.set(compression, { name, cause });
    return undefined;
  }
}

export const lz4 = load('lz4', 'lz4-napi') as typeof import('lz4-napi');
export const snappy = load('snappy', 'snappy') as typeof import('snappy');

/** Loads the zstd package, for Node.js before 22.15, which has no zstd of its own. */
export function loadZstd(): typeof import('@toondepauw/node-zstd') {
  return load('zstd', '@toondepauw/node-zstd') as typeof import('@toondepauw/node-zstd');
}

/** @throws VarveError UNSUPPORTED_PLATFORM */
export function checkCodecPackage(compression: Compression): void {
  const failure = failures.get(compression);
  if (failure === undefined) return;
  throw new VarveError(
    'UNSUPPORTED_PLATFORM',
    `${compression} compression needs the native package ${failure.name}, which does not load. Install varve with its optional dependencies, next to the bundle if the program is bundled; gzip needs no package`,
    { cause: failure.cause },
  );
}
