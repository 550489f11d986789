import { expect, test } from 'vitest';
import { shardOf } from '../../src/queue/shard/shard-commands.js';
import { SHARD_TOPIC } from '../../src/queue/sessions/shard-reader.js';
import { batchSizeAt, recordCountAt } from '../../src/record/record-batch.js';
import { ALONE, simulate } from './simulate.js';

test.each([
  // A batch also has its session's request record.
  [60_000, 65],
  [0, 1001],
])('messages with a delay of %i ms are stored in batches of %i records', (delayMs, records) =>
  simulate(ALONE, async (cluster) => {
    await cluster.sleep(3000);
    const engine = cluster.engine(1);
    const { queue } = await engine.declare('q');
    await cluster.sleep(1000);
    await Promise.all(Array.from({ length: 1000 }, () => engine.publish([queue], { body: Buffer.from('x'), delayMs })));
    await cluster.sleep(1000);

    const shard = cluster.sim(1).node.partition(SHARD_TOPIC, shardOf(queue.id));
    const { views } = await shard.read(0, { maxBytes: 2 ** 20, fromFollower: true });
    const bytes = Buffer.concat(views);
    let largest = 0;
    for (let at = 0; at < bytes.length; at += batchSizeAt(bytes, at))
      largest = Math.max(largest, recordCountAt(bytes, at));
    expect(largest).toBe(records);
  }),
);
