import fc from 'fast-check';
import { expect, test } from 'vitest';
import type { Replica } from '../../../src/cluster/replica/replica.js';
import { nextMembership, ReplicaAssignment } from '../../../src/cluster/replica/replica-assignment.js';
import { type ErrorCode, VarveError } from '../../../src/errors/errors.js';
import { impossible, includes, isMember, sameMembers } from '../../../src/raft/membership.js';
import type { Configuration, Member } from '../../../src/raft/types.js';

/** Generates a set of nodes, each with either its old or its new data directory. */
const members = fc
  .uniqueArray(fc.record({ id: fc.integer({ min: 1, max: 5 }), directory: fc.constantFrom('old', 'new') }), {
    selector: ({ id }) => id,
    minLength: 1,
  })
  .map((found): Member[] => found);

const configuration = fc.tuple(members, members).map(([voters, others]): Configuration => {
  const learners = others.filter((member) => !isMember({ voters, outgoing: [], learners: [] }, member));
  return { voters, outgoing: [], learners };
});

test('any reassignment takes at most two steps, and only existing members become voters', () => {
  fc.assert(
    fc.property(configuration, members, fc.boolean(), (present, wanted, keepsLearners) => {
      let current = present;
      for (let steps = 0; ; steps++) {
        const next = nextMembership(current, wanted, keepsLearners);
        if (next === undefined) break;
        expect(steps).toBeLessThan(2);
        expect(impossible({ ...next, outgoing: [] })).toBeUndefined();
        for (const voter of next.voters) expect(isMember(current, voter)).toBe(true);
        current = { ...next, outgoing: [] };
      }
      expect(sameMembers(current.voters, wanted)).toBe(true);
      const added = wanted.filter((member) => !includes(present.voters, member));
      const others = present.learners.filter(({ id }) => !added.some((member) => member.id === id));
      expect(current.learners).toEqual(keepsLearners ? others : []);
    }),
  );
});

/** Fails the step started by a first request with `code`, and returns the answer to a second request `afterMs` later. */
async function toldAfter(code: ErrorCode, afterMs = 250): Promise<unknown> {
  let nowMs = 0;
  const voters = [{ id: 1, directory: 'old' }];
  const assignment = new ReplicaAssignment({
    mayRead: true,
    host: { now: () => nowMs },
    log: { topic: 'events' },
    membership: { configuration: { voters, outgoing: [], learners: [] }, committed: true },
    changeMembership: () => Promise.reject(new VarveError(code, 'refused')),
  } as unknown as Replica);
  const ask = (): boolean => assignment.advance([{ id: 2, directory: 'new' }]);
  expect(ask()).toBe(false);
  await new Promise((resolve) => setImmediate(resolve));
  nowMs += afterMs;
  try {
    return ask();
  } catch (error) {
    return (error as VarveError).code;
  }
}

test('a permanent failure is reported, and one that another leader can resolve is retried', async () => {
  expect(await toldAfter('INVALID_ARGUMENT')).toBe('INVALID_ARGUMENT');
  expect(await toldAfter('CHANGE_FAILED')).toBe('CHANGE_FAILED');
  expect(await toldAfter('NOT_LEADER')).toBe(false);
});

test('a later request does not get the result of an earlier attempt', async () => {
  expect(await toldAfter('CHANGE_FAILED', 60_000)).toBe(false);
});
