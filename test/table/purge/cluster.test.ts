// The purge of a replicated table, on simulated nodes whose disks are searched.
import { expect, test } from 'vitest';
import { Prng } from '../../../harness/prng.js';
import { pack } from '../../../src/machine/values.js';
import { Table } from '../../../src/table/main.js';
import { NO_QUEUES, SimulatedCluster } from '../../cluster/simulated-cluster.js';
import { simulatedFilesWith } from '../../files-with.js';
import { seedsOf, sized } from '../../size.js';
import { codeOf, keysOf, MIB, put } from '../tables.js';

const KEPT = keysOf(200).map((key) => put(key, key.repeat(1500)));

/** Runs a scenario on a table that has `KEPT`, and has had a secret. */
function simulate(scenario, { seed = 1, size = 3, options = {} } = {}) {
  const run = async (cluster: SimulatedCluster) => {
    const open = (more = {}) => new Table(...cluster.client({ name: 'kv', replicas: 3, segmentBytes: MIB, ...more }));
    const table = open();
    await table.put('key-SECRET', 'value-SECRET');
    for (let i = 0; i < KEPT.length; i += 10) await table.batch(KEPT.slice(i, i + 10));
    await table.del('key-SECRET');
    const leader = await cluster.admin().waitForLeader('kv', 0);
    const [{ partitions }] = await cluster.admin().describeTopics(['kv']);
    const followers = partitions[0].replicas.filter((id) => id !== leader);
    const secrets = () => simulatedFilesWith(cluster, 'SECRET');
    const expectPurged = async () => {
      expect(secrets()).toEqual([]);
      const values = await table.getMany(KEPT.map(({ key }) => key));
      expect(KEPT.filter(({ value }, i) => value !== values[i])).toEqual([]);
    };
    const running = () => cluster.sim(leader).node.machine('kv', 0).local;
    await scenario({ cluster, table, open, leader, followers, secrets, expectPurged, running });
  };
  return SimulatedCluster.run(seed, run, { ...NO_QUEUES, topics: [], ...options }, { size });
}

test('no node has a deleted key or value afterwards, while reads, writes and a watch go on', () =>
  simulate(async ({ cluster, table, open, secrets, expectPurged }) => {
    expect(new Set(secrets().map((path) => path.split('/')[0])).size).toBe(3);
    const other = open();
    const watch = other.watch({ prefix: 'n' });
    let isPurging = true;
    const purged = table.purge().finally(() => (isPurging = false));
    let count = 0;
    for (; isPurging; count++) {
      const [, value, keys] = await Promise.all([other.put('n', `${count}`), other.get('n'), other.keys().all()]);
      expect([value, keys.length]).toEqual([`${count}`, KEPT.length + 1]);
      expect((await watch.next()).value.changes).toEqual([put('n', `${count}`)]);
      await cluster.sleep(20);
    }
    await purged;
    expect(count).toBeGreaterThan(20);
    await expectPurged();
  }));

test('a watch that is half a second behind still gets the changes from before the purge', () =>
  simulate(async ({ cluster, table, open }) => {
    const watch = open().watch({ prefix: 'n' });
    const first = watch.next();
    await cluster.sleep(1000);
    await table.put('n', 'first');
    await first;
    const values = ['a', 'b', 'c', 'd'];
    for (const value of values) await table.put('n', value);
    const purged = table.purge();
    await cluster.sleep(500);
    for (const value of values) expect((await watch.next()).value.changes).toEqual([put('n', value)]);
    await purged;
  }));

test("a session's last answer and an open snapshot keep nothing, and only the snapshot fails", () =>
  simulate(async ({ table, open, expectPurged }) => {
    const [other, third] = [open(), open()];
    await Promise.all([other.open(), third.open()]);
    await table.put('read-SECRET', 'read-SECRET');
    const snapshot = table.snapshot();
    // A read that shares a request with a write leaves its keys, or the places of its values, in the session's last answer.
    await Promise.all([other.put('n', ''), other.keys({ gte: 'r' }).all()]);
    await Promise.all([third.put('n', ''), third.get('read-SECRET')]);
    await table.del('read-SECRET');
    await table.purge();
    await expectPurged();
    expect(await codeOf(table.get('n', { snapshot }))).toBe('SESSION_EXPIRED');
    expect(await codeOf(other.put('n', 'again'))).toBe('ok');
  }));

test('a handle whose last answer was purged still learns the outcome of a write that meets an election', () =>
  simulate(async ({ cluster, table, open, leader }) => {
    const other = open();
    await other.open();
    await Promise.all([other.put('n', ''), other.get(KEPT[0].key)]);
    expect(await cluster.time(() => table.purge()), 'no wait for the idle session to end').toBeLessThan(20_000);
    const written = other.put('n', 'again');
    await cluster.sleep(0.1);
    cluster.sim(leader).kill();
    expect([await codeOf(written), await table.get('n')]).toEqual(['ok', 'again']);
  }));

test('a late duplicate whose answer was purged is not appended again', () =>
  simulate(async ({ table, running, expectPurged }) => {
    const { machine } = running();
    const ask = (request) => machine.respond(request, () => pack(request, 'request', true));
    const key = Buffer.from('late-SECRET');
    const calls = [
      ['write', [[key, key]], []],
      ['get', [key], true],
    ];
    const request = ['calls', [await ask(['open', 7]), 7, 0], calls];
    await ask(request);
    await table.del('late-SECRET');
    await table.purge();
    expect(await ask(request)).toBe('ended');
    await expectPurged();
  }));

test('a snapshot of the state that began before the deletion is waited for', () =>
  simulate(async ({ cluster, table, running, expectPurged }) => {
    await table.put('zz-SECRET', '');
    const { host } = running();
    const { beforeSnapshot } = host;
    host.beforeSnapshot = () => cluster.sleep(4000);
    const slow = running().snapshot();
    await table.del('zz-SECRET');
    host.beforeSnapshot = beforeSnapshot;
    await Promise.all([table.purge(), slow]);
    await expectPurged();
  }));

test('a late duplicate of an old write does not bring its bytes back', () =>
  simulate(async ({ table, running, expectPurged }) => {
    const { machine } = running();
    const ask = (request) => machine.respond(request, () => pack(request, 'request', true));
    const write = (session, sequence, ...operation) =>
      ask(['calls', [session, 7, sequence], [['write', [operation.map((text) => Buffer.from(text))], []]]]);
    const session = await ask(['open', 7]);
    const first = await write(session, 0, 'late', 'late-SECRET');
    await table.del('late');
    await table.purge();
    expect(await write(session, 0, 'late', 'late-SECRET')).toEqual(first);
    await write(session, 1, 'other');
    expect(await write(session, 0, 'late', 'late-SECRET')).toBe('ended');
    await ask(['end', session, 7]);
    expect(await write(session, 0, 'late', 'late-SECRET')).toBe('ended');
    await expectPurged();
  }));

test.each(['is down', 'is frozen', 'is cut off'])('a replica that %s is named, and nothing is copied', (fault) =>
  simulate(async ({ cluster, table, followers: [away], running, expectPurged }) => {
    const node = cluster.sim(away);
    if (fault === 'is down') node.kill();
    if (fault === 'is frozen') node.machine.process.pause();
    if (fault === 'is cut off') cluster.isolate(away);
    const { written } = running().machine.space;
    const waitedFor = new Set();
    const onProgress = ({ waitingFor }) => waitingFor.map((id) => waitedFor.add(id));
    const error = await table.purge({ onProgress }).catch((error) => error);
    expect([error.code, [...waitedFor], running().machine.space.written]).toEqual([
      'NOT_ENOUGH_NODES',
      [away],
      written,
    ]);
    expect(error.message).toContain(`was not purged: node ${away} may still have the deleted data: it is down`);
    if (fault === 'is down') node.start();
    if (fault === 'is frozen') node.machine.process.resume();
    cluster.heal();
    await table.purge();
    await expectPurged();
  }),
);

test('a replica that stops during the copy fails the purge too', () =>
  simulate(async ({ cluster, table, followers: [away], running, secrets }) => {
    const { space } = running().machine;
    const { written } = space;
    const purged = codeOf(table.purge());
    await cluster.until(() => space.written > written + 10_000);
    cluster.sim(away).kill();
    expect(await purged).toBe('NOT_ENOUGH_NODES');
    expect(new Set(secrets().map((path) => path.split('/')[0]))).toEqual(new Set([`n${away}`]));
  }));

test('a node that never had a replica may be down, but not one that a replica has left', () =>
  simulate(
    async ({ cluster, table, leader, followers: [stays, leaves], expectPurged }) => {
      const spare = [1, 2, 3, 4].find((id) => ![leader, stays, leaves].includes(id));
      cluster.sim(spare).kill();
      await table.purge();
      cluster.sim(spare).start();
      await cluster.sleep(3000);
      await table.put('moved-SECRET', '');
      await table.del('moved-SECRET');
      await cluster.sleep(1000);
      cluster.sim(leaves).kill();
      await cluster.admin().moveReplicas('kv', 0, [leader, stays, spare]);
      await expect(table.purge()).rejects.toThrow(`node ${leaves} may still have the deleted data`);
      cluster.sim(leaves).start();
      await table.purge();
      await expectPurged();
    },
    { size: 4 },
  ));

test('a replica that is added after the others have rolled is purged by a second copy', () =>
  simulate(
    async ({ cluster, table, leader, followers, running, expectPurged }) => {
      const spare = [1, 2, 3, 4].find((id) => ![leader, ...followers].includes(id));
      const { host } = running();
      const { beforeSnapshot } = host;
      host.beforeSnapshot = () => {
        host.beforeSnapshot = beforeSnapshot;
        return cluster.admin().moveReplicas('kv', 0, [leader, ...followers, spare]);
      };
      await table.purge();
      expect(cluster.sim(spare).node.replica('kv', 0).log.sizeBytes).toBeGreaterThan(MIB);
      await expectPurged();
    },
    { size: 4 },
  ));

test('without room on one disk, it refuses before it copies', () =>
  simulate(async ({ cluster, table, followers: [full], running, expectPurged }) => {
    const { fileSystem } = cluster.sim(full).machine;
    const { totalBytes, freeBytes } = fileSystem.freeSpace();
    fileSystem.totalBytes = totalBytes - freeBytes + 4 * MIB;
    const { written } = running().machine.space;
    const error = await table.purge().catch((error) => error);
    expect([error.code, running().machine.space.written]).toEqual(['DISK_FULL', written]);
    expect(error.message).toMatch(new RegExp(`the copy needs \\d MiB, and node ${full} can spare \\d MiB`));
    fileSystem.totalBytes = totalBytes;
    await cluster.sleep(6000);
    await table.purge();
    await expectPurged();
  }));

test('a large batch that is being staged is committed whole', () =>
  simulate(async ({ table, open, expectPurged }) => {
    const large = keysOf(12, 'large').map((key) => put(key, key.repeat(50_000)));
    await Promise.all([open().batch(large), table.purge()]);
    await expectPurged();
    expect((await table.getMany(large.map(({ key }) => key))).every((value, i) => value === large[i].value)).toBe(true);
  }));

test.each(seedsOf(sized(4, 60)))(
  'a power cut of all nodes at any step loses no key, and the purge ends: seed %i',
  (seed) =>
    simulate(
      async ({ cluster, table, leader, expectPurged }) => {
        const random = new Prng(seed);
        const cutPower = () => {
          for (const node of cluster.nodes) node.cutPower((count) => random.below(count), true);
          for (const node of cluster.nodes) node.powerOn();
          for (const node of cluster.nodes) node.start();
        };
        // The steps that change files are short, so the cut is placed by counting events from the first roll on.
        const { log } = cluster.sim(leader).node.replica('kv', 0);
        const segments = log.timedSegments.length;
        const hasBegun = random.pick([() => log.timedSegments.length > segments, () => log.start > 0]);
        let events = random.below(900);
        cluster.onStep = () => hasBegun() && events-- === 0 && cutPower();
        await table.purge();
        cluster.onStep = undefined;
        // What is reported as erased must not come back.
        cutPower();
        await expectPurged();
      },
      { seed },
    ),
);

test('it needs the right to produce', () =>
  simulate(async ({ running }) => {
    const rights = [];
    await running().machine.serve(pack(['purge', 0]), (right) => rights.push(right));
    expect(rights).toEqual(['produce']);
  }));
