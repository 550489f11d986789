/** An idempotent producer loses nothing, duplicates nothing and fails no send while real nodes stop, and a consumer sees only a delay. */
import { deepStrictEqual } from 'node:assert';
import { expect, test } from 'vitest';
import type { Compression } from '../../src/record/types.js';
import { sleep, startCluster, until } from '../cluster/harness.js';
import { sized } from '../size.js';
import { consumerOf, producerOf } from './clients.js';

test.each(sized<Compression[]>(['lz4'], ['none', 'lz4']))(
  'every record is stored and consumed once and in order though its leader stops twice (compression %s)',
  async (compression) => {
    const cluster = await startCluster(3);
    const producers = Array.from({ length: 3 }, () => producerOf(cluster, { compression, batchRecords: 10 }));
    const consumer = consumerOf(cluster, { topic: 'events', partition: 0 });
    const consumed = [];
    const consuming = (async () => {
      for await (const { offset, value } of consumer) {
        if (String(value) === 'end') break;
        consumed.push([offset, String(value)]);
      }
    })();
    let stopped = false;
    let acknowledged = 0;
    const sent = await Promise.all([
      ...producers.map(async (producer, p) => {
        const sends: Promise<number>[] = [];
        for (let n = 0; !stopped || n < sized(200, 500); n++) {
          sends.push(producer.send({ topic: 'events', value: `${p}:${n}` }).then(({ offset }) => offset));
          // The first producer never pauses, so that a leader stops with records in flight.
          if (n % 25 === 24) await Promise.all([sends.at(-1), p > 0 && sleep(20)]);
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
    await Promise.all([producers[0]!.send({ topic: 'events', value: 'end' }), consuming]);
    for (const [p, offsets] of sent.slice(0, 3).entries()) {
      deepStrictEqual(
        consumed.filter(([, value]) => value.startsWith(`${p}:`)),
        offsets.map((offset, n) => [offset, `${p}:${n}`]),
      );
      deepStrictEqual(
        offsets,
        offsets.toSorted((a, b) => a - b),
      );
    }
    expect(consumed).toHaveLength(sent.flat().length);
  },
);
