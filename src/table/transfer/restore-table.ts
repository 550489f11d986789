/**
 * Restores one table from a backup into a running cluster. Its log refers to its own offsets and sessions, so it cannot be imported as a
 * topic's is. It is replayed here, and the keys are written to a new table, which no other handle can open until it is whole.
 *
 * Restores may overlap. Each writes a key, the fence, then checks that the table is not marked as whole, and makes its batches depend on the
 * fence's revision. One that finishes marks the table, deletes the fence, and only then admits users. So every other restore either sees the
 * mark or has lost its fence before a user writes.
 */
import assert from 'node:assert';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TableSource } from '../../backup/backed-up-topics.js';
import { onFiles } from '../../backup/files.js';
import { replicationOf, requireSameOrigin } from '../../backup/restore-topics.js';
import { Admin } from '../../client/admin/admin.js';
import { requireRoom } from '../../client/admin/disk-room.js';
import { alterTopic, createTopic, listTopics } from '../../client/admin/topics.js';
import { ClusterClient } from '../../client/cluster-client.js';
import type { ClientOptions } from '../../client/options.js';
import { resolveClientOptions } from '../../client/resolved-options.js';
import { RESTORED } from '../../cluster/partition-settings.js';
import { VarveError } from '../../errors/errors.js';
import { ReadOnlyFiles } from '../../inspect/read-only-files.js';
import { baseOffsetAt } from '../../record/record-batch.js';
import { RESTORING_TABLE } from '../table-link.js';
import { ALL_KEYS, type BatchTarget, type ByteTable, EntryWriter, withTable } from './entries.js';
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

type Stage = 'missing' | 'unfinished' | 'whole';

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
    const stage = (): Promise<Stage> => stageOf(cluster, name, source);
    const options = { ...client, name, createIfMissing: false, isRestore: true };
    const fence = Buffer.from(`${RESTORING_TABLE}:${source.origin}`);
    const fill = async (log: StoredLog): Promise<number | undefined> => {
      // Another restore may have run while the log was copied.
      const found = await stage();
      if (found === 'whole') return undefined;
      if (found === 'missing') await create(admin, cluster, name, source);
      await requireRoomFor(admin, cluster, name, source);
      return withTable(options, async (table) => {
        const fenced = await takeOver(table, name, fence);
        if ((await stage()) === 'whole') return undefined;
        const writer = new EntryWriter(fenced);
        for await (const { entries } of storedPages(log, ALL_KEYS)) {
          await writer.add(entries);
          onProgress(writer.written);
        }
        await writer.flush();
        await alterTopic(cluster, name, { properties: { [RESTORED]: source.origin } });
        return writer.written;
      });
    };
    const keys = (await stage()) === 'whole' ? undefined : await withLog(source, fill);
    await withTable(options, (table) => table.del(fence));
    await alterTopic(cluster, name, { properties: { [RESTORING_TABLE]: null } });
    return { topic: name, partitions: [], keys };
  } finally {
    cluster.close();
    await admin.close();
  }
}

async function create(admin: Admin, cluster: ClusterClient, name: string, source: TableSource): Promise<void> {
  const { nodes } = await admin.describeCluster();
  const properties = { [RESTORING_TABLE]: source.origin };
  await createTopic(cluster, name, { ...source.settings, ...replicationOf(source, nodes.length), properties });
}

/** A table without room is not deleted, since another restore may have filled it by then. */
async function requireRoomFor(admin: Admin, cluster: ClusterClient, name: string, source: TableSource): Promise<void> {
  const advice = `delete the unfinished table "${name}" and restore into another cluster`;
  const [topic] = await admin.describeTopics([name]);
  const needed = new Map(topic!.partitions[0]!.replicas.map((node) => [node, source.log.bytes]));
  await requireRoom(cluster, needed, () => advice);
}

async function stageOf(cluster: ClusterClient, name: string, source: TableSource): Promise<Stage> {
  const properties = (await listTopics(cluster, [name]))[0]?.properties;
  if (properties === undefined) return 'missing';
  requireSameOrigin(name, properties[RESTORING_TABLE] ?? properties[RESTORED], source);
  return properties[RESTORED] === undefined ? 'unfinished' : 'whole';
}

/** Writes the fence. The result takes batches until another restore writes or deletes that key. */
async function takeOver(table: ByteTable, name: string, key: Buffer): Promise<BatchTarget> {
  const revision = await table.batchIf([], [{ type: 'put', key, value: Buffer.alloc(0) }]);
  assert(revision !== false, 'a batch without conditions was refused');
  return {
    async batch(operations) {
      if (await table.batchIf([{ key, revision }], operations)) return;
      const advice = 'Repeat this command only if that one fails';
      throw new VarveError('CHANGE_FAILED', `another restore has taken over table "${name}". ${advice}`);
    },
  };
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
