/**
 * Every handle that writes, in one shape, for the tests of docs/reference/calls.md. A new handle needs only a row in `HANDLES`.
 *
 * A row has `open(place)`, which returns at the moment when a program could make its first call:
 *
 *   write(bytes)   stores one value
 *   read()         the stored values as text, in order, through another handle. It is called after `close`
 *   close()        if the handle has one
 *   erase()        removes the values so far, if the handle can; `recreate()` deletes and declares its object
 *   ready()        waits until the first write would not have to wait
 */
import { appenderOf } from '../../src/exports/broker.js';
import { Producer } from '../../src/main.js';
import { openQueues, queueMachines } from '../../src/queue/main.js';
import { Table } from '../../src/table/main.js';
import { SimulatedCluster } from '../cluster/simulated-cluster.js';
import { openStore } from '../store/small-store.js';
import { temporaryDirectory } from '../temporary-directory.js';

/** The time-out of the handles that have a setting for it. The others have 30 s. */
export const TIMEOUT_MS = 12_000;
const CLIENT = { requestTimeoutMs: TIMEOUT_MS };
const BYTES = { keyEncoding: 'utf8', valueEncoding: 'buffer' };

const texts = (values) => values.map((value) => `${value}`);

function list() {
  let values = [];
  return {
    apply: (text) => void values.push(`${Buffer.from(text)}`),
    answer: () => values,
    snapshot: () => values,
    restore: (saved) => (values = saved),
  };
}

function ofTable(open: () => Table, part = (table) => table) {
  const table = open();
  const target = part(table);
  let count = 0;
  return {
    write: (value) => target.put(`${count++}`.padStart(6, '0'), value),
    erase: () => target.clear(),
    ready: () => target.open({ passive: true }),
    close: () => table.close(),
    async read() {
      await using other = open();
      return texts(await part(other).values().all());
    },
  };
}

function ofStream(open: () => Table) {
  const table = open();
  const streams = table.streams('set');
  return {
    write: (value) => streams.append([{ stream: 'one', values: [value] }]),
    erase: () => streams.delete('one'),
    ready: () => table.open(),
    close: () => table.close(),
    async read() {
      await using other = open();
      return texts((await other.streams('set').read('one')).map(({ value }) => value));
    },
  };
}

async function ofQueues(queues, openAgain) {
  const declared = queues.declare('jobs');
  return {
    queues,
    write: (body) => queues.publish('jobs', { body }),
    erase: () => queues.purge('jobs'),
    recreate: () => Promise.all([queues.delete('jobs'), queues.declare('jobs')]),
    ready: () => declared,
    close: () => queues.close(),
    async read() {
      const other = await openAgain();
      const listed = await other.peek('jobs', 1000);
      await other.close();
      return texts(listed.map(({ message }) => message.body));
    },
  };
}

async function ofLog(directory: string, options?: object, closes: 'store' | 'log' = 'store') {
  // A few appends reach this limit, so the others are throttled.
  const store = await openStore(directory, { create: true, pendingMaxBytes: 64 * 1024 });
  const log = await store.openLog('events', 0);
  const padding = Buffer.alloc(4096);
  return {
    write: (key) => log.append([{ key, value: padding }], options),
    close: () => (closes === 'log' ? log.close().then(() => store.close()) : store.close()),
    async read() {
      await using again = await openStore(directory);
      const { records } = await (await again.openLog('events', 0)).read(0, { maxBytes: 2 ** 24 });
      return texts(records.map(({ key }) => key));
    },
  };
}

async function readTopic(node) {
  const values = [];
  for await (const { value } of node.records('events', 0, { to: 'end' })) values.push(`${value}`);
  return values;
}

async function ofMachine(node, through) {
  await node.cluster.ensureTopic('list', { machine: 'list' });
  const handle = node.machine('list', 0);
  const target = through(handle);
  return {
    write: (bytes) => target.submit(bytes),
    close: target === handle ? undefined : () => target.close(),
    read: () => handle.ask(null),
  };
}

const inFolder = (directory) => () => new Table({ directory, ...BYTES });
const asClient = (cluster) => () => new Table(...cluster.client({ ...CLIENT, ...BYTES, name: 'table' }));
const onNode = (node) => () => new Table({ ...CLIENT, ...BYTES, node, name: 'table' });
const queueClient = async (cluster) => (await cluster.queueClient(CLIENT)).queues;

/** `place` says what `open` gets: a `directory`, or a simulated `cluster`, of which a handle on a node uses the first `node`. */
export const HANDLES = [
  { name: 'a store', place: 'folder', open: ({ directory }) => ofLog(directory) },
  { name: 'a log', place: 'folder', open: ({ directory }) => ofLog(directory, undefined, 'log') },
  {
    name: 'a log that compresses',
    place: 'folder',
    open: ({ directory }) => ofLog(directory, { compression: 'gzip' }),
  },
  { name: 'a table in a folder', place: 'folder', open: ({ directory }) => ofTable(inFolder(directory)) },
  {
    name: 'a sublevel',
    place: 'folder',
    open: ({ directory }) => ofTable(inFolder(directory), (table) => table.sublevel('part', BYTES)),
  },
  { name: 'a stream in a folder', place: 'folder', open: ({ directory }) => ofStream(inFolder(directory)) },
  {
    name: 'queues in a folder',
    place: 'folder',
    open: async ({ directory }) => ofQueues(await openQueues({ directory }), () => openQueues({ directory })),
  },
  {
    name: 'a Producer',
    place: 'client',
    timeoutMs: TIMEOUT_MS,
    open({ cluster, node }) {
      const producer = new Producer(
        ...cluster.client({ ...CLIENT, deliveryTimeoutMs: TIMEOUT_MS, bufferBytes: 256 * 1024 }),
      );
      // A hundred such records fill the buffer, so the others wait for room.
      const headers = [{ key: 'padding', value: Buffer.alloc(2600) }];
      return {
        write: (value) => producer.send({ topic: 'events', value, headers }),
        close: () => producer.close(),
        read: () => readTopic(node),
      };
    },
  },
  {
    name: 'a table of a client',
    place: 'client',
    timeoutMs: TIMEOUT_MS,
    open: ({ cluster }) => ofTable(asClient(cluster)),
  },
  {
    name: 'a stream of a client',
    place: 'client',
    timeoutMs: TIMEOUT_MS,
    open: ({ cluster }) => ofStream(asClient(cluster)),
  },
  {
    name: 'queues of a client',
    place: 'client',
    timeoutMs: TIMEOUT_MS,
    open: async ({ cluster }) => ofQueues(await queueClient(cluster), () => queueClient(cluster)),
  },
  {
    name: 'an appender',
    place: 'node',
    open: ({ node }) => ({
      write: (value) => appenderOf(node, 'events', 0).append([{ value }]),
      read: () => readTopic(node),
    }),
  },
  { name: "a machine's handle", place: 'node', open: ({ node }) => ofMachine(node, (handle) => handle) },
  { name: "a machine's session", place: 'node', open: ({ node }) => ofMachine(node, (handle) => handle.session()) },
  { name: 'a table on a node', place: 'node', timeoutMs: TIMEOUT_MS, open: ({ node }) => ofTable(onNode(node)) },
  { name: 'a stream on a node', place: 'node', timeoutMs: TIMEOUT_MS, open: ({ node }) => ofStream(onNode(node)) },
  {
    name: 'queues on a node',
    place: 'node',
    // The node's engine cannot be opened again, so another node's reads.
    open: ({ cluster }) => ofQueues(cluster.engine(1), async () => cluster.engine(cluster.nodes.length)),
  },
];

/** Runs a scenario on a handle that has just been opened. A cluster is simulated, and has `size` nodes. */
export async function withHandle({ name, place, open }, scenario, { size = 3 } = {}) {
  if (place === 'folder') return scenario(await open({ directory: temporaryDirectory() }));
  const play = async (cluster) => scenario(await open({ cluster, node: cluster.sim(1).node }), cluster);
  const machines = name.startsWith('queues') ? queueMachines() : { list };
  return SimulatedCluster.run(1, play, { machines, queueShards: 1, heartbeatMs: 200 }, { size });
}
