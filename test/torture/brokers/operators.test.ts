import { readdirSync } from 'node:fs';
import { expect, test } from 'vitest';
import { FOR_CLIENTS } from '../../../src/cluster/control/controller-commands.js';
import { CHANGES, FrameType } from '../../../src/rpc/protocol.js';
import { SETTINGS } from '../../../torture/brokers/operator-changes.js';
import { checkRegister } from '../../../torture/brokers/register-history.js';
import { simulate } from '../../../torture/simulate.js';

const ONLY_RAISES = 'it only raises a number, so it cannot undo a later change';
const HAS_A_TEST = 'it takes effect over time, which is no register: test/cluster/control/stale-changes.test.ts has it';
/** The changes that the workload does not make, and why. */
const LEFT_OUT = {
  Command: 'it carries the commands of the controller',
  'add-partitions': ONLY_RAISES,
  'add-shards': ONLY_RAISES,
  CreatePartitions: ONLY_RAISES,
  RaiseLevel: ONLY_RAISES,
  DeleteRecords: 'it needs records: test/stalls/run.mjs has it',
  'end-share': 'it only ends a state that no client begins',
  AllowUncleanRecovery: 'it names the log that it is for',
  'add-node': HAS_A_TEST,
  'remove-node': HAS_A_TEST,
  AssignReplicas: HAS_A_TEST,
  AlterPartitionReassignments: HAS_A_TEST,
  TransferLeadership: HAS_A_TEST,
  ElectLeaders: HAS_A_TEST,
};

test("the workload makes every change that the protocols' tables have", async () => {
  const files = readdirSync('src/brokers/kafka/protocol/apis').map((file) => file.replace('.ts', ''));
  const modules = await Promise.all(
    files.map((file) => import(`../../../dist/src/brokers/kafka/protocol/apis/${file}.js`)),
  );
  const kafka = modules
    .flatMap(Object.keys)
    .filter((name) => /^(Create|Delete|Alter|Incremental|Elect|Offset(Commit|Delete))/.test(name));
  const frames = Object.keys(FrameType).filter((name) => CHANGES.has(FrameType[name]));
  const made = SETTINGS.flatMap(({ changes }) => changes.map(({ command }) => command));
  const missing = new Set([...FOR_CLIENTS, ...frames, ...kafka].filter((command) => !made.includes(command)));
  expect([...missing].sort()).toEqual(Object.keys(LEFT_OUT).sort());
});

test('changes that operators give up undo nothing', async () => {
  const { happened } = await simulate(2, { workload: 'operators', simulatedMs: 1000 });
  expect(happened['changes given up']).toBeGreaterThan(0);
  expect(happened.acknowledged).toBeGreaterThan(20);
});

const write = (value, beganAt, endedAt, outdates = []) => ({ what: '', beganAt, endedAt, outdates, step: () => value });
const read = (value, at) => ({ ...write(0, at, at + 1), step: (now) => (now === value ? now : undefined) });
const add = (beganAt, endedAt) => ({ ...write(0, beganAt, endedAt), step: (now) => now + 1 });
const givenUp = write(1, 0, Infinity);

test.each([
  ['overlapping writes in either order', true, [write(1, 0, 5), write(2, 1, 4), read(1, 6)]],
  ['a write that is applied again', false, [write(1, 0, 1), write(2, 1, 3), read(1, 6)]],
  ['a lost write', false, [write(1, 0, 1), read(0, 2)]],
  ['a given-up write without effect', true, [givenUp, read(0, 4)]],
  ['a given-up write that comes late', true, [givenUp, write(2, 2, 3), read(2, 4), read(1, 6)]],
  ['a given-up write that comes twice', false, [givenUp, read(1, 1), write(2, 2, 3), read(1, 6)]],
  ['a given-up write before the one that outdates it', true, [givenUp, read(1, 2), write(2, 1, 5, [givenUp])]],
  ['a given-up write after the one that outdates it', false, [givenUp, write(2, 2, 3, [givenUp]), read(1, 6)]],
  ['given-up calls that build on each other', true, [write(7, 1, 2), givenUp, add(0, Infinity), add(3, 4), read(3, 6)]],
])('the checker judges %s', (_, isLinearizable, calls) => {
  const check = expect(() => checkRegister('setting', calls));
  (isLinearizable ? check.not : check).toThrow('no order of the calls');
});
