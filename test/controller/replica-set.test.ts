import { expect, test } from 'vitest';
import { ControllerState } from '../../src/controller/controller-state.js';
import { FailureDomains } from '../../src/controller/failure-domains.js';
import { placeReplicas } from '../../src/controller/placement.js';
import { checkReplicaSet, describeObjection, ELECTS, electsOf } from '../../src/controller/replica-set.js';

/** Node i is at the i-th letter. */
const LAYOUTS = {
  racks: (letter) => ({ rack: letter }),
  addresses: (letter) => ({ rack: '', host: letter }),
  containers: (letter, id) => ({ rack: 'zone', host: `pod${id}`, location: { machine: letter, device: '1' } }),
  disks: (letter) => ({ rack: 'host', host: 'host', location: { machine: 'm', device: letter } }),
};
const domainsOf = (letters, layout) =>
  new FailureDomains([...letters].map((letter, i) => ({ id: i + 1, ...LAYOUTS[layout](letter, i + 1) })));
const idsOf = (digits) => [...digits].map(Number);

function verdict(domains, before, after, links = () => true) {
  const objection = checkReplicaSet(idsOf(before), idsOf(after), { domains, links });
  return objection ? describeObjection(objection) : 'allowed';
}

test.each([
  ['a pair moves to another place', '12', '13', ''],
  ["a pair moves to its survivor's place", '12', '14', '1, 4'],
  ['a recovery has two of three replicas so far', '123', '15', ''],
  ["a recovery adds a third replica beside the survivor's", '123', '154', '1, 4'],
  ['a pair grows so that a majority is in one place', '12', '124', '1, 4'],
  ['one replica grows on the nodes that there are', '1', '142', ''],
  ['a crowded set is spread', '142', '132', ''],
  ['a crowded set loses its second place', '142', '147', '1, 4, 7'],
  ['three voters grow to five in three places', '123', '12345', ''],
  ['three voters grow to five, with three in one place', '123', '12347', '1, 4, 7'],
  ['nine voters are trimmed to five', '123456789', '12345', ''],
])('%s', (_, before, after, crowded) => {
  const kinds = { racks: 'rack', addresses: 'machine', containers: 'machine', disks: 'disk' };
  for (const [layout, kind] of Object.entries(kinds))
    expect(verdict(domainsOf('abcabcabc', layout), before, after)).toBe(
      crowded ? `nodes ${crowded} share a ${kind}` : 'allowed',
    );
});

test('on one machine every change is allowed, also when a stopped node has registered an earlier boot', () => {
  const nodes = ['old', 'new', 'new', 'new'].map((machine, i) => ({
    id: i + 1,
    rack: 'h',
    host: 'h',
    location: { machine, device: '1' },
  }));
  for (const [before, after] of [
    ['12', '32'],
    ['123', '423'],
    ['2', '234'],
    ['1234', '234'],
  ])
    expect(verdict(new FailureDomains(nodes), before, after)).toBe('allowed');
});

test('a node that has not registered its disk is taken to share that of its machine', () => {
  const location = { machine: 'm', device: '1' };
  const domains = new FailureDomains([
    { id: 1, rack: 'h', host: 'h', location },
    { id: 2, rack: 'h', host: 'h' },
  ]);
  expect(domains.groups('disk', [1, 2])).toEqual([[1, 2]]);
});

test.each([
  ['a new member hears the others', '123', '423', ['45'], [], 'allowed'],
  ['two new members do not hear each other', '423', '453', ['45'], [], 'nodes 4, 5 do not hear each other'],
  ['the link between them is not known', '423', '453', [], ['45'], 'nodes 4, 5 do not hear each other'],
  ['the old set lacked a link too', '123', '124', ['23', '24'], [], 'allowed'],
  [
    'the member that is replaced is down, and may return',
    '123',
    '124',
    ['24'],
    ['13', '23'],
    'nodes 2, 4 do not hear each other',
  ],
  ['five voters outlast any failure without one link', '123', '12345', ['45'], [], 'allowed'],
  ['a new partition could elect no leader', '', '456', ['45', '46', '56'], [], 'nodes 4, 5 do not hear each other'],
])('links: %s', (_, before, after, missing, unknown, expected) => {
  const links = (a, b) => {
    const pair = [a, b].sort().join('');
    return unknown.includes(pair) ? undefined : !missing.includes(pair);
  };
  expect(verdict(new FailureDomains([]), before, after, links)).toBe(expected);
});

test.each([
  ['the least loaded nodes miss each other', ['45', '46', '56'], ELECTS.afterAnyFailure],
  [
    'only 1, 2 and 3 hear each other across all racks',
    ['45', '46', '56', '15', '16', '24', '34', '35'],
    ELECTS.afterAnyFailure,
  ],
  [
    'the racks do not hear each other',
    ['12', '13', '15', '16', '23', '24', '26', '34', '35', '45', '46', '56'],
    ELECTS.now,
  ],
])('a new partition is placed as well as the links allow if %s', (_, missing, elects) => {
  const isCut = (a, b) => missing.includes([a, b].sort().join(''));
  const nodes = [1, 2, 3, 4, 5, 6].map((id) => {
    return {
      id,
      rack: 'abc'[(id - 1) % 3],
      load: id <= 3 ? 10 : 0,
      isUp: true,
      isCutOffFrom: (other) => isCut(id, other),
    };
  });
  const replicas = elects === ELECTS.now ? 2 : 3;
  for (let partition = 0; partition < 6; partition++)
    expect(electsOf(placeReplicas(nodes, replicas, partition, true), (a, b) => !isCut(a, b))).toBe(elects);
});

test("a drain's crowding is an operator's choice only until the drained node is removed", () => {
  const state = new ControllerState();
  state.apply({ type: 'begin-level-10' });
  for (const [i, rack] of [...'abca'].entries())
    state.apply({ type: 'register-node', node: { id: i + 1, directory: `d${i + 1}`, host: `n${i}`, port: 1, rack } });
  const place = { topicId: 't', partition: 0 };
  const nodes = { all: [1, 2, 3, 4], up: [1, 2, 3, 4] };
  state.apply({ type: 'create-topic', name: 't', topicId: 't', partitions: 1, replicas: 3, settings: {}, nodes });
  const move = (from, to) => {
    state.apply({ type: 'reassign', ...place, from, to });
    state.apply({ type: 'end-reassignment', ...place, to });
    return state.moves.isChosen(place, to);
  };
  expect(move([1, 2, 4], [4, 2, 1])).toBe(false);
  expect([move([1, 2, 3], [1, 2, 4]), move([1, 2, 4], [4, 2, 1])]).toEqual([true, true]);
  state.apply({
    type: 'place-replicas',
    ...place,
    term: 1,
    offset: 5,
    replicas: [1, 2, 4].map((id) => [id, `d${id}`]),
  });
  state.restore(state.snapshot());
  expect(state.moves.isChosen(place, [1, 2, 4])).toBe(true);
  expect(state.apply({ type: 'remove-node', node: 3 })).toBeNull();
  expect(state.moves.isChosen(place, [1, 2, 4])).toBe(false);
});
