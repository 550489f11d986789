/** Faults that a machine does not support are reported, and the others still run. */
import { expect, test } from 'vitest';
import { allLevelsText } from '../../torture/all-levels.js';
import { faultsOn, type Findings, missingFrom, possibleOf } from '../../torture/doctor.js';

const ordinaryUser: Findings = {
  network: undefined,
  disks: { reason: 'only root can mount', remedy: 'sudo' },
  tracer: { reason: 'there is no strace', remedy: 'install strace' },
  clocks: undefined,
  packets: { reason: 'only root can make namespaces', remedy: 'sudo' },
};

test('unavailable faults are listed with the reason, and the others are injected', () => {
  expect(possibleOf('disk', ordinaryUser)).toEqual(['rot', 'rot-running', 'old-file', 'wipe']);
  expect(missingFrom('disk', ordinaryUser)).toEqual([
    'disk without slow-disk: there is no strace',
    'disk without full, dies, failed-syncs: only root can mount',
  ]);
  expect(missingFrom('net', ordinaryUser)).toEqual([]);
});

test('the summary of all levels lists what each level skipped', () => {
  const level = { level: 'disk', did: 'lost disks 1', acknowledged: 1, tookMs: 1000 } as const;
  const missing = missingFrom('disk', ordinaryUser);
  const text = allLevelsText({ seed: 1, tookMs: 1000, levels: [{ ...level, missing }] });
  expect(text).toContain('\ndisk without slow-disk: there is no strace\n');
});

test('the summary fits a terminal of 120 columns, however long its entries are', () => {
  const did = 'kills at checkpoint 1, '.repeat(20);
  const text = allLevelsText({ seed: 1, tookMs: 1, levels: [{ level: 'kill', did, acknowledged: 1, tookMs: 61_000 }] });
  expect(text.split('\n').filter(({ length }) => length > 120)).toEqual([]);
  expect(text.match(/checkpoint/g)).toHaveLength(20);
});

test('the full-disk fault is skipped on file systems where preallocation is only a hint', () => {
  const possible = ['rot', 'full', 'failed-syncs'] as const;
  expect(faultsOn({ fs: 'btrfs' }, possible)).toEqual(['rot']);
  expect(faultsOn({ fs: 'xfs' }, possible)).toEqual(['rot', 'full']);
  expect(faultsOn({}, possible)).toEqual(possible);
  expect(() => faultsOn({ fs: 'btrfs', only: ['full'] }, ['full'])).toThrow(
    '--fs btrfs: allocated space is only a hint',
  );
  expect(() => faultsOn({ nodes: 1, only: ['rot'] }, ['rot'])).toThrow('--nodes 1: it needs other nodes');
});
