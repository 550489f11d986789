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

test('read_committed leaves out an aborted transaction, and does not wait for an open one', async () => {
  expect(await output('consume', 'payments', '--exit-at-end')).toBe('abort\ncommit\nopen\n');
  expect(await output('consume', 'payments', '--exit-at-end', '--isolation', 'read_committed')).toBe('commit\n');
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
