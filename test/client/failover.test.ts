/** An idempotent producer loses nothing, duplicates nothing and fails no send while real nodes stop. */
import { expect, test } from 'vitest';
import { Producer } from '../../src/client/producer/producer.js';
import type { Compression } from '../../src/record/types.js';
import { eventually, startCluster, until } from '../cluster/harness.js';
import { sized } from '../size.js';

test.each(sized<Compression[]>(['lz4'], ['none', 'lz4']))(
  'every record is stored once and in order though its leader stops twice (compression %s)',
  async (compression) => {
    const cluster = await startCluster(3);
    const brokers = cluster.peers.map(({ host, port }) => `${host}:${port}`);
    const producers = Array.from({ length: 3 }, () => new Producer({ brokers, compression, batchRecords: 10 }));
    let stopped = false;
    let acknowledged = 0;
    const sent = await Promise.all([
      ...producers.map(async (producer, p) => {
        const sends: Promise<number>[] = [];
        for (let n = 0; !stopped || n < sized(200, 500); n++) {
          sends.push(producer.send({ topic: 'events', value: `${p}:${n}` }).then(({ offset }) => offset));
          if (n % 25 === 24) await sends.at(-1);
          acknowledged++;
        }
        return Promise.all(sends);
      }),
      (async () => {
        for (let round = 0; round < 2; round++) {
          const before = acknowledged;
          await until('there is load', () => acknowledged > before + sized(100, 300));
          const leader = await cluster.leader();
          await cluster.stopNode(leader);
          await cluster.leader();
          await cluster.startNode(leader);
        }
        stopped = true;
        return [];
      })(),
    ]);
    await Promise.all(producers.map((producer) => producer.close()));

    let values: string[] = [];
    await eventually(async () => (values = await (await cluster.client(await cluster.leader())).readAll()));
    for (const [p, offsets] of sent.slice(0, 3).entries()) {
      const mine = values.filter((value) => value.startsWith(`${p}:`));
      expect(mine).toEqual(offsets.map((_, n) => `${p}:${n}`));
      expect(offsets).toEqual([...offsets].sort((a, b) => a - b));
    }
    expect(values).toHaveLength(sent.flat().length);
  },
);
