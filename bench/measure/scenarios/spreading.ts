/** Many small batches, a record each: to one partition, and to a thousand in turn. All acknowledged by a majority that has synced. */
import { Admin } from '../../../src/client/admin/admin.js';
import { Producer } from '../../../src/client/producer/producer.js';
import { type BenchCluster, topicOf } from '../../cluster/cluster.js';

const TOPICS = 100;
const PARTITIONS = 10;
const WINDOW = 1000;
const VALUE = Buffer.alloc(100, 'x');
const WARMUP_MS = 300;

interface Place {
  readonly topic: string;
  readonly partition: number;
}

export class Spreading {
  readonly #cluster: BenchCluster;
  readonly #many: readonly Place[];

  private constructor(cluster: BenchCluster, many: readonly Place[]) {
    this.#cluster = cluster;
    this.#many = many;
  }

  static async start(cluster: BenchCluster): Promise<Spreading> {
    const topics = Array.from({ length: TOPICS }, (_, i) => `spread-${i}`);
    const places = topics.flatMap((topic) =>
      Array.from({ length: PARTITIONS }, (_, partition): Place => ({ topic, partition })),
    );
    const admin = new Admin({ brokers: cluster.brokers });
    try {
      for (const topic of topics) await admin.createTopic(topic, { partitions: PARTITIONS, replicas: 3 });
      await Promise.all(places.map(({ topic, partition }) => admin.waitForLeader(topic, partition)));
    } finally {
      await admin.close();
    }
    return new Spreading(cluster, places);
  }

  one(ms: number): Promise<number> {
    return this.#measure([{ topic: topicOf('sync'), partition: 0 }], ms);
  }

  many(ms: number): Promise<number> {
    return this.#measure(this.#many, ms);
  }

  /** Records per second; each goes to the next place. */
  async #measure(places: readonly Place[], ms: number): Promise<number> {
    const producer = new Producer({ brokers: this.#cluster.brokers, batchRecords: 1, idempotence: false });
    let acknowledged = 0;
    let failure: Error | null = null;
    let isRunning = true;
    let at = 0;
    const send = (): void => {
      const place = places[at++ % places.length]!;
      producer.enqueue({ ...place, value: VALUE }, (error) => {
        failure ??= error;
        acknowledged++;
        if (isRunning && failure === null) send();
      });
    };
    for (let i = 0; i < WINDOW; i++) send();
    await new Promise((resolve) => setTimeout(resolve, WARMUP_MS));
    const [began, before] = [performance.now(), acknowledged];
    await new Promise((resolve) => setTimeout(resolve, ms));
    const rate = ((acknowledged - before) * 1000) / (performance.now() - began);
    isRunning = false;
    await producer.close();
    if (failure !== null) throw failure;
    return rate;
  }
}
