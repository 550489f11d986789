// Real power cuts on a nearly full disk, under a log, a table and a cluster of three with default options. Each writes in bursts until
// it is refused, deletes everything, and goes on. Every acknowledged record that it has not asked to delete must be there after a cut,
// also if another program has taken all free space meanwhile. Needs root.
//
//   node test/torture/stores/nearly-full.mjs [CUTS] [ext4|xfs] [log|table|cluster]
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { Admin, Consumer, Node, openStore, Producer } from 'varve';
import { Table } from 'varve/table';
import { freePorts } from '../../../dist/harness/free-ports.js';
import { cutPower, PoweredDisk } from '../../../dist/harness/power/powered-disk.js';
import { say, startProgram } from './powered-program.mjs';

const MIB = 1024 * 1024;
const REFUSALS = ['DISK_FULL', 'OVERLOADED', 'TIMEOUT', 'OUTCOME_UNKNOWN'];
const valueFor = (key) => Buffer.alloc(Number(key) % 3 === 0 ? 200_000 : 16_000, `${key},`);

/** `freeMib` is what the subject has to write into. `entries` gives all keys with their values. */
const SUBJECTS = {
  log: {
    freeMib: 12,
    async open(path) {
      const log = await (await openStore(path, { create: true })).openLog('t', 0);
      return {
        write: (key) => log.append([{ key, value: valueFor(key) }]),
        deleteAll: () => log.deleteBefore(log.end),
        async entries() {
          assert.deepEqual(log.recovery.damaged, []);
          const records = [];
          while (log.start + records.length < log.end)
            records.push(...(await log.read(log.start + records.length)).records);
          return records.map(({ key, value }) => [`${key}`, value]);
        },
      };
    },
  },
  table: {
    freeMib: 40,
    async open(directory) {
      const table = new Table({ directory, valueEncoding: 'buffer' });
      await table.open();
      return {
        write: (key) => table.put(key, valueFor(key)),
        deleteAll: () => table.clear(),
        entries: () => table.iterator().all(),
      };
    },
  },
  cluster: {
    freeMib: 60,
    async open(path, ports) {
      const peers = ports.map((port, i) => ({ id: i + 1, host: '127.0.0.1', port }));
      const cluster = { clusterId: 'nearly-full', peers, formatIfMissing: true };
      const nodes = await Promise.all(
        peers.map(({ id, ...listen }) =>
          Node.start({ ...cluster, nodeId: id, listen, dataDirectory: `${path}-${id}` }),
        ),
      );
      await nodes[0].cluster.ensureTopic('t', { replicas: 3, partitions: 1 });
      const brokers = ports.map((port) => `127.0.0.1:${port}`);
      const admin = new Admin({ brokers });
      const producer = new Producer({ brokers, deliveryTimeoutMs: 3000, requestTimeoutMs: 3000 });
      const offsetOf = async (end) => (await admin.listOffsets('t', 0, end)).offset;
      return {
        write: (key) => producer.send({ topic: 't', key, value: valueFor(key) }),
        deleteAll: async () => admin.deleteRecords('t', 0, await offsetOf('latest')),
        async entries() {
          const consumer = new Consumer({ brokers, topic: 't', partition: 0, from: 'earliest' });
          const records = [];
          do records.push(...(await consumer.poll()));
          while (consumer.position < (await offsetOf('latest')));
          await consumer.close();
          return records.map(({ key, value }) => [`${key}`, value]);
        },
      };
    },
  },
};

async function runSubject(name, path, plan) {
  const { ports, owed, firstKey } = JSON.parse(plan);
  const subject = await SUBJECTS[name].open(path, ports);
  const found = new Map(await subject.entries());
  for (const key of owed) assert.ok(found.has(key), `the acknowledged record ${key} is lost`);
  for (const [key, value] of found) assert.ok(value.equals(valueFor(key)), `record ${key} has another value`);
  say('verified');
  // The other program leaves before the writes go on.
  fs.rmSync(join(path, '../other'), { force: true });
  const write = async (key) => {
    try {
      await subject.write(key);
      say('acknowledged', key);
      return true;
    } catch (error) {
      assert.ok(REFUSALS.includes(error.code), error);
      return false;
    }
  };
  for (let key = firstKey; ; ) {
    const burst = Array.from({ length: 1 + Math.floor(24 * Math.random()) }, () => write(`${key++}`));
    if ((await Promise.all(burst)).every(Boolean)) continue;
    say('refused');
    await delay(50);
    say('deleting');
    await subject.deleteAll();
    while (!(await write(`${key++}`))) await delay(100);
    say('resumed');
  }
}

/** Allocates a file that leaves about this many bytes free. */
function leave(root, file, bytes) {
  const freeBytes = () => fs.statfsSync(root).bavail * fs.statfsSync(root).bsize;
  for (let step = 64 * MIB; step >= 4096; ) {
    const size = fs.statSync(join(root, file), { throwIfNoEntry: false })?.size ?? 0;
    const fits = freeBytes() - step >= bytes;
    if (!fits || spawnSync('fallocate', ['-o', `${size}`, '-l', `${step}`, join(root, file)]).status !== 0) step /= 4;
  }
}

async function runCuts(cuts, fileSystem, name) {
  const disk = await PoweredDisk.create(fs.mkdtempSync(join(tmpdir(), 'varve-nearly-full-')), undefined, fileSystem);
  const ports = await freePorts(3);
  const owed = new Set();
  let checked = 0;
  const onEvent = (word, key) => {
    if (word === 'acknowledged') owed.add(key);
    if (word === 'deleting') owed.clear();
  };
  let machine;
  try {
    // The subject is created while it has room for its reserve, its headroom and its journal.
    leave(disk.path, 'ballast', 3 * SUBJECTS[name].freeMib * MIB);
    await disk.sync();
    for (let cut = 0; ; cut++) {
      const plan = JSON.stringify({ ports, owed: [...owed], firstKey: cut * 1_000_000 });
      checked += owed.size;
      machine = startProgram(disk, [import.meta.filename, 'subject', name, join(disk.path, 'data'), plan], onEvent);
      await machine.next('verified');
      if (cut === cuts) break;
      await cutPower([{ disk, machine }], async () => {
        await machine.next(['refused', 'deleting', 'refused', 'resumed'][cut % 4]);
        await delay(30 * Math.random());
      });
      if (cut % 3 === 0) leave(disk.path, 'other', 0);
    }
    assert.ok(checked > 0, 'no record was checked');
    console.log(`${name} on ${fileSystem}: ${cuts} power cuts lost none of ${checked} acknowledged records`);
  } finally {
    await machine?.kill();
    await disk.remove();
  }
}

const args = process.argv.slice(2);
if (args[0] === 'subject') await runSubject(...args.slice(1));
else {
  const [cuts = 12, fileSystem, subject] = args;
  for (const type of fileSystem ? [fileSystem] : ['ext4', 'xfs'])
    for (const name of subject ? [subject] : Object.keys(SUBJECTS)) await runCuts(Number(cuts), type, name);
}
