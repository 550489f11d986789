// Three nodes are upgraded one by one from the release to the build in dist/, while clients of both versions produce, consume
// and commit. Opt-in, since it builds the release from git history: UPGRADE=1 npx vitest run test/compatibility/rolling-upgrade
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import { emulatedMachine } from '../../harness/emulation/limits.js';
import { freePorts } from '../../harness/free-ports.js';
import { varve as runVarve } from '../cli/varve.js';
import { temporaryDirectory } from '../temporary-directory.js';
import { inSync, lead, produce, readPartition } from './cluster-data.mjs';
import { buildRelease, loadPackage, ROOT } from './release.mjs';
import { CODECS, largeRecord } from './workload.mjs';
import { onRequest } from '../requirements.js';

const IDS = [1, 2, 3];
const RELEASE_FEATURE_LEVEL = 12;
const LOADED = [
  { topic: 'sync', partition: 0 },
  { topic: 'sync', partition: 1 },
  { topic: 'async', partition: 0 },
];
const INTERNAL = ['__controller', '__positions'];
/** Warnings that restarts cause. Any other, such as `bad-message` or `machine-ended`, fails the test. */
const EXPECTED_WARNINGS = ['peer-down', 'recovered', 'reset', 'founding-delayed', 'topics-delayed'];

/** `varve node` processes, each of which can be restarted from another checkout, and behind an emulated link. */
function nodeProcesses(folder: string, ports: number[], limitsOf = (_id: number, _root: string) => ({})) {
  const children = new Map();
  const problems: string[] = [];
  const peers = ports.map((port, i) => `${i + 1}@127.0.0.1:${port}`).join(',');

  async function start(id: number, root: string, ...extra: string[]) {
    const flags = `node --id ${id} --cluster-id upgrade --listen 127.0.0.1:${ports[id - 1]} --peers ${peers}
      --format-if-missing --balance-after-ms 0 --journal-file-bytes 4MiB --log-level warn`.split(/\s+/);
    const args = [join(root, 'scripts/varve.mjs'), ...flags, '--data', join(folder, `node-${id}`), ...extra];
    const command = emulatedMachine(limitsOf(id, root))?.command(process.execPath, args) ?? [process.execPath, args];
    const child = spawn(...command, { stdio: ['ignore', 'pipe', 'pipe'] });
    const exited = once(child, 'close');
    children.set(id, { child, exited });
    createInterface({ input: child.stderr }).on('line', (line) => {
      if (!EXPECTED_WARNINGS.some((event) => line.includes(`"msg":"${event}"`))) problems.push(`node ${id}: ${line}`);
    });
    await Promise.race([once(child.stdout, 'data'), exited]);
    expect(child.exitCode, problems.join('\n')).toBeNull();
  }

  function stop(id: number, signal: NodeJS.Signals) {
    children.get(id).child.kill(signal);
    return children.get(id).exited;
  }

  onTestFinished(async () => void (await Promise.all([...children.keys()].map((id) => stop(id, 'SIGKILL')))));
  return { start, stop, problems };
}

/** One producer for each codec and a consumer group for each topic, all of one version. They stay connected throughout. */
function startLoad({ name, varve, brokers }, acknowledged: Map<string, string>[]) {
  const errors: unknown[] = [];
  const consumed = LOADED.map((): string[] => []);
  const counts = LOADED.map(() => 0);
  const producers = CODECS.map((compression) => new varve.Producer({ brokers, compression }));
  const consumers = ['sync', 'async'].map((topic) => new varve.Consumer({ brokers, topic, name }));
  let producing = true;

  const keepProducing = async (producer, p: number) => {
    for (let n = 0; producing; n++) {
      const send = async (where, i: number) => {
        const key = `${name} ${CODECS[p]} ${n}`;
        const { offset } = await producer.send({ ...where, key, value: key.repeat(1 + ((n * 37) % 200)) });
        expect(acknowledged[i].get(offset), `offset ${offset} was acknowledged twice`).toBeUndefined();
        acknowledged[i].set(offset, key);
        counts[i]++;
      };
      await Promise.all([...LOADED.map(send), sleep(50)]);
    }
  };
  const eachBatch = ({ topic, partition, records }) => {
    const seen = consumed[LOADED.findIndex((each) => each.topic === topic && each.partition === partition)];
    for (const { offset, key, value } of records) {
      expect(value.toString().replaceAll(key.toString(), '')).toBe('');
      seen.push(`${offset} ${key}`);
    }
  };
  const record = (error: unknown) => errors.push(error);
  const sending = Promise.all(producers.map(keepProducing)).catch(record);
  for (const consumer of consumers) consumer.run({ eachBatch }).catch(record);
  onTestFinished(async () => {
    producing = false;
    await Promise.all([...consumers, ...producers].map((client) => client.close()));
  });

  return {
    consumed,
    /** Resolves when more records have been acknowledged and consumed on every partition. */
    async progress() {
      const counters = () => [...counts, ...consumed.map(({ length }) => length)];
      const before = counters();
      const moved = () => errors.length > 0 || counters().every((count, i) => count > before[i] + 10);
      await vi.waitUntil(moved, 30_000);
      expect(errors, `${name} clients`).toEqual([]);
    },
    async stopProducing() {
      producing = false;
      await sending;
      expect(errors, `${name} clients`).toEqual([]);
    },
  };
}

/** Waits until every replica reaches the log's current end, which keeps moving under load. */
async function caughtUp(admin, topic: string, partition: number) {
  const { logEnd } = await vi.waitUntil(async () => {
    const description = await admin.describePartition(topic, partition);
    return description.leader !== 0 && description;
  }, 30_000);
  await vi.waitFor(async () => {
    const { replicas } = await admin.describePartition(topic, partition);
    const lagging = replicas.filter((replica) => replica.logEnd < logEnd || !/leading|following/.test(replica.state));
    expect(lagging, `replicas of ${topic}-${partition} below offset ${logEnd}`).toEqual([]);
  }, 30_000);
}

test('a rolling upgrade from the release loses nothing', { ...onRequest('UPGRADE'), timeout: 600_000 }, async () => {
  const release = buildRelease();
  const ports = await freePorts(3);
  const brokers = ports.map((port) => `127.0.0.1:${port}`);
  const nodes = nodeProcesses(temporaryDirectory(), ports);
  const versions = Object.entries({ old: release, new: ROOT }).map(([name, root]) => {
    const varve = loadPackage(root);
    const admin = new varve.Admin({ brokers });
    onTestFinished(() => admin.close());
    return { name, varve, brokers, admin };
  });
  const [{ admin }] = versions;

  await Promise.all(IDS.map((id) => nodes.start(id, release)));
  await admin.createTopic('sync', { partitions: 2, segmentBytes: 1 << 20 });
  await admin.createTopic('async', { flush: 'async' });
  await admin.createTopic('trimmed', { segmentBytes: 1 << 20 });
  const acknowledged = LOADED.map(() => new Map());
  const loads = versions.map((version) => startLoad(version, acknowledged));
  const replicated = [...LOADED, ...['trimmed', ...INTERNAL].map((topic) => ({ topic, partition: 0 }))];
  const progress = async () => {
    await Promise.all(loads.map((load) => load.progress()));
    await Promise.all(replicated.map(({ topic, partition }) => caughtUp(admin, topic, partition)));
    expect(nodes.problems).toEqual([]);
  };
  const leadAll = (id: number) =>
    Promise.all(
      replicated.map(async ({ topic, partition }) => {
        // A node of the release transfers the controller's leadership, but then refuses the request that confirms it.
        const confirm = async (error) => {
          if (topic !== '__controller' || error.code !== 'INVALID_TOPIC') throw error;
          return (await admin.describePartition(topic, partition)).leader;
        };
        while ((await admin.transferLeadership(topic, partition, id).catch(confirm)) !== id);
      }),
    );

  /** A majority hides one broken link, so each node leads everything in turn, and both followers must keep up. */
  const exercise = async () => {
    await progress();
    for (const id of IDS) {
      await leadAll(id);
      const [creator, reader] = id % 2 === 0 ? versions : versions.toReversed();
      await creator.admin.createTopic('short-lived');
      const [offset] = await produce(creator, 'short-lived', [{ value: `led by ${id}` }]);
      await inSync(reader.admin, 'short-lived', 0);
      expect((await readPartition(reader, 'short-lived', 0)).records).toMatchObject([
        { offset, value: `led by ${id}` },
      ]);
      await reader.admin.deleteTopic('short-lived');
      for (const version of versions) expect(await version.admin.status(id)).toMatchObject({ nodeId: id });
      await progress();
    }
  };

  /** Restarts a node that leads. It returns behind the log start of `trimmed`, so `leader` must reset it. */
  const restart = async (id: number, signal: NodeJS.Signals, leader: number, root: string, ...flags: string[]) => {
    await leadAll(id);
    expect(await nodes.stop(id, signal)).toEqual(signal === 'SIGKILL' ? [null, signal] : [0, null]);
    const offsets = await produce(versions[id % 2], 'trimmed', [...'abcdefgh'].map(largeRecord));
    await admin.deleteRecords('trimmed', 0, offsets.at(-1));
    await leadAll(leader);
    await nodes.start(id, root, ...flags);
    await exercise();
  };

  await progress();
  // While the feature level is pinned, a node can be downgraded to the release.
  await restart(1, 'SIGTERM', 2, ROOT, '--feature-level', `${RELEASE_FEATURE_LEVEL}`);
  await restart(2, 'SIGKILL', 1, ROOT);
  await restart(1, 'SIGTERM', 2, release);
  await restart(1, 'SIGKILL', 3, ROOT);
  await restart(3, 'SIGTERM', 2, ROOT);
  // Switch to dense offsets under load. For clients of both versions, no offset moves and elections leave no more gaps.
  await versions[1].admin.alterTopic('sync', { offsets: 'dense' });
  await exercise();
  const denseFrom = Math.max(...acknowledged[0].keys());
  await exercise();

  await Promise.all(loads.map((load) => load.stopProducing()));
  const dense = [...acknowledged[0].keys()].filter((offset) => offset > denseFrom);
  expect(Math.max(...dense) - denseFrom).toBe(dense.length);
  for (const [i, { topic, partition }] of LOADED.entries()) {
    const offsets = [...acknowledged[i].keys()].sort((a, b) => a - b);
    const expected = offsets.map((offset) => `${offset} ${acknowledged[i].get(offset)}`);
    for (const { consumed } of loads) await vi.waitFor(() => expect(consumed[i]).toEqual(expected), 30_000);
    const copies = [];
    for (const id of IDS) {
      await lead(admin, topic, partition, id);
      copies.push((await readPartition(versions[id % 2], topic, partition)).records);
      expect(copies.at(-1), `${topic}-${partition} on node ${id}`).toEqual(copies[0]);
    }
    expect(copies[0].map(({ offset, key }) => `${offset} ${key}`)).toEqual(expected);
    for (const { name } of versions) {
      const isHere = (each) => each.topic === topic && each.partition === partition;
      const committed = async () => (await admin.committedPositions(name)).find(isHere).offset;
      await vi.waitFor(async () => expect(await committed()).toBeGreaterThan(offsets.at(-1)), 30_000);
    }
  }
  expect(nodes.problems).toEqual([]);
});

test('a move and a repair go on through a rolling upgrade', { ...onRequest('UPGRADE'), timeout: 600_000 }, async () => {
  const [release, folder, ports] = [buildRelease(), temporaryDirectory(), await freePorts(3)];
  const nodes = nodeProcesses(folder, ports);
  const start = (id: number, root: string) =>
    nodes.start(id, root, '--heal-after-ms', '15m', '--repair-bytes-per-second', '1MiB');
  const [varve, brokers] = [loadPackage(release), ports.map((port) => `127.0.0.1:${port}`)];
  const admin = new varve.Admin({ brokers });
  onTestFinished(() => admin.close());
  const old = { varve, brokers, admin };
  const eventually = (check) => vi.waitFor(check, { timeout: 200_000, interval: 500 });
  await Promise.all(IDS.map((id) => start(id, release)));
  await eventually(() => admin.createTopic('repaired', { assignments: [[1, 2, 3]] }));
  await admin.createTopic('moved', { assignments: [[2, 1]] });
  const acknowledged = { repaired: [], moved: [] };
  const write = async (count: number, bytes: number) => {
    for (const [topic, known] of Object.entries(acknowledged)) {
      const records = Array.from({ length: count }, (_, i) => ({
        key: `${known.length + i}`,
        value: 'x'.repeat(bytes),
      }));
      known.push(...(await produce(old, topic, records)).map((offset, i) => `${offset} ${records[i].key}`));
    }
  };
  // Each copy takes two minutes.
  for (let i = 0; i < 12; i++) await write(20, 2 ** 19);

  await nodes.stop(3, 'SIGKILL');
  rmSync(join(folder, 'node-3'), { recursive: true });
  await start(3, release);
  const repairing = { running: [{ topic: 'repaired', to: 3 }], planned: [] };
  await eventually(async () => expect(await admin.describeHealing()).toMatchObject(repairing));
  // The command gives up while a node is down for long, and the operator then repeats it.
  const interrupt = new AbortController();
  const { signal } = interrupt;
  onTestFinished(() => interrupt.abort());
  const command = (async () => {
    while (!signal.aborted)
      await Promise.allSettled([admin.moveReplicas('moved', 0, [2, 3], { throttle: 2 ** 20, signal }), sleep(500)]);
  })();
  await eventually(async () => expect((await admin.describePartition('moved', 0)).replicas).toHaveLength(3));

  for (const id of [1, 3, 2]) {
    await nodes.stop(id, id === 3 ? 'SIGKILL' : 'SIGTERM');
    await start(id, ROOT);
    await write(5, 100);
    for (const topic of INTERNAL) await caughtUp(admin, topic, 0);
  }
  // Both are still under way, and the move no longer needs its command.
  await eventually(async () =>
    expect(await admin.describeHealing()).toMatchObject({ ...repairing, requested: [{ topic: 'moved' }] }),
  );
  interrupt.abort();
  await command;
  await eventually(async () => {
    const { running, planned, requested = [] } = await admin.describeHealing();
    expect([...running, ...planned, ...requested]).toEqual([]);
  });
  expect((await inSync(admin, 'moved', 0)).replicas.map(({ node }) => node)).toEqual([2, 3]);
  for (const [topic, known] of Object.entries(acknowledged)) {
    await lead(admin, topic, 0, 3);
    expect((await readPartition(old, topic, 0)).records.map(({ offset, key }) => `${offset} ${key}`)).toEqual(known);
  }
  expect(nodes.problems.filter((line) => /bad-message|machine-ended|fatal|reassignment-dropped/.test(line))).toEqual(
    [],
  );
});

test.each([
  ['the survivor', [1, 3, 4, 2]],
  ['the returning partner', [2, 1, 4, 3]],
])(
  'a recovery goes on through a rolling upgrade that begins with %s',
  { ...onRequest('UPGRADE'), timeout: 600_000 },
  async (_, order) => {
    const [release, ports] = [buildRelease(), await freePorts(4)];
    // The release does not throttle this refill. Over the survivor's slow link it takes at least 30 s.
    const nodes = nodeProcesses(temporaryDirectory(), ports, (id, root) =>
      id === 1 && root === release ? { linkMbps: 32 } : {},
    );
    const start = (id: number, root: string) =>
      nodes.start(id, root, '--heal-after-ms', '10s', '--repair-bytes-per-second', '1MiB');
    const [varve, brokers] = [loadPackage(release), ports.map((port) => `127.0.0.1:${port}`)];
    const admin = new varve.Admin({ brokers });
    onTestFinished(() => admin.close());
    const old = { varve, brokers, admin };
    const eventually = (check) => vi.waitFor(check, { timeout: 200_000, interval: 500 });
    const replicas = async () => (await admin.describePartition('pair', 0)).replicas;
    const roles = async () => (await replicas()).map(({ role }) => role);
    await Promise.all(order.map((id) => start(id, release)));
    await eventually(() => admin.createTopic('pair', { assignments: [[1, 2]] }));
    const acknowledged = [];
    const write = async (count: number, bytes: number) => {
      const records = Array.from({ length: count }, (_, i) => ({
        key: `${acknowledged.length + i}`,
        value: 'x'.repeat(bytes),
      }));
      acknowledged.push(...(await produce(old, 'pair', records)).map((offset, i) => `${offset} ${records[i].key}`));
    };
    // The refill lasts until the first node is restarted. stored-recoveries.test.ts has those that outlast the whole upgrade.
    for (let i = 0; i < 12; i++) await write(20, 2 ** 19);

    const logEnd = async (id: number) =>
      (await admin.status(id)).partitions.find(({ topic }) => topic === 'pair')?.logEnd ?? 0;
    const copied = async () => Math.max(await logEnd(3), await logEnd(4));
    await nodes.stop(2, 'SIGKILL');
    await eventually(async () => expect(await copied()).toBeGreaterThan(0));
    expect(await copied(), 'the refill is under way').toBeLessThan(acknowledged.length);
    for (const id of order) {
      if (id !== 2) await nodes.stop(id, id === 3 ? 'SIGKILL' : 'SIGTERM');
      await start(id, ROOT);
    }
    await eventually(async () =>
      expect((await admin.describeCluster()).featureLevel).toBeGreaterThan(RELEASE_FEATURE_LEVEL),
    );

    await eventually(async () => {
      expect((await admin.describePartition('pair', 0)).advice).toEqual([]);
      expect(await roles()).toEqual(['voter', 'voter']);
    });
    await write(5, 100);
    const voters = (await replicas()).map(({ node }) => node);
    for (const node of voters) {
      await lead(admin, 'pair', 0, node);
      expect((await readPartition(old, 'pair', 0)).records.map(({ offset, key }) => `${offset} ${key}`)).toEqual(
        acknowledged,
      );
    }
    for (const id of order.filter((each) => !voters.includes(each)))
      await eventually(async () => expect(await logEnd(id), `the log of node ${id}`).toBe(0));
    expect(nodes.problems.filter((line) => /bad-message|machine-ended|fatal/.test(line))).toEqual([]);
  },
);

test(
  'a release that is held below the minimum level is released by the new command, and then upgraded',
  onRequest('UPGRADE'),
  async () => {
    const [release, ports] = [buildRelease(), await freePorts(3)];
    const nodes = nodeProcesses(temporaryDirectory(), ports);
    const held = ['--feature-level', `${RELEASE_FEATURE_LEVEL - 1}`];
    const [varve, brokers] = [loadPackage(ROOT), ports.map((port) => `127.0.0.1:${port}`)];
    const admin = new varve.Admin({ brokers });
    onTestFinished(() => admin.close());
    const eventually = (check) => vi.waitFor(check, { timeout: 100_000, interval: 300 });
    const succeeds = (...args: string[]) =>
      eventually(async () => {
        const result = await runVarve(...args, '--broker', brokers.join());
        expect(result, [args.join(' '), ...nodes.problems].join('\n')).toMatchObject({ code: 0 });
      });
    await Promise.all(IDS.map((id) => nodes.start(id, release, ...held)));
    await eventually(() => admin.createTopic('kept', { replicas: 3 }));
    await produce({ varve, brokers }, 'kept', [{ value: 'kept' }]);

    // The new build refuses the hold, and the release starts again.
    await succeeds('node', 'can-stop', '1');
    await nodes.stop(1, 'SIGTERM');
    await expect(nodes.start(1, ROOT, ...held)).rejects.toThrow('cannot hold feature level');
    await nodes.start(1, release, ...held);

    await succeeds('cluster', 'upgrade');
    for (const id of IDS) {
      await succeeds('node', 'can-stop', `${id}`);
      await nodes.stop(id, 'SIGTERM');
      await nodes.start(id, ROOT, ...held);
    }
    expect((await admin.describeCluster()).featureLevel).toBe(RELEASE_FEATURE_LEVEL);
    await succeeds('cluster', 'upgrade');
    expect((await admin.describeCluster()).featureLevel).toBeGreaterThan(RELEASE_FEATURE_LEVEL);
    expect((await readPartition({ varve, brokers, admin }, 'kept', 0)).records).toMatchObject([{ value: 'kept' }]);
    expect(nodes.problems.filter((line) => /bad-message|machine-ended|peer-refused|fatal/.test(line))).toEqual([]);
  },
);
