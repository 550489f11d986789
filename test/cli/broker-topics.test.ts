/** CLI commands on topics that a broker's clients have created. */
import { Kafka, logLevel, Partitioners } from 'kafkajs';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { FittedTable } from '../../src/cli/reports/fitted-table.js';
import { type EmbeddedKafka, startKafka } from '../../src/exports/kafka.js';
import { varve } from './varve.js';

let broker: EmbeddedKafka;
const output = async (...args: string[]): Promise<string> =>
  (await varve(...args, '--broker', `127.0.0.1:${broker.node.port}`)).stdout;

beforeAll(async () => {
  broker = await startKafka();
  const kafka = new Kafka({ brokers: [broker.bootstrap], logLevel: logLevel.NOTHING, connectionTimeout: 60_000 });
  const producer = kafka.producer({
    transactionalId: 't',
    transactionTimeout: 600_000,
    createPartitioner: Partitioners.DefaultPartitioner,
  });
  await producer.connect();
  for (const end of ['abort', 'commit', 'open'] as const) {
    const transaction = await producer.transaction();
    await transaction.send({ topic: 'payments', messages: [{ value: end }] });
    if (end !== 'open') await transaction[end]();
  }
  await producer.disconnect();
});
afterAll(() => broker.close());

test('consume leaves out an aborted transaction, and reports an open one instead of waiting for it', async () => {
  const consume = (...flags: string[]) =>
    varve('consume', 'payments', '--exit-at-end', ...flags, '--broker', `127.0.0.1:${broker.node.port}`);
  const stderr =
    'varve: payments-0: an open transaction holds back offsets 4 to 4. --isolation read_uncommitted shows them\n';
  expect(await consume()).toMatchObject({ code: 0, stdout: 'commit\n', stderr });
  for (const start of [
    ['--last', '0'],
    ['--last', '1'],
    ['--from', 'latest'],
  ])
    expect(await consume(...start)).toMatchObject({ code: 0, stdout: '', stderr });
  expect(await consume('--isolation', 'read_uncommitted')).toMatchObject({
    stdout: 'abort\ncommit\nopen\n',
    stderr: '',
  });
});

test('node.records leaves out an aborted transaction, and ends before an open one', async () => {
  const read = async (options = {}) => {
    const values: string[] = [];
    for await (const { value } of broker.node.records('payments', 0, { to: 'end', ...options }))
      values.push(`${value}`);
    return values;
  };
  expect(await read()).toEqual(['commit']);
  expect(await read({ isolation: 'read_uncommitted' })).toEqual(['abort', 'commit', 'open']);
  const partition = broker.node.partition('payments', 0, { forward: true });
  const ends = await Promise.all([partition.offsetFor('end', 'read_committed'), partition.offsetFor('end')]);
  expect(ends).toMatchObject([{ offset: 4 }, { offset: 5 }]);
});

test.each(['topic', 'partition'])('%s list fits 120 columns, and hides internal topics by default', async (command) => {
  await expect.poll(() => output(command, 'list')).not.toMatch(/__transaction_state|__consumer_offsets/);
  const all = await output(command, 'list', '--internal');
  expect(all).toMatch(/__transaction_state.*payments|payments.*__transaction_state/s);
  expect(Math.max(...all.split('\n').map(({ length }) => length))).toBeLessThanOrEqual(120);
});

test('on a terminal, text wraps and numbers do not', () => {
  const { isTTY, columns } = process.stdout;
  onTestFinished(() => void Object.assign(process.stdout, { isTTY, columns }));
  Object.assign(process.stdout, { isTTY: true, columns: 32 });
  const table = new FittedTable({
    head: ['name', 'high watermark'],
    colAligns: ['left', 'right'],
    style: { head: [], border: [] },
  });
  table.push(['one,two three-four-five-six', 1_234_567_890_123]);
  expect(
    table
      .toString()
      .split('\n')
      .filter((line) => line.startsWith('│')),
  ).toEqual([
    '│ name         │          high │',
    '│              │     watermark │',
    '│ one,two      │ 1234567890123 │',
    '│ three-four-f │               │',
    '│ ive-six      │               │',
  ]);
});
