/** STOMP's codec alone. */
import fc from 'fast-check';
import { expect, test } from 'vitest';
import {
  encodeFrame,
  type Frame,
  FrameDecoder,
  VERSIONS,
  type Version,
} from '../../../src/brokers/activemq/stomp/frames.js';

const RUNS = { seed: Number(process.env.PROPERTY_SEED ?? 1), numRuns: Number(process.env.VARVE_FUZZ_RUNS ?? 400) };

/** Decodes as a connection does when the bytes arrive `step` at a time. */
function decodeAll(bytes: Buffer, version: Version, step: number): Frame[] {
  const decoder = Object.assign(new FrameDecoder(), { version });
  const frames: Frame[] = [];
  for (let start = 0, end = 0; start < bytes.length; ) {
    const length = end > start ? decoder.frameBytes(bytes.subarray(start, end)) : 0;
    if (length === 0 && end < bytes.length) {
      end = Math.min(end + step, bytes.length);
      continue;
    }
    if (length === 0 || start + length > bytes.length) break;
    const frame = decoder.decode(bytes.subarray(start, start + length));
    if (frame !== undefined) frames.push(frame);
    start += length;
    end = Math.max(end, start);
  }
  return frames;
}

const joined = (frame: Buffer | Buffer[]) => Buffer.concat([frame].flat());
const textOf = (...units: string[]) => fc.array(fc.constantFrom(...units), { maxLength: 8 }).map((all) => all.join(''));

test('any STOMP headers and body survive a round trip, however the bytes are split', () => {
  const text = textOf('a', 'n', 'c', ' ', ':', '\\', '\n', '\r', '😀');
  const frame = fc.tuple(fc.array(fc.tuple(text, text), { maxLength: 4 }), fc.uint8Array({ maxLength: 20 }));
  const property = fc.property(
    fc.array(frame, { maxLength: 3 }),
    fc.constantFrom('1.1', '1.2'),
    fc.nat(40),
    (drafts, version, step) => {
      const frames = drafts.map(([headers, body]) => ({
        command: 'SEND',
        headers: new Map([...headers, ['content-length', `${body.length}`]]),
        body: Buffer.from(body),
      }));
      const bytes = Buffer.concat(
        frames.map(({ command, headers, body }) => joined(encodeFrame(command, headers, version, body))),
      );
      expect(decodeAll(bytes, version, step + 1)).toEqual(frames);
    },
  );
  fc.assert(property, RUNS);
});

test.each(VERSIONS)("in %s, an escaped colon in the broker's own id is understood", (version) => {
  const [frame] = decodeAll(Buffer.from('ACK\nmessage-id:ID\\c1\npath:C\\cache\n\n\0'), version, 1000);
  expect([...frame!.headers.values()]).toEqual(['ID:1', version === '1.0' ? 'C\\cache' : 'C:ache']);
});

test.each(VERSIONS)('in %s, a header from another protocol cannot inject a header or a frame', (version) => {
  const hostile = 'x\nack:1\n\n\0ERROR\n\n';
  const frames = decodeAll(joined(encodeFrame('MESSAGE', [[hostile, hostile]], version)), version, 1000);
  expect(frames.map(({ command, headers, body }) => [command, headers.size, body.length])).toEqual([['MESSAGE', 1, 0]]);
});

test('random bytes give the same frames or the same refusal, however they are split', () => {
  const pieces = [
    'SEND\n',
    'ACK\r\n',
    '\n',
    '\n\n',
    '\r',
    '\0',
    ':',
    '\\',
    'a:b\n',
    'content-length:',
    '1',
    '-',
    '\xff',
  ];
  const outcome = (bytes: Buffer, version: Version, step: number) => {
    try {
      return decodeAll(bytes, version, step);
    } catch (error) {
      return (error as { code: string }).code ?? error;
    }
  };
  const input = fc.array(fc.constantFrom(...pieces), { maxLength: 14, size: 'max' });
  const property = fc.property(input, fc.constantFrom(...VERSIONS), fc.nat(5), (parts, version, step) => {
    const bytes = Buffer.from(`SEND\n${parts.join('')}\n\n\0`, 'latin1');
    const whole = outcome(bytes, version, Infinity);
    if (!Array.isArray(whole)) expect(whole).toBe('PROTOCOL_ERROR');
    expect(outcome(bytes, version, step + 1)).toEqual(whole);
  });
  fc.assert(property, RUNS);
});

test.each([
  ['GET / HTTP/1.1\r\n', 'is no command'],
  ['DISCONNECT\n\0', 'ends before the empty line'],
  [`SEND\n${'x'.repeat(10_241)}`, 'a header exceeds'],
  [`SEND\n${'a:b\n'.repeat(1001)}`, 'more than 1000 headers'],
  [`SEND\n${`a:${'b'.repeat(9000)}\n`.repeat(8)}`, 'the headers exceed'],
  ['SEND\ncontent-length:-1\n\n', 'invalid content-length'],
])('malformed head %# is refused before the frame ends', (text, message) => {
  expect(() => new FrameDecoder().frameBytes(Buffer.from(text))).toThrow(message);
});
