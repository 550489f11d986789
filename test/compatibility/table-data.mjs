/** The fixture with a local and a replicated table. See cluster-data.mjs for `varve`; here it also has `Table`. */
import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { inSync, startCluster } from './cluster-data.mjs';
import { STORE_OPTIONS } from './workload.mjs';

export const TABLE = 'table';
const OPTIONS = { keyEncoding: 'buffer', valueEncoding: 'buffer', segmentBytes: 1 << 20 };
const THIRTY_YEARS_MS = 30 * 365 * 86_400_000;

export async function openTables(varve, directory, ports, createIfMissing = false) {
  const cluster = await startCluster(varve, directory, ports, createIfMissing);
  const open = (location) => new varve.Table({ ...OPTIONS, ...location, createIfMissing });
  if (createIfMissing) while (cluster.nodes.some((node) => node.cluster.view.featureLevel < 8)) await sleep(50);
  const tables = {
    local: open({ directory: join(directory, 'local'), store: STORE_OPTIONS }),
    replicated: open({ brokers: cluster.brokers, name: TABLE, replicas: 3 }),
  };
  for (const table of Object.values(tables)) await table.open();
  const close = async () => {
    for (const table of Object.values(tables)) await table.close();
    await cluster.close();
  };
  return { ...cluster, tables, close };
}

/** Uses every kind of write, on keys of this round. */
export async function writeKeys(table, round) {
  const put = (key, value, more) => ({ type: 'put', key: `${round}/${key}`, value, ...more });
  await table.batch(Array.from({ length: 50 }, (_, i) => put(`key ${i}`, `value ${i}`)));
  await table.batch([put('鍵', ''), put('expiring', 'later', { ttlMs: THIRTY_YEARS_MS })]);
  await Promise.all([table.put(Buffer.from([255, 0, round]), Buffer.from([0, 128])), table.get(`${round}/key 0`)]);
  await table.del(`${round}/key 1`);
  await table.clear({ gte: `${round}/key 2`, lt: `${round}/key 3` });
  for (const owner of ['first', 'second'])
    await table.batchIf([{ key: `${round}/lock`, revision: 0 }], [put('lock', owner)]);
  await table.put(`${round}/expired`, 'gone', { ttlMs: 1 });
  while (await table.has(`${round}/expired`)) await sleep(5);
}

/** Overwrites several segments' worth, so that the table copies its old values forward, takes snapshots and trims its log. */
export async function churn(table) {
  for (let i = 0; i < 24; i++) await table.put('large', Buffer.alloc(250_000, i));
}

export async function writeTables({ tables, admin }) {
  for (const table of Object.values(tables)) {
    await writeKeys(table, 0);
    await churn(table);
    await writeKeys(table, 1);
  }
  await inSync(admin, TABLE, 0);
}

export async function readTable(table) {
  const entries = [];
  for (const [key, value] of await table.iterator().all()) {
    const { revision, expiresAt = null } = await table.getEntry(key);
    const digest = createHash('sha256').update(value).digest('hex').slice(0, 16);
    entries.push({ key: key.toString('latin1'), digest, revision, expiresAt });
  }
  return { revision: await table.revision(), entries };
}

export async function readTables({ tables }) {
  return { local: await readTable(tables.local), replicated: await readTable(tables.replicated) };
}
