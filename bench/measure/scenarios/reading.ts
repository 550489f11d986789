/** Reading from the page cache: a consumer that is given every record, and a bare stream of as many bytes. */
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { type AddressInfo, connect } from 'node:net';
import { Consumer } from '../../../src/client/consumer/consumer.js';
import { Producer } from '../../../src/client/producer/producer.js';
import { VarveError } from '../../../src/errors.js';
import type { Cleanup } from '../../../harness/cleanup.js';
import { type BenchCluster, topicOf } from '../../cluster/cluster.js';
import { compiled } from '../../../harness/package-root.js';

const RECORD_BYTES = 1024;
const RECORDS = 200_000;
const TOPIC = topicOf('none');

export class Reading {
  readonly #cluster: BenchCluster;
  readonly #port: number;

  private constructor(cluster: BenchCluster, port: number) {
    this.#cluster = cluster;
    this.#port = port;
  }

  /** Writes what is to be read. */
  static async start(cluster: BenchCluster, cleanup: Cleanup): Promise<Reading> {
    const producer = new Producer({ brokers: cluster.brokers, batchBytes: 256 * 1024 });
    const value = Buffer.alloc(RECORD_BYTES, 'x');
    let failure: Error | null = null;
    for (let i = 0; i < RECORDS; ) {
      const isTaken = producer.enqueue({ topic: TOPIC, partition: 0, value }, (error) => {
        failure ??= error;
      });
      if (isTaken) i++;
      else await producer.whenWritable();
    }
    await producer.close();
    if (failure !== null) throw failure;
    const child: ChildProcess = fork(compiled('bench/measure/scenarios/stream-server.js'), [
      `${RECORDS * RECORD_BYTES}`,
    ]);
    cleanup.track(child);
    const [{ port }] = (await once(child, 'message')) as [AddressInfo];
    return new Reading(cluster, port);
  }

  /** Bytes per second. The client checks each batch against its checksum; here it is seen that all are there. */
  async records(): Promise<number> {
    const consumer = new Consumer({ brokers: this.#cluster.brokers, topic: TOPIC, partition: 0, from: 'earliest' });
    try {
      const began = performance.now();
      for (let count = 0; count < RECORDS; ) {
        for (const { offset, value } of await consumer.poll()) {
          if (value?.length !== RECORD_BYTES) throw new VarveError('INVARIANT_BROKEN', `record ${offset} is not ours`);
          count++;
        }
      }
      return (RECORDS * RECORD_BYTES * 1000) / (performance.now() - began);
    } finally {
      await consumer.close();
    }
  }

  async stream(): Promise<number> {
    const began = performance.now();
    const socket = connect({ port: this.#port, host: '127.0.0.1', noDelay: true });
    let bytes = 0;
    socket.on('data', (chunk) => {
      bytes += chunk.length;
    });
    await once(socket, 'close');
    return (bytes * 1000) / (performance.now() - began);
  }
}
