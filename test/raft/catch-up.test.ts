import { expect, test } from 'vitest';
import { CatchUp } from '../../src/raft/membership-change.js';

const ELECTION_TICKS = 10;

function ticks(catchUp: CatchUp, count: number): void {
  for (let i = 0; i < count; i++) catchUp.tick();
}

test('a learner that already has the whole log counts as caught up at once', () => {
  expect(new CatchUp(100, ELECTION_TICKS).check(100, 100, 100)).toBe('caught-up');
});

test('a round that takes an election timeout is followed by another, up to the current log end', () => {
  const catchUp = new CatchUp(100, ELECTION_TICKS);
  ticks(catchUp, ELECTION_TICKS);
  expect(catchUp.check(99, 99, 150)).toBe('pending');
  expect(catchUp.check(100, 100, 150)).toBe('pending');
  ticks(catchUp, ELECTION_TICKS - 1);
  expect(catchUp.check(149, 149, 160)).toBe('pending');
  expect(catchUp.check(150, 150, 160)).toBe('caught-up');
});

test('catch-up fails after ten slow rounds', () => {
  const catchUp = new CatchUp(100, ELECTION_TICKS);
  for (let round = 1; round < 10; round++) {
    ticks(catchUp, ELECTION_TICKS);
    expect(catchUp.check(100 * round, 100 * round, 100 * (round + 1))).toBe('pending');
  }
  ticks(catchUp, ELECTION_TICKS);
  expect(catchUp.check(1000, 1000, 1100)).toMatchObject({ failed: expect.stringMatching(/slower than the load/) });
});

test('catch-up fails without progress, and continues as long as there is some', () => {
  const catchUp = new CatchUp(100, ELECTION_TICKS);
  for (let match = 1; match < 50; match++) {
    ticks(catchUp, ELECTION_TICKS);
    expect(catchUp.check(match, match, 100)).toBe('pending');
  }
  ticks(catchUp, 10 * ELECTION_TICKS);
  expect(catchUp.check(49, 49, 100)).toBe('pending');
  ticks(catchUp, 1);
  expect(catchUp.check(49, 49, 100)).toMatchObject({ failed: expect.stringMatching(/no progress/) });
});

test('an abstaining learner makes progress, and has caught up once it stops abstaining', () => {
  const catchUp = new CatchUp(100, ELECTION_TICKS);
  for (let match = 80; match <= 100; match++) {
    ticks(catchUp, ELECTION_TICKS);
    expect(catchUp.check(match, 0, 100)).toBe('pending');
  }
  expect(catchUp.check(100, 100, 100)).toBe('pending');
  expect(catchUp.check(100, 100, 100)).toBe('caught-up');
});
