/** Compiles the load drivers of tools/peers. A driver's folder is named after a hash of its sources and dependencies. */
import { createHash } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { packageRoot } from '../../harness/package-root.js';
import { fetchJars, GO, JAVA, type Package, runTool } from './install.js';

const HISTOGRAM = 'org.hdrhistogram:HdrHistogram:2.2.2';
/** JVM flags: the throughput collector, and a heap that does not have to grow during a measurement. */
const JVM_FLAGS = ['-XX:+UseParallelGC', '-Xms512m'];

export interface DriverPackage extends Package {
  /** The client libraries, with their versions. */
  readonly client: string;
  /** The command line, given the folder in which the package is installed. */
  command(folder: string): readonly [string, ...string[]];
}

/**
 * @param classes files of tools/peers/java, without the extension; the first implements `Client`
 * @param artifacts the client libraries, as `group:artifact:version`
 */
export function javaDriver(classes: readonly [string, ...string[]], artifacts: readonly string[]): DriverPackage {
  const sources = ['Client', 'Driver', 'Load', 'Ledger', ...classes].map((name) => sourcePath('java', `${name}.java`));
  const jars = [...artifacts, HISTOGRAM];
  const classPath = (folder: string) => ['-cp', [join(folder, 'classes'), join(folder, 'libs', '*')].join(delimiter)];
  return {
    folder: folderName(classes[0].toLowerCase(), sources, jars),
    toolchain: JAVA,
    client: artifacts.map((artifact) => artifact.split(':').slice(1).join(' ')).join(', '),
    build(folder) {
      fetchJars(folder, jars);
      runTool('javac', ['--release', '17', '-proc:none', ...classPath(folder), '-d', 'classes', ...sources], folder);
    },
    command: (folder) => ['java', ...JVM_FLAGS, ...classPath(folder), 'Driver', classes[0]],
  };
}

/**
 * @param name a folder of tools/peers/go
 * @param module the client library, whose version go.mod gives
 */
export function goDriver(name: string, module: string): DriverPackage {
  const filesIn = (folder: string) => readdirSync(sourcePath('go', folder)).map((file) => join(folder, file));
  const sources = ['go.mod', ...filesIn('driver'), ...filesIn(name)].map((file) => sourcePath('go', file));
  const version = readFileSync(sourcePath('go', 'go.mod'), 'utf8').split(`${module} v`)[1]?.split('\n')[0];
  return {
    folder: folderName(name, sources, []),
    toolchain: GO,
    client: `${module.replace(/^[^/]+\/|\/v\d+$/g, '')} ${version}`,
    build: (folder) =>
      runTool('go', ['build', '-buildvcs=false', '-o', join(folder, 'driver'), `./${name}`], sourcePath('go'), {
        GOWORK: 'off',
      }),
    command: (folder) => [join(folder, 'driver')],
  };
}

function sourcePath(...parts: string[]): string {
  return join(packageRoot(), 'tools', 'peers', ...parts);
}

function folderName(name: string, sources: readonly string[], dependencies: readonly string[]): string {
  const hash = createHash('sha256').update(dependencies.join());
  for (const file of sources) hash.update(readFileSync(file));
  return join('drivers', `${name}-${hash.digest('hex').slice(0, 12)}`);
}
