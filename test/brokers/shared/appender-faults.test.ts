/** `appenderOf` and conditional appends, on simulated nodes. APPENDER_SEEDS runs more seeds, with 20 faults each. */
import { expect, test } from 'vitest';
import { Prng } from '../../../harness/prng.js';
import { appenderOf } from '../../../src/listener/kit.js';
import { BatchBuilder, decodeRead, isTransient, type Node, retry, VarveError } from '../../../src/main.js';
import { NO_QUEUES, SimulatedCluster } from '../../cluster/simulated-cluster.js';
import { seedsOf, sized } from '../../size.js';

const SEEDS = seedsOf(process.env.APPENDER_SEEDS ?? 1);
const FAULTS = process.env.APPENDER_SEEDS === undefined ? 4 : 20;
const KILLS = process.env.APPENDER_SEEDS === undefined ? sized(2, 4) : 20;
const IDS = [1, 2, 3];
const OPTIONS = { ...NO_QUEUES, heartbeatMs: 200, topics: [{ name: 'events', offsets: 'dense' as const }] };

const simulate = (seed: number, scenario, options = OPTIONS) => SimulatedCluster.run(seed, scenario, options);
const partitionOn = (node: Node) => node.partition('events', 0, { forward: true });
const append = (node: Node, value: string, expectedOffset?: number) =>
  appenderOf(node, 'events', 0)
    .append([{ value }], { expectedOffset })
    .then(
      ({ baseOffset }) => baseOffset,
      ({ code }) => code,
    );

async function leaderOf(cluster: SimulatedCluster): Promise<number> {
  const find = () =>
    cluster.nodes.find(
      ({ id, node }) => node && partitionOn(node).leader === id && partitionOn(node).inSyncReplicas.length === 3,
    );
  await cluster.until(find);
  return find().id;
}

async function stored(node: Node): Promise<string[]> {
  const read = await retry(node.environment, { when: isTransient }, () =>
    partitionOn(node).read(0, { maxBytes: 4 << 20 }),
  );
  return (await decodeRead(read)).map(({ value }) => String(value));
}

function batchOf(value: string): Buffer {
  const builder = new BatchBuilder();
  builder.append(0, null, value);
  return builder.finish();
}

/** Replaces the leader's replies to this node's appends with OUTCOME_UNKNOWN while `isLost` returns true. */
function loseReplies(node: Node, isLost: () => boolean | Promise<boolean>): void {
  const partition = partitionOn(node);
  partition.append = (...args) =>
    Object.getPrototypeOf(partition)
      .append.apply(partition, args)
      .finally(async () => {
        if (await isLost()) throw new VarveError('OUTCOME_UNKNOWN', 'the reply was lost');
      });
}

test.each(SEEDS)('pipelined appends are stored once and in order through leader kills (seed %i)', (seed) =>
  simulate(seed, async (cluster) => {
    const random = new Prng(seed);
    const sent = new Map<string, Promise<number>>();
    for (let kill = 0; kill < KILLS; kill++) {
      const leader = await leaderOf(cluster);
      const killAt = 10 + random.below(20);
      for (let i = 0; i < 50; i++) {
        for (const id of IDS.filter((id) => id !== leader)) {
          const value = `${id} ${sent.size}`;
          sent.set(value, append(cluster.sim(id).node, value));
        }
        await cluster.sleep(random.next() * (i < 30 ? 2 : 50));
        if (i === killAt) cluster.sim(leader).kill();
      }
      await Promise.all(sent.values());
      cluster.sim(leader).start();
      await cluster.until(() => cluster.sim(leader).node);
    }
    const log = await stored(cluster.sim(1).node);
    expect((await Promise.all(sent.values())).map((offset) => log[offset] ?? offset)).toEqual([...sent.keys()]);
    for (const id of IDS) {
      const isOwn = (value: string) => value.startsWith(`${id} `);
      expect(log.filter(isOwn)).toEqual([...sent.keys()].filter(isOwn));
    }
  }),
);

test.each(SEEDS)('exactly one conditional append wins each offset, under faults and lost replies (seed %i)', (seed) =>
  simulate(seed, async (cluster) => {
    const random = new Prng(seed);
    const winners: string[] = [];
    for (let offset = 0; offset < FAULTS; offset++) {
      const fault = ['kill', 'power cut', 'freeze', 'partition'][offset % 4];
      const leader = cluster.sim(await leaderOf(cluster));
      const survives = fault === 'freeze' || fault === 'partition';
      const racers = cluster.nodes.filter((each) => survives || each !== leader);
      for (const { node } of racers) loseReplies(node, () => random.chance(0.3));
      const results = [...racers, ...racers].map(({ node }, i) => append(node, `${offset} ${i}`, offset));
      await cluster.sleep(random.next() * 4);
      if (fault === 'kill') leader.kill();
      else if (fault === 'power cut') leader.cutPower((count) => random.below(count), true);
      else if (fault === 'freeze') leader.machine.process.pause();
      else cluster.isolate(leader.id);
      await cluster.sleep(random.below(4000));
      if (fault === 'freeze') leader.machine.process.resume();
      if (fault === 'power cut') leader.powerOn();
      if (!survives) leader.start();
      cluster.heal();

      const outcomes = await Promise.all(results);
      expect(
        outcomes.filter((outcome) => outcome !== 'OFFSET_TAKEN'),
        fault,
      ).toEqual([offset]);
      winners.push(`${offset} ${outcomes.indexOf(offset)}`);
      await cluster.until(() => leader.node);
    }
    expect(await stored(cluster.sim(1).node)).toEqual(winners);
  }),
);

test('a conditional append whose reply was lost succeeds, although the log has grown and the leader has changed', () =>
  simulate(1, async (cluster) => {
    const leader = cluster.sim(await leaderOf(cluster));
    const [first, second] = cluster.nodes.filter((each) => each !== leader).map(({ node }) => node);
    loseReplies(first, async () => {
      if (!leader.isRunning) return false;
      await append(second, 'b', 1);
      leader.kill();
      return true;
    });
    expect(await append(first, 'a', 0)).toBe(0);
    expect(await stored(first)).toEqual(['a', 'b']);
  }));

test('a conditional append is not told that its offset is taken by a record that is never committed', () =>
  simulate(1, async (cluster) => {
    const { id, node } = cluster.sim(await leaderOf(cluster));
    cluster.isolate(id);
    const codes = [0, 0, 7].map((expectedOffset) =>
      partitionOn(node)
        .append(batchOf('a'), { expectedOffset })
        .catch(({ code }) => code),
    );
    expect(await Promise.all(codes)).toEqual(['OUTCOME_UNKNOWN', 'NOT_LEADER', 'NOT_LEADER']);
  }));

test('without a majority, only an append that reached a leader has an unknown outcome', () =>
  simulate(
    1,
    async (cluster) => {
      const { id, node } = cluster.sim(await leaderOf(cluster));
      await append(node, 'a');
      cluster.isolate(id);
      expect(await append(node, 'b')).toBe('OUTCOME_UNKNOWN');
      expect(await append(node, 'c')).toBe('NOT_LEADER');
      cluster.heal();
      expect(await append(node, 'd')).toBe(1);
    },
    { ...OPTIONS, heartbeatMs: 1200, electionMs: 6000 },
  ));

test('a refused append leaves no record, and does not fail the appends around it', () =>
  simulate(1, async (cluster) => {
    const { node } = cluster.sim(((await leaderOf(cluster)) % 3) + 1);
    const refused = [
      ['INVALID_ARGUMENT', []],
      ['INVALID_ARGUMENT', [{ value: 'x' }, { value: 5 }]],
      ['INVALID_ARGUMENT', [{ vaule: 'x' }]],
      ['INVALID_ARGUMENT', [{ value: 'x' }], { expectedOfset: 0 }],
      ['INVALID_ARGUMENT', [{ value: 'x' }], { expectedOffset: null }],
      ['BATCH_TOO_LARGE', [{ value: 'x' }, { value: Buffer.alloc(5 << 20) }]],
      ['OFFSET_TAKEN', [{ value: 'x' }], { expectedOffset: 0 }],
      ['OFFSET_OUT_OF_RANGE', [{ value: 'x' }], { expectedOffset: 99 }],
    ] as [string, never, never?][];
    const results = refused.flatMap(([, records, options], i) => [
      appenderOf(node, 'events', 0)
        .append(records, options)
        .catch(({ code }) => code),
      append(node, `${i}`),
    ]);
    expect(await Promise.all(results)).toEqual(refused.flatMap(([code], i) => [code, i]));
    expect((await stored(node)).join('')).toBe('01234567');
  }));
