import { constants, deflateSync } from 'node:zlib';
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { destinationOf, matches, partsOf, queueNameOf } from '../../../src/brokers/activemq/jms/destinations.js';
import { JmsError } from '../../../src/brokers/activemq/jms/errors.js';
import { Ids } from '../../../src/brokers/activemq/jms/ids.js';
import { fromStored, toStored } from '../../../src/brokers/activemq/jms/message.js';
import { decodeFrame, type Structure } from '../../../src/brokers/activemq/openwire/commands.js';
import {
  DataReader,
  DataWriter,
  encodeModified,
  modifiedToUtf8,
  utf8ToModified,
} from '../../../src/brokers/activemq/openwire/data.js';
import {
  decodeCommand,
  encodeDispatch,
  encodeResponse,
} from '../../../src/brokers/activemq/openwire/frequent-frames.js';
import { toJms, toWire } from '../../../src/brokers/activemq/openwire/messages.js';
import { decodeProperties, encodeProperties } from '../../../src/brokers/activemq/openwire/properties.js';
import { systemEnvironment } from '../../../src/system/environment.js';
import { decodeMessage, encodeMessage } from '../../../src/queue/contract/message-format.js';
import { sized } from '../../size.js';
import { frameOf, queue } from './openwire-client.js';

const runs = {
  seed: Number(process.env.PROPERTY_SEED ?? 1),
  numRuns: Number(process.env.VARVE_FUZZ_RUNS ?? sized(300, 1000)),
};
const ids = new Ids(systemEnvironment);
const hex = (text) => Buffer.from(text.replaceAll(' ', ''), 'hex');
/** Generates strings of any UTF-16 code units, including lone surrogates. */
const javaString = fc
  .array(fc.oneof(fc.nat(127), fc.nat(0xffff), fc.constantFrom(0, 0xd83d, 0xde00, 0xfffd)))
  .map((units) => String.fromCharCode(...units));
/** {a: (short) 2, b: 2.0, c: null, d: [[1 byte], {e: 'f'}], g: 1L} */
const PROPERTIES = hex(
  '00000005 000161 04 0002  000162 07 4000000000000000  000163 00' +
    '000164 0c 00000002 0a 00000001 ff 0b 00000001 000165 03 0066  000167 06 0000000000000001',
);
const producerId = { type: 'ProducerId', connectionId: 'ID:host-1:1', sessionId: 2, value: 3 };
const MESSAGE = {
  type: 'TextMessage',
  destination: queue('q'),
  messageId: { type: 'MessageId', producerId, producerSequenceId: 4 },
  replyTo: { type: 'temp-topic', name: 't' },
  correlationId: 'c',
  timestamp: 1_700_000_000_000,
  priority: 9,
  persistent: true,
  content: hex('00000008 eda0bd edb880 c080'),
  properties: PROPERTIES,
};

/** Returns the message as a consumer gets it after storage. */
function throughTheEngine(wire) {
  const stored = decodeMessage(encodeMessage(toStored(toJms(wire))));
  const dispatch = { sequence: 1, redeliveries: 0, message: fromStored(stored, undefined) };
  return [stored, decodeFrame(frameOf(toWire(dispatch, ids)), 12)];
}

function outcomeOf(decode) {
  try {
    return decode();
  } catch (error) {
    return error.code;
  }
}

test.each([9, 12])('in version %d, the frequent frames are encoded as the schema table describes them', (version) => {
  const consumerId = { type: 'ConsumerId', connectionId: 'é', sessionId: 5, value: 6 };
  const full = { ...MESSAGE, groupId: 'g', groupSequence: 7, jmsType: 'j', expiration: 2 ** 50, compressed: true };
  const stored = { ...toJms({ ...full, type: 'MapMessage' }), originalDestination: queue('o') };
  for (const message of [stored, { ...stored, id: 'foreign', body: undefined, replyTo: undefined }]) {
    const wire = toWire({ sequence: 8, redeliveries: 2, message }, ids);
    const writer = new DataWriter();
    encodeDispatch(writer, consumerId, wire, version);
    const dispatch = { type: 'MessageDispatch', consumerId, destination: wire.destination, message: wire };
    expect(writer.take()).toEqual(frameOf({ ...dispatch, redeliveryCounter: 2 }, version));
  }
  const response = new DataWriter();
  encodeResponse(response, -7);
  expect(response.take()).toEqual(frameOf({ type: 'Response', correlationId: -7 }, version));
  const ack = { type: 'MessageAck', consumerId, ackType: 2, lastMessageId: MESSAGE.messageId, messageCount: 3 };
  for (const command of [{ ...full, producerId, transactionId: { type: 'LocalTransactionId', value: 1 } }, ack]) {
    const original = frameOf(command, version);
    for (let at = 0; at < original.length; at++) {
      const frame = Buffer.from(original);
      frame[at] ^= 1;
      expect(outcomeOf(() => decodeCommand(frame, version))).toEqual(outcomeOf(() => decodeFrame(frame, version)));
    }
  }
});

test('a message is stored in a form that other protocols read, and comes back as it was', () => {
  const [stored, wire] = throughTheEngine(decodeFrame(frameOf(MESSAGE), 12));
  expect(stored).toMatchObject({
    body: Buffer.from('😀\0'),
    id: 'ID:host-1:1:2:3:4',
    contentType: 'text/plain',
    properties: { a: 2, b: 2, g: 1n },
  });
  const { properties, ...rest } = MESSAGE;
  expect(wire).toMatchObject(rest);
  expect(decodeProperties(wire.properties)).toEqual(decodeProperties(properties));
  expect(wire.properties).toHaveLength(properties.length);
});

test('any Java string survives a round trip as a field, a property and a body', () => {
  fc.assert(
    fc.property(javaString, (text) => {
      expect(new DataReader(new DataWriter().utf(text).take()).utf()).toBe(text);
      const properties = encodeProperties({ properties: { text } });
      const [, wire] = throughTheEngine({ ...MESSAGE, properties });
      expect(wire.properties).toEqual(properties);
      const body = utf8ToModified(modifiedToUtf8(encodeModified(text)));
      expect(new DataReader(body).utf(body.length)).toBe(text);
    }),
    { ...runs, numRuns: runs.numRuns / 4 },
  );
});

test('any bytes that another protocol marks as text are delivered in an encoding that Java can read', () => {
  expect(utf8ToModified(hex('61 ff 62'))).toEqual(Buffer.from('a\ufffdb'));
  const long = new DataReader(new DataWriter().utf('é'.repeat(40_000)).take());
  expect(long.utf()).toBe('é'.repeat(32_767));
});

test.each([0, -1, 2 ** 31, -(2 ** 40) - 1, Number.MAX_SAFE_INTEGER])(
  'the Java long %d survives a round trip',
  (value) => {
    expect(new DataReader(new DataWriter().int64(value).take()).int64()).toBe(value);
  },
);

test('a compressed body ends at its stated length, and cannot inflate without limit', () => {
  const compressed = (length, bytes) => ({
    ...MESSAGE,
    type: 'BytesMessage',
    compressed: true,
    content: Buffer.concat([new DataWriter().int32(length).take(), deflateSync(bytes, { strategy: constants.Z_RLE })]),
  });
  expect(toJms(compressed(2, Buffer.from('abcd'))).body).toEqual(Buffer.from('ab'));
  expect(() => toJms(compressed(5, Buffer.from('abcd')))).toThrow('5 bytes expected');
  expect(() => toJms(compressed(1, Buffer.alloc(33 * 2 ** 20)))).toThrow('inflates to more than');
});

test('deep nesting and huge counts are refused', () => {
  expect(() => decodeProperties(hex(`00000001 0000 ${'0c 00000001'.repeat(10_000)} 00`))).toThrow('nested more than');
  expect(() => decodeProperties(hex('7fffffff 0000 0c 7fffffff'))).toThrow('1 bytes expected');
});

test('a damaged frame is either refused with a known error or decoded as a deliverable message', () => {
  const consumerId = { type: 'ConsumerId', connectionId: 'c' };
  const frames = [
    MESSAGE,
    { ...MESSAGE, compressed: true, content: deflateSync(MESSAGE.content) },
    { type: 'WireFormatInfo', version: 12, properties: PROPERTIES },
    { type: 'ConsumerInfo', consumerId, destination: queue('q'), selector: 'a = 1' },
    { type: 'MessageAck', consumerId, lastMessageId: MESSAGE.messageId, poisonCause: { className: 'E', message: 'm' } },
  ].map((command) => frameOf(command));
  const edits = fc.array(fc.tuple(fc.nat(), fc.oneof(fc.nat(2), fc.nat(255))), { minLength: 1, maxLength: 3 });
  let delivered = 0;
  fc.assert(
    fc.property(fc.constantFrom(...frames), edits, fc.option(fc.nat(), { freq: 2 }), (original, changes, cut) => {
      const frame = Buffer.from(original);
      for (const [at, byte] of changes) frame[at % frame.length] = byte;
      let command: Structure;
      try {
        command = decodeCommand(frame.subarray(0, cut === null ? undefined : cut % (4 * frame.length)), 12);
        if (!('groupId' in command)) return;
        toJms(command);
      } catch (error) {
        if (error instanceof JmsError || error.code === 'PROTOCOL_ERROR') return;
        throw error;
      }
      expect(toJms(throughTheEngine(command)[1]).body).toEqual(toJms(command).body);
      delivered++;
    }),
    { ...runs, numRuns: 2 * runs.numRuns },
  );
  expect(delivered).toBeGreaterThan(0);
});

test.each([
  ['a.*', 'a.b', true],
  ['a.*', 'a', false],
  ['a.*', 'a.b.c', false],
  ['*.b', 'a.b', true],
  ['a.>', 'a', true],
  ['a.>', 'a.b.c', true],
  ['a.>', 'ab.c', false],
  ['a*.>', 'ab.c', false],
])('whether the wildcard %s matches the destination %s is %s', (pattern, name, expected) => {
  expect(matches(pattern, name)).toBe(expected);
});

test('no queue name that a client gives can refer to an internal queue of the broker', () => {
  for (const name of ['@jms:scheduled', '@jms:temp-queue/t', '@%2F/x', '@vhost/q', 'plain']) {
    expect(destinationOf(queueNameOf(queue(name)))).toEqual(queue(name));
  }
  expect(['@jms:scheduled', '@jms:durable/a/b', '@vhost/q'].map(destinationOf)).toEqual([
    undefined,
    undefined,
    undefined,
  ]);
  expect(partsOf(queue('a, topic://b,a'))).toEqual([queue('a'), { type: 'topic', name: 'b' }]);
  for (const name of ['', ',', 'x'.repeat(513), 'a,'.repeat(101)]) expect(() => partsOf(queue(name))).toThrow(JmsError);
});
