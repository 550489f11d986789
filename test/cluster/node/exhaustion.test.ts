// Whatever frees a resource works when that resource is exhausted. Each case exhausts one resource on every node, applies one remedy
// that an error or the manual advises, and expects writes to resume. EXHAUSTION=all runs every combination, and not one in seventeen.
import { expect, onTestFinished, test, vi } from 'vitest';
import { Consumer, Producer } from '../../../src/main.js';
import { Table } from '../../../src/table/main.js';
import { TwinFileSystem } from '../../../torture/twin/twin-file-system.js';
import { votersOf } from '../large-cluster.js';
import { NO_QUEUES, SimulatedCluster } from '../simulated-cluster.js';

const KIB = 1024;
const MIB = 1024 * KIB;
const DISK_BYTES = 48 * MIB;
const LARGE = Buffer.alloc(250 * KIB, 'x');
/** Enough that its deletion makes room for the reserve and the headroom again. */
const RECORDS = 56;
const REFUSALS = ['DISK_FULL', 'OVERLOADED', 'TIMEOUT', 'OUTCOME_UNKNOWN', 'SESSION_EXPIRED'];

/** `open` connects anew at each call, as an operator would. `write(i)` takes disk space, or with `small` mostly memory. */
const SUBJECTS = {
  topic: {
    topic: 't',
    create: (cluster) => cluster.admin().createTopic('t', cluster.hasDefaults ? {} : { segmentBytes: MIB }),
    open(cluster) {
      const producer = new Producer(
        ...cluster.client({ acks: 'all', deliveryTimeoutMs: 3000, requestTimeoutMs: 3000 }),
      );
      const admin = cluster.admin();
      return { admin, write: () => producer.send({ topic: 't', partition: 0, value: LARGE }) };
    },
    remedies: {
      'deleting its records': async ({ admin }) =>
        admin.deleteRecords('t', 0, (await admin.listOffsets('t', 0, 'latest')).offset),
      'lowering its retention': ({ admin }) => admin.alterTopic('t', { retentionMs: 1 }),
      'deleting it': ({ admin }) => admin.deleteTopic('t'),
    },
  },
  table: {
    topic: 'kv',
    /** A cleared table keeps its last segment. */
    records: 72,
    takesMemory: true,
    create: (cluster) => new Table(...cluster.client({ name: 'kv' })).open(),
    open(cluster) {
      const table = new Table(...cluster.client({ name: 'kv', valueEncoding: 'buffer', requestTimeoutMs: 3000 }));
      return {
        table,
        admin: cluster.admin(),
        write: (i, small) => (small ? table.put(`${i}`.padEnd(4000), LARGE.subarray(0, 1)) : table.put(`${i}`, LARGE)),
      };
    },
    remedies: {
      'clearing it': ({ table }) => table.clear(),
      async 'deleting its keys'({ table }) {
        for (const key of await table.keys().all()) await table.del(key);
      },
      'deleting it': ({ admin }) => admin.deleteTopic('kv'),
    },
  },
  queue: {
    topic: '__queue_shards',
    takesMemory: true,
    async create(cluster) {
      cluster.queue = (await cluster.engine(1).declare('q')).queue;
    },
    open(cluster) {
      const [engine, queue] = [cluster.engine(1), cluster.queue];
      const publishSmall = () =>
        Promise.all(Array.from({ length: 100 }, () => engine.publish([queue], { body: LARGE.subarray(0, 1) })));
      const write = async (_i, small) => {
        // The listeners hold their publishers back meanwhile.
        if (engine.blocked !== undefined) throw Object.assign(new Error(engine.blocked), { code: 'OVERLOADED' });
        await (small ? publishSmall() : engine.publish([queue], { body: LARGE }));
      };
      return { engine, queue, write };
    },
    remedies: {
      'purging it': ({ engine, queue }) => engine.purge(queue),
      'deleting it': ({ engine, queue }) => engine.delete(queue),
      async 'consuming it'({ engine, queue }) {
        const take = async () => (await engine.get(queue))?.delivery.ack();
        while ((await Promise.all(Array.from({ length: 50 }, take))).some(Boolean));
      },
    },
  },
};

const disksOf = (cluster) => cluster.nodes.map(({ machine }) => machine.fileSystem);

function logBytes({ node }, topic) {
  const logs = node?.replicas.map(({ log }) => log).filter((log) => log.topic === topic);
  return logs?.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0) ?? Infinity;
}

function useSmallDisks() {
  const { freeSpace } = TwinFileSystem.prototype;
  const spy = vi.spyOn(TwinFileSystem.prototype, 'freeSpace').mockImplementation(function () {
    const { freeBytes, totalBytes, blockBytes } = freeSpace.call(this);
    return { freeBytes: Math.max(0, freeBytes - totalBytes + DISK_BYTES), totalBytes: DISK_BYTES, blockBytes };
  });
  onTestFinished(() => spy.mockRestore());
}

function fill(disk) {
  // A disk without any foreign bytes never runs out.
  disk.foreignBytes = Math.max(1, disk.foreignBytes + disk.freeSpace().freeBytes);
}

function cutPower(sim) {
  sim.cutPower(() => 0, false);
  sim.powerOn();
}

/** Each makes the resource run out, and may return what ends that for good. */
const RESOURCES = {
  'the disk': async (cluster) => {
    for (const disk of disksOf(cluster)) fill(disk);
  },
  /** Another program takes all free space every 10 ms, until the remedy has shrunk the log on that node. */
  'the disk, beside a competitor,': async (cluster, { topic }) => {
    for (const sim of cluster.nodes) {
      const before = logBytes(sim, topic);
      void (async () => {
        for (; logBytes(sim, topic) >= before - MIB || !cluster.isRemedied; await cluster.sleep(10))
          fill(sim.machine.fileSystem);
      })();
    }
  },
  /** Every node is restarted three times, once by a power cut, while another program comes and goes. */
  'the disk, with restarts,': async (cluster) => {
    for (const disk of disksOf(cluster)) fill(disk);
    void (async () => {
      for (; !cluster.isRemedied; await cluster.sleep(cluster.now % 1000 < 700 ? 5 : 300))
        for (const disk of disksOf(cluster)) fill(disk);
    })();
    await cluster.sleep(2000);
    for (const end of [(sim) => sim.stop(), (sim) => sim.kill(), cutPower]) {
      await Promise.all(cluster.nodes.map(end));
      for (const disk of disksOf(cluster)) fill(disk);
      for (const sim of cluster.nodes) sim.start();
      await cluster.until(() => cluster.nodes.every((sim) => sim.node ?? sim.exitError));
      expect(cluster.nodes.flatMap(({ exitError }) => exitError ?? [])).toEqual([]);
      await cluster.sleep(4000);
    }
  },
  memory: async () => {},
  /** No file can be opened until the limit is raised. */
  descriptors: async (cluster) => {
    for (const sim of cluster.nodes)
      sim.faults = ({ operation }) =>
        ['open', 'create'].includes(operation) && !cluster.isRemedied ? 'EMFILE' : undefined;
  },
};

const codeOf = (call) =>
  call.then(
    () => 'ok',
    (error) => error.code ?? error,
  );

async function run(cluster, { subject, remedy, resource, hasElection, type = 'ext4' }) {
  for (const disk of disksOf(cluster)) disk.type = type;
  // The cases on XFS also have default options throughout.
  cluster.hasDefaults = type === 'xfs';
  const small = resource === 'memory';
  await subject.create(cluster);
  let writer = await subject.open(cluster);
  let count = 0;
  while (!small && count < (subject.records ?? RECORDS)) await writer.write(count++);
  await cluster.sleep(small ? 0 : 1500);
  await RESOURCES[resource](cluster, subject);
  if (resource.includes('restarts')) writer = await subject.open(cluster);

  let code = 'ok';
  while (code === 'ok') code = await codeOf(writer.write(count++, small));
  expect(REFUSALS).toContain(code);
  // Writers insist, and the nodes' own work goes on.
  for (const until = cluster.now + 12_000; cluster.now < until; await cluster.sleep(1000))
    await codeOf(writer.write(count++, small));
  if (hasElection) {
    const leader = cluster.nodes.find(({ node }) =>
      node.replicas.some(({ log, isLeader }) => log.topic === subject.topic && isLeader),
    );
    leader.machine.process.pause();
    await cluster.sleep(4000);
    leader.machine.process.resume();
    await cluster.sleep(4000);
  }

  const operator = await subject.open(cluster);
  // No remedy frees a descriptor, but each must work before the limit is raised.
  cluster.isRemedied = resource !== 'descriptors';
  if (resource === 'descriptors') await cluster.sleep(1000);
  const answered = subject.remedies[remedy](operator);
  // Deleted segments are gone at once, but the answer waits for the fsync of their directory, which needs a descriptor.
  if (resource === 'descriptors' && remedy === 'deleting its records')
    await cluster.until(() => cluster.nodes.every((sim) => logBytes(sim, subject.topic) <= 2 * MIB));
  else await answered;
  cluster.isRemedied = true;
  await answered;
  if (remedy === 'deleting it') while ((await codeOf(subject.create(cluster))) !== 'ok') await cluster.sleep(1000);
  const again = await subject.open(cluster);
  for (let i = 0; i < 8; i++) while ((await codeOf(again.write(count++, small))) !== 'ok') await cluster.sleep(500);
  await cluster.until(() => cluster.nodes.every(({ node }) => !node.status().full && node.status().diskFailure === ''));
}

const CASES = Object.entries(SUBJECTS).flatMap(([name, subject]) =>
  Object.keys(subject.remedies).flatMap((remedy) =>
    Object.keys(RESOURCES)
      .filter((resource) => resource !== 'memory' || subject.takesMemory)
      .flatMap((resource) =>
        (resource.includes('disk') ? ['ext4', 'xfs'] : ['ext4']).map((type) => ({ resource, type })),
      )
      .flatMap((each) => [1, 3].map((size) => ({ name, subject, remedy, ...each, size, hasElection: size > 1 }))),
  ),
);
const isSlow = ({ name, size, resource }) => name === 'queue' && size > 1 && !resource.includes('disk');
/** Here the emptied table frees enough only if its active segment gives up what it has preallocated. */
const needsPreallocated = ({ remedy, resource, size, type }) =>
  remedy === 'deleting its keys' && resource.includes('restarts') && size === 1 && type === 'ext4';
const isChosen = (each, i) =>
  process.env.EXHAUSTION === 'all' || (i % 17 === 2 && !isSlow(each)) || needsPreallocated(each);

test.each(CASES.filter(isChosen).map((each) => [each.name, each.size, each.resource, each.type, each.remedy, each]))(
  'a %s on %i nodes that has exhausted %s (%s) takes writes again after %s',
  (name, size, resource, type, _remedy, each) => {
    const options = {
      ...(name === 'queue' ? { queueShards: 1 } : NO_QUEUES),
      ...(resource === 'memory' && { memoryLimitBytes: MIB / 4 }),
      ...{ topics: [], heartbeatMs: 200, electionMs: 1000 },
      store: size === 1 || type === 'xfs' ? {} : { journalFileBytes: MIB },
    };
    useSmallDisks();
    return SimulatedCluster.run(1, (cluster) => run(cluster, each), options, { size, limitMs: 150_000 });
  },
);

test('deleting a table that has used the headroom lets a topic take writes again', () => {
  const scenario = async (cluster) => {
    const { table, topic } = SUBJECTS;
    await Promise.all([table.create(cluster), topic.create(cluster)]);
    const { write, admin } = table.open(cluster);
    for (let i = 0; i < RECORDS; i++) await write(i);
    for (let i = 0; i < 8; i++, await cluster.sleep(1000)) fill(disksOf(cluster)[0]);
    expect(await codeOf(topic.open(cluster).write())).toBeOneOf(REFUSALS);
    await admin.deleteTopic('kv');
    while ((await codeOf(topic.open(cluster).write())) !== 'ok');
  };
  useSmallDisks();
  return SimulatedCluster.run(1, scenario, { ...NO_QUEUES, topics: [], store: {} }, { size: 1, limitMs: 60_000 });
});

test('a purge frees the disk although the queue has never filled a segment', () => {
  const scenario = async (cluster) => {
    const { queue } = SUBJECTS;
    expect(cluster.sim(1).node.replica(queue.topic, 0).log.options.segmentBytes).toBeGreaterThan(DISK_BYTES);
    useSmallDisks();
    await run(cluster, { subject: queue, remedy: 'purging it', resource: 'the disk' });
  };
  return SimulatedCluster.run(1, scenario, { queueShards: 1, topics: [], store: {} }, { size: 1, limitMs: 150_000 });
});

test.each(process.env.EXHAUSTION === 'all' ? ['ext4', 'xfs'] : ['xfs'])(
  'self-healing onto shared disks that another program keeps filling loses nothing, and ends (%s)',
  (type) => {
    const hostOf = (id) => `host${((id - 1) % 3) + 1}`;
    const scenario = async (cluster) => {
      const disks = disksOf(cluster);
      for (const [i, disk] of disks.entries()) Object.assign(disk, { type, neighbours: () => [disks[(i + 3) % 6]] });
      await cluster.admin().createTopic('t', { assignments: [[1, 2, 3]] });
      const producer = new Producer(...cluster.client({ deliveryTimeoutMs: 3000, requestTimeoutMs: 3000 }));
      const acknowledged = [];
      const write = (key) =>
        codeOf(producer.send({ topic: 't', key, value: LARGE }).then(() => acknowledged.push(key)));
      for (let i = 0; i < 12; i++) await write(`before ${i}`);
      // A receiver wants 2 GiB to stay free beside the copy.
      const leave = (bytes) => {
        for (const disk of disks) disk.foreignBytes = 0;
        for (const disk of disks) disk.foreignBytes = disk.freeSpace().freeBytes - bytes;
      };
      leave(2048 * MIB + 16 * MIB);
      cluster.sim(3).kill();
      const copy = () => cluster.sim(6).node.replicas.find(({ log }) => log.topic === 't')?.log;
      while (!(copy()?.sizeBytes > 0)) await cluster.sleep(2);
      for (let round = 0; round < 6; round++) {
        leave(round % 2 === 0 ? 0 : round * 300 * KIB);
        expect(['ok', ...REFUSALS]).toContain(await write(`during ${round}`));
        await cluster.sleep(1000);
      }
      leave(2048 * MIB + 16 * MIB);
      while ((await write('after')) !== 'ok') await cluster.sleep(500);
      await cluster.until(() => votersOf(cluster, 't')?.includes(6));
      const consumer = new Consumer(...cluster.client({ topic: 't', partition: 0, from: 'earliest' }));
      const read = [];
      while (!read.includes('after')) read.push(...(await consumer.poll()).map(({ key }) => `${key}`));
      expect(read).toEqual(expect.arrayContaining(acknowledged));
      expect(cluster.events.filter(({ event }) => ['disk-failed', 'fatal'].includes(event))).toEqual([]);
    };
    const options = { ...NO_QUEUES, topics: [], heartbeatMs: 200, electionMs: 1000, healAfterMs: 6000, store: {} };
    const siteOf = (id) => ({ host: hostOf(id), disk: 'a' });
    return SimulatedCluster.run(1, scenario, (id) => ({ ...options, rack: hostOf(id) }), { size: 6, siteOf });
  },
);
