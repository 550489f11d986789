/** The queue engine's stored formats must stay readable, so these bytes and numbers never change. */
import { expect, test } from 'vitest';
import { checkMessage, firstBySize } from '../../src/queue/contract/arguments.js';
import { decodeMessage, encodeMessage } from '../../src/queue/contract/message-format.js';
import { packRefs, unpackRefs } from '../../src/queue/shard/message-ref.js';
import { hashOf } from '../../src/queue/shard/shard-commands.js';

const hex = (...parts: string[]) => Buffer.from(parts.join('').replaceAll(' ', ''), 'hex');

test('a message is encoded in the fixed stored format', () => {
  const message = {
    ...{
      protocol: 'p',
      id: 'i',
      group: 'g',
      contentType: 'c',
      deadLetterQueue: 'q',
      deadLetterReason: 'expired' as const,
    },
    ...{ priority: 1, ttlMs: 2, delayMs: 0, header: Buffer.of(7), body: Buffer.from('b') },
    ...{ correlationId: 'k', replyTo: 'r' },
    properties: { s: 'é', n: 1, l: -1n, f: true },
  };
  const stored = hex(
    '01 00000093',
    '01000001 70  02000001 69  03000001 67  04000001 63  05000001 71  06000007 65787069726564',
    '07000008 3ff0000000000000  08000008 4000000000000000  09000008 0000000000000000  0a000001 07',
    '0b000001 73 0c000002 c3a9  0b000001 6e 0d000008 3ff0000000000000',
    '0b000001 6c 0e000008 ffffffffffffffff  0b000001 66 0f000001 01',
    '10000001 6b  11000001 72',
    '62',
  );
  expect(encodeMessage(message).toString('hex')).toBe(stored.toString('hex'));
  expect(decodeMessage(stored)).toEqual(message);
  for (let room = 0; room <= stored.length + 1; room++) {
    expect(encodeMessage(message, undefined, Buffer.alloc(room, 0xee)).equals(stored), `in ${room} bytes`).toBe(true);
  }
});

test('each field of a message is checked', () => {
  const body = Buffer.alloc(0);
  let fields: string[] = [];
  try {
    checkMessage({ body, unknown: 1 } as never);
  } catch (error) {
    fields = /body, [\w, ]+/.exec((error as Error).message)![0].split(', ');
  }
  expect(fields).toContain('deadLetterReason');
  for (const name of fields) expect(() => checkMessage({ body, [name]: -1 })).toThrow(`invalid ${name} -1`);
});

test('an unknown field is skipped, and an unknown version refused', () => {
  expect(decodeMessage(hex('01 0000000a 63000001 00 62'))).toEqual({ body: Buffer.from('b') });
  expect(() => decodeMessage(hex('02 00000005'))).toThrow('upgrade this node');
});

test('message references are packed in the fixed snapshot format', () => {
  const first = {
    ...{
      offset: 1,
      size: 2,
      bodySize: 3,
      storedAt: 4,
      expiresAt: 5,
      due: 6,
      seq: 8,
      failures: 8,
      priority: 9,
      group: 10,
    },
    ...{ reason: 11, chunks: [300], interruptions: 0 },
  };
  const refs = [first, { ...first, offset: 2, seq: 9, chunks: [] }];
  const stored = hex('ff1f 02 04 06 08 0a 0c 0e 10 12 14 16 02 ac02', '8110 02 01').toString('latin1');
  expect(packRefs(refs)).toBe(stored);
  expect(unpackRefs(stored)).toEqual(refs);
  const interrupted = hex('ff3f 02 04 06 08 0a 0c 0e 10 12 14 16 02 06 ac02').toString('latin1');
  expect(packRefs([{ ...first, interruptions: 3 }])).toBe(interrupted);
  expect(unpackRefs(interrupted)).toEqual([{ ...first, interruptions: 3 }]);
});

test('the hash that assigns queues to shards does not change', () => {
  // FNV-1a of "foobar" is 0xbf9cf968.
  expect(hashOf('foobar')).toBe(0xbf9c46f4);
});

test('a page of large items stays within its size', () => {
  const part = 'x'.repeat(300_000);
  const items = Array.from({ length: 9 }, () => ({ a: part, b: part, c: part }));
  expect(firstBySize(items, 0, 2_000_000)).toHaveLength(2);
});
