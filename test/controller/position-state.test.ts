/** The replicated state of committed offsets: which consumer may commit, and the effect of delayed requests. */
import { expect, test } from 'vitest';
import { type PositionAnswer, type PositionChange, PositionState } from '../../src/controller/position-state.js';

/** Simulates one consumer, whose calls get consecutive sequence numbers. */
function consumer(state: PositionState, owner: string) {
  let sequence = 0;
  return {
    send: (...changes: PositionChange[]) => state.apply({ name: 'billing', owner, sequence: ++sequence, changes }),
    again: (sequence: number, ...changes: PositionChange[]) =>
      state.apply({ name: 'billing', owner, sequence, changes }),
  };
}

const took = (generation: number, offset = -1, epoch = -1): PositionAnswer[] => [[true, generation, offset, epoch]];
const refused = (generation: number, offset = -1, epoch = -1): PositionAnswer[] => [[false, generation, offset, epoch]];

test('a new consumer takes over the committed offsets, and fences the previous one', () => {
  const state = new PositionState();
  const [first, second] = [consumer(state, 'a'), consumer(state, 'b')];
  expect(first.send(['t', 'id', 0, 1, -1, -1])).toEqual(took(1));
  expect(first.send(['t', 'id', 0, 1, 10, 3])).toEqual(took(1, 10, 3));
  expect(second.send(['t', 'id', 0, 1, -1, -1])).toEqual(refused(1, 10, 3));
  expect(second.send(['t', 'id', 0, 2, -1, -1])).toEqual(took(2, 10, 3));
  expect(first.send(['t', 'id', 0, 1, 11, 3])).toEqual(refused(2, 10, 3));
  expect(second.send(['t', 'id', 0, 2, 12, 4])).toEqual(took(2, 12, 4));
});

test("a consumer's latest commit wins, in whichever order its commits arrive", () => {
  const state = new PositionState();
  const { send, again } = consumer(state, 'a');
  send(['t', 'id', 0, 1, -1, -1]);
  send(['t', 'id', 0, 1, 10, 1]);
  send(['t', 'id', 0, 1, 20, 1]);
  expect(again(2, ['t', 'id', 0, 1, 10, 1])).toEqual(took(1, 20, 1));
  expect(again(1, ['t', 'id', 0, 1, -1, -1])).toEqual(took(1, 20, 1));
  expect(send(['t', 'id', 0, 1, 5, 1])).toEqual(took(1, 5, 1));
});

test('a delayed takeover request does not fence a newer consumer', () => {
  const state = new PositionState();
  consumer(state, 'a').send(['t', 'id', 0, 1, -1, -1]);
  const second = consumer(state, 'b');
  second.send(['t', 'id', 0, 2, 7, 1]);
  expect(consumer(state, 'a').send(['t', 'id', 0, 1, -1, -1])).toEqual(refused(2, 7, 1));
  expect(second.send(['t', 'id', 0, 2, 8, 1])).toEqual(took(2, 8, 1));
});

test('offsets are separate for each partition, topic and group, and all are in a snapshot', () => {
  const state = new PositionState();
  const { send } = consumer(state, 'a');
  send(['t', 'id', 0, 1, 10, 1], ['t', 'id', 1, 1, 20, 1], ['u', 'id', 0, 1, 30, 1]);
  state.apply({ name: 'other', owner: 'a', sequence: 1, changes: [['t', 'id', 0, 1, 40, 1]] });
  const copy = new PositionState();
  copy.restore(structuredClone(state.snapshot()));
  expect(
    consumer(copy, 'b').send(['t', 'id', 0, 2, -1, -1], ['t', 'id', 1, 1, -1, -1], ['u', 'id', 0, 2, -1, -1]),
  ).toEqual([...took(2, 10, 1), ...refused(1, 20, 1), ...took(2, 30, 1)]);
  expect(copy.snapshot()).not.toEqual(state.snapshot());
});

test('a snapshot has one part per group', async () => {
  const [state, copy] = [new PositionState(), new PositionState()];
  const change: PositionChange = ['orders', 'id', 0, 1, 7, 1];
  for (const name of ['a', 'b']) state.apply({ name, owner: 'o', sequence: 1, changes: [change] });
  consumer(copy, 'stale').send(change);
  const parts = structuredClone([...state.snapshotParts()]);
  await copy.restoreParts(parts);
  expect(parts).toHaveLength(2);
  expect([copy.snapshot(), copy.memoryBytes()]).toEqual([state.snapshot(), state.memoryBytes()]);
});
