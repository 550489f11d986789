import fc from 'fast-check';
import { expect, test } from 'vitest';
import { Prng } from '../../../harness/prng.js';
import { makePlan, type SurveyedPartition } from '../../../src/client/admin/balance-plan.js';
import { Racks } from '../../../src/controller/racks.js';
import { sized } from '../../size.js';

const MIB = 2 ** 20;
const nodesIn = (...racks: string[]) => racks.map((rack, i) => ({ id: i + 1, rack }));
const spread = (values: number[]) => Math.max(...values) - Math.min(...values);

function topicOf(topic: string, count: number, each: (partition: number) => Partial<SurveyedPartition> = () => ({})) {
  return Array.from({ length: count }, (_, partition): SurveyedPartition => {
    const { replicas = [0, 1, 2].map((i) => ((partition + i) % 3) + 1), ...rest } = each(partition);
    const defaults = { bytes: 0, learners: [], isFixed: false, isInternal: false };
    return { topic, partition, replicas, leader: replicas[0], ...defaults, ...rest };
  });
}

function balanced(nodes: { id: number; rack: string }[], partitions: SurveyedPartition[]) {
  const plan = makePlan(nodes, partitions);
  const result = partitions.map((each) => {
    const move = plan.moves.find(({ topic, partition }) => topic === each.topic && partition === each.partition);
    return move === undefined ? each : { ...each, replicas: move.to, leader: move.to[0], learners: [] };
  });
  return { ...plan, result, after: (name: string) => plan.nodes.map(({ after }) => after[name]) };
}

test('two new nodes get their share of every topic, with the minimum number of replica moves', () => {
  const partitions = [...topicOf('large', 20), ...topicOf('small', 10), ...topicOf('shards', 5)];
  const { moves, after, result } = balanced(nodesIn('', '', '', '', ''), partitions);
  expect([after('replicas'), after('leaders')]).toEqual([Array(5).fill(21), Array(5).fill(7)]);
  expect(moves.flatMap(({ from, to }) => to.filter((id) => !from.includes(id)))).toHaveLength(42);
  for (const name of ['large', 'small', 'shards']) {
    const ofTopic = result.filter(({ topic }) => topic === name);
    const counts = (has) => [1, 2, 3, 4, 5].map((id) => ofTopic.filter((each) => has(each, id)).length);
    expect(spread(counts(({ replicas }, id) => replicas.includes(id)))).toBeLessThanOrEqual(2);
    expect(spread(counts(({ leader }, id) => leader === id))).toBe(0);
  }
});

test('large replicas are swapped for small ones where the replica counts are already even', () => {
  const partitions = topicOf('t', 40, (i) => ({ replicas: [(i % 4) + 1], bytes: (i % 4 === 0 ? 100 : 1) * MIB }));
  const { after } = balanced(nodesIn('', '', '', ''), partitions);
  expect(after('replicas')).toEqual([10, 10, 10, 10]);
  expect(spread(after('bytes'))).toBeLessThan(100 * MIB);
});

test('balancing puts rack spread before replica counts, also for the internal logs, and fixed partitions stay', () => {
  const partitions = [
    ...topicOf('t', 12),
    ...topicOf('__controller', 1, () => ({ isInternal: true })),
    ...topicOf('fixed', 1, () => ({ isFixed: true })),
  ];
  const { atRisk, after, moves } = balanced(nodesIn('a', 'a', 'a', 'b', 'c'), partitions);
  expect(atRisk).toEqual({ before: 14, after: 1 });
  expect(after('replicas')).toEqual([5, 5, 5, 12, 12]);
  expect(moves.map(({ topic }) => topic)).not.toContain('fixed');
});

test('a plan reuses a learner left by an interrupted balancing, unless its node already has a voter', () => {
  const nodes = nodesIn('a', 'b', 'c', 'c');
  const [used] = makePlan(
    nodes,
    topicOf('t', 1, () => ({ learners: [4] })),
  ).moves;
  expect(used.to).toEqual([1, 2, 4]);
  const [dropped] = makePlan(
    nodes,
    topicOf('t', 1, () => ({ replicas: [1], learners: [1] })),
  ).moves;
  expect(dropped.to).toEqual([1]);
});

test('for any layout, a plan spreads replicas over racks, evens counts if there are no racks, and leaves nothing to move', () => {
  const clusters = fc.array(fc.constantFrom('', '', 'a', 'b', 'c'), { minLength: 3, maxLength: 8 }).chain((racks) => {
    const nodes = nodesIn(...racks);
    const partition = fc.record({
      topic: fc.constantFrom('x', 'y', 'z'),
      replicas: fc.shuffledSubarray(
        nodes.map(({ id }) => id),
        { minLength: 1, maxLength: 3 },
      ),
      bytes: fc.nat(50).map((size) => size ** 2 * MIB),
    });
    return fc.tuple(fc.constant(nodes), fc.array(partition, { maxLength: 40, size: 'max' }), fc.boolean());
  });
  const property = fc.property(clusters, ([given, rows, hasRacks]) => {
    const nodes = given.map(({ id, rack }) => ({ id, rack: hasRacks ? rack : '' }));
    const { result, after } = balanced(
      nodes,
      topicOf('', rows.length, (i) => rows[i]),
    );
    const racks = new Racks(nodes);
    for (const [i, { replicas }] of result.entries()) {
      expect(new Set(replicas).size).toBe(rows[i].replicas.length);
      if (racks.canSpread(replicas.length)) expect(racks.critical(replicas)).toBe('');
    }
    if (!hasRacks) expect(spread(after('replicas'))).toBeLessThanOrEqual(1);
    expect(makePlan(nodes, result).moves).toEqual([]);
  });
  fc.assert(property, { seed: 1, endOnFailure: true, numRuns: Number(process.env.BALANCE_RUNS ?? sized(80, 200)) });
});

test.each([
  [['a', 'a', 'b'], 'a'],
  [['a', 'b', 'c'], ''],
  [['', '', ''], ''],
  [['a'], ''],
  [['a', 'b'], ''],
  [['a', 'a', 'b', 'c'], 'a'],
  [['a', 'a', 'b', 'b', 'c'], ''],
])('with voters in the racks %j, the rack that holds a majority is %j', (racks, critical) => {
  const nodes = nodesIn(...racks);
  expect(new Racks(nodes).critical(nodes.map(({ id }) => id))).toBe(critical);
});

const hostsOf = (size: number, racks = 'abc') =>
  nodesIn(...Array.from({ length: size }, (_, i) => racks[i % racks.length] ?? ''));
const copiesOf = (moves) => moves.flatMap(({ from, to }) => to.filter((id) => !from.includes(id))).length;
const mostPartners = (partitions: SurveyedPartition[]) => {
  const lists = partitions.map(({ replicas }) => replicas);
  return Math.max(
    ...[...new Set(lists.flat())].map((id) => new Set(lists.filter((ids) => ids.includes(id)).flat()).size - 1),
  );
};

test.each([
  [12, 'abc'],
  [96, 'abc'],
  [12, ''],
  [96, ''],
  [24, 'abcd'],
])('after growing from 3 to %i nodes in the racks "%s", a node shares partitions with two others', (size, racks) => {
  const random = new Prng(size);
  const partitions = [
    ...topicOf('large', 2 * size + 1, () => ({ bytes: random.below(1000) * MIB, bytesPerSecond: random.below(MIB) })),
    ...topicOf('small', 50),
    ...topicOf('single', 7, (i) => ({ replicas: [(i % 3) + 1] })),
  ];
  const nodes = hostsOf(size, racks);
  const { result, after, atRisk, moves } = balanced(nodes, partitions);
  expect([mostPartners(result), atRisk.after]).toEqual([2, 0]);
  expect(spread(after('replicas'))).toBeLessThanOrEqual(1);
  expect(copiesOf(moves)).toBe(
    after('replicas')
      .slice(3)
      .reduce((sum, count) => sum + count),
  );
  expect(makePlan(nodes, result).moves).toEqual([]);
});

test.each([12, 96])('partitions that are scattered over %i nodes are gathered, once', (size) => {
  const random = new Prng(1);
  const partitions = topicOf('t', 4 * size, () => ({
    replicas: [1, 2, 3].map((first) => first + 3 * random.below(size / 3)),
  }));
  const { result, after } = balanced(hostsOf(size), partitions);
  expect([mostPartners(result), spread(after('replicas')), spread(after('leaders'))]).toEqual([2, 0, 0]);
  expect(makePlan(hostsOf(size), result).moves).toEqual([]);
});

test('busy partitions with one leader get different leaders, without a copy', () => {
  const partitions = topicOf('t', 9, (i) => ({ bytesPerSecond: i % 3 === 0 ? MIB : 0 }));
  const { moves, after } = balanced(hostsOf(3), partitions);
  expect([after('traffic'), after('leaders'), copiesOf(moves)]).toEqual([Array(3).fill(4 * MIB), [3, 3, 3], 0]);
});

/** 48 partitions that are even in numbers on twelve nodes. Every fourth is on the first three. */
const onTeams = (rateOf: (partition: number) => number) =>
  topicOf('t', 48, (i) => ({
    replicas: [0, 1, 2].map((k) => 3 * (i % 4) + ((i + k) % 3) + 1),
    bytesPerSecond: rateOf(i),
  }));

test('busy partitions on three nodes of twelve are spread over all, and stay there while their rates vary', () => {
  const { result, after } = balanced(
    hostsOf(12),
    onTeams((i) => (i % 4 === 0 ? MIB : 1000)),
  );
  expect([spread(after('traffic')), spread(after('leaders')), mostPartners(result)]).toEqual([0, 0, 2]);
  const random = new Prng(1);
  for (let run = 0; run < 50; run++) {
    const measured = result.map((each) => ({
      ...each,
      bytesPerSecond: Math.round((each.bytesPerSecond * (80 + random.below(41))) / 100),
    }));
    expect(makePlan(hostsOf(12), measured).moves).toEqual([]);
  }
});

test.each([
  ['one busy partition, which would be as busy elsewhere', (i) => (i === 0 ? 100 * MIB : 1000 + i)],
  ['little traffic', (i) => (i % 4 === 0 ? 5000 : 0)],
  ['traffic that differs by a fifth', (i) => (i % 4 === 0 ? 12 : 10) * MIB],
])('nothing moves for %s', (_, rateOf) => {
  expect(makePlan(hostsOf(12), onTeams(rateOf)).moves).toEqual([]);
});

test('with any sizes and traffic, a plan keeps the racks apart and leaves nothing to move', () => {
  for (let seed = 0; seed < Number(process.env.BALANCE_RUNS ?? sized(60, 300)); seed++) {
    const random = new Prng(seed);
    const nodes = hostsOf(3 + random.below(14), ['', 'abc', 'abcd'][seed % 3]);
    const used = 3 + random.below(nodes.length - 2);
    const partitions = topicOf('', random.below(60), () => ({
      topic: 'xyz'[random.below(3)],
      replicas: [...new Set([0, 1, 2].map(() => 1 + random.below(used)))],
      bytes: random.below(30) ** 2 * MIB,
      bytesPerSecond: random.below(2) * random.below(200) ** 3,
    }));
    const { result, atRisk } = balanced(nodes, partitions);
    expect(result.map(({ replicas }) => new Set(replicas).size)).toEqual(
      partitions.map(({ replicas }) => replicas.length),
    );
    expect.soft([atRisk.after, makePlan(nodes, result).moves.length], `seed ${seed}`).toEqual([0, 0]);
  }
});
