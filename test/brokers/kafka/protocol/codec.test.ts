import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { Fetch } from '../../../../src/brokers/kafka/protocol/apis/data.js';
import { decode, encode } from '../../../../src/brokers/kafka/protocol/codec.js';
import { encodeResponse } from '../../../../src/brokers/kafka/protocol/frames.js';
import { MAX_ELEMENTS } from '../../../../src/brokers/kafka/protocol/reader.js';
import { type Fields, parseFields } from '../../../../src/brokers/kafka/protocol/schema.js';
import { mutate, mutations, RUNS } from '../../../fuzz/mutations.js';
import { sized } from '../../../size.js';
import { APIS } from './tables.js';

const hex = (text: string): Buffer => Buffer.from(text.replaceAll(' ', ''), 'hex');

describe('the wire format', () => {
  const table = {
    name: 'string',
    rack: 'string? 1+ =null',
    ids: 'int32[]? null:1+',
    offset: 'int64 =-1',
    cursor: ['{}? 2+ =null', { port: 'uint16' }],
    leader: ['{} 2+ tag:3', { id: 'int8 =-1' }],
  } as const;
  const value = { name: 'é', rack: null, ids: [1], offset: -2, cursor: { port: 65535 }, leader: { id: 7 } };

  test('classic versions have fixed-size lengths, and absent fields decode as their defaults', () => {
    const bytes = hex('0002 c3a9  ffff  00000001 00000001  fffffffffffffffe');
    expect(encode(table, 1, value)).toEqual(bytes);
    expect(decode(table, 1, bytes)).toEqual({ ...value, cursor: null, leader: { id: -1 } });
  });

  test('flexible versions have compact lengths and tagged fields', () => {
    const bytes = hex('03 c3a9  00  02 00000001  fffffffffffffffe  01 ffff 00  01 03 02 0700');
    expect(encode(table, 2, value, true)).toEqual(bytes);
    expect(decode(table, 2, bytes, true)).toEqual(value);
  });

  test('unknown tags are skipped', () => {
    const bytes = hex('01 00 00 0000000000000005 ff  03  00 01 aa  03 02 0700  c801 00');
    expect(decode(table, 2, bytes, true)).toMatchObject({ ids: null, offset: 5, leader: { id: 7 } });
  });

  test('null is written as empty in a version that has no null, and refused when read', () => {
    expect(decode(table, 0, encode(table, 0, { ids: null })).ids).toEqual([]);
    expect(() => decode(table, 0, hex('0000 ffffffff 0000000000000000'))).toThrow('ids is null');
  });

  test.each(['7fffffffffffffff', '8000000000000000', '001fffffffffffff', 'ffffffff00000000'])(
    'the int64 %s survives a round trip',
    (text) => {
      expect(encode({ n: 'int64' }, 0, decode({ n: 'int64' }, 0, hex(text)))).toEqual(hex(text));
    },
  );

  test('record sets are not copied in either direction', () => {
    const records = Buffer.alloc(5000, 1);
    expect(
      encodeResponse(Fetch, 12, 1, { responses: [{ partitions: [{ records: [records] }] }] }).includes(records),
    ).toBe(true);
    const bytes = encode({ records: 'records' }, 0, { records });
    const decoded = decode({ records: 'records' }, 0, bytes).records;
    bytes[4] = 2;
    expect(decoded[0]).toBe(2);
  });
});

describe('lengths are checked before anything is allocated', () => {
  test.each([
    ['int32[]', '7fffffff', false, 'array of 2147483647'],
    ['int32[]', 'ffffffff0f', true, 'array of 4294967294'],
    ['bytes', '7fffffff 00', false, '2147483647 bytes expected'],
    ['string', '818004', true, 'string of 65536 bytes'],
    ['string', 'ffffffffff01', true, 'varint of more than 5 bytes'],
    ['int8 tag:0', '01 00 00 07', true, '1 bytes expected'],
    ['int8', '00 ffffffff0f', true, '1 bytes expected'],
  ])('decoding a field %s from the bytes %s is refused', (field, bytes, flexible, message) => {
    expect(() => decode({ field }, 0, hex(bytes), flexible)).toThrow(message);
  });

  test('nested arrays share one limit', () => {
    const table = { outer: ['[]', { inner: 'int8[]' }] } as const;
    const inner = new Array(MAX_ELEMENTS / 2 - 1).fill(0);
    expect(decode(table, 0, encode(table, 0, { outer: [{ inner }, { inner }] })).outer).toHaveLength(2);
    expect(() => decode(table, 0, encode(table, 0, { outer: [{ inner }, { inner }, {}] }))).toThrow('array elements');
  });
});

const SAMPLES = {
  bool: true,
  int8: -3,
  int16: -300,
  uint16: 40_000,
  int32: -70_000,
  int64: 2 ** 40 + 1,
  float64: 0.5,
  uuid: 'ab'.repeat(16),
  string: 'größe',
  bytes: hex('010203'),
  records: hex('040506'),
};

/** A message with a value in every field of this version. */
function sample(fields: Fields, version: number) {
  const present = parseFields(fields).filter(({ versions }) => version >= versions[0] && version <= versions[1]);
  return Object.fromEntries(
    present.map(({ name, type, isArray }) => {
      const value = typeof type === 'string' ? SAMPLES[type] : sample(type, version);
      return [name, isArray ? [value, value] : value];
    }),
  );
}

const messages = APIS.flatMap((api) =>
  Array.from({ length: api.versions[1] + 1 }, (_, version) =>
    [api.request, api.response].map((fields) => {
      const flexible = version >= api.flexible;
      const value = sample(fields, version);
      return {
        name: `${api.name} ${version}`,
        fields,
        version,
        flexible,
        value,
        bytes: encode(fields, version, value, flexible),
      };
    }),
  ).flat(),
);

test('every version of every message survives a round trip, and none can be decoded without its last byte', () => {
  for (const { name, fields, version, flexible, value, bytes } of messages) {
    expect(decode(fields, version, bytes, flexible), name).toMatchObject(value);
    if (bytes.length > 0)
      expect(() => decode(fields, version, bytes.subarray(0, -1), flexible), name).toThrow('malformed');
  }
});

test('a mutated message is refused with PROTOCOL_ERROR, or decodes to something that can be sent back', () => {
  const outcomes = new Set<string>();
  fc.assert(
    fc.property(fc.nat(messages.length - 1), mutations, (index, changes) => {
      const { fields, version, flexible, bytes } = messages[index];
      if (bytes.length === 0) return;
      let decoded: object;
      try {
        decoded = decode(fields, version, mutate(bytes, changes), flexible);
      } catch (error) {
        if (error.code !== 'PROTOCOL_ERROR') throw error;
        outcomes.add('refused');
        return;
      }
      outcomes.add('decoded');
      const again = encode(fields, version, decoded, flexible);
      expect(encode(fields, version, decode(fields, version, again, flexible), flexible).equals(again)).toBe(true);
    }),
    { numRuns: sized(2, 5) * RUNS },
  );
  expect([...outcomes].sort()).toEqual(['decoded', 'refused']);
});
