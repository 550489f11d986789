import { expect, test } from 'vitest';
import type { ControllerAnswer, ControllerCommand, KnownNodes } from '../../src/controller/commands.js';
import { ControllerState } from '../../src/controller/controller-state.js';
import type { TopicRecord } from '../../src/controller/records.js';

const idOf = (text: string): string => Buffer.from(text.padEnd(16, '.')).toString('hex');
const everybody: KnownNodes = { all: [1, 2, 3], up: [1, 2, 3] };

function withNodes(...ids: number[]): ControllerState {
  const state = new ControllerState();
  for (const id of ids) register(state, id, `first disk ${id}`);
  return state;
}

function register(state: ControllerState, id: number, disk: string): void {
  const node = { id, directory: idOf(disk), host: '127.0.0.1', port: 9100 + id, rack: '' };
  state.apply({ type: 'register-node', node });
}

function create(state: ControllerState, name: string, id: string, more: object = {}): ControllerAnswer {
  const command = { type: 'create-topic', name, topicId: idOf(id), partitions: 2, replicas: 0, settings: {} } as const;
  return state.apply({ ...command, nodes: everybody, ...more } as ControllerCommand);
}

test('a repeated request creates a topic only once', () => {
  const state = withNodes(1, 2, 3);
  expect(create(state, 'events', 'a')).toBeNull();
  const made = state.topics.get('events');
  expect(create(state, 'events', 'a')).toBeNull();
  expect(state.topics.get('events')).toBe(made);
  expect(create(state, 'events', 'b')).toMatchObject({ code: 'TOPIC_EXISTS' });
  expect(made?.partitions.map((founders) => founders.length)).toEqual([3, 3]);
});

test('the initial voters of existing partitions do not change when a node registers a new disk', () => {
  const state = withNodes(1, 2, 3);
  create(state, 'events', 'a');
  const before = state.topics.get('events')!.partitions;
  register(state, 3, 'second disk');
  expect(state.topics.get('events')!.partitions).toEqual(before);
  state.apply({ type: 'add-partitions', topicId: idOf('a'), partitions: 3, nodes: everybody });
  const { partitions } = state.topics.get('events')!;
  expect(partitions.slice(0, 2)).toEqual(before);
  expect(partitions[2]).toContainEqual([3, idOf('second disk')]);
});

const stayingEmpty = (state: ControllerState) => state.nodes.map(({ id }) => id).filter((id) => state.staysEmpty(id));

test('a drain is recorded until an operator moves a replica to the node, or removes it', () => {
  const state = withNodes(1, 2, 3, 4, 5, 6);
  state.apply({ type: 'begin-level-11' });
  create(state, 'events', 'a');
  state.apply({ type: 'end-share', node: 6, isServed: true });
  for (const node of [4, 5]) state.apply({ type: 'end-share', node });
  const restored = new ControllerState();
  restored.restore(state.snapshot());
  expect(stayingEmpty(restored)).toEqual([4, 5]);
  restored.apply({ type: 'reassign', topicId: idOf('a'), partition: 0, from: [1, 2, 3], to: [1, 2, 4] });
  restored.apply({ type: 'remove-node', node: 5 });
  expect(restored.snapshot().drained).toEqual([]);
});

test('an empty node that was in use before level 11 counts as drained, and one that never was does not', () => {
  const state = withNodes(1, 2, 3, 4);
  state.apply({ type: 'begin-level-10' });
  create(state, 'events', 'a', { partitions: 1 });
  for (const node of [5, 6]) {
    state.apply({ type: 'add-node', node, host: '127.0.0.1', port: 9100 + node });
    register(state, node, `disk ${node}`);
  }
  const replicas = state.nodes.filter(({ id }) => [1, 2, 6].includes(id)).map(({ id, directory }) => [id, directory]);
  state.apply({ type: 'place-replicas', topicId: idOf('a'), partition: 0, term: 1, offset: 9, replicas });
  for (const node of [3, 5]) state.apply({ type: 'end-share', node });
  expect([stayingEmpty(state), state.snapshot().drained]).toEqual([[1, 2, 3, 4, 5], []]);
  state.apply({ type: 'begin-level-11' });
  expect(stayingEmpty(state)).toEqual([3, 5]);
});

test('one command alters all its topics or none', () => {
  const state = withNodes(1, 2, 3);
  for (const [name, owner] of ['ax', 'bx', 'cy']) create(state, name, name, { properties: { owner } });
  const release = (...names: string[]): ControllerCommand => ({
    type: 'alter-topics',
    topics: names.map((name) => ({ topicId: idOf(name), properties: { name } })),
    properties: { owner: null },
    ifProperties: { owner: 'x' },
  });
  const all = () => Array.from(state.topics.values(), ({ properties }) => properties);
  expect(state.apply(release('a', 'c'))).toMatchObject({ code: 'CHANGE_FAILED' });
  expect(state.apply(release('a', 'gone'))).toMatchObject({ code: 'UNKNOWN_TOPIC' });
  expect(all()).toEqual([{ owner: 'x' }, { owner: 'x' }, { owner: 'y' }]);
  expect(state.apply(release('a', 'b'))).toBeNull();
  expect(all()).toEqual([{ name: 'a' }, { name: 'b' }, { owner: 'y' }]);
});

test('a recreated topic is a different topic, and the old one is recorded as deleted', () => {
  const state = withNodes(1, 2, 3);
  create(state, 'events', 'a');
  expect(state.apply({ type: 'delete-topic', topicId: idOf('a') })).toBeNull();
  expect(state.apply({ type: 'delete-topic', topicId: idOf('a') })).toBeNull();
  expect(create(state, 'events', 'a')).toMatchObject({ code: 'UNKNOWN_TOPIC' });
  expect(create(state, 'events', 'b')).toBeNull();
  expect([state.isDeleted(idOf('a')), state.isDeleted(idOf('b'))]).toEqual([true, false]);
  expect(state.topicOf(idOf('a'))).toBeUndefined();
  expect(state.apply({ type: 'delete-topic', topicId: idOf('c') })).toMatchObject({ code: 'UNKNOWN_TOPIC' });
});

test("a configured topic starts on the cluster's initial voters, and a deleted one is not recreated", () => {
  const state = withNodes(1, 2, 3);
  const founders = [1, 2].map((id): [number, string] => [id, idOf(`first disk ${id}`)]);
  const adopt = (partitions: number): unknown => {
    const command = { type: 'adopt-topic', name: 'events', topicId: idOf('static'), partitions, founders } as const;
    return state.apply({ ...command, settings: { flush: 'async' } });
  };
  const topic = (): TopicRecord | undefined => state.topics.get('events');
  adopt(1);
  state.apply({ type: 'add-partitions', topicId: idOf('static'), partitions: 3, nodes: everybody });
  adopt(2);
  expect(topic()).toMatchObject({ partitions: [founders, founders, founders], isConfigured: true, isAltered: false });
  state.apply({ type: 'alter-topic', topicId: idOf('static'), settings: { flush: null, retentionMs: 5 } });
  adopt(4);
  expect(topic()).toMatchObject({ settings: { retentionMs: 5 }, isAltered: true });
  state.apply({ type: 'delete-topic', topicId: idOf('static') });
  adopt(4);
  expect(topic()).toBeUndefined();
});

test('an invalid command is refused, and changes nothing', () => {
  const state = withNodes(1, 2, 3);
  expect(create(state, 'events', 'a', { replicas: 4 })).toMatchObject({ code: 'NOT_ENOUGH_NODES' });
  expect(create(state, 'events', 'a', { nodes: { all: [1, 2, 3], up: [1] } })).toMatchObject({
    code: 'NOT_ENOUGH_NODES',
  });
  expect(create(state, 'events', 'a', { nodes: undefined })).toMatchObject({ code: 'NOT_ENOUGH_NODES' });
  expect(state.topics.size).toBe(0);
  create(state, 'events', 'a');
  const fewer = state.apply({ type: 'add-partitions', topicId: idOf('a'), partitions: 1, nodes: everybody });
  expect(fewer).toMatchObject({ code: 'INVALID_ARGUMENT' });
});

test('a snapshot holds the whole state, and the older format without topics is still read', () => {
  const state = withNodes(1, 2, 3);
  create(state, 'events', 'a');
  create(state, 'old', 'b');
  state.apply({ type: 'delete-topic', topicId: idOf('b') });
  state.apply({ type: 'allocate-producer-ids' });
  const other = new ControllerState();
  other.restore(structuredClone(state.snapshot()));
  expect(other.snapshot()).toEqual(state.snapshot());
  expect([other.isDeleted(idOf('a')), other.isDeleted(idOf('b'))]).toEqual([false, true]);
  other.restore({ nextProducerId: 7000 });
  expect(other.apply({ type: 'allocate-producer-ids' })).toBe(7000);
  expect(other.topics.size).toBe(0);
});

test('new partitions go to the least loaded nodes, also after others were moved', () => {
  const state = withNodes(1, 2, 3, 4);
  const nodes: KnownNodes = { all: [1, 2, 3, 4], up: [1, 2, 3, 4] };
  create(state, 'events', 'a', { nodes, partitions: 4, replicas: 1 });
  const moved = [1, 2, 3, 4].map((id): [number, string] => [id, idOf(`first disk ${id}`)]);
  const place = (partition: number, term: number, offset: number, to: number): unknown =>
    state.apply({
      type: 'place-replicas',
      topicId: idOf('a'),
      partition,
      term,
      offset,
      replicas: [moved[to - 1]!],
    });
  for (const partition of [0, 1, 2, 3]) place(partition, 2, 10, 1);
  // Stale placements are ignored.
  place(0, 1, 50, 2);
  place(0, 2, 5, 2);
  expect(state.placementOf(idOf('a'), 0)?.replicas).toEqual([moved[0]]);
  const restored = new ControllerState();
  restored.restore(state.snapshot());
  create(restored, 'new', 'b', { nodes, partitions: 3, replicas: 1 });
  const placed = restored.topics.get('new')!.partitions.map(([founder]) => founder![0]);
  expect(placed.sort()).toEqual([2, 3, 4]);
  restored.apply({ type: 'delete-topic', topicId: idOf('a') });
  expect(restored.placementOf(idOf('a'), 0)).toBeUndefined();
});

test('a node is removed only once it hosts no partition', () => {
  const state = withNodes(1, 2, 3, 4);
  create(state, 'events', 'a', { partitions: 1 });
  const [[node]] = state.topics.get('events')!.partitions[0] as [[number, string]];
  expect(state.apply({ type: 'remove-node', node })).toMatchObject({ code: 'CHANGE_FAILED' });
  const replicas = [1, 2, 3, 4].filter((id) => id !== node).map((id) => [id, idOf(`first disk ${id}`)] as const);
  state.apply({ type: 'place-replicas', topicId: idOf('a'), partition: 0, term: 2, offset: 9, replicas });
  expect(state.apply({ type: 'remove-node', node })).toBeNull();
  expect(state.nodes).toHaveLength(3);
});

test('per-node replica counts follow every change, and equal those of a restored snapshot', () => {
  const state = withNodes(1, 2, 3);
  const place = (partition: number, term: number, node: number): ControllerCommand => {
    return { type: 'place-replicas', topicId: idOf('a'), partition, term, offset: 0, replicas: [[node, idOf('disk')]] };
  };
  create(state, 'a', 'a');
  create(state, 'b', 'b');
  const steps: [ControllerCommand, number[]][] = [
    [place(0, 2, 1), [4, 3, 3]],
    [place(0, 1, 2), [4, 3, 3]],
    // A placement for a partition that the next command adds.
    [place(2, 1, 2), [4, 3, 3]],
    [{ type: 'add-partitions', topicId: idOf('a'), partitions: 4, nodes: everybody }, [5, 5, 4]],
    [{ type: 'alter-topic', topicId: idOf('a'), settings: { retentionMs: 1 } }, [5, 5, 4]],
    [{ type: 'delete-topic', topicId: idOf('a') }, [2, 2, 2]],
  ];
  for (const [command, counts] of steps) {
    state.apply(command);
    const restored = new ControllerState();
    restored.restore(state.snapshot());
    expect([1, 2, 3].map((id) => state.replicaCounts().get(id))).toEqual(counts);
    expect(restored.replicaCounts()).toEqual(state.replicaCounts());
  }
});

test.each([
  [12, 3, [3], 2],
  [96, 3, [3], 2],
  [96, 3, [3, 3, 1, 2], 6],
  [100, 5, [3], 10],
  [97, 97, [3], 10],
])(
  '%i nodes in %i racks, with topics of %j replicas, have even loads and at most %i partners',
  (size, racks, factors, most) => {
    const state = new ControllerState();
    const all = Array.from({ length: size }, (_, i) => i + 1);
    for (const id of all) {
      const node = { id, directory: idOf(`${id}`), host: 'h', port: id, rack: `rack${id % racks}` };
      state.apply({ type: 'register-node', node });
    }
    state.apply({ type: 'begin-level-9' });
    const add = (to: ControllerState, i: number) => {
      const shape = { partitions: 1 + ((7 * i) % 50), replicas: factors[i % factors.length] };
      expect(create(to, `t${i}`, `t${i}`, { ...shape, nodes: { all, up: all } })).toBeNull();
    };
    for (let i = 0; i < 100; i++) add(state, i);
    const loads = [...state.replicaCounts().values()];
    expect(Math.max(...loads) - Math.min(...loads)).toBeLessThanOrEqual(3);
    expect(Math.max(...all.map((id) => state.partnersOf(id).size))).toBeLessThanOrEqual(most);

    state.apply({ type: 'delete-topic', topicId: idOf('t7') });
    const restored = new ControllerState();
    restored.restore(state.snapshot());
    for (const each of [state, restored]) add(each, 107);
    expect(restored.snapshot()).toEqual(state.snapshot());
  },
);
