/** Searches the files of a data directory, as someone who has its disk would. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { SimulatedCluster } from './cluster/simulated-cluster.js';

/** The files below a folder that hold this text. A running store may delete one meanwhile. */
export function filesWith(folder: string, text: string | Buffer): string[] {
  const has = (file: string): boolean => {
    try {
      return readFileSync(join(folder, file)).includes(text);
    } catch (error) {
      if (error.code === 'EISDIR' || error.code === 'ENOENT') return false;
      throw error;
    }
  };
  return readdirSync(folder, { recursive: true, encoding: 'utf8' }).filter(has);
}

/** The same for all disks of a simulated cluster, as "host/path". */
export function simulatedFilesWith(cluster: SimulatedCluster, text: string): string[] {
  return cluster.nodes.flatMap(({ machine: { host, fileSystem } }) =>
    [...fileSystem.files()].filter(([, bytes]) => bytes.includes(text)).map(([path]) => `${host}/${path}`),
  );
}
