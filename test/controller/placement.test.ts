import fc from 'fast-check';
import { expect, test } from 'vitest';
import { type Candidate, placeReplicas } from '../../src/controller/placement.js';

/** Places partitions one after the other. @returns the replicas by node, and each partition's nodes */
function placeAll(racks: readonly string[], partitions: number, replicas: number) {
  const load = racks.map(() => 0);
  const placed = Array.from({ length: partitions }, (_, partition) => {
    const nodes = racks.map((rack, i): Candidate => ({ id: i + 1, rack, load: load[i]!, isUp: true }));
    const chosen = placeReplicas(nodes, replicas, partition)!;
    for (const id of chosen) load[id - 1]!++;
    return chosen;
  });
  return { load, placed };
}

const rack = fc.constantFrom('a', 'b', 'c', 'd');

test('a partition is spread over as many racks as there are, and no node has two of its replicas', () => {
  const cases = fc.tuple(fc.array(rack, { minLength: 1, maxLength: 9 }), fc.integer({ min: 1, max: 5 }), fc.nat(20));
  fc.assert(
    fc.property(cases, ([racks, replicas, partitions]) => {
      fc.pre(replicas <= racks.length);
      for (const chosen of placeAll(racks, partitions, replicas).placed) {
        expect(new Set(chosen).size).toBe(replicas);
        const used = new Set(chosen.map((id) => racks[id - 1]));
        expect(used.size).toBe(Math.min(replicas, new Set(racks).size));
      }
    }),
  );
});

test('without racks, the replica counts of the nodes differ by at most one', () => {
  const cases = fc.tuple(fc.integer({ min: 1, max: 9 }), fc.integer({ min: 1, max: 5 }), fc.nat(40));
  fc.assert(
    fc.property(cases, ([count, replicas, partitions]) => {
      fc.pre(replicas <= count);
      const { load } = placeAll(Array(count).fill(''), partitions, replicas);
      expect(Math.max(...load) - Math.min(...load)).toBeLessThanOrEqual(1);
    }),
  );
});

test('a node that is down gets a replica only if too few others exist, and such nodes are never the majority', () => {
  const nodes = [1, 2, 3, 4].map((id): Candidate => ({ id, rack: '', load: id === 4 ? 9 : 0, isUp: id !== 2 }));
  expect(placeReplicas(nodes, 3, 0)).toEqual([1, 3, 4]);
  expect(placeReplicas(nodes.slice(0, 3), 3, 0)).toEqual([1, 3, 2]);
  expect(placeReplicas(nodes.slice(0, 2), 2, 0)).toBeUndefined();
  expect(placeReplicas(nodes, 5, 0)).toBeUndefined();
});

test('a host that is down gets its replica, unless the partition would then have no majority', () => {
  const without = (down: string) =>
    [...'aabbcc'].map((rack, i) => ({ id: i + 1, rack, load: 0, isUp: !down.includes(rack) }));
  expect(placeReplicas(without('a'), 3, 0, true)).toEqual([3, 5, 1]);
  expect(placeReplicas(without('a'), 2, 0, true)).toEqual([3, 5]);
  expect(placeReplicas(without('ab'), 3, 0, true)).toEqual([5, 6, 1]);
});
