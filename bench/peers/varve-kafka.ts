/** Varve's Kafka listener on three nodes, driven by the same Java client as Kafka's rows. */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { freePorts } from '../../harness/free-ports.js';
import { compiled } from '../../harness/package-root.js';
import { VERSION } from '../../src/cluster/version.js';
import type { Broker, Row } from './broker.js';
import { kafka } from './kafka.js';
import { ServerProcess } from './server-process.js';

const NODES = 3;

const ROW: Row = {
  name: 'Varve, Kafka listener',
  ack: 'majority-disk',
  settings: 'min.insync.replicas=2',
  isDefault: false,
  options: { replicas: NODES, 'min.insync.replicas': 2 },
};

export const varveKafka: Broker = {
  name: 'varve-kafka',
  role: 'listener',
  driver: kafka.driver,
  // For the client's JVM.
  warmUpFactor: 3,
  find: () => compiled('src/cli/main.js'),

  async start(program, { folder, cleanup }) {
    const addresses = (await freePorts(2 * NODES)).map((port) => `127.0.0.1:${port}`);
    const [listeners, peers] = [addresses.slice(0, NODES), addresses.slice(NODES)];
    const servers = listeners.map((listener, i) => {
      const name = `varve-${i + 1}`;
      const home = join(folder, name);
      mkdirSync(home);
      const args = [
        ...[program, 'node', '--id', `${i + 1}`, '--cluster-id', 'bench', '--data', 'data', '--format-if-missing'],
        ...['--listen', peers[i]!, '--peers', peers.map((address, j) => `${j + 1}@${address}`).join(',')],
        ...['--kafka-listen', listener],
      ];
      return new ServerProcess({ name, command: process.execPath, args, folder: home }, cleanup);
    });
    return [{ address: listeners.join(','), servers, version: VERSION, rows: () => [ROW] }];
  },

  external: (address) => ({ address, servers: [], rows: () => [ROW] }),
};
