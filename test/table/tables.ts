/** Opens tables that are closed when the test ends. */
import { onTestFinished } from 'vitest';
import { Table, type TableOptions } from '../../src/table/main.js';
import { type Overrides, simulateCluster, type TestCluster, until } from '../cluster/harness.js';
import { SMALL_STORE } from '../store/small-store.js';
import { temporaryDirectory } from '../temporary-directory.js';

export const MIB = 2 ** 20;

export function tableOf(options: TableOptions, cluster?: TestCluster): Table {
  const table = new Table({ segmentBytes: MIB, ...options }, cluster?.runtime);
  onTestFinished(() => table.close());
  return table;
}

export const localTable = (options: TableOptions = {}) =>
  tableOf({ directory: temporaryDirectory(), store: SMALL_STORE, ...options });

export const clientTable = (cluster: TestCluster, options: TableOptions = {}) =>
  tableOf({ brokers: cluster.brokers, name: 'kv', ...options }, cluster);

/** A cluster on simulated time, with a client of its table `kv`. */
export async function simulateTable(size: number, overrides?: Overrides) {
  const cluster = await simulateCluster(size, overrides);
  await tableOf({ node: cluster.node(1), name: 'kv', replicas: size }).open();
  await until('all nodes have a replica', () =>
    cluster.nodes.every((node) => node.replicas.some(({ log }) => log.topic === 'kv')),
  );
  return { cluster, table: clientTable(cluster) };
}

export const machineOf = (cluster: TestCluster, id = 1) => cluster.node(id).machine('kv', 0).local.machine;

export const put = (key: string, value = key) => ({ type: 'put', key, value }) as const;
export const del = (key: string) => ({ type: 'del', key }) as const;
export const keysOf = (count: number, prefix = 'k') =>
  Array.from({ length: count }, (_, i) => prefix + String(i).padStart(6, '0'));
export const codeOf = (call: Promise<unknown>) =>
  call.then(
    () => 'ok',
    (error) => (error.code === 'LEVEL_DATABASE_NOT_OPEN' ? error.cause : error).code,
  );
