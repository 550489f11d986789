// A table's streams in a cluster: rival writers, waiting followers, rights and the feature level.
import { expect, onTestFinished, test, vi } from 'vitest';
import { crcOf } from '../../../src/cluster/machine/call-replies.js';
import { pack } from '../../../src/machine/values.js';
import { FrameType } from '../../../src/rpc/protocol.js';
import { sleep } from '../../cluster/harness.js';
import { sized } from '../../size.js';
import { clientTable, codeOf, keysOf, machineOf, simulateTable, tableOf } from '../tables.js';
import { numbersOf, take, to } from './streams.js';

test('eight handles append to one stream with one request each time, and once each when the leader stops', async () => {
  const { cluster, table } = await simulateTable(3);
  const leader = await cluster.leader('kv');
  const handles = keysOf(8).map((_, i) =>
    i < 4 ? clientTable(cluster) : tableOf({ node: cluster.node(((leader + (i % 2)) % 3) + 1), name: 'kv' }),
  );
  const given = new Map<number, string>();
  const write = (round: number) =>
    Promise.all(
      handles.map(async (handle, writer) => {
        for (let i = 0; i < 25; i++) {
          const value = `${round} ${writer} ${i}`;
          const [{ last }] = await handle.streams('events').append([to('hot', value)]);
          given.set(last, value);
          if (round === 2 && given.size === 300) void cluster.stopNode(leader);
        }
      }),
    );
  const followed = take(table.streams('events').follow('hot'), 400);
  const respond = vi.spyOn(machineOf(cluster, leader), 'respond');
  await write(1);
  expect(respond.mock.calls.filter(([[kind, session]]) => kind === 'calls' && session !== null)).toHaveLength(200);
  await write(2);
  const records = await table.streams('events').read('hot');
  expect(new Map(records.map(({ number, value }) => [number, value]))).toEqual(given);
  expect([records.at(-1).number, await followed]).toEqual([400, records]);
});

test('waiting followers cause no request and no read of the history when another stream grows', async () => {
  const { cluster, table } = await simulateTable(1);
  const streams = table.streams('events');
  const names = keysOf(sized(1000, 10_000));
  const waiting = names.map((name) => streams.follow(name).next());
  await sleep(500);
  const machine = machineOf(cluster);
  const [respond, read] = [vi.spyOn(machine, 'respond'), vi.spyOn(machine.history, 'read')];
  onTestFinished(() => vi.restoreAllMocks());
  for (let i = 0; i < 20; i++) await streams.append([to('other', '')]);
  expect(respond.mock.calls.map(([[kind]]) => kind)).toEqual(['open', ...Array(20).fill('calls')]);
  expect(read).not.toHaveBeenCalled();
  await streams.append(names.map((name) => to(name, name)));
  expect((await Promise.all(waiting)).map(({ value }) => value.value)).toEqual(names);
});

test('a follower outlasts an outage that is longer than the time-out', async () => {
  const { cluster, table } = await simulateTable(1);
  const impatient = clientTable(cluster, { requestTimeoutMs: 500 });
  await Promise.all([table.streams('events').append([to('a', 'before')]), impatient.open()]);
  await cluster.stopNode(1);
  const followed = take(impatient.streams('events').follow('a'), 2);
  await sleep(3000);
  await cluster.startNode(1);
  await table.streams('events').append([to('a', 'after')]);
  expect((await followed).map(({ value }) => value)).toEqual(['before', 'after']);
});

test('reading a stream needs consume, and changing it needs produce', async () => {
  let right = 'consume';
  const { cluster, table } = await simulateTable(1, { authorize: ({ operation }) => operation === right });
  const attempt = async (streams) => ({
    writes: await Promise.all(
      [streams.delete('a'), streams.append([to('a', '')]), streams.deleteBefore('a', 1)].map(codeOf),
    ),
    reads: await Promise.all([streams.read('a'), streams.end('a')].map(codeOf)),
  });
  const all = (count: number, code: string) => Array(count).fill(code);
  expect(await attempt(table.streams('events'))).toEqual({ writes: all(3, 'NOT_AUTHORIZED'), reads: all(2, 'ok') });
  right = 'produce';
  const streams = clientTable(cluster).streams('events');
  expect(await attempt(streams)).toEqual({ writes: all(3, 'ok'), reads: all(2, 'NOT_AUTHORIZED') });
  expect(await codeOf(streams.follow('a').next())).toBe('NOT_AUTHORIZED');
});

test('malformed appends never reach the log', async () => {
  const { cluster, table } = await simulateTable(1);
  await table.streams('events').append([to('a', '')]);
  const { log } = cluster.node(1).replica('kv', 0);
  const { end } = log;
  const { connection } = await cluster.client(1);
  const name = Buffer.from('a');
  for (const call of [
    ['append', [], [], name, 0, [[name, [name]]]],
    ['append', [], [], name, 2 ** 35, [[name, [name]]]],
    ['append', [], [], name, 1, [[name, ['text']]]],
    ['append', [], [], name, 1, [[Buffer.alloc(2000), Array(3000).fill(name)]]],
    ['append', [], [], name, 1, [[name, [name]]], 1],
    ['trim', name, name, -1, name],
    ['trim', name, name, 1],
  ]) {
    const body = pack(['calls', [0, 0, 0], [call]]);
    const header = ['kv', 0, log.topicId, crcOf(body), ['table']];
    expect(await codeOf(connection.request(FrameType.MachineCall, header, [body]))).toBe('INVALID_ARGUMENT');
  }
  expect(log.end).toBe(end);
});

test('eight handles append 200 times to an ordered set with 200 requests, and a follower gets each record once', async () => {
  const { cluster, table } = await simulateTable(3);
  const eventsOf = (handle) => handle.streams('events', { ordered: true });
  const followed = take(eventsOf(table).followAll(), 200);
  const respond = vi.spyOn(machineOf(cluster, await cluster.leader('kv')), 'respond');
  const write = async (name: string) => {
    const events = eventsOf(clientTable(cluster));
    for (let i = 0; i < 25; i++) expect(await events.append([{ ...to(name, ''), expectedLast: i }])).not.toBe(false);
  };
  await Promise.all(keysOf(8).map(write));
  expect(respond.mock.calls.filter(([[kind, session]]) => kind === 'calls' && session !== null)).toHaveLength(200);
  const records = await followed;
  expect(records.map(({ position }) => position)).toEqual(records.map((_, i) => i + 1));
  for (const name of keysOf(8))
    expect(numbersOf(records.filter(({ stream }) => stream === name))).toEqual(keysOf(25).map((_, i) => i + 1));
});

test('the records and the end of a stream are of one revision, although another handle appends', async () => {
  const { cluster, table } = await simulateTable(1);
  const other = clientTable(cluster).streams('events');
  await other.append([to('a', 'first', 'second')]);
  let isWriting = true;
  const writing = (async () => {
    for (let i = 0; i < 200; i++) await other.append([to('a', '')]);
    isWriting = false;
  })();
  const ends = new Set();
  while (isWriting) {
    const { records, last } = await table.streams('events').readWithEnd('a', { after: 1 });
    expect(records.at(-1).number).toBe(last);
    ends.add(last);
  }
  await writing;
  expect(ends.size).toBeGreaterThan(10);
});
