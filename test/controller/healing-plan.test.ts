import { expect, test } from 'vitest';
import { movesToStart, planHealing } from '../../src/controller/balance/healing-plan.js';
import { ControllerState } from '../../src/controller/controller-state.js';
import { partitionKey } from '../../src/controller/moves.js';

const GIB = 2 ** 30;
const free = (gib) => ({ disk: { freeBytes: gib * GIB, totalBytes: 100 * GIB } });
const GONE = { state: 'gone', disk: null };

/** Nodes 1 to `size`, and partitions of 1 GiB that are in sync on the nodes that are up, unless they say otherwise. */
function factsOf(size, changes, partitions, rest = {}) {
  const ids = Array.from({ length: size }, (_, i) => i + 1);
  const usual = { rack: '', state: 'up', reaches: ids, isNewcomer: false, releasable: new Map(), ...free(50) };
  const nodes = ids.map((id) => ({ id, directory: `d${id}`, ...usual, staysEmpty: false, ...changes[id] }));
  const described = partitions.map(({ voters, lost = [], ...own }, partition) => {
    const inSync = voters.filter((id) => nodes[id - 1].state === 'up' && !lost.includes(id));
    const place = { topic: 't', topicId: 't', partition, bytes: GIB, leader: inSync[0] ?? 0 };
    return { ...place, voters, lost, inSync, isBusy: false, isPinned: false, maySpread: false, ...own };
  });
  return { nodes, partitions: described, running: [], twins: [], ...rest };
}

const plan = (...args) => planHealing(factsOf(...args));
const movesOf = (...args) => plan(...args).moves.map(({ partition, from, to }) => `${partition}: ${from}>${to}`);
const on123 = (count, own = {}) => Array.from({ length: count }, () => ({ voters: [1, 2, 3], ...own }));

test('an empty disk is refilled as far as it has room, and the rest goes elsewhere', () => {
  expect(movesOf(4, { 3: free(4.5) }, on123(3, { lost: [3] }))).toEqual(['0: 3>3', '1: 3>3', '2: 3>4']);
});

test.each(['absent', 'alive'])('a node that is %s is waited for', (state) => {
  expect(plan(4, { 3: { state } }, on123(1, { lost: [3] }))).toMatchObject({ moves: [], obstacles: [] });
});

test('a partition without a majority in sync is left alone', () => {
  for (const partition of [{ voters: [1, 2, 3], inSync: [1] }, { voters: [1, 3] }, { voters: [3] }]) {
    expect(plan(5, { 3: GONE }, [partition])).toMatchObject({
      moves: [],
      obstacles: [expect.stringMatching(/no majority/)],
    });
  }
});

test('a replica does not move into a rack that has another', () => {
  const racks = { 1: { rack: 'a' }, 2: { rack: 'b' }, 3: { rack: 'c', ...GONE }, 4: { rack: 'a' } };
  expect(plan(4, racks, on123(2))).toMatchObject({
    moves: [],
    obstacles: [expect.stringMatching(/^t-0 and 1 more .* rack/)],
  });
  expect(movesOf(5, { ...racks, 5: { rack: 'c' } }, on123(1))).toEqual(['0: 3>5']);
});

const onHosts = (size, own) =>
  Object.fromEntries(Array.from({ length: size }, (_, i) => [i + 1, { rack: 'abc'[i % 3], ...own(i + 1) }]));

test('a crowded partition is spread, unless that is unsafe or not wanted', () => {
  const crowded = [{ voters: [1, 4, 2], maySpread: true }, { voters: [3, 6, 5] }];
  const onThirdHost = (own) => onHosts(6, (id) => (id % 3 === 0 ? own : {}));
  expect(plan(6, onThirdHost({}), crowded).moves).toMatchObject([{ partition: 0, to: 3, reason: 'crowded' }]);
  const obstaclesOf = (nodes, partitions = crowded) => {
    const { moves, obstacles, isCrowded } = plan(6, nodes, partitions);
    expect([moves, isCrowded]).toEqual([[], true]);
    return obstacles.join();
  };
  expect(obstaclesOf(onThirdHost(free(19)))).toMatch(/^t-0 .* node 3 lacks room/);
  expect(obstaclesOf(onThirdHost({ state: 'alive' }))).toMatch(/node 3 is not ready/);
  expect(obstaclesOf(onThirdHost({ reaches: [1, 4] }))).toMatch(/nodes 2, 3 do not hear each other/);
  expect(plan(6, onThirdHost({}), crowded.slice(0, 1)).moves).toMatchObject([{ to: 3, reason: 'crowded' }]);
  expect(obstaclesOf(onThirdHost({ staysEmpty: true }), crowded.slice(0, 1))).toMatch(/node 3 counts as drained/);
  expect(obstaclesOf(onThirdHost({}), [{ ...crowded[0], inSync: [1, 4] }, crowded[1]])).toBe('');
});

test('new nodes that do not hear each other get no share, and stay new', () => {
  const nodes = onHosts(6, (id) => id > 3 && { isNewcomer: true, reaches: [1, 2, 3] });
  expect(plan(6, nodes, on123(6))).toMatchObject({
    moves: [],
    served: [],
    obstacles: [
      expect.stringMatching(/^node 4 gets no share, since it does not hear node 5, 6/),
      expect.anything(),
      expect.anything(),
    ],
  });
});

test('the survivor of a pair is not copied while its size is unknown, or to a disk without room for it', () => {
  const pair = (bytes) => [{ voters: [1, 2], leader: 0, inSync: [], bytes }];
  expect(plan(3, { 2: GONE }, pair(GIB)).takeovers).toMatchObject([{ survivor: 1, to: 3 }]);
  for (const bytes of [undefined, 60 * GIB]) {
    const { takeovers, obstacles } = plan(3, { 2: GONE }, pair(bytes));
    expect([takeovers, obstacles.length]).toEqual([undefined, 1]);
  }
});

test('new nodes get whole partitions, one voter at a time, so that each has two partners', () => {
  const nodes = onHosts(12, (id) => ({ isNewcomer: id > 3 }));
  const partitions = on123(24);
  for (let { moves } = plan(12, nodes, partitions); moves.length > 0; { moves } = plan(12, nodes, partitions)) {
    for (const { partition, from, to } of moves)
      partitions[partition].voters = partitions[partition].voters.map((id) => (id === from ? to : id));
  }
  expect(partitions.map(({ voters }) => `${voters}`).sort()).toEqual(
    ['1,2,3', '10,11,12', '4,5,6', '7,8,9'].flatMap((team) => Array(6).fill(team)),
  );
});

test("a gone node's replicas go to few of the equally loaded nodes", () => {
  const partitions = Array.from({ length: 32 }, (_, i) => ({ voters: [1, 2, 3].map((id) => id + 3 * (i % 8)) }));
  const { moves } = plan(
    24,
    onHosts(24, (id) => id === 3 && GONE),
    partitions,
  );
  expect([moves.length, new Set(moves.map(({ to }) => to)).size]).toEqual([4, 1]);
});

test('new nodes that wait for the move of a pinned partition do not count as served', () => {
  const running = [{ topicId: 't', partition: 0, from: 1, to: 4, bytes: GIB }];
  const partitions = [...on123(1, { isPinned: true }), ...on123(10)];
  expect(
    plan(
      6,
      onHosts(6, (id) => ({ isNewcomer: id > 3 })),
      partitions,
      { running },
    ).served,
  ).toEqual([]);
});

test('running moves count against the room of their target', () => {
  const running = [{ topicId: 't', partition: 0, from: 3, to: 4, bytes: GIB }];
  expect(movesOf(4, { 3: GONE, 4: free(4.5) }, on123(3), { running })).toEqual(['1: 3>4']);
});

test('a node that the leader cannot reach gets nothing, and a drained one comes last', () => {
  expect(movesOf(5, { 1: { reaches: [2, 5] }, 3: GONE }, on123(1))).toEqual(['0: 3>5']);
  expect(movesOf(5, { 3: GONE, 4: { staysEmpty: true } }, [...on123(1), { voters: [1, 2, 5] }])).toEqual(['0: 3>5']);
});

test('many missing nodes stop everything, unless their replicas have been replaced', () => {
  const missing = { 3: GONE, 5: { state: 'absent' } };
  expect(plan(5, missing, [...on123(1), { voters: [1, 2, 5] }])).toMatchObject({
    moves: [],
    halt: expect.stringMatching(/3, 5/),
  });
  expect(movesOf(5, missing, on123(1))).toEqual(['0: 3>4']);
});

test('a log on every node keeps a gone voter, and is still refilled', () => {
  const voters = [1, 2, 3, 4, 5];
  expect(plan(5, { 1: GONE }, [{ voters }])).toMatchObject({ moves: [], obstacles: [] });
  expect(movesOf(5, { 1: GONE }, [{ voters, lost: [2] }])).toEqual(['0: 2>2']);
  expect(plan(3, { 1: GONE }, on123(1)).obstacles).toEqual([expect.stringMatching(/Add a node/)]);
});

test('two processes with one id stop everything', () => {
  expect(plan(4, {}, on123(1, { lost: [3] }), { twins: [3] })).toMatchObject({
    moves: [],
    halt: expect.stringMatching(/id 3/),
  });
});

test('a filling disk gives away no more than it must, and nothing while another replica lags', () => {
  const sizes = [9, 3, 1];
  const filling = { 3: { ...free(13), releasable: new Map(sizes.map((gib, i) => [`t-${i}`, gib * GIB])) } };
  const partitions = sizes.map((gib) => ({ voters: [1, 2, 3], bytes: gib * GIB }));
  expect(movesOf(4, filling, partitions)).toEqual(['1: 3>4']);
  expect(movesOf(4, filling, on123(3, { inSync: [1, 3] }))).toEqual([]);
  expect(plan(4, { ...filling, 4: free(20.5) }, partitions)).toMatchObject({ moves: [], obstacles: { length: 1 } });
});

test('a new node gets its share of what may move, and is then served', () => {
  const added = { 4: { isNewcomer: true } };
  const { moves, served } = plan(4, added, [...on123(2, { isPinned: true }), ...on123(6)]);
  expect(moves.map(({ from }) => from).sort()).toEqual([1, 1, 2, 2, 3, 3]);
  expect(moves.filter(({ partition, to }) => partition < 2 || to !== 4)).toEqual([]);
  expect(served).toEqual([]);
  const even = [1, 2, 3, 4].map((left) => ({ voters: [1, 2, 3, 4].filter((id) => id !== left) }));
  expect(plan(4, added, even)).toMatchObject({ moves: [], served: [4] });
});

test('a node receives two large copies at a time', () => {
  const facts = factsOf(3, {}, [...on123(3, { lost: [3] }), ...on123(1, { lost: [3], bytes: 1 })]);
  expect(movesToStart(planHealing(facts).moves, facts).map(({ partition }) => partition)).toEqual([0, 1, 3]);
});

test('a snapshot keeps the moves and the pause, and a paused controller refuses moves', () => {
  const move = { topicId: 't', partition: 0, from: 3, to: 4, directory: 'd4', bytes: 0, reason: 'node-gone' };
  const [state, restored] = [new ControllerState(), new ControllerState()];
  state.apply({ type: 'start-healing', ...move });
  state.apply({ type: 'pause-healing', isPaused: true });
  restored.restore(state.snapshot());
  expect(restored.apply({ type: 'start-healing', ...move, partition: 1 })).toMatchObject({ code: 'CHANGE_FAILED' });
  expect(restored.snapshot().healing).toEqual({ isPaused: true, newcomers: [3], moves: [move] });
});

const onDisk = (device, gib) => ({ rack: 'a', location: { machine: 'm', device }, ...free(gib) });

test('nodes on one disk are refilled only as far as it has room for both', () => {
  const lost = [3, 4, 3, 4].map((id) => ({ voters: [1, 2, id], lost: [id] }));
  expect(movesOf(4, { 3: onDisk('1', 4.5), 4: onDisk('1', 4.5) }, lost)).toEqual(['0: 3>3', '1: 4>4']);
  expect(movesOf(4, { 3: onDisk('1', 4.5), 4: onDisk('2', 4.5) }, lost)).toHaveLength(4);
});

test('a filling disk is relieved once, and not once for each of its nodes', () => {
  const filling = (partition) => ({
    ...onDisk('1', 14.5),
    releasable: new Map([[partitionKey({ topicId: 't', partition }), GIB]]),
  });
  expect(movesOf(5, { 3: filling(0), 4: filling(1) }, [{ voters: [1, 2, 3] }, { voters: [1, 2, 4] }])).toEqual([
    '0: 3>5',
  ]);
});
