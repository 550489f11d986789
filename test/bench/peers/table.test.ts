/** The comparison with Kafka: the measurements per row, the ratios, and Varve's load driver against one node. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { DriverProcess, type Fields } from '../../../bench/peers/driver-process.js';
import { tableMarkdown } from '../../../bench/peers/table-report.js';
import { entriesByWork, optionsOf, rowsNamed } from '../../../bench/peers/table-rows.js';
import type { Figures } from '../../../bench/peers/result.js';
import type { TableResult } from '../../../bench/peers/table-run.js';
import { compiled } from '../../../harness/package-root.js';
import { startCluster } from '../../cluster/harness.js';
import { workspace } from '../support.js';

test("rows with the same workload share one Kafka measurement, and consumer rows are not compared with Kafka's fsync mode", () => {
  const works = entriesByWork(rowsNamed(['iterate', 'send', 'poll']));
  expect([...works.values()].map((entries) => entries.map(({ name }) => name))).toEqual([
    ['Varve, fsync, await send()', 'Kafka, fsync', 'Varve, await send()', 'Kafka'],
    ['Varve', 'Kafka', 'Varve, fsync, Java client', 'Varve, for await'],
  ]);
});

test('ratios compare matching rounds, and exceed 1 where Varve has higher throughput or lower latency', () => {
  const rounds = (field: keyof Figures, ...values: number[]) =>
    values.map((value) => ({ recordsPerSecond: 1, nodeBytes: 0, [field]: value }));
  const works = {
    'consume 1 KiB': {
      Varve: rounds('recordsPerSecond', 10, 40, 90),
      Kafka: rounds('recordsPerSecond', 10, 20, 30),
      'Varve, fsync, Java client': rounds('recordsPerSecond', 0, 0, 0),
    },
    'produce 1 KiB, one at a time: p50': {
      'Varve, fsync': rounds('p50Ms', 2),
      'Kafka, fsync': rounds('p50Ms', 8),
      Varve: rounds('p50Ms', 0.5),
      Kafka: rounds('p50Ms', 1),
      'Varve, fsync, Java client': rounds('p50Ms', 4),
    },
  };
  const result = { works, environment: { loadAverage: 0, cores: 2 }, versions: {} } as unknown as TableResult;
  expect(
    tableMarkdown(result, rowsNamed(['one', 'poll-1k']))
      .split('\n')
      .slice(2, 4),
  ).toEqual([
    '| consume 1 KiB |  | about level: 2.00 (1.00–3.00) |  | – |',
    '| produce 1 KiB, one at a time: p50 | 4.00 (4.00–4.00) | 2.00 (2.00–2.00) | 2.00 (2.00–2.00) | 0.25 (0.25–0.25) |',
  ]);
});

test('a ratio is the quotient of the printed rates', () => {
  const rounds = (...rates) => rates.map((recordsPerSecond) => ({ recordsPerSecond }));
  const entries = { Varve: rounds(100, 120, 220), Kafka: rounds(50, 100, 110), 'Varve, fsync, Java client': [] };
  const result = { works: { 'consume 1 KiB': entries }, environment: { loadAverage: 0 }, versions: {} };
  expect(tableMarkdown(result, rowsNamed(['poll-1k']))).toMatch(/1\.20 \(1\.20–2\.00\).*Varve \| 120 .*Kafka \| 100 /s);
});

test('the table of a sustained load flags a missed rate and idle retention, and calls a run under 30 s a burst', () => {
  const options = { partitions: [3], rates: [500], rounds: 2, seconds: 30 };
  expect([...entriesByWork(rowsNamed(['sustained'], options))].map(([{ rate }, { length }]) => [rate, length])).toEqual(
    [
      [500, 2],
      [undefined, 3],
      ['half', 2],
    ],
  );
  const round = { recordsPerSecond: 500, endToEndP99Ms: 4, deviceBytesPerByte: 1.25, deletedRecords: 7 };
  const entries = {
    'Varve, fsync, Java client': [{ ...round, offeredPerSecond: 600 }],
    Kafka: [{ ...round, endToEndP99Ms: 6, deletedRecords: 0, offeredPerSecond: 400 }],
  };
  const works = { '1 KiB to 3 partitions, 500 a second': entries };
  const result = { works, environment: { loadAverage: 0, cores: 2 }, versions: {} } as unknown as TableResult;
  const text = (seconds: number) => tableMarkdown(result, rowsNamed(['sustained-rate'], { ...options, seconds }));
  expect(text(30)).toContain('500 a second: end-to-end p99 | 1.50 (1.50–1.50) |');
  expect(text(30)).toContain('| 4.0 | – | 1.25 |');
  expect(text(30).match(/.*retention deleted nothing/g)).toEqual([expect.stringContaining(', Kafka:')]);
  expect(text(30).match(/.*rate was not reached/g)).toEqual([expect.stringContaining('Java client:')]);
  expect(text(30).match(/.*was catching up/g)).toEqual([expect.stringContaining(', Kafka:')]);
  expect(text(30)).not.toContain('burst');
  expect(text(29)).toContain('A burst, not a sustained load');
});

test('the keyed load gives both systems 20 default producers on 100 partitions, and is no part of "sustained"', () => {
  const plan = [...entriesByWork(rowsNamed(['keyed']))].flatMap(([work, entries]) =>
    entries.map(({ name, setup }) => [work.rate, name, optionsOf(work, setup)]),
  );
  const options = {
    ...{ clients: 20, partitions: 100, replicas: 3, 'min.insync.replicas': 2 },
    ...{ 'batch.size': 16_384, 'linger.ms': 5, 'max.in.flight.requests.per.connection': 5 },
  };
  expect(plan).toEqual([
    [4000, 'Varve, fsync, Java client', options],
    [4000, 'Kafka', options],
    [undefined, 'Varve, fsync, Java client', options],
    [undefined, 'Kafka', options],
  ]);
  expect(rowsNamed(['sustained']).filter(({ work }) => work.clients)).toEqual([]);
});

test('the keyed table compares the rate, the end-to-end latencies and the server CPU, and shows the idle CPU', () => {
  const varve = { recordsPerSecond: 300, endToEndP50Ms: 2, endToEndP99Ms: 10, serverCpuUs: 80, idlePercent: 35.2 };
  const kafka = { recordsPerSecond: 200, endToEndP50Ms: 8, endToEndP99Ms: 5, serverCpuUs: 240 };
  const works = { 'keyed, full rate': { 'Varve, fsync, Java client': [varve], Kafka: [kafka] } };
  const result = { works, environment: { loadAverage: 0, cores: 2 }, versions: {} } as unknown as TableResult;
  const text = tableMarkdown(result, rowsNamed(['keyed-full']));
  expect(text.split('\n').slice(2, 6)).toEqual([
    '| keyed, full rate: records/s | 1.50 (1.50–1.50) |',
    '| keyed, full rate: end-to-end p50 | 4.00 (4.00–4.00) |',
    '| keyed, full rate: end-to-end p99 | 0.50 (0.50–0.50) |',
    '| keyed, full rate: server CPU | 3.00 (3.00–3.00) |',
  ]);
  expect(text).toMatch(/Java client \|.* \| 35 \|\n/);
});

test("the driver of Varve's client stores what it counts, and reads it more than once", async () => {
  const { host, port } = (await startCluster(1)).peers[0]!;
  const { cleanup, folder } = workspace();
  const records = join(folder, 'records');
  writeFileSync(records, Buffer.alloc(100, 'x'));
  const program = compiled('bench/peers/varve-driver.js');
  const driver = new DriverProcess([process.execPath, program], join(folder, 'log'), cleanup);
  const ask = (name: string, fields?: Fields) => driver.request(name, { topic: 'load', ...fields });
  const runUntil = async (wanted: number): Promise<number> => {
    for (let seen = 0; seen < wanted; ) seen += Number((await ask('measure', { ms: 1 }))['records']);
    return Number((await ask('stop'))['acknowledged']);
  };
  await ask('connect', { address: `${host}:${port}` });
  await ask('create', { partitions: 2, flush: 'none' });

  let stored = 0;
  for (const mode of [{ call: 'enqueue' }, { call: 'send' }, { rate: 1000 }] as Fields[]) {
    await ask('start', { records, recordBytes: 10, window: 5, ...mode });
    // Each partition gets one record before the load.
    stored += 2 + (await runUntil(10));
  }
  expect(await ask('count')).toEqual({ records: `${stored}` });
  for (const call of ['poll', 'iterate']) {
    await ask('consume', { call });
    expect(await runUntil(2 * stored)).toBeGreaterThanOrEqual(2 * stored);
  }
});

test.for([
  ['reread', ['listener', 'kafka']],
  ['reread-tls', ['listenerTls', 'kafkaTls']],
] as const)('%s compares the Java consumer on both systems at three batch sizes', ([name, systems]) => {
  const works = [...entriesByWork(rowsNamed([name]))];
  expect(works.map(([{ producer }]) => producer?.['batch.size'])).toEqual([262_320, 16_560, 1200]);
  for (const [, entries] of works) expect(entries.map(({ setup }) => setup.system)).toEqual(systems);
});
