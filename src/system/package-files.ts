/**
 * Finds what cannot be bundled: Varve's package folder, which holds the addon, and the native compression packages. This
 * file runs from src/, from dist/ and from inside a user's bundle, so nothing here may fail at import.
 */
import { existsSync, readFileSync, realpathSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

export interface InstalledPackage {
  readonly root: string;
  readonly version: string;
}

/** A CommonJS bundle has no `import.meta.url`. */
const THIS_FILE = import.meta.url === undefined ? __filename : fileURLToPath(import.meta.url);

/** Varve's installed package; undefined in a bundle that was deployed without its node_modules. */
export const VARVE_PACKAGE: InstalledPackage | undefined = findPackage(dirname(THIS_FILE));

function findPackage(folder: string): InstalledPackage | undefined {
  const found = packageAt(folder) ?? packageAt(join(folder, 'node_modules', 'varve'));
  return found ?? (dirname(folder) === folder ? undefined : findPackage(dirname(folder)));
}

function packageAt(root: string): InstalledPackage | undefined {
  try {
    const { name, version } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as Record<string, string>;
    return name === 'varve' ? { root: realpathSync(root), version: version! } : undefined;
  } catch {
    return undefined;
  }
}

/** `require` at run time, which bundlers do not follow. */
export function requireNative(id: string): unknown {
  const from = VARVE_PACKAGE === undefined ? THIS_FILE : join(VARVE_PACKAGE.root, 'package.json');
  return createRequire(from)(id);
}

interface LazyModules {
  child_process: typeof import('node:child_process');
  cluster: typeof import('node:cluster')['default'];
  dns: typeof import('node:dns');
  http: typeof import('node:http');
  https: typeof import('node:https');
  net: typeof import('node:net');
  stream: typeof import('node:stream');
  tls: typeof import('node:tls');
  v8: typeof import('node:v8');
  worker_threads: typeof import('node:worker_threads');
  zlib: typeof import('node:zlib');
}

/** Loads one of Node.js' larger modules at its first use, since a program that only opens a log needs none of them. */
export function builtin<Name extends keyof LazyModules>(name: Name): LazyModules[Name] {
  return process.getBuiltinModule(name as string) as LazyModules[Name];
}

/** The addon files of the package at `root`, in the order to try them. A local build comes first, since it fits this machine. */
export function addonFiles(root: string, platform: string): string[] {
  // Only the addon for this system's C library is tried. One that was built for the other (glibc or musl) may load, and crash later.
  const prebuilt = join(root, 'prebuilds', platform, usesMusl() ? 'varve.musl.node' : 'varve.node');
  return [join(root, 'build', 'Release', 'varve.node'), prebuilt].filter((file) => existsSync(file));
}

/**
 * msgpackr's optional addon, which speeds up the decoding of strings. scripts/bundle.mjs makes the package's msgpackr call this instead of
 * loading msgpackr-extract, whose install script package managers refuse. msgpackr catches the error where it is not installed.
 */
export function requireStringExtractor(): unknown {
  if (process.platform !== 'linux') return undefined;
  const folder = `@msgpackr-extract/msgpackr-extract-${process.platform}-${process.arch}`;
  const libc = usesMusl() ? 'musl' : 'glibc';
  try {
    return requireNative(`${folder}/node.abi${process.versions.modules}.${libc}.node`);
  } catch {
    return requireNative(`${folder}/node.napi.${libc}.node`);
  }
}

function usesMusl(): boolean {
  try {
    return !/\/libc(\.so\.6|-2\.\d+\.so)\b/.test(readFileSync('/proc/self/maps', 'latin1'));
  } catch {
    // `getReport` is slow, so it is used only without /proc.
    const { header } = process.report.getReport() as { header: { glibcVersionRuntime?: string } };
    return header.glibcVersionRuntime === undefined;
  }
}
