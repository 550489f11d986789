// What a node finds out about its host, from the files that Linux shows.
import { expect, test } from 'vitest';
import { describeMount, judgeMemory } from '../src/cli/setup/host-checks.js';
import { memoryLimitsOf } from '../src/system/control-groups.js';
import { deviceOf, findMount } from '../src/disk/disk-location.js';
import { memoryShareFor } from '../src/system/memory-limit.js';

const MIB = 2 ** 20;
const limitsIn = (group: string, files: Record<string, unknown>) =>
  memoryLimitsOf('self', (path) =>
    path === '/proc/self/cgroup' ? `${group}\n` : files[path.replace('/sys/fs/cgroup/', '')]?.toString(),
  );
const service = { 'a.slice/b.service/cgroup.controllers': '', 'a.slice/b.service/memory.max': 'max\n' };

test("a slice's limit is divided by the host's nodes, and a node's own is not", () => {
  const inSlice = limitsIn('0::/a.slice/b.service', { ...service, 'a.slice/memory.max': 512 * MIB });
  expect([1, 2].map((nodes) => memoryShareFor(8192 * MIB, inSlice, nodes) / MIB)).toEqual([512, 256]);
  const own = limitsIn('0::/a.slice/b.service', {
    ...service,
    'a.slice/b.service/memory.high': 400 * MIB,
    'memory.max': 512 * MIB,
  });
  expect(memoryShareFor(8192 * MIB, own, 2) / MIB).toBe(400);
  const container = limitsIn('0::/', { 'cgroup.controllers': '', 'memory.max': 300 * MIB });
  expect(container).toEqual({ ownBytes: 300 * MIB, sharedBytes: Infinity });
  expect(memoryShareFor(8192 * MIB, limitsIn('0::/a.slice/b.service', service), 2) / MIB).toBe(4096);
});

test('cgroups of version 1 have inherited limits too', () => {
  const files = (folder: string, own: unknown) => ({
    [`${folder}/memory.stat`]: `cache 0\nhierarchical_memory_limit ${512 * MIB}\n`,
    [`${folder}/memory.limit_in_bytes`]: own,
  });
  const group = '4:memory:/a/b\n0::/';
  expect(limitsIn(group, files('memory/a/b', '9223372036854771712'))).toEqual({
    ownBytes: Infinity,
    sharedBytes: 512 * MIB,
  });
  expect(memoryShareFor(8192 * MIB, limitsIn(group, files('memory', 512 * MIB)), 2)).toBe(512 * MIB);
});

test('limits and disks that the system does not show are reported as unknown', () => {
  expect(['', '0::/a', '0::/../a', '4:memory:/a'].map((group) => limitsIn(group, {}))).toEqual(
    Array(4).fill(undefined),
  );
  expect(judgeMemory('node 1', MIB, undefined)).toMatchObject({
    level: 'warning',
    message: expect.stringContaining('unknown'),
  });
  expect(judgeMemory('node 1', 1024 * MIB, { ownBytes: Infinity, sharedBytes: 512 * MIB }).message).toContain(
    'limited to 512 MiB',
  );
  expect(describeMount('/d', findMount(MOUNTS, '/d')).message).toBe('/d is on overlay at /, on an unknown disk');
});

const MOUNTS = `20 1 0:20 / / rw - overlay overlay rw
30 20 0:35 /a /mnt/a rw,relatime shared:5 - btrfs /dev/sdb rw,subvol=/a
31 20 0:35 /b /mnt/b\\040c rw - btrfs /dev/sdb rw,subvol=/b
32 20 0:36 / /mnt/ab rw - btrfs /dev/sdc rw
33 20 0:40 / /tank/a rw - zfs tank/a rw
34 20 0:41 / /tank/b rw - zfs tank/b rw
35 20 8:1 / /srv rw - ext4 /dev/sda1 rw
`;

test('the subvolumes of a btrfs and the datasets of a ZFS pool are one disk', () => {
  const paths = ['/mnt/a/node-1', '/mnt/a/nested', '/mnt/b c', '/mnt/ab', '/tank/a', '/tank/b/node-2', '/srv'];
  expect(paths.map((path, i) => deviceOf(findMount(MOUNTS, path), BigInt(i)))).toEqual([
    ...['btrfs 0:35', 'btrfs 0:35', 'btrfs 0:35', 'btrfs 0:36'],
    ...['zfs tank', 'zfs tank', '6'],
  ]);
});
