// A table in a cluster: elections, space, rights and operations.
import { expect, test } from 'vitest';
import { crcOf } from '../../src/cluster/machine/call-replies.js';
import { pack } from '../../src/machine/values.js';
import { FrameType } from '../../src/rpc/protocol.js';
import { eventually, sleep, until } from '../cluster/harness.js';
import { clientTable, codeOf, keysOf, MIB, put, simulateTable, tableOf } from './tables.js';

test.each(['client', 'node'])(
  'the calls of a %s take effect once and in order when the leader stops',
  async (place) => {
    const { cluster, table: client } = await simulateTable(3);
    const leader = await cluster.leader('kv');
    const table = place === 'client' ? client : tableOf({ node: cluster.node((leader % 3) + 1), name: 'kv' });
    const watch = table.watch();
    const calls = [];
    for (let i = 0; i < 200; i++) {
      calls.push(Promise.all([table.batchIf([{ key: 'n', revision: i }], [put('n', `${i}`)]), table.get('n')]));
      if (i === 100) void cluster.stopNode(leader);
      await sleep(1);
    }
    expect(await Promise.all(calls)).toEqual(calls.map((_, i) => [i + 1, `${i}`]));
    for (const i of calls.keys())
      expect((await watch.next()).value).toEqual({ revision: i + 1, changes: [put('n', `${i}`)] });
  },
);

test('overwritten values give their space back despite an old one, and a replica that missed it all takes over', async () => {
  const { cluster, table } = await simulateTable(3);
  await table.put('old', 'ten bytes.');
  const leader = await cluster.leader('kv');
  const away = (leader % 3) + 1;
  await cluster.stopNode(away);
  const keys = keysOf(128);
  const valueAt = (key: string, round: number) => `${key}${round}`.repeat(4096);
  for (let round = 0; round < 6; round++) await Promise.all(keys.map((key) => table.put(key, valueAt(key, round))));
  await eventually(() => expect(cluster.node(leader).replica('kv', 0).log.sizeBytes).toBeLessThan(2.5 * 4 * MIB));
  await cluster.startNode(away);
  await sleep(2000);
  await cluster.admin().transferLeadership('kv', 0, away);
  expect(await table.values().all()).toEqual([...keys.map((key) => valueAt(key, 5)), 'ten bytes.']);
  expect((await table.getEntry('old')).revision).toBe(1);
});

test('the largest value of one call travels to a client and to a follower, beside many watches', async () => {
  const { cluster, table: client } = await simulateTable(2);
  const value = 'x'.repeat(4 * MIB - 30);
  for (const table of [client, tableOf({ node: cluster.node(3 - (await cluster.leader('kv'))), name: 'kv' })]) {
    const watches = keysOf(200).map((prefix) => table.watch({ prefix }).next());
    const large = table.watch({ prefix: 'large' }).next();
    await sleep(100);
    await table.batch(keysOf(200).map((key) => put(key)));
    expect((await Promise.all(watches)).map(({ value }) => value.changes[0].key)).toEqual(keysOf(200));
    await table.put('large', value);
    expect([(await large).value.changes[0].value === value, (await table.get('large')) === value]).toEqual([
      true,
      true,
    ]);
  }
});

test('an idle table drops its sessions and history, and its handle goes on', async () => {
  const { cluster, table } = await simulateTable(1, { heartbeatMs: 1000, electionMs: 5000 });
  for (const key of keysOf(20)) await table.put(key, 'x'.repeat(MIB / 4));
  await Promise.all([table.get('k000000'), table.clear()]);
  await sleep(6 * 60_000 + 2000);
  const { machine, sessions } = cluster.node(1).machine('kv', 0).local;
  expect([machine.memoryBytes(), sessions.rows]).toEqual([0, []]);
  expect(cluster.node(1).replica('kv', 0).log.sizeBytes).toBeLessThan(2 * MIB);
  await table.put('again', '');
});

test('reads need consume and writes need produce, whatever they are sent with', async () => {
  let rights = ['consume'];
  const { cluster, table: reader } = await simulateTable(1, {
    authorize: ({ operation, topic }) => topic === 'kv' && rights.includes(operation),
  });
  const attempt = (table) => Promise.all([table.put('a', ''), table.get('a'), table.clear()].map(codeOf));
  expect(await attempt(reader)).toEqual(['NOT_AUTHORIZED', 'ok', 'NOT_AUTHORIZED']);
  rights = ['produce'];
  const writer = clientTable(cluster);
  expect(await attempt(writer)).toEqual(['ok', 'NOT_AUTHORIZED', 'ok']);
  expect(await codeOf(writer.watch({ after: 0 }).next())).toBe('NOT_AUTHORIZED');
  expect(await codeOf(clientTable(cluster, { name: 'other' }).open())).toBe('NOT_AUTHORIZED');
});

test('malformed requests and plain commands never reach the log', async () => {
  const { cluster, table } = await simulateTable(1);
  await table.put('a', '1');
  const { log } = cluster.node(1).replica('kv', 0);
  const { end } = log;
  const { connection } = await cluster.client(1);
  const call = (body: Buffer, operation = 'table') =>
    codeOf(connection.request(FrameType.MachineCall, ['kv', 0, log.topicId, crcOf(body), [operation]], [body]));
  const key = Buffer.from('a');
  expect(await call(pack(['calls', null, [['get', [key], true]], [0]]))).toBe('ok');
  // These are the requests of a handle of 0.4.0.
  expect(await call(pack(['calls', null, [['get', [key], true]]]))).toBe('UNSUPPORTED_VERSION');
  expect(await call(pack(['watch', key, 0]))).toBe('UNSUPPORTED_VERSION');
  const writes = [[key, 'text'], [key, key, -1], [7]].map((operation) => [
    'calls',
    [0, 0, 0],
    [['write', [operation], []]],
  ]);
  for (const request of [...writes, ['calls', null, [['write', [[key]], []]]], ['copy'], null])
    expect(await call(pack(request))).toBe('INVALID_ARGUMENT');
  expect(await call(Buffer.of(0x93))).toBe('INVALID_ARGUMENT');
  expect(await call(pack(0), 'ask')).toBe('NOT_AUTHORIZED');
  expect(await codeOf(cluster.node(1).machine('kv', 0).submit(['copy']))).toBe('INVALID_ARGUMENT');
  expect(log.end).toBe(end);
});

test("keys count towards every replica's memory, whose alarm refuses new ones", async () => {
  const { cluster, table } = await simulateTable(3);
  await table.batch(keysOf(1000).map((key) => put(key)));
  const { memory } = cluster.node(((await cluster.leader('kv')) % 3) + 1);
  await eventually(() =>
    expect(memory.usage().holders.find(({ name }) => name === 'varve-table').bytes).toBeGreaterThan(75_000),
  );
  memory.track('ballast', () => memory.limitBytes);
  await until('all nodes have the alarm', () => cluster.nodes.every((node) => node.memory.alarm !== undefined));
  await expect(table.put('new', '')).rejects.toThrow(/takes no new keys: node \d is low on memory/);
  await table.put('k000000', 'overwritten');
});

test('a handle refuses a plain topic, and never moves to a table that has taken its name', async () => {
  const { cluster, table } = await simulateTable(1);
  expect(await codeOf(clientTable(cluster, { name: 'events' }).open())).toBe('INVALID_ARGUMENT');
  const handles = [table, tableOf({ node: cluster.node(1), name: 'kv' })];
  for (const handle of handles) await handle.put('a', '1');
  await cluster.admin().deleteTopic('kv');
  await clientTable(cluster).put('a', '2');
  for (const handle of handles) expect(await codeOf(handle.put('a', '3'))).toBe('UNKNOWN_TOPIC');
});
