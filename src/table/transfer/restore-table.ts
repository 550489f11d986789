/**
 * Restores one table from a backup into a running cluster. Its log refers to its own offsets and sessions, so it cannot be imported as a
 * topic's is. It is replayed here, and the keys are written to a new table, which no other handle can open until it is whole.
 */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TableSource } from '../../backup/backed-up-topics.js';
import { onFiles } from '../../backup/files.js';
import { replicationOf, requireSameOrigin } from '../../backup/restore-topics.js';
import { Admin } from '../../client/admin/admin.js';
import { requireRoom } from '../../client/admin/disk-room.js';
import { alterTopic, createTopic, deleteTopic, listTopics } from '../../client/admin/topics.js';
import { ClusterClient } from '../../client/cluster-client.js';
import type { ClientOptions } from '../../client/options.js';
import { resolveClientOptions } from '../../client/resolved-options.js';
import { RESTORED } from '../../cluster/partition-settings.js';
import { ReadOnlyFiles } from '../../inspect/read-only-files.js';
import { baseOffsetAt } from '../../record/record-batch.js';
import { RESTORING_TABLE } from '../table-link.js';
import { ALL_KEYS, EntryWriter, withTable } from './entries.js';
import type { StoredSegment } from './segment-walk.js';
import { StoredLog } from './stored-log.js';
import { storedPages } from './stored-table.js';

export interface RestoredTable {
  readonly topic: string;
  /** A table's keys are restored, and not its partition. */
  readonly partitions: readonly [];
  /** Undefined if an earlier attempt has finished the table. */
  readonly keys: number | undefined;
}

/** After an interruption, it writes all keys again. @throws VarveError TOPIC_EXISTS, INVALID_BACKUP, CHANGE_FAILED, NOT_AUTHORIZED */
export async function restoreTable(
  name: string,
  source: TableSource,
  client: ClientOptions,
  onProgress: (keys: number) => void,
): Promise<RestoredTable> {
  const cluster = new ClusterClient(resolveClientOptions(client));
  const admin = new Admin(client);
  try {
    const properties = (await listTopics(cluster, [name]))[0]?.properties;
    if (properties !== undefined) requireSameOrigin(name, properties[RESTORING_TABLE] ?? properties[RESTORED], source);
    if (properties?.[RESTORED] !== undefined) return { topic: name, partitions: [], keys: undefined };
    const keys = await withLog(source, async (log) => {
      if (properties === undefined) await create(admin, cluster, name, source);
      return withTable({ ...client, name, createIfMissing: false, isRestore: true }, async (table) => {
        const writer = new EntryWriter(table);
        for await (const { entries } of storedPages(log, ALL_KEYS)) {
          await writer.add(entries);
          onProgress(writer.written);
        }
        await writer.flush();
        return writer.written;
      });
    });
    await alterTopic(cluster, name, { properties: { [RESTORING_TABLE]: null, [RESTORED]: source.origin } });
    return { topic: name, partitions: [], keys };
  } finally {
    cluster.close();
    await admin.close();
  }
}

async function create(admin: Admin, cluster: ClusterClient, name: string, source: TableSource): Promise<void> {
  const { nodes } = await admin.describeCluster();
  const properties = { [RESTORING_TABLE]: source.origin };
  await createTopic(cluster, name, { ...source.settings, ...replicationOf(source.replicas, nodes.length), properties });
  try {
    const [topic] = await admin.describeTopics([name]);
    for (const node of topic!.partitions[0]!.replicas)
      await requireRoom(cluster, node, source.log.bytes, 'restore into another cluster');
  } catch (error) {
    // The table is still empty. If it cannot be deleted, the next attempt continues it.
    await deleteTopic(cluster, name).catch(() => {});
    throw error;
  }
}

/** Copies the log into temporary files, since values are read at random. That also verifies it before the cluster is changed. */
async function withLog<T>({ origin, backup, log }: TableSource, work: (log: StoredLog) => Promise<T>): Promise<T> {
  const folder = await onFiles(tmpdir(), () => mkdtemp(join(tmpdir(), 'varve-restore-')));
  try {
    const files: Omit<StoredSegment, 'end'>[] = [];
    await backup.readBatches(log, (batches) => {
      const path = `${files.length}.log`;
      files.push({ path, length: batches.length, base: baseOffsetAt(batches, 0) });
      return onFiles(folder, () => writeFile(join(folder, path), batches));
    });
    const segments = files.map((file, i) => ({ ...file, end: files[i + 1]?.base ?? log.end }));
    return await work(new StoredLog(origin, new ReadOnlyFiles(folder), segments, log.start));
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}
