/** Accesses an existing Varve cluster with Varve's own clients. */
import { Admin } from '../../src/client/admin/admin.js';
import type { ClientOptions } from '../../src/client/options.js';
import type { VarveError } from '../../src/errors/errors.js';
import { isInternalTopic } from '../../src/conventions/topic-name.js';
import { CellProducer, producerOptions } from '../clients/cell-producer.js';
import { follow, RETAINED_SEGMENT_BYTES, readBatches } from '../cluster/cluster.js';
import { RETENTION_MS, type RemoteClient } from './remote-cluster.js';

export async function connectVarve(options: ClientOptions): Promise<RemoteClient> {
  const admin = new Admin(options);
  const { nodes } = await admin.describeCluster().catch(async (error: unknown) => {
    await admin.close();
    throw error;
  });
  return {
    nodes: nodes.length,
    createTopic: (topic, { retentionMs, ...shape }) =>
      admin.createTopic(topic, {
        ...shape,
        retentionMs: retentionMs ?? RETENTION_MS,
        ...(retentionMs && { segmentBytes: RETAINED_SEGMENT_BYTES }),
      }),
    deleteTopic: (topic) =>
      admin.deleteTopic(topic).catch((error: VarveError) => {
        if (error.code !== 'UNKNOWN_TOPIC') throw error;
      }),
    producer: async (cell, topic, bufferBytes) =>
      new CellProducer({ ...producerOptions(cell, [], bufferBytes), ...options }, topic, cell.partitions),
    async describeTopic(topic) {
      const { partitions, settings } = (await admin.describeTopics([topic]))[0]!;
      const configs = {
        'compression.type': settings.compression ?? 'producer',
        'max.message.bytes': `${settings.maxBatchBytes ?? 2 ** 20}`,
      };
      return { leaders: partitions.map(({ leader }) => leader), replicas: partitions[0]!.replicas.length, configs };
    },
    async layout(names) {
      const racks = new Map(nodes.filter(({ isUp }) => isUp).map(({ id, rack }) => [id, rack]));
      const topics = (await admin.describeTopics(names)).map(({ name, partitions, settings }) => ({
        name,
        isInternal: isInternalTopic(name),
        // Metadata does not say which followers lag. A commit needs a majority regardless.
        partitions: partitions.map(({ leader, replicas }) => ({
          leader: leader || undefined,
          replicas,
          inSync: replicas.filter((id) => racks.has(id)),
        })),
        configs: {
          'min.insync.replicas': `${settings.minInSyncReplicas ?? 1}`,
          'varve.flush': settings.flush ?? 'sync',
        },
      }));
      return { system: 'varve', racks, topics };
    },
    offsetAt: async (topic, partition, at) => (await admin.listOffsets(topic, partition, at)).offset,
    endOffset: async (topic, partition = 0) => (await admin.listOffsets(topic, partition, 'latest')).offset,
    readBatches: (topic, from, end, take, partition = 0) =>
      readBatches({ ...options, topic, partition, from }, end, take),
    follow: (topic, starts, take, signal) => follow(options, topic, starts, take, signal),
    deleteRecords: async (topic, before, partition = 0) => void (await admin.deleteRecords(topic, partition, before)),
    close: () => admin.close(),
  };
}
