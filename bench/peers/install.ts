/**
 * The folder that holds other systems' servers and the compiled load drivers, and the package managers that fill it.
 * Each package manager runs with the user's own configuration. A folder counts as installed once it has a marker file,
 * so an interrupted installation starts over.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { homedir } from 'node:os';
import { basename, join, resolve } from 'node:path';
import { VarveError } from '../../src/errors/errors.js';
import { findProgram } from '../../harness/programs.js';

const MARKER = '.complete';
const OUTPUT_TAIL_LINES = 10;

/** Programs that must be on the PATH, and how to get them. */
export interface Toolchain {
  readonly programs: readonly string[];
  readonly install: string;
}

export const JAVA: Toolchain = {
  programs: ['java', 'javac', 'mvn'],
  install: 'install JDK 17 or later and Maven (Debian: apt-get install default-jdk-headless maven)',
};
export const GO: Toolchain = { programs: ['go'], install: 'install Go 1.26 or later' };
const CONDA: Toolchain = { programs: ['micromamba'], install: 'install micromamba' };

/** Something that is downloaded or compiled into one folder of the cache. */
export interface Package {
  /** The package's folder, relative to the cache. The name changes with the version. */
  readonly folder: string;
  readonly toolchain: Toolchain;
  /** Downloads or compiles the package into an empty folder. */
  build(folder: string): void;
}

function cacheFolder(): string {
  const { VARVE_PEERS_DIR, XDG_CACHE_HOME } = process.env;
  return resolve(VARVE_PEERS_DIR || join(XDG_CACHE_HOME || join(homedir(), '.cache'), 'varve', 'peers'));
}

/** The package's folder, or undefined if it is not installed. */
export function installedFolder(item: Package): string | undefined {
  const folder = join(cacheFolder(), item.folder);
  return existsSync(join(folder, MARKER)) ? folder : undefined;
}

/** A program in the package's bin folder, or else on the PATH. */
export function findInstalled(item: Package, program: string): string | undefined {
  const folder = installedFolder(item);
  return folder === undefined ? findProgram(program) : join(folder, 'bin', program);
}

/** The first program of the toolchain that is not on the PATH. */
export function missingProgram({ programs }: Toolchain): string | undefined {
  return programs.find((program) => findProgram(program) === undefined);
}

/**
 * Installs the package unless it is there, and returns its folder.
 * @throws VarveError INVALID_CONFIG if a tool is missing or fails, or the cache cannot be written
 */
export function install(item: Package, say: (line: string) => void): string {
  const installed = installedFolder(item);
  if (installed !== undefined) return installed;
  const missing = missingProgram(item.toolchain);
  if (missing !== undefined) {
    throw new VarveError('INVALID_CONFIG', `${item.folder} needs ${missing}: ${item.toolchain.install}`);
  }
  const folder = join(cacheFolder(), item.folder);
  try {
    rmSync(folder, { recursive: true, force: true });
    mkdirSync(folder, { recursive: true });
  } catch (cause) {
    const advice = 'set VARVE_PEERS_DIR to a writable folder';
    throw new VarveError('INVALID_CONFIG', `cannot create ${folder}: ${advice}`, { cause });
  }
  say(`installing ${folder}…`);
  item.build(folder);
  writeFileSync(join(folder, MARKER), '');
  return folder;
}

/** @throws VarveError INVALID_CONFIG, with the end of the program's output */
export function runTool(command: string, args: readonly string[], cwd: string, env: NodeJS.ProcessEnv = {}): void {
  const { status, stdout, stderr, error } = spawnSync(command, args, {
    cwd,
    env: { ...process.env, ...env },
    encoding: 'utf8',
    maxBuffer: Number.POSITIVE_INFINITY,
  });
  if (status === 0) return;
  const output = error?.message ?? `${stdout}${stderr}`.trim().split('\n').slice(-OUTPUT_TAIL_LINES).join('\n');
  throw new VarveError('INVALID_CONFIG', `${basename(command)} failed in ${cwd}:\n${output}`);
}

/** Puts Maven artifacts (`group:artifact:version`) and their runtime dependencies into `folder`/libs. */
export function fetchJars(folder: string, artifacts: readonly string[]): void {
  const coordinates = (artifact: string) => {
    const [group, name, version] = artifact.split(':');
    return `<groupId>${group}</groupId><artifactId>${name}</artifactId><version>${version}</version>`;
  };
  writeFileSync(
    join(folder, 'pom.xml'),
    `<project>
  <modelVersion>4.0.0</modelVersion>
  ${coordinates('varve:peer:0')}
  <dependencies>
${artifacts.map((artifact) => `    <dependency>${coordinates(artifact)}</dependency>`).join('\n')}
  </dependencies>
</project>
`,
  );
  const goal = ['dependency:copy-dependencies', '-DincludeScope=runtime', '-DoutputDirectory=libs'];
  runTool('mvn', ['--batch-mode', '--quiet', ...goal], folder);
}

export function mavenPackage(folder: string, artifacts: readonly string[]): Package {
  return { folder, toolchain: JAVA, build: (target) => fetchJars(target, artifacts) };
}

/** Builds bin/`program` in a module of its own, because `go install` refuses modules with replace directives. */
export function goPackage(name: string, version: string, module: string, program: string): Package {
  return {
    folder: `${name}-${version}`,
    toolchain: GO,
    build(folder) {
      runTool('go', ['mod', 'init', 'server'], folder);
      runTool('go', ['get', `${module}@v${version}`], folder);
      runTool('go', ['build', '-buildvcs=false', '-o', join('bin', program), module], folder);
    },
  };
}

export function condaPackage(name: string, version: string, condaName: string): Package {
  return {
    folder: `${name}-${version}`,
    toolchain: CONDA,
    build(folder) {
      // micromamba wants to create the prefix itself.
      rmSync(folder, { recursive: true });
      const spec = ['--channel', 'conda-forge', `${condaName}=${version}`];
      runTool('micromamba', ['create', '--quiet', '--yes', '--prefix', folder, ...spec], cacheFolder());
    },
  };
}
