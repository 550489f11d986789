/** Kills a producer's process under load, and counts the records that it had been handed and that never reached the log. */
import { once } from 'node:events';
import { text } from 'node:stream/consumers';
import type { Cleanup } from '../../harness/cleanup.js';
import { compiled } from '../../harness/package-root.js';
import { VarveError } from '../../src/errors/errors.js';
import type { BenchCluster } from '../cluster/cluster.js';
import { settledEnd } from '../cluster/settle.js';
import { firstPart } from '../load/workload.js';
import type { ProducerLoss } from '../result/result.js';
import type { ProducerCounts, ProducerOrder } from './dying-producer.js';

/**
 * @returns the loss of each setting
 * @throws VarveError CLOSED if the process ended before the kill
 */
export async function killProducer(
  cluster: BenchCluster,
  cleanup: Cleanup,
  { settings, workload, killAfterMs }: Pick<ProducerOrder, 'settings' | 'workload' | 'killAfterMs'>,
): Promise<ProducerLoss[]> {
  const topic = await cluster.topicFor({ flush: 'sync', partitions: settings.length });
  const starts = await Promise.all(settings.map((_, partition) => cluster.endOffset(topic, partition)));
  const child = cleanup.spawn(process.execPath, [compiled('bench/survival/dying-producer.js')], {
    stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
    serialization: 'advanced',
  });
  const order = {
    brokers: cluster.brokers,
    topic,
    settings,
    workload: firstPart(workload, 2 * killAfterMs),
    killAfterMs,
  };
  child.send(order satisfies ProducerOrder, () => {});
  const [printed, complaint] = await Promise.all([text(child.stdout!), text(child.stderr!), once(child, 'exit')]);
  if (printed === '') {
    throw new VarveError(
      'CLOSED',
      `the producer ended before the kill: ${/^\w*Error.*/m.exec(complaint)?.[0] ?? 'no message'}`,
    );
  }
  return Promise.all(
    (JSON.parse(printed) as ProducerCounts[]).map(async ({ handedOver, acknowledged }, partition) => {
      const end = await settledEnd(cluster, topic, { least: 0, isExact: false, hasUnacknowledged: true }, partition);
      // The producer is idempotent, so the log holds a prefix of its records.
      const stored = end - starts[partition]!;
      return {
        handedOver,
        neverArrived: handedOver - Math.max(stored, acknowledged),
        acknowledgedLost: Math.max(0, acknowledged - stored),
      };
    }),
  );
}
