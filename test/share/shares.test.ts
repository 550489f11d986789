import { expect, test } from 'vitest';
import { NO_CLIENT } from '../../src/concurrency/change-origin.js';
import { BatchBuilder, isTransient, retry } from '../../src/main.js';
import { type Received, type ReceiveOptions, Shares, shareMachines } from '../../src/share/main.js';
import { hashOf, SHARDS, SHARE_TOPIC } from '../../src/share/share-shard.js';
import type { SimulatedCluster } from '../cluster/simulated-cluster.js';
import { ALONE, simulate } from '../queue/simulate.js';
import { sized } from '../size.js';

const OPTIONS = { holder: 'a', durationMs: 60_000, maxRecords: 3, start: 'start' } as const;
const PAIR = sized(2, 3);
const seen = (received: Received[]): string[] =>
  received.map(({ record, deliveries }) => `${record.value}:${deliveries}`);

function scenario(
  body: (tools: ReturnType<typeof toolsOf>, cluster: SimulatedCluster) => Promise<void>,
  size = 3,
): Promise<void> {
  const machines = { 'share-groups': { create: shareMachines['share-groups'] as never, snapshotBytes: 1024 } };
  const run = async (cluster: SimulatedCluster) => {
    await cluster.sim(1).node.cluster.createTopic('jobs', { partitions: 1 });
    for (const { node } of cluster.nodes) await node.cluster.sync();
    await body(toolsOf(cluster), cluster);
  };
  return simulate(size, run, { machines });
}

function toolsOf(cluster: SimulatedCluster) {
  const all = cluster.nodes.map(({ node }) => new Shares(node, 'test'));
  const shares = (id: number) => all[id - 1]!;
  const on = (id: number) => shares(id).partition('g', 'jobs', 0);
  const again = <T>(id: number, call: () => Promise<T>) =>
    retry(cluster.sim(id).node.environment, { when: isTransient }, call);
  const send = (...values: string[]) => {
    const builder = new BatchBuilder();
    for (const value of values) builder.append(0, null, Buffer.from(value));
    const batch = builder.finish();
    return again(1, () => on(1).partition.append(batch));
  };
  const receive = async (id: number, options: Partial<ReceiveOptions> = {}) => {
    for (;;) {
      const received = await again(id, () => on(id).receive({ ...OPTIONS, ...options }));
      if (received.length > 0) return seen(received);
      await shares(id).wait([on(id)], 1_000_000);
    }
  };
  return { shares, on, send, receive };
}

test('any node can acquire and settle records, and waiting consumers wake for new, released and expired ones', () =>
  scenario(async ({ shares, on, send, receive }) => {
    await send('a', 'b', 'c', 'd', 'e', 'f');
    expect((await Promise.all([receive(1), receive(2)])).flat().sort().join()).toBe('a:1,b:1,c:1,d:1,e:1,f:1');
    expect(await on(3).settle('b', [{ first: 0, last: 0, action: 'accept' }])).toBe(false);
    const waiting = receive(2, { durationMs: 500 });
    const settlements = [
      { first: 0, last: 3, action: 'accept' },
      { first: 4, last: 4, action: 'release' },
    ] as const;
    expect(await on(3).settle('a', settlements)).toBe(true);
    expect(await waiting).toEqual(['e:2']);
    expect(await receive(3)).toEqual(['e:3']);
    for (const id of [1, 2, 3]) {
      const [received] = await Promise.all([receive(id), send(`n${id}`)]);
      expect(received).toEqual([`n${id}:1`]);
    }
    expect(await shares(2).describe('g')).toEqual([
      { topic: 'jobs', partition: 0, start: 4, end: 9, pending: 5, held: 5 },
    ]);
    expect([await on(1).isFinished(3), await on(1).isFinished(4), `${(await on(2).read(1))?.value}`]).toEqual([
      true,
      false,
      'b',
    ]);
    await shares(1).reset('g', [{ topic: 'jobs', partition: 0, offset: 8 }], NO_CLIENT);
    expect(await receive(3)).toEqual(['n3:1']);
    expect(await shares(3).groups()).toEqual(['g']);
    await shares(2).delete('g', undefined, NO_CLIENT);
    expect(await shares(3).groups()).toEqual([]);
  }));

test('filtered and deleted records are skipped, and a held record blocks only records with its own key', () =>
  scenario(async ({ on, send, receive }) => {
    await send('gone', 'x1', 'skip', 'x2', 'y1');
    await on(2).open('start');
    await on(1).partition.deleteBefore(1);
    const options: Partial<ReceiveOptions> = {
      maxRecords: 1,
      filter: ({ value }) => `${value}` !== 'skip',
      orderKey: ({ value }) => `${value}`[0],
    };
    expect([await receive(1, options), await receive(2, options)]).toEqual([['x1:1'], ['y1:1']]);
    expect(await on(2).receive({ ...OPTIONS, ...options })).toEqual([]);
    await on(2).settle('a', [{ first: 1, last: 1, action: 'accept' }]);
    expect(await receive(1, options)).toEqual(['x2:1']);
  }, PAIR));

test('record locks, delivery counts and acknowledgements survive the loss of the leader', () =>
  scenario(async ({ on, send, receive }, cluster) => {
    await send('a', 'b', 'c');
    await receive(1, { durationMs: 20_000 });
    const lost = cluster.sim(1).node.machine(SHARE_TOPIC, hashOf('g') % SHARDS).leader;
    await on(lost).settle('a', [{ first: 0, last: 0, action: 'accept' }]);
    cluster.isolate(lost);
    const other = (lost % 3) + 1;
    expect(await on(other).settle('a', [{ first: 2, last: 2, action: 'accept' }])).toBe(true);
    expect(await receive(other)).toEqual(['b:2']);
  }));

test('a group that began at the end reads a partition that is added later from its start', () =>
  scenario(async ({ shares, on, send }, cluster) => {
    const { node } = cluster.sim(1);
    await send('old');
    await on(1).open('end');
    await node.cluster.addPartitions('jobs', 2);
    const [known, fresh] = ['g', 'fresh'].map((group) => shares(1).partition(group, 'jobs', 1));
    const builder = new BatchBuilder();
    builder.append(0, null, Buffer.from('new'));
    const batch = builder.finish();
    await retry(node.environment, { when: isTransient }, () => known!.partition.append(batch));
    expect(seen(await known!.receive({ ...OPTIONS, start: 'end' }))).toEqual(['new:1']);
    await shares(1).partition('fresh', 'jobs', 0).open('end');
    expect(await fresh!.receive({ ...OPTIONS, start: 'end' })).toEqual([]);
  }, ALONE));

test("a partition's former leader releases nothing that was acquired through the new one", () =>
  scenario(async ({ on, send, receive }) => {
    await send('a');
    const { leader, epoch } = on(1).partition;
    const former = (leader % PAIR) + 1;
    expect(await receive(former, { epoch: epoch - 1 })).toEqual(['a:1']);
    expect(await receive(leader, { epoch })).toEqual(['a:1']);
    await on(former).abandon('a');
    expect(await on(former).receive({ ...OPTIONS, holder: 'b', epoch: epoch - 1 })).toEqual([]);
    expect(await on(leader).settle('a', [{ first: 0, last: 0, action: 'renew', durationMs: 60_000 }])).toBe(true);
    // As after a restore, the state is in a later epoch than the leader.
    expect(await receive(leader, { epoch: epoch + 1 })).toEqual(['a:1']);
    expect(await receive(leader, { epoch })).toEqual(['a:1']);
  }, PAIR));

test('records that are abandoned before they were sent keep their delivery count', () =>
  scenario(async ({ on, send, receive }) => {
    await send('a');
    await receive(1);
    await on(1).abandon('a', false);
    expect(await receive(1)).toEqual(['a:1']);
    await on(1).abandon('a');
    expect(await receive(1)).toEqual(['a:2']);
  }, ALONE));

test('a record that is not readable yet is distinguished from one that is gone', () =>
  scenario(async ({ on, send }) => {
    await send('a');
    await expect(on(1).read(1)).rejects.toMatchObject({ code: 'TIMEOUT' });
    await on(1).partition.deleteBefore(1);
    expect(await on(1).read(0)).toBeUndefined();
  }, ALONE));
