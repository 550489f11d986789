/** RocketMQ's frames, batches and names. */
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { RemotingError } from '../../src/brokers/rocketmq/protocol/codes.js';
import { decodeCommand, encodeHead, frameBytes } from '../../src/brokers/rocketmq/protocol/command.js';
import { decodeBatchBody, encodeHost, parseProperties } from '../../src/brokers/rocketmq/protocol/message.js';
import { rocketmqName, varveName } from '../../src/brokers/rocketmq/storage/names.js';
import { batchBody } from '../brokers/rocketmq/client.js';
import { mutate, mutations, RUNS } from './mutations.js';
import { unicode } from '../record/records.js';

const fields = fc.dictionary(fc.stringMatching(/^[a-zA-Z]{1,8}$/), unicode());
const frames = fc
  .record({
    code: fc.nat(32_767),
    fields,
    remark: unicode(),
    opaque: fc.integer(),
    isBinary: fc.boolean(),
  })
  .map((given) => {
    const body = Buffer.from('body');
    const head = encodeHead({ ...given, body }, given.opaque, 2, given.isBinary);
    return { given, bytes: Buffer.concat([typeof head === 'string' ? Buffer.from(head, 'latin1') : head, body]) };
  });

test('a frame decodes to what was encoded', () => {
  const property = fc.property(frames, ({ given: { remark: _, ...given }, bytes }) => {
    const command = decodeCommand(bytes);
    expect(frameBytes(bytes)).toBe(bytes.length);
    expect({ ...command, fields: { ...command.fields } }).toEqual({
      ...given,
      flag: 2,
      language: given.isBinary ? 0 : 'JAVA',
      version: 413,
      body: Buffer.from('body'),
    });
  });
  fc.assert(property, { numRuns: RUNS });
});

test('a mutated frame decodes, or is refused with PROTOCOL_ERROR', () => {
  const outcomes = new Set<string>();
  const property = fc.property(frames, mutations, ({ bytes }, changes) => {
    const mutated = mutate(bytes, changes);
    try {
      const length = frameBytes(mutated);
      if (length > 0 && length <= mutated.length) outcomes.add(typeof decodeCommand(mutated.subarray(0, length)).code);
    } catch (error) {
      if (error.code !== 'PROTOCOL_ERROR') throw error;
      outcomes.add('refused');
    }
  });
  fc.assert(property, { numRuns: 3 * RUNS });
  expect([...outcomes].sort()).toEqual(['number', 'refused']);
});

test('a mutated batch is refused, or decodes to no more bytes than it contains', () => {
  const budget = { work() {}, charge() {} };
  const property = fc.property(mutations, (changes) => {
    const bytes = mutate(batchBody('one', '', 'three'), changes);
    try {
      return decodeBatchBody(bytes, 9, budget).reduce((sum, { body }) => sum + 22 + body.length, 0) <= bytes.length;
    } catch (error) {
      return error instanceof RemotingError;
    }
  });
  fc.assert(property, { numRuns: 3 * RUNS });
});

test('parsed properties are the entries that have a name and a value, with or without a trailing separator', () => {
  const property = fc.property(fc.string({ unit: fc.constantFrom('a', 'b', '\x01', '\x02') }), (text) => {
    const entries = text.split('\x02').map((entry) => entry.split('\x01'));
    const pairs = entries.map(([name, ...rest]) => [name, rest.join('\x01')] as const);
    expect(parseProperties(text)).toEqual(new Map(pairs.filter(([name, value]) => name && value)));
  });
  fc.assert(property, { numRuns: RUNS });
});

test('each RocketMQ name maps to a distinct, valid topic name', () => {
  const parts = fc.constantFrom('%RETRY%', '%DLQ%', '%', '|', '25', '7c', 'rocketmq', 'retry', 'dlq', 'a');
  const property = fc.property(fc.array(parts, { minLength: 1 }), (chosen) => {
    const name = varveName(chosen.join(''));
    expect([rocketmqName(name), name]).toEqual([chosen.join(''), expect.stringMatching(/^[\w.-]+$/)]);
  });
  fc.assert(property, { numRuns: RUNS });
});

test.each([
  ['10.0.0.7', '0a000007'],
  ['::ffff:10.0.0.7', '0a000007'],
  ['::1', `${'0'.repeat(31)}1`],
  ['fe80::a:b%eth0', `fe80${'0'.repeat(20)}000a000b`],
  ['', '00000000'],
])('the host address %s is encoded', (host, hex) => {
  expect(encodeHost({ host, port: 258 }).toString('hex')).toBe(`${hex}00000102`);
});
