import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { ProduceOutcome } from '../../src/cli/reports/produce-outcome.js';
import { Admin, Consumer, type CreateTopicOptions, Node, VarveError } from '../../src/main.js';
import { sharedDirectory } from '../temporary-directory.js';
import { varveWithInput } from './varve.js';

const dataDirectory = sharedDirectory();
let node: Node;
let admin: Admin;
let topics = 0;

beforeAll(async () => {
  const listen = { host: '127.0.0.1', port: 0 };
  const store = { journalFileBytes: 1 << 20, reserveBytes: 0 };
  node = await Node.start({ nodeId: 1, clusterId: 'c', dataDirectory, listen, store, formatIfMissing: true });
  admin = new Admin({ node });
});
afterAll(async () => {
  await admin.close();
  await node.close();
});

/** Runs the command on a new topic. `stored` has "partition key value" of each record. */
async function produce(input: string | Buffer, flags: string[] = [], options: CreateTopicOptions = {}) {
  const topic = `t${topics++}`;
  await admin.createTopic(topic, options);
  const address = `127.0.0.1:${node.port}`;
  const { code, stderr } = await varveWithInput(
    input,
    'produce',
    topic,
    '--broker',
    `${address}, ${address}`,
    ...flags,
  );
  const stored: string[] = [];
  for (let partition = 0; partition < (options.partitions ?? 1); partition++) {
    const { offset: end } = await admin.listOffsets(topic, partition, 'latest');
    const consumer = new Consumer({ node, topic, partition, maxWaitMs: 0 });
    while ((consumer.positions[0]?.offset ?? -1) < end) {
      stored.push(...(await consumer.poll()).map(({ key, value }) => `${partition} ${key} ${value}`));
    }
    await consumer.close();
  }
  return { code, stderr: stderr.trim(), stored };
}

describe('input as Windows saves it', () => {
  test('UTF-16 with CRLF is read, and a key separator typed as \\t is a tab', async () => {
    const input = Buffer.from('\ufeffMüller\t日本\r\nb\t2\r\n', 'utf16le');
    expect(await produce(input, ['--key-separator', '\\t', '--acks', '-1'])).toEqual({
      code: 0,
      stderr: expect.stringMatching(/^2 records written to t\d+$/),
      stored: ['0 Müller 日本', '0 b 2'],
    });
  });

  test('JSON input skips a byte order mark and blank lines, and stops at a line in Windows-1252', async () => {
    const latin = Buffer.from('{"key":"Müller"}\n{"value":"later"}\n', 'latin1');
    expect(await produce(Buffer.concat([Buffer.from('\ufeff{"value":"a"}\r\n\r\n'), latin]), ['--from-json'])).toEqual({
      code: 2,
      stderr: expect.stringMatching(/^varve: INVALID_ARGUMENT: line 3: not UTF-8.* 1 record written: line 1$/),
      stored: ['0 null a'],
    });
  });
});

describe('a refused record is named, and nothing after it is written', () => {
  test('the refused record is too large', async () => {
    expect(await produce(`a\nb\n${'x'.repeat(2000)}\nd\n`, [], { maxBatchBytes: 1024 })).toEqual({
      code: 1,
      stderr: expect.stringMatching(/^varve: BATCH_TOO_LARGE: line 3: .* 2 records written: lines 1-2$/),
      stored: ['0 null a', '0 null b'],
    });
  });

  test('the refused record has no key in a compacted topic', async () => {
    expect(await produce('a:1\nb:2\nnokey\nc:3\n', ['--key-separator', ':'], { cleanup: 'compact' })).toEqual({
      code: 1,
      stderr: expect.stringMatching(/separator ":" was not found in 1 line .*\n.*INVALID_BATCH: line 3: .* lines 1-2$/),
      stored: ['0 a 1', '0 b 2'],
    });
  });
});

describe('copying consumed JSON records', () => {
  const lines = (...records: object[]) => records.map((record) => JSON.stringify(record)).join('\n');

  test('keeps records without a key in their original partitions, if the target topic has those', async () => {
    const input = lines(...[2, 1, 2, 0, 7].map((partition, i) => ({ partition, value: `v${i}` })));
    const { stored } = await produce(input, ['--from-json'], { partitions: 3 });
    expect(stored.filter((each) => !each.endsWith('v4'))).toEqual(['0 null v3', '1 null v1', '2 null v0', '2 null v2']);
    expect(stored).toHaveLength(5);
  });

  test('keeps every record in its partition with --keep-partition', async () => {
    const input = lines(...[1, 0, 2, 0].map((partition) => ({ partition, key: 'k', value: 'v' })));
    expect(await produce(input, ['--keep-partition'], { partitions: 2 })).toEqual({
      code: 1,
      stderr: expect.stringMatching(/UNKNOWN_PARTITION: line 3: .* 2 records written: lines 1-2$/),
      stored: ['0 k v', '1 k v'],
    });
  });
});

test('after a failure in flight, the lines that were written and those with an unknown outcome are listed', () => {
  const outcome = new ProduceOutcome();
  for (const line of [1, 2, 4, 8, 9]) outcome.callbackFor(line)(null, 0, 0);
  for (const line of [6, 5, 10]) outcome.fail(line, new VarveError('OUTCOME_UNKNOWN', 'no answer'));
  for (const line of [7, 3, 11]) outcome.fail(line, new VarveError('TIMEOUT', 'no leader'));
  expect(outcome.failure('written', (error) => error)).toMatchObject({
    code: 'TIMEOUT',
    message: 'line 3: no leader. 5 records written: lines 1-2, 4, 8-9. May or may not have been written: lines 5-6, 10',
  });
});
