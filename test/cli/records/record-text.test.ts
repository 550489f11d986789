import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { fromJson, fromPlain, toJson, toPlain } from '../../../src/cli/records/record-text.js';
import type { ConsumerRecord } from '../../../src/client/options.js';
import { unicode } from '../../record/records.js';

const record = (fields: Partial<ConsumerRecord>): ConsumerRecord => ({
  ...{ topic: 'events', partition: 1, offset: 7, epoch: 2, timestamp: 1000, key: null, value: null, headers: [] },
  ...fields,
});

const bytes = fc.uint8Array({ maxLength: 40 }).map((array) => Buffer.from(array));
const orNull = fc.option(
  fc.oneof(
    bytes,
    unicode().map((text) => Buffer.from(text)),
  ),
);

const jsonLine = (bytes: Buffer) => fromJson({ number: 1, bytes, isTerminated: true })!;

describe('plain', () => {
  test('the key is the text before the first separator', () => {
    const line = Buffer.from('a::b::c');
    expect(fromPlain(line, '::')).toEqual({ key: Buffer.from('a'), value: Buffer.from('b::c') });
    expect(fromPlain(line, '=')).toEqual({ value: line });
    expect(fromPlain(line, undefined)).toEqual({ value: line });
  });

  test('a formatted record parses back unchanged', () => {
    const written = toPlain(record({ key: Buffer.from('k'), value: Buffer.from('v') }), '\t');
    expect(written.toString()).toBe('k\tv\n');
    expect(toPlain(record({ value: Buffer.from('v') }), '\t').toString()).toBe('v\n');
  });
});

describe('JSON', () => {
  test('preserves every byte, and distinguishes null from empty', () => {
    fc.assert(
      fc.property(orNull, orNull, fc.array(fc.record({ key: fc.string(), value: orNull })), (key, value, headers) => {
        const line = toJson(record({ key, value, headers }));
        expect(line.indexOf('\n')).toBe(line.length - 1);
        const read = jsonLine(line.subarray(0, -1));
        const asBytes = (given: unknown) => (typeof given === 'string' ? Buffer.from(given) : given);
        expect(asBytes(read.key)).toEqual(key);
        expect(asBytes(read.value)).toEqual(value);
        expect(read.headers ?? []).toEqual(headers);
        expect(read.timestamp).toBe(1000);
      }),
    );
  });

  test.each([
    ['{', /invalid JSON/],
    ['[1]', /expected a JSON object/],
    ['{"vlaue":"x"}', /unknown field "vlaue"/],
    ['{"key":"\\ud800"}', /unpaired surrogate/],
    ['{"value":1}', /value must be a string/],
    ['{"value":{"base64":"?"}}', /value must be a string/],
    ['{"value":"x","timestamp":"now"}', /timestamp/],
    ['{"value":"x","headers":{"a":"b"}}', /headers/],
    ['{"value":"x","headers":[{"value":"b"}]}', /header/],
  ])('the line %s is refused', (line, message) => {
    expect(() => jsonLine(Buffer.from(line))).toThrow(message);
  });
});
