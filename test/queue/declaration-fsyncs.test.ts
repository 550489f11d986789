import { expect, test } from 'vitest';
import { shardOf } from '../../src/queue/shard/shard-commands.js';
import { SHARD_TOPIC } from '../../src/queue/sessions/shard-reader.js';
import { FAST_DISK } from '../../torture/sim/sim-machine.js';
import { simulate } from './simulate.js';

const FSYNC_MS = 100;

test('the first message to a new queue waits for only one fsync, and the shard later drops its notice of the declaration', () =>
  simulate(3, async (cluster) => {
    await cluster.sleep(1000);
    for (const { machine } of cluster.nodes) machine.disk = { ...FAST_DISK, syncMinMs: FSYNC_MS, stall: 0 };
    const engine = cluster.engine(1);
    const { queue } = await engine.declare('new');
    expect(await cluster.time(() => engine.publish([queue], { body: Buffer.from('x') }))).toBeLessThan(1.5 * FSYNC_MS);
    const { state } = cluster.sim(1).node.machine(SHARD_TOPIC, shardOf(queue.id)).local.machine;
    expect(state.notices).toHaveLength(1);
    await cluster.sleep(12_000);
    expect(state.notices).toEqual([]);
  }));
