/** Replays a workload on a topic that the benchmark creates in an existing cluster. */
import { IN_FLIGHT_BYTES, type ReplayTarget } from '../advice/replay.js';
import type { RemoteKind } from '../plan/environments.js';
import type { RemoteCluster } from './remote-cluster.js';

/** The workload's values must be buffers. */
export async function remoteTarget(
  cluster: RemoteCluster,
  kind: RemoteKind,
  partitions: number,
): Promise<ReplayTarget> {
  const shape = { flush: kind === 'kafka' ? 'none' : 'sync', partitions } as const;
  const topic = await cluster.topicFor(shape);
  // A stopped cluster drops sends without an answer. Failing the latest one ends the replay.
  let failLatest: ((error: Error) => void) | undefined;
  let stopped: Error | undefined;
  cluster.stopped.or(new Promise(() => {})).catch((error: Error) => {
    stopped = error;
    failLatest?.(error);
  });
  return {
    topic,
    reader: cluster.client,
    client: kind === 'kafka' ? 'java' : 'varve',
    inFlightBytes: ({ compression }) => cluster.capacity.inFlightBytes(topic, IN_FLIGHT_BYTES, compression !== 'none'),
    async producer({ batchBytes: batch, ...settings }) {
      const cell = {
        ...shape,
        ...settings,
        batch,
        acks: 'all',
        recordBytes: 0,
        ...(kind === 'kafka' && { idempotence: false }),
      } as const;
      const producer = await cluster.producer(cell, topic, 2 * IN_FLIGHT_BYTES);
      return {
        send(record, done) {
          failLatest = done;
          if (stopped === undefined) producer.send(record.value as Buffer, done, record);
          else done(stopped);
        },
        close: () => producer.close(),
      };
    },
  };
}
