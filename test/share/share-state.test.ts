/** `ShareState` and `Offer` against a model that keeps one entry for every record. */
import assert from 'node:assert/strict';
import { expect, test } from 'vitest';
import { Prng } from '../../harness/prng.js';
import { Offer } from '../../src/share/offer.js';
import { type Settlement, ShareState } from '../../src/share/share-state.js';
import { seedsOf, sized } from '../size.js';

const SEEDS = Number(process.env['SHARE_SEEDS'] ?? sized(3, 6));
const RECORDS = 300;
const MAX_DELIVERIES = 3;
const MAX_PENDING = 40;

interface Entry {
  readonly offset: number;
  readonly key: number;
  deliveries: number;
  isFinished: boolean;
  hold?: { holder: string; until: number } | undefined;
}

function run(seed: number): void {
  const random = new Prng(seed);
  const keys = seed % 3 === 0 ? 1 : 6;
  const log: Entry[] = Array.from({ length: RECORDS }, (_, offset) => offset)
    .filter(() => random.below(8) > 0)
    .map((offset) => ({ offset, key: random.below(keys), deliveries: 0, isFinished: false }));
  let state = new ShareState({ end: 0, epoch: 0, runs: [] });
  let stale = state.view;
  const release = (entry: Entry): void => {
    entry.hold = undefined;
    entry.isFinished = entry.deliveries >= MAX_DELIVERIES;
  };

  const acquire = (holder: string, time: number): void => {
    const view = random.below(4) === 0 ? stale : state.view;
    const maxRecords = 1 + random.below(12);
    const offer = Offer.of(view, MAX_PENDING - view.pending, maxRecords);
    if (offer === undefined || offer.from >= RECORDS) return;
    for (const { offset, key } of log) offer.add(offset, offset, key);
    offer.skipTo(RECORDS);
    const isCurrent = view === state.view;
    const onePerKey = random.below(2) === 0;
    const claim = { holder, durationMs: 20, maxRecords: offer.count, maxDeliveries: MAX_DELIVERIES, onePerKey };
    const got = new Set<Entry>();
    for (const [first, last, deliveries] of state.acquire(offer, claim, time)) {
      for (let offset = first; offset <= last; offset++) {
        const entry = log.find((each) => each.offset === offset)!;
        assert.deepEqual([entry.isFinished, entry.hold, deliveries], [false, undefined, entry.deliveries + 1]);
        const earlier = log.filter((each) => each.offset < offset && each.key === entry.key && !each.isFinished);
        if (entry.key !== 0)
          assert.deepEqual(
            earlier.filter((each) => onePerKey || !got.has(each)),
            [],
          );
        Object.assign(entry, { deliveries, hold: { holder, until: time + 20 } });
        got.add(entry);
      }
    }
    expect(got.size).toBeLessThanOrEqual(maxRecords);
    if (isCurrent && view.ready.length > 0) expect(got.size).toBeGreaterThan(0);
  };

  const settle = (holder: string, time: number): void => {
    const chosen = log.filter((entry) =>
      entry.hold?.holder === holder ? random.below(3) > 0 : random.below(2000) === 0,
    );
    const actions = ['accept', 'accept', 'release', 'reject', 'renew'] as const;
    const settlements: Settlement[] = [];
    for (const { offset } of chosen) {
      const previous = settlements.at(-1);
      if (previous?.last === offset - 1 && random.below(2) === 0) Object.assign(previous, { last: offset });
      else settlements.push({ first: offset, last: offset, action: actions[random.below(5)]!, durationMs: 30 });
    }
    const isHeld = chosen.every((entry) => entry.hold?.holder === holder);
    expect(state.settle(holder, settlements, time, true)).toBe(isHeld ? 'done' : 'not-held');
    for (const entry of isHeld ? chosen : []) {
      const { action } = settlements.find(({ last }) => last >= entry.offset)!;
      if (action === 'renew') entry.hold = { holder, until: time + 30 };
      else if (action === 'release') release(entry);
      else Object.assign(entry, { hold: undefined, isFinished: true });
    }
  };

  for (let time = 0; state.view.start < RECORDS; time++) {
    assert(time < 10_000);
    const holder = `h${random.below(3)}`;
    if (state.expiresAt <= time) state.expire(time);
    for (const entry of log) if (entry.hold !== undefined && entry.hold.until <= time) release(entry);
    const dice = random.below(40);
    if (dice < 18) acquire(holder, time);
    else if (dice < 34) settle(holder, time);
    else if (dice < 37) stale = state.view;
    else if (dice === 37) state = new ShareState(structuredClone(state.stored));
    else if (dice === 38) {
      state.abandon(holder);
      for (const entry of log) if (entry.hold?.holder === holder) release(entry);
    } else {
      state.fence(time + 1);
      for (const entry of log)
        if (entry.hold) Object.assign(entry, { hold: undefined, deliveries: entry.deliveries - 1 });
    }
    const { start, end, pending, held } = state.view;
    const open = log.filter((entry) => entry.offset < end && !entry.isFinished);
    assert.deepEqual(
      [start, pending, held],
      [open[0]?.offset ?? end, open.length, open.filter(({ hold }) => hold).length],
    );
    assert(pending <= MAX_PENDING);
  }
  expect([state.runCount, log.every((entry) => entry.isFinished && state.isFinished(entry.offset))]).toEqual([0, true]);
}

test('every record is finished, held by one consumer at a time, has its deliveries counted, and is delivered in key order', () => {
  for (const seed of seedsOf(SEEDS)) run(seed);
});

test("a record's last allowed delivery is not batched with other records", () => {
  const state = new ShareState({ end: 0, epoch: 0, runs: [] });
  const claim = { holder: 'a', durationMs: 1, maxRecords: 10, maxDeliveries: 3, onePerKey: false };
  const deliver = (time: number) => {
    state.expire(time);
    return state.acquire({ from: 0, to: 2, records: [[0, 1, 0]] }, claim, time);
  };
  expect([0, 1, 2, 3, 4].map(deliver)).toEqual([[[0, 1, 1]], [[0, 1, 2]], [[0, 0, 3]], [[1, 1, 3]], []]);
});

test('a full share state refuses a settlement that would split a range of records, and accepts one that does not', () => {
  const state = new ShareState({ end: 0, epoch: 0, runs: [] });
  const claim = { holder: 'a', durationMs: 1, maxRecords: 10, maxDeliveries: 0, onePerKey: false };
  state.acquire({ from: 0, to: 10, records: [[0, 9, 0]] }, claim, 0);
  expect(state.settle('a', [{ first: 4, last: 4, action: 'accept' }], 0, false)).toBe('full');
  expect(state.settle('a', [{ first: 0, last: 4, action: 'accept' }], 0, false)).toBe('done');
  expect(state.view).toMatchObject({ start: 5, pending: 5 });
});
