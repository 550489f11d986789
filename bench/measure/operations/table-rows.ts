/** A program keeps values of 200 bytes in a table of one node, in Redis or in etcd. Each crosses a socket, and fsyncs every write. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { Redis } from 'ioredis';
import { untilReady } from '../../../harness/server-process.js';
import { Table } from '../../../src/table/main.js';
import { say } from '../../machine/workspace.js';
import { etcd, startEtcd } from '../../peers/etcd.js';
import { redis } from '../../peers/redis.js';
import { startNode, startRedis } from '../adapters/backends.js';
import { library, PEERS } from './peers.js';
import { Arrivals, type Row, randomBelow, type Sides, type Stage } from './rounds.js';

const KEYS = Array.from({ length: 20_000 }, (_, i) => `key/${String(i).padStart(8, '0')}`);
const MANY = 100;
const WATCHERS = 50;
const VALUE = randomBytes(200);

const anyKey = (): string => KEYS[randomBelow(KEYS.length)]!;
const manyKeys = (): string[] => Array.from({ length: MANY }, anyKey);

function openTable(brokers: string[], { atEnd }: Stage): Table<string, Buffer> {
  const table = new Table<string, Buffer>({ brokers, name: 'sessions', valueEncoding: 'buffer' });
  atEnd(() => table.close());
  return table;
}

/** Fills a table and a Redis with the same keys. */
function besideRedis(sides: (table: Table<string, Buffer>, client: Redis) => Sides): Row['start'] {
  return async (stage) => {
    const table = openTable((await startNode(stage.cleanup)).brokers, stage);
    const client = new Redis(await startRedis(stage.cleanup, redis.find()), '127.0.0.1');
    stage.atEnd(() => client.disconnect());
    for (let at = 0; at < KEYS.length; at += MANY) {
      const keys = KEYS.slice(at, at + MANY);
      await table.batch(keys.map((key) => ({ type: 'put', key, value: VALUE })));
      await client.mset(new Map(keys.map((key) => [key, VALUE])));
    }
    return sides(table, client);
  };
}

/** Each watcher has a connection of its own. */
async function startWatchers(stage: Stage): Promise<Sides> {
  const { brokers } = await startNode(stage.cleanup);
  const table = openTable(brokers, stage);
  const after = await table.revision();
  const changes = new Arrivals();
  const watch = async (handle: Table<string, Buffer>): Promise<void> => {
    for await (const _ of handle.watch({ prefix: 'watched/', after })) changes.add();
  };
  for (let i = 0; i < WATCHERS; i++) void watch(openTable(brokers, stage));

  const { address, servers } = await startEtcd(etcd.find()!, { ...stage, say }, 1);
  const { Etcd3 } = library('etcd3');
  const connect = () => {
    const client = new Etcd3({ hosts: address, grpcOptions: { 'grpc.use_local_subchannel_pool': 1 } });
    stage.atEnd(() => client.close());
    return client;
  };
  const writer = connect();
  await untilReady('etcd', servers, () => writer.get('watched/key').exec());
  for (let i = 0; i < WATCHERS; i++) {
    const watcher = await connect().watch().prefix('watched/').create();
    stage.atEnd(() => watcher.cancel());
    watcher.on('put', changes.add);
  }

  return {
    varve: { run: () => Promise.all([changes.expect(WATCHERS), table.put('watched/key', VALUE)]) },
    peer: { run: () => Promise.all([changes.expect(WATCHERS), writer.put('watched/key').value(VALUE).exec()]) },
  };
}

export const TABLE_ROWS: readonly Row[] = [
  {
    name: 'get',
    operation: "A remote table's `get`",
    peer: PEERS.redis,
    target: 2,
    start: besideRedis((table, client) => ({
      varve: { run: async () => assert(await table.get(anyKey())) },
      peer: { run: async () => assert(await client.getBuffer(anyKey())) },
    })),
  },
  {
    name: 'get-many',
    operation: '`getMany` of 100 keys',
    peer: PEERS.redis,
    target: 2,
    start: besideRedis((table, client) => ({
      varve: { run: async () => assert((await table.getMany(manyKeys())).every(Boolean)) },
      peer: { run: async () => assert((await client.mgetBuffer(manyKeys())).every(Boolean)) },
    })),
  },
  {
    name: 'put',
    operation: 'A remote `put`',
    peer: PEERS.redis,
    target: 1.4,
    start: besideRedis((table, client) => ({
      varve: { run: () => table.put(anyKey(), VALUE) },
      peer: { run: () => client.set(anyKey(), VALUE) },
    })),
  },
  { name: 'watch', operation: 'A put, until 50 watchers have it', peer: PEERS.etcd, target: 1.5, start: startWatchers },
];
