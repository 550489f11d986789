import fc from 'fast-check';
import { expect, test } from 'vitest';
import { decode, encode } from '../../../src/brokers/mqtt/packets.js';
import { sized } from '../../size.js';

const properties = { userProperties: { a: '1', b: '2' } };
const message = { cmd: 'publish', topic: 't', payload: Buffer.from('x'), qos: 1, messageId: 7 };
const packets = [
  encode({ cmd: 'connect', protocolVersion: 5, clientId: 'c', properties }, 5),
  encode({ ...message, properties }, 5),
  encode({ cmd: 'subscribe', messageId: 1, subscriptions: [{ topic: 't', qos: 1 }], properties }, 5),
  encode({ cmd: 'pingreq' }, 5),
];

test("a client's packet, whether valid, corrupted or cut off, does not affect how the next client's is decoded", () => {
  const next = encode(message, 4);
  const change = fc.option(fc.tuple(fc.nat(), fc.nat(255)));
  const property = fc.property(fc.constantFrom(...packets), change, fc.option(fc.nat(40)), (packet, changed, end) => {
    const bytes = Buffer.from(packet);
    if (changed !== null) bytes[changed[0] % bytes.length] = changed[1];
    try {
      decode(bytes.subarray(0, end ?? bytes.length), 5);
    } catch {
      // Only the next packet matters.
    }
    expect(decode(next, 4)).toMatchObject({ ...message, userProperties: [] });
  });
  fc.assert(property, { numRuns: sized(300, 1000) });
});

test('the limit on properties applies to each packet by itself', () => {
  const counts = Array.from({ length: 1000 }, () => decode(packets[1], 5).userProperties.length);
  expect(new Set(counts)).toEqual(new Set([2]));
});
