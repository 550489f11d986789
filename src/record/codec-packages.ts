/** Loads each native compression package at its first use. If one fails to load, as in a bundled program, only its codec is disabled. */
import { VarveError } from '../errors/errors.js';
import { builtin, requireNative } from '../system/package-files.js';
import type { Compression } from './types.js';

interface Packages {
  lz4: typeof import('lz4-napi');
  snappy: typeof import('snappy');
  /** Only for Node.js before 22.15, which has no zstd of its own. */
  zstd: typeof import('@toondepauw/node-zstd');
}

const NAMES = { lz4: 'lz4-napi', snappy: 'snappy', zstd: '@toondepauw/node-zstd' } as const;
const loaded: Partial<Packages> = {};

/** @throws VarveError UNSUPPORTED_PLATFORM */
export function codecPackage<Name extends keyof Packages>(compression: Name): Packages[Name] {
  try {
    loaded[compression] ??= requireNative(NAMES[compression]) as Packages[Name];
    return loaded[compression] as Packages[Name];
  } catch (cause) {
    throw new VarveError(
      'UNSUPPORTED_PLATFORM',
      `${compression} compression needs the native package ${NAMES[compression]}, which does not load. Install varve with its optional dependencies, next to the bundle if the program is bundled; gzip needs no package`,
      { cause },
    );
  }
}

export function hasBuiltinZstd(): boolean {
  return 'zstdCompress' in builtin('zlib');
}

/** @throws VarveError UNSUPPORTED_PLATFORM */
export function checkCodecPackage(compression: Compression): void {
  if (compression === 'lz4' || compression === 'snappy' || (compression === 'zstd' && !hasBuiltinZstd()))
    codecPackage(compression);
}

/** For a server, whose first compressed batch may come when it has no file descriptor to load a package with. */
export function loadCodecPackages(): void {
  for (const compression of Object.keys(NAMES) as (keyof Packages)[]) {
    try {
      checkCodecPackage(compression);
    } catch {
      // The codec's first use reports it.
    }
  }
}
