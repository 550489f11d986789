import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import {
  decodeContentHeader,
  decodeFrame,
  FrameWriter,
  frameBytes,
  messageBytes,
} from '../../../src/brokers/amqp/protocol/frames.js';
import { decodeMethod, METHODS, writeMethod } from '../../../src/brokers/amqp/protocol/methods.js';
import { Reader, Writer } from '../../../src/exchange/format/bytes.js';
import { AmqpError } from '../../../src/exchange/format/errors.js';
import { Field, NESTING_MAX, tableOf } from '../../../src/exchange/format/field-table.js';
import { decodeProperties, encodeProperties } from '../../../src/exchange/format/properties.js';
import { sized } from '../../size.js';

const require = createRequire(import.meta.url);
const amqplib = require(join(dirname(require.resolve('amqplib')), 'lib/defs.js'));

const raw = (letter, hex) => new Field(Buffer.concat([Buffer.from(letter), Buffer.from(hex, 'hex')]));
/** Values that a round trip through JavaScript's types would change. */
const awkward = tableOf({
  '\xff': raw('S', '00000002c328'),
  big: raw('L', '7fffffffffffffff'),
  nan: raw('f', '7fc00001'),
  short: raw('U', 'fffe'),
  true: raw('t', '07'),
  nested: Field.array([Field.table(tableOf({ none: raw('V', ''), price: raw('D', '0200000105') }))]),
});

/** Gives each field a distinct value, so that swapped fields are detected. */
function sample(fields) {
  const values = {
    bit: (i) => i % 2 === 0,
    octet: (i) => i + 1,
    short: (i) => 300 + i,
    long: (i) => 70_000 + i,
    longlong: (i) => 2 ** 40 + i,
    text: (i) => `é${i}`,
    key: (i) => `k${i}`,
    longstr: (i) => Buffer.from(`b${i}`),
    table: (i) => tableOf({ n: Field.long(-i - 1) }),
  };
  return Object.fromEntries(Object.entries(fields).map(([name, type], i) => [name, values[type](i)]));
}

const samples = Object.entries(METHODS).map(([name, [, , fields]]) => ({ name, values: sample(fields) }));
const encode = ({ name, values }) => writeMethod(new Writer(), name, values).take();

test("every method decodes to its arguments, here and in amqplib's codec", () => {
  for (const { name, values } of samples) {
    const payload = encode({ name, values });
    expect(decodeMethod(payload)).toEqual({ name, ...values });
    const id = payload.readUInt32BE();
    expect(amqplib.info(id).name.toLowerCase()).toBe(name.replace(/[.-]/g, ''));
    // Skip `access.request`: its flags are obsolete, and this codec reads them as one octet.
    if (name === 'access.request') continue;
    const plain = Object.values(values).map((value) => (value instanceof Map ? { n: value.get('n').integer } : value));
    expect(Object.values(amqplib.decode(id, payload.subarray(4))), name).toEqual(plain);
  }
});

test('properties that are decoded and encoded again keep every byte', () => {
  const bytes = encodeProperties({ correlationId: '\xfe\x00', headers: awkward, timestamp: Buffer.alloc(8, 255) });
  expect(encodeProperties(decodeProperties(bytes))).toEqual(bytes);
  expect(decodeProperties(bytes).headers.get('short').integer).toBe(-2);
});

test('the nesting of field tables is limited', () => {
  const decode = (depth) => {
    let field = Field.long(1);
    for (let i = 1; i < depth; i++) field = i % 2 ? Field.array([field]) : Field.table(tableOf({ field }));
    return decodeProperties(encodeProperties({ headers: tableOf({ field }) }));
  };
  expect(decode(NESTING_MAX).headers.size).toBe(1);
  expect(() => decode(NESTING_MAX + 1)).toThrow('FRAME_ERROR - tables and arrays nest deeper than 64');
});

test('a long reply text is cut between characters', () => {
  expect(new Reader(new Writer().shortString('é'.repeat(200)).take()).shortString()).toBe('é'.repeat(127));
});

test('short strings are encoded and decoded as by Buffer, whatever strings were decoded before', () => {
  const text = fc.string({ unit: fc.constantFrom('a', 'b', 'é', 'Ã', '©'), maxLength: 3 });
  const encoding = fc.constantFrom('utf8', 'latin1');
  const property = fc.property(text, encoding, encoding, (value, written, read) => {
    const bytes = new Writer().shortString(value, written).take();
    expect(bytes.subarray(1)).toEqual(Buffer.from(value, written));
    expect(new Reader(bytes).shortString(read)).toBe(bytes.toString(read, 1));
  });
  fc.assert(property, { seed: 1, numRuns: sized(500, 2000) });
});

test('FrameWriter encodes every method as the schema table does', () => {
  for (const { name, values } of samples) {
    const writer = new FrameWriter(4096);
    writer.method(7, name, values);
    expect(decodeFrame(writer.take()), name).toEqual({ type: 1, channel: 7, payload: encode({ name, values }) });
  }
});

test.each([
  [0, []],
  [4088, [4088]],
  [4089, [4088, 1]],
])('a body of %i bytes is split into %j for frames of 4,096 bytes', (size, expected) => {
  const writer = new FrameWriter(4096);
  writer.content(1, Buffer.alloc(2), Buffer.alloc(size));
  const payloads = [];
  for (let rest = writer.take(); rest.length > 0; rest = rest.subarray(frameBytes(rest))) {
    payloads.push(decodeFrame(rest.subarray(0, frameBytes(rest))).payload);
  }
  expect(decodeContentHeader(payloads.shift()).bodySize).toBe(size);
  expect(payloads.map(({ length }) => length)).toEqual(expected);
});

test('the frames of a small message are read together once all have arrived', () => {
  const writer = new FrameWriter(4096);
  for (const size of [10, 4050]) {
    writer.method(1, 'basic.publish', {});
    writer.content(1, Buffer.alloc(2), Buffer.alloc(size));
  }
  const bytes = writer.take();
  const [method, whole] = [17, 17 + 22 + 18];
  for (let length = 0; length < whole + 9; length++) {
    expect(messageBytes(bytes.subarray(0, length)), `of ${length}`).toBe(
      length < 7 ? 0 : length < whole ? method : whole,
    );
  }
  expect(messageBytes(bytes.subarray(whole))).toBe(method);
});

test('damaged bytes give a protocol error, or values that are safe to read', () => {
  const properties = encodeProperties({ contentType: 'a', headers: awkward, priority: 1, timestamp: Buffer.alloc(8) });
  const declare = encode({ name: 'queue.declare', values: { arguments: awkward } });
  const inputs = fc.oneof(
    fc.constantFrom(...samples.map((each) => [decodeMethod, encode(each)])),
    fc.constantFrom([decodeProperties, properties], [decodeMethod, declare]),
  );
  const read = (field) => [`${field}`, field.identity, [...(field.items ?? field.table?.values() ?? [])].map(read)];
  const outcomes = { refused: 0, accepted: 0 };
  const edits = fc.array(fc.tuple(fc.nat(), fc.nat(255)), { minLength: 1, maxLength: 3 });
  const property = fc.property(inputs, edits, fc.nat(400), ([decode, valid], changes, length) => {
    const bytes = Buffer.from(valid);
    for (const [at, value] of changes) bytes[at % bytes.length] = value;
    let decoded: object;
    try {
      decoded = decode(bytes.subarray(0, length));
    } catch (error) {
      if (!(error instanceof AmqpError)) throw error;
      outcomes.refused++;
      return;
    }
    outcomes.accepted++;
    for (const value of Object.values(decoded)) if (value instanceof Map) [...value.values()].map(read);
  });
  const numRuns = sized(2000, 8000);
  fc.assert(property, { seed: 1, numRuns });
  expect(Math.min(outcomes.refused, outcomes.accepted)).toBeGreaterThan(numRuns / 16);
});
