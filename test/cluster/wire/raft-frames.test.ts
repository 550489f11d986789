// Both Raft frame formats carry the same messages, and a malformed table is refused.
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { RaftTableBuilder, readRaftFrame } from '../../../src/cluster/wire/raft-frames.js';
import { encodeFrame, FrameDecoder } from '../../../src/rpc/frame.js';
import { FrameType, MAX_FRAME_BYTES } from '../../../src/rpc/protocol.js';

type Entry = [topicId: string, partition: number, fields: number[], body: string];

function read(type: number, header: readonly unknown[], body = ''): Entry[] {
  const entries: Entry[] = [];
  const decoder = new FrameDecoder(MAX_FRAME_BYTES, (frame) =>
    readRaftFrame(frame, (topicId, partition, fields, bytes) => {
      entries.push([topicId, partition, [...(fields as number[])], bytes.toString()]);
    }),
  );
  decoder.push(Buffer.concat([encodeFrame(type, 0, header, body.length), Buffer.from(body)]));
  return entries;
}

const field = fc.oneof(
  fc.constantFrom(-1, 0, 126, 127, 2 ** 31 - 1, 2 ** 32, Number.MAX_SAFE_INTEGER),
  fc.maxSafeNat(),
);
const entry = fc.tuple(fc.constantFrom('a', 'b', 'c'), fc.nat(), fc.array(field, { maxLength: 9 }), fc.string());

test('consecutive Raft frames are decoded as they were built', () => {
  const builder = new RaftTableBuilder();
  const arrives = (entries: Entry[]): void => {
    for (const [topicId, partition, fields, body] of entries) builder.add(topicId, partition, fields, body.length);
    expect(builder.length).toBe(entries.length);
    expect(read(FrameType.RaftTable, builder.take(), entries.map(([, , , body]) => body).join(''))).toEqual(entries);
  };
  fc.assert(fc.property(fc.array(entry, { maxLength: 40 }), arrives), { seed: 1 });
});

test.each<[string, unknown[]]>([
  ['lacks its topics or its rows', [['t']]],
  ['lacks its topics or its rows', ['t', Buffer.of()]],
  ['names no topic', [['t'], Buffer.of(1, 0, 0, 0)]],
  ['names no topic', [[7], Buffer.of(0, 0, 0, 0)]],
  ['has 100 fields', [['t'], Buffer.of(0, 0, 0, 100)]],
  ['does not end', [['t'], Buffer.of(0, 0, 0, 2, 1)]],
  ['does not end', [['t'], Buffer.concat([Buffer.alloc(8, 0x80), Buffer.alloc(4)])]],
  ['shorter than its entries declare', [['t'], Buffer.of(0, 0, 1, 0)]],
])('a malformed message table is refused: %s', (message, header) => {
  expect(() => read(FrameType.RaftTable, header)).toThrow(
    expect.objectContaining({ code: 'PROTOCOL_ERROR', message: expect.stringContaining(message) }),
  );
});

test.each([-2, 0.5, Number.NaN, Number.POSITIVE_INFINITY])('a field of %d is never written to a table', (wrong) => {
  expect(() => new RaftTableBuilder().add('t', 0, [wrong], 0)).toThrow(/invariant broken/);
});
