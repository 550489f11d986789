// Batches, values and clears that exceed one log entry or one turn of the event loop.
import { expect, test, vi } from 'vitest';
import { pack, unpack } from '../../src/machine/values.js';
import { eventually, sleep, until } from '../cluster/harness.js';
import { sized } from '../size.js';
import { clientTable, codeOf, keysOf, localTable, MIB, machineOf, put, simulateTable } from './tables.js';

/** The pattern's length divides no piece's, so pieces that are swapped show. */
const bytesOf = (length: number) => Buffer.alloc(length, 'a pattern whose length is an odd number');
const BYTES = { valueEncoding: 'buffer' };
const BATCH = keysOf(10_000).map((key) => put(key, key.repeat(70)));

test('a large value is read, watched and reopened whole, and its buffer may be reused at once', async () => {
  const table = localTable(BYTES);
  await table.open();
  const value = bytesOf(sized(9 * MIB, 256 * MIB - 1));
  const watch = table.watch();
  const reused = Buffer.from(value);
  const calls = Promise.all([table.put('a', reused), table.get('a'), table.put('b', 'small')]);
  reused.fill(0);
  expect((await calls)[1].equals(value)).toBe(true);
  expect((await watch.next()).value.changes[0].value.equals(value)).toBe(true);
  await table.close();
  await table.open();
  expect((await table.values().all()).map((each) => each.equals(value))).toEqual([true, false]);
});

test('a large batch continues on the next leader, and it and a large clear are one revision each', async () => {
  const { cluster, table } = await simulateTable(3);
  const reader = clientTable(cluster);
  const leader = await cluster.leader('kv');
  const watch = reader.watch({ after: 0 });
  const seen = new Set();
  const readUntil = async (state: string) => {
    while (!seen.has(state)) seen.add(`${await reader.hasMany(['k000000', 'k009999'])}`);
  };
  const written = table.batchIf([{ key: 'k000000', revision: 0 }], BATCH);
  while (machineOf(cluster, leader).staged.memoryBytes === 0) await sleep(1);
  await cluster.stopNode(leader);
  await readUntil('true,true');
  expect([await written, (await watch.next()).value]).toEqual([1, { revision: 1, changes: BATCH }]);
  seen.delete('false,false');
  await Promise.all([table.clear(), readUntil('false,false')]);
  expect([...seen]).toEqual(['true,true', 'false,false']);
  expect([(await watch.next()).value.changes.length, await table.revision()]).toEqual([10_000, 2]);
});

test('a read that follows a large batch sees all of it', async () => {
  const table = localTable();
  expect(await Promise.all([table.batch(BATCH), table.has('k009999')])).toEqual([undefined, true]);
});

test('no read runs between the slices of a large batch', async () => {
  const { cluster, table } = await simulateTable(1);
  const running = cluster.node(1).machine('kv', 0).local;
  const applySlice = running.machine.applySlice.bind(running.machine);
  const sawPart: Promise<boolean>[] = [];
  vi.spyOn(running.machine, 'applySlice').mockImplementation(() => {
    applySlice();
    sawPart.push(running.query(({ isApplying }) => isApplying));
  });
  await table.batch(BATCH);
  expect(sawPart.length).toBeGreaterThan(1);
  expect(await Promise.all(sawPart)).not.toContain(true);
});

test('a large value is copied forward in pieces, and keeps its revision and expiry', async () => {
  const { cluster } = await simulateTable(1);
  const table = clientTable(cluster, BYTES);
  const value = bytesOf(4.5 * MIB);
  await table.put('large', value, { ttlMs: 3_600_000 });
  const { log } = cluster.node(1).replica('kv', 0);
  const { end } = log;
  for (let i = 0; i < 12; i++) await table.put('other', bytesOf(MIB));
  await until('the first copy is trimmed', () => log.start >= end);
  const entry = await table.getEntry('large');
  expect([entry.value.equals(value), entry.revision, entry.expiresAt > 0]).toEqual([true, 1, true]);
});

test.each([
  ['its handle is gone', 70_000, Infinity],
  ['its handle never finishes', 11 * 60_000, 30_000],
])('a staged batch gives its space back when %s', async (_, waitMs, everyMs) => {
  const { cluster, table } = await simulateTable(1, { heartbeatMs: 1000, electionMs: 5000 });
  await table.put('kept', 'kept');
  const machine = machineOf(cluster);
  const send = async (request) => unpack(await machine.serve(pack(request), () => {}));
  const session = await send(['open', 7]);
  let number = 0;
  const call = (kind: string, content) => send(['calls', [session, 7, number], [[kind, number++, content]]]);
  for (const key of keysOf(8)) await call('stage', [[Buffer.from(key), bytesOf(MIB)]]);
  for (let waited = 0; waited < waitMs; waited += everyMs) {
    await call('stage', []);
    await sleep(Math.min(waitMs, everyMs));
  }
  await eventually(() => expect(cluster.node(1).replica('kv', 0).log.sizeBytes).toBeLessThan(3 * MIB));
  await call('commit', []);
  expect([machine.staged.memoryBytes, await table.values().all()]).toEqual([0, ['kept']]);
});

test('a large batch that fails its condition or the memory limit leaves nothing', async () => {
  const { cluster, table } = await simulateTable(1, { memoryLimitBytes: 4 * MIB });
  expect(await table.batchIf([{ key: 'a', revision: 1 }], [put('a', 'x'.repeat(5 * MIB))])).toBe(false);
  expect(machineOf(cluster).space.liveBytes).toBe(0);
  expect(await codeOf(table.batch(BATCH))).toBe('OVERLOADED');
  expect([machineOf(cluster).space.liveBytes, await table.revision()]).toEqual([0, 0]);
});

test('a large clear makes room at once in a table that is at its memory limit', async () => {
  const table = localTable({ memoryLimitBytes: 3 * MIB });
  const fill = (prefix: string) => codeOf(table.batch(keysOf(1000, prefix).map((key) => put(key))));
  for (let i = 0; (await fill(`${i}/`)) === 'ok'; ) i++;
  await table.clear({ limit: 5000 });
  expect(await fill('new')).toBe('ok');
});
