/**
 * One round of `npm run measure -- small-store` for one database, in a process of its own. Arguments: the part, the module of
 * `openStore`, `Table` or `ClassicLevel`, an empty folder, and the part's keys and value size. It prints its figures as JSON.
 * It imports nothing of Varve's before it is timed.
 */
import { randomBytes } from 'node:crypto';
import { rm } from 'node:fs/promises';
import { setTimeout as delay } from 'node:timers/promises';
import type { AbstractLevel } from 'abstract-level';

const BATCH_KEYS = 500;
const SYNC: object = { sync: true };
/** Overwrites go on for this many passes over the keys, or this many bytes if that is more. */
const OVERWRITES = { passes: 4, bytes: 400 * 2 ** 20 };

const RAMP = { idleMs: 1000, seconds: 5, partitions: 4, senders: 256, valueBytes: 16 * 1024 };

const [part, module, directory, ...sizes] = process.argv.slice(2) as [string, string, string, ...string[]];
const [keys = 0, valueBytes = 0] = sizes.map(Number);
const began = { ms: performance.now(), cpu: process.cpuUsage() };
const { Node, Producer, openStore, Table, ClassicLevel } = await import(module);

const keyOf = (i: number): string => `key-${String(i).padStart(12, '0')}`;
const sampler = () => import('./level-comparison.js');

function openLevel(): AbstractLevel<string, string, Buffer> {
  const options = { valueEncoding: 'buffer' };
  return Table === undefined ? new ClassicLevel(directory, options) : new Table({ directory, ...options });
}

async function first(): Promise<object> {
  const db = openStore === undefined ? openLevel() : await openStore(directory, { create: true });
  if (openStore === undefined) await db.put('a', Buffer.from('x'), SYNC);
  else await (await db.openLog('a', 0)).append([{ value: 'x' }]);
  const ms = performance.now() - began.ms;
  const { user, system } = process.cpuUsage(began.cpu);
  await delay(1000);
  const diskMib = (await sampler()).diskBytes(directory) / 2 ** 20;
  await db.close();
  return { ms, cpuMs: (user + system) / 1000, diskMib };
}

/** The values are random, so that classic-level's compression gains nothing. */
function putsOf(indexes: readonly number[]): { type: 'put'; key: string; value: Buffer }[] {
  const noise = randomBytes(indexes.length * valueBytes);
  return indexes.map((index, i) => ({
    type: 'put',
    key: keyOf(index),
    value: noise.subarray(i * valueBytes, (i + 1) * valueBytes),
  }));
}

const range = (from: number, count: number): number[] => Array.from({ length: count }, (_, i) => from + i);

async function overwrites(): Promise<object> {
  const { diskBytes } = await sampler();
  const db = openLevel();
  let peakBytes = 0;
  const timer = setInterval(() => (peakBytes = Math.max(peakBytes, diskBytes(directory))), 50);
  for (let i = 0; i < keys; i += BATCH_KEYS) await db.batch(putsOf(range(i, Math.min(BATCH_KEYS, keys - i))));
  const count = Math.max(OVERWRITES.passes * keys, OVERWRITES.bytes / (keyOf(0).length + valueBytes));
  for (let i = 0; i < count; i += BATCH_KEYS)
    await db.batch(putsOf(range(0, BATCH_KEYS).map(() => Math.floor(Math.random() * keys))));
  clearInterval(timer);
  await db.close();
  const { user, system } = process.cpuUsage(began.cpu);
  return { peakMib: peakBytes / 2 ** 20, cpuMs: (user + system) / 1000 };
}

/** The wait of a read that is made right after the call. */
async function waits(): Promise<object> {
  const db = openLevel();
  await db.open();
  const waitBehind = async (call: Promise<void>): Promise<number> => {
    const start = performance.now();
    await db.get(keyOf(0));
    const ms = performance.now() - start;
    await call;
    return ms;
  };
  const batchWaitMs = await waitBehind(db.batch(putsOf(range(0, keys))));
  await delay(1000);
  const clearWaitMs = await waitBehind(db.clear());
  await db.close();
  return { batchWaitMs, clearWaitMs };
}

/** The rate of a node in each stretch of a full load that begins at once. A new store is as small as one that has shrunk. */
async function ramp(): Promise<object> {
  const node = await Node.start({
    ...{ nodeId: 1, clusterId: 'ramp', dataDirectory: directory, formatIfMissing: true },
    ...{ listen: { host: '127.0.0.1', port: 0 }, topics: [{ name: 't', partitions: RAMP.partitions }] },
  });
  const producer = new Producer({ node, acks: 'all' });
  const value = randomBytes(RAMP.valueBytes);
  await producer.send({ topic: 't', value });
  await delay(RAMP.idleMs);
  const mibs = new Array<number>(RAMP.seconds).fill(0);
  const start = performance.now();
  const send = async (sender: number): Promise<void> => {
    for (;;) {
      await producer.send({ topic: 't', partition: sender % RAMP.partitions, value });
      const second = Math.floor((performance.now() - start) / 1000);
      if (second >= RAMP.seconds) return;
      mibs[second]! += value.length / 2 ** 20;
    }
  };
  await Promise.all(range(0, RAMP.senders).map(send));
  await producer.close();
  await node.close();
  await rm(directory, { recursive: true });
  const [firstMibPerS, secondMibPerS, ...later] = mibs;
  return { firstMibPerS, secondMibPerS, laterMibPerS: later.reduce((a, b) => a + b) / later.length };
}

const PARTS: Record<string, () => Promise<object>> = { first, overwrites, waits, ramp };
console.log(JSON.stringify(await PARTS[part]!()));
