import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { encodeFrame, type Frame, FrameDecoder, unpackHeader } from '../../src/rpc/frame.js';
import { FrameMemory } from '../../src/rpc/frame-memory.js';

const header = fc.array(
  fc.oneof(fc.string(), fc.integer(), fc.boolean(), fc.constant(null), fc.maxSafeInteger(), fc.array(fc.integer())),
  { maxLength: 8 },
);
const frame = fc.record({
  type: fc.integer({ min: 1, max: 255 }),
  id: fc.integer({ min: 0, max: 0xffffffff }),
  header,
  body: fc.uint8Array({ maxLength: 300 }),
});

function wire(frames: readonly { type: number; id: number; header: readonly unknown[]; body: Uint8Array }[]): Buffer {
  return Buffer.concat(frames.flatMap((f) => [encodeFrame(f.type, f.id, f.header, f.body.length), f.body]));
}

/** Splits the bytes at the given positions into separately allocated pieces, as sockets deliver them. */
function* pieces(bytes: Buffer, cuts: readonly number[]): Generator<Buffer> {
  let at = 0;
  for (const cut of [...cuts].map((c) => c % (bytes.length + 1)).sort((a, b) => a - b)) {
    if (cut > at) yield Buffer.from(bytes.subarray(at, cut));
    at = Math.max(at, cut);
  }
  if (at < bytes.length) yield Buffer.from(bytes.subarray(at));
}

describe('frames', () => {
  test('survive a round trip, however TCP splits them', () => {
    fc.assert(
      fc.property(fc.array(frame, { maxLength: 8 }), fc.array(fc.nat(), { maxLength: 30 }), (frames, cuts) => {
        const seen: Frame[] = [];
        const decoder = new FrameDecoder(1 << 20, (f) => seen.push(f));
        for (const piece of pieces(wire(frames), cuts)) decoder.push(piece);
        expect(decoder.atBoundary).toBe(true);
        expect(
          seen.map((f) => ({ type: f.type, id: f.correlationId, header: unpackHeader(f.header), body: [...f.body] })),
        ).toEqual(frames.map((f) => ({ ...f, body: [...f.body] })));
      }),
    );
  });

  test('survive a round trip with reused memory, if they are read at once', () => {
    fc.assert(
      fc.property(fc.array(frame, { maxLength: 8 }), fc.array(fc.nat(), { maxLength: 30 }), (frames, cuts) => {
        const seen: unknown[] = [];
        const decoder = new FrameDecoder(
          1 << 20,
          (f) => seen.push([f.type, f.correlationId, unpackHeader(f.header), [...f.body]]),
          new FrameMemory(),
        );
        for (const piece of pieces(wire(frames), cuts)) decoder.push(piece);
        expect(seen).toEqual(frames.map((f) => [f.type, f.id, f.header, [...f.body]]));
      }),
    );
  });

  test('random bytes decode to frames or a typed error, never a crash or an allocation beyond the limit', () => {
    fc.assert(
      fc.property(fc.uint8Array({ maxLength: 400 }), fc.array(fc.nat(), { maxLength: 5 }), (bytes, cuts) => {
        const decoder = new FrameDecoder(64, (f) => {
          expect(f.header.length + f.body.length).toBeLessThanOrEqual(64);
          try {
            unpackHeader(f.header);
          } catch (error) {
            expect(error).toMatchObject({ code: 'PROTOCOL_ERROR' });
          }
        });
        try {
          for (const piece of pieces(Buffer.from(bytes), cuts)) decoder.push(piece);
        } catch (error) {
          expect((error as { code: string }).code).toMatch(/^(FRAME_TOO_LARGE|PROTOCOL_ERROR)$/);
        }
      }),
    );
  });

  test('a flipped bit in a valid stream is detected or changes one frame, and never breaks the decoder', () => {
    fc.assert(
      fc.property(fc.array(frame, { minLength: 1, maxLength: 4 }), fc.nat(), (frames, bit) => {
        const bytes = wire(frames);
        const at = bit % (bytes.length * 8);
        bytes[at >> 3]! ^= 1 << (at & 7);
        const decoder = new FrameDecoder(4096, (f) => {
          try {
            expect(Array.isArray(unpackHeader(f.header))).toBe(true);
          } catch (error) {
            expect(error).toMatchObject({ code: 'PROTOCOL_ERROR' });
          }
        });
        try {
          decoder.push(bytes);
        } catch (error) {
          expect((error as { code: string }).code).toMatch(/^(FRAME_TOO_LARGE|PROTOCOL_ERROR)$/);
        }
      }),
    );
  });

  test('an oversized frame is refused from its four length bytes alone', () => {
    const decoder = new FrameDecoder(100, () => expect.unreachable());
    expect(() => decoder.push(Buffer.from([0, 0, 0, 101]))).toThrow(
      expect.objectContaining({ code: 'FRAME_TOO_LARGE' }),
    );
    decoder.push(encodeFrame(1, 1, [], 0));
  });

  test('a header longer than its frame is refused', () => {
    const bytes = encodeFrame(1, 1, [1, 2], 0);
    bytes.writeUInt32BE(0x01000004, 4);
    const decoder = new FrameDecoder(100, () => expect.unreachable());
    expect(() => decoder.push(bytes)).toThrow(expect.objectContaining({ code: 'PROTOCOL_ERROR' }));
  });

  test('a frame that is too large is refused before it is sent', () => {
    expect(() => encodeFrame(1, 1, ['x'], 1 << 20, 1 << 16)).toThrow(
      expect.objectContaining({ code: 'FRAME_TOO_LARGE' }),
    );
  });

  test('bodies of frames in one chunk never share bytes', () => {
    const seen: Frame[] = [];
    const decoder = new FrameDecoder(1 << 20, (f) => seen.push(f));
    decoder.push(
      wire([
        { type: 1, id: 1, header: [], body: Buffer.from('aaaa') },
        { type: 1, id: 2, header: [], body: Buffer.from('bbbb') },
      ]),
    );
    seen[0]!.body.fill(0);
    expect(seen[1]!.body.toString()).toBe('bbbb');
  });

  test('buffers are reused by size, and the pool is bounded', () => {
    const memory = new FrameMemory();
    const small = memory.take(1);
    const large = memory.take(1_000_000);
    expect([small.length, large.length]).toEqual([65_536, 1_048_576]);
    memory.give(small);
    memory.give(large);
    expect(memory.take(900_000) === large).toBe(true);
    expect(memory.take(65_536) === small).toBe(true);
    expect(memory.take(900_000) === large).toBe(false);
    const many = Array.from({ length: 40 }, () => memory.take(1_000_000));
    for (const buffer of many) memory.give(buffer);
    const again = new Set(Array.from({ length: 40 }, () => memory.take(1_000_000)));
    expect(many.filter((buffer) => again.has(buffer)).length).toBe(32);
  });
});

test("any flipped bit in a sealed frame's prefix or header is detected, wherever the stream is split", () => {
  const body = Buffer.from('a body has checksums of its own');
  const first = encodeFrame(30, 7, [[1, 'topic', [7, 5, 1000]]], body.length, 1 << 20, true);
  const seen: unknown[] = [];
  const deliver = (bytes: Buffer, cut: number): void => {
    const decoder = new FrameDecoder(1 << 20, (f) => seen.push(unpackHeader(f.header)));
    decoder.isSealed = true;
    decoder.push(Buffer.from(bytes.subarray(0, cut)));
    decoder.push(Buffer.from(bytes.subarray(cut)));
  };
  const whole = Buffer.concat([first, body]);
  for (const cut of [0, 5, 14, 20]) deliver(whole, cut);
  expect(seen.splice(0)).toEqual(Array(4).fill([[1, 'topic', [7, 5, 1000]]]));
  for (let bit = 0; bit < first.length * 8; bit++) {
    const sick = Buffer.from(whole);
    sick[bit >> 3]! ^= 1 << (bit & 7);
    // The frame is refused on its header, without waiting for the bytes of a corrupted length.
    for (const cut of [0, 5, 14, 20]) {
      const refused = expect.objectContaining({ code: expect.stringMatching(/PROTOCOL_ERROR|FRAME_TOO_LARGE/) });
      expect(() => deliver(sick, cut), `bit ${bit}, cut at ${cut}`).toThrow(refused);
    }
  }
  expect(seen).toEqual([]);
});
