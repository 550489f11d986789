/** What a redrive costs, and what a power cut leaves of it, on a simulated disk. */
import { expect, test } from 'vitest';
import { FAST_DISK } from '../../torture/sim/sim-machine.js';
import type { SimulatedCluster } from '../cluster/simulated-cluster.js';
import { cutPower, simulate, syncsOf } from './simulate.js';

const FSYNC_MS = 10;

/** @returns the bodies of the messages in "failed" */
async function fill(cluster: SimulatedCluster, count: number, settings = {}, fieldsOf = (_: number) => ({})) {
  const engine = cluster.engine(1);
  await engine.declare('mail');
  await engine.declare('failed', settings);
  const bodies = Array.from({ length: count }, (_, i) => `${i}`);
  await Promise.all(bodies.map((body, i) => engine.publish('failed', { body, ...fieldsOf(i) })));
  cluster.sim(1).machine.disk = { ...FAST_DISK, syncMinMs: FSYNC_MS, syncSpreadMs: 0, stall: 0 };
  return bodies;
}

async function bodiesIn(cluster: SimulatedCluster, name: string): Promise<string[]> {
  const engine = cluster.engine(1);
  const bodies = [];
  for await (const { message } of engine.browse(engine.topology.queue(name))) bodies.push(`${message.body}`);
  return bodies;
}

test.each([
  ['without groups', () => ({})],
  ['in three groups', (i: number) => ({ group: `${i % 3}` })],
])('a redrive of 1,000 messages %s keeps their order, and costs three fsyncs', (_, fieldsOf) =>
  simulate(1, async (cluster) => {
    const bodies = await fill(cluster, 1000, {}, fieldsOf);
    const before = syncsOf(cluster);
    expect(await cluster.engine(1).redrive('failed', { to: 'mail' })).toBe(1000);
    expect(syncsOf(cluster) - before).toBe(3);
    await cutPower(cluster);
    expect([await bodiesIn(cluster, 'failed'), await bodiesIn(cluster, 'mail')]).toEqual([[], bodies]);
  }),
);

const CUTS = [1, 5].flatMap((maxDeliveries) => [0.5, 1.5, 2.5].map((fsyncs) => ({ maxDeliveries, fsyncs })));

test.each(CUTS)('a power cut after $fsyncs fsyncs loses no message, with maxDeliveries $maxDeliveries', (cut) =>
  simulate(1, async (cluster) => {
    const bodies = await fill(cluster, 5, { maxDeliveries: cut.maxDeliveries });
    void cluster
      .engine(1)
      .redrive('failed', { to: 'mail' })
      .catch(() => {});
    await cluster.sleep(cut.fsyncs * FSYNC_MS);
    await cutPower(cluster);
    // The session of the former process ends, and releases what it had taken.
    await cluster.sleep(10_000);
    expect(await cluster.engine(1).stats('failed')).toMatchObject({ unacknowledged: 0 });
    expect(new Set([...(await bodiesIn(cluster, 'failed')), ...(await bodiesIn(cluster, 'mail'))])).toEqual(
      new Set(bodies),
    );
  }),
);

test('a redrive leaves the messages of a group that a consumer has', () =>
  simulate(1, async (cluster) => {
    const engine = cluster.engine(1);
    await fill(cluster, 6, {}, (i) => ({ group: `${i % 2}` }));
    await engine.get(engine.topology.queue('failed'));
    expect(await engine.redrive('failed', { to: 'mail' })).toBe(3);
    expect(await bodiesIn(cluster, 'mail')).toEqual(['1', '3', '5']);
    expect(await engine.stats('failed')).toMatchObject({ ready: 2, unacknowledged: 1 });
  }));
