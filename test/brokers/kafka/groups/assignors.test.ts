import fc from 'fast-check';
import { expect, test } from 'vitest';
import { computeTargets } from '../../../../src/brokers/kafka/groups/assignors.js';
import { keysOf } from '../../../../src/brokers/kafka/groups/machine/commands.js';

const topicsOf = (sizes) => sizes.map((partitions, i) => ({ name: `t${i}`, topicId: `t${i}`, partitions }));

function assign(members, topics, assignor = null) {
  const all = members.map(({ topicNames, ...rest }) => ({
    instanceId: null,
    target: [],
    ...rest,
    profile: { topicNames, matched: [], assignor },
  }));
  const targets = computeTargets({ members: new Map(all.map((member) => [member.memberId, member])) }, topics);
  return members.map((member, i) => ({ ...member, target: keysOf(targets[i][1]).sort() }));
}

const sizes = fc.array(fc.integer({ min: 1, max: 12 }), { minLength: 4, maxLength: 4 });
const NAMES = ['t0', 't1', 't2', 't3'];

test('the uniform assignor gives each partition to one subscriber, balances within one partition, and is stable', () => {
  const subscriptions = fc.array(fc.subarray(NAMES), { minLength: 1, maxLength: 7 });
  fc.assert(
    fc.property(sizes, subscriptions, subscriptions, (counts, first, second) => {
      const topics = topicsOf(counts);
      const before = assign(
        first.map((topicNames, i) => ({ memberId: `m${i}`, topicNames })),
        topics,
      );
      const after = assign(
        second.map((topicNames, i) => ({ ...before[i], memberId: `m${i}`, topicNames })),
        topics,
      );
      for (const { name, partitions } of topics) {
        const subscribers = after.filter(({ topicNames }) => topicNames.includes(name));
        const least = Math.min(...subscribers.map(({ target }) => target.length));
        for (let p = 0; p < partitions; p++) {
          const owners = after.filter(({ target }) => target.includes(`${name}:${p}`));
          expect(owners.length).toBe(Math.min(1, subscribers.length));
          expect(owners.every((owner) => subscribers.includes(owner) && owner.target.length <= least + 1)).toBe(true);
        }
      }
      expect(assign(after, topics)).toEqual(after);
    }),
  );
});

test('the uniform assignor moves only the partitions that a new member gets', () => {
  fc.assert(
    fc.property(sizes, fc.integer({ min: 1, max: 8 }), (counts, length) => {
      const before = assign(
        Array.from({ length }, (_, i) => ({ memberId: `m${i}`, topicNames: NAMES })),
        topicsOf(counts),
      );
      const after = assign([{ memberId: 'new', topicNames: NAMES }, ...before], topicsOf(counts));
      expect(after[0].target.length).toBe(Math.floor(counts.reduce((a, b) => a + b) / (length + 1)));
      for (const [i, { target }] of before.entries())
        expect(target).toEqual(expect.arrayContaining(after[i + 1].target));
    }),
  );
});

test('the range assignor co-partitions topics, in the order of instance ids', () => {
  const members = [{ memberId: 'a', instanceId: 'z' }, { memberId: 'b' }].map((each) => ({
    ...each,
    topicNames: NAMES,
  }));
  expect(assign(members, topicsOf([3, 3]), 'range').map(({ target }) => target)).toEqual([
    ['t0:2', 't1:2'],
    ['t0:0', 't0:1', 't1:0', 't1:1'],
  ]);
});
