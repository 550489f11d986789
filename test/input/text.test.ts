import { Readable } from 'node:stream';
import fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { type LineOptions, parseJsonLine, readLines, splitLines } from '../../src/input/lines.js';
import { decodeText, readTextFile } from '../../src/input/text-file.js';
import { ENCODINGS } from './encodings.js';

async function lines(chunks: Iterable<Buffer>, options: Partial<LineOptions> = {}): Promise<Buffer[]> {
  const found: Buffer[] = [];
  for await (const line of readLines(Readable.from(chunks), { maxBytes: 1000, ...options })) found.push(line.bytes);
  return found;
}

describe.each(ENCODINGS)('%s', (_, encode) => {
  // Next to U+0100, the bytes of U+0A0A look like a line feed in UTF-16.
  const texts = fc
    .array(fc.constantFrom('a', '\n', 'ü', '😀', '\u0a0a', '\u0100'))
    .map((parts) => `x${parts.join('')}`);

  test('gives the same lines however the stream is split', async () => {
    await fc.assert(
      fc.asyncProperty(texts, fc.integer({ min: 1, max: 9 }), async (text, size) => {
        const bytes = encode(text);
        const chunks = Array.from({ length: Math.ceil(bytes.length / size) }, (_, i) =>
          bytes.subarray(i * size, (i + 1) * size),
        );
        expect((await lines(chunks)).map(String)).toEqual(text.replace(/\n$/, '').split('\n'));
      }),
    );
  });

  test('gives the same text', () => {
    fc.assert(fc.property(texts, (text) => decodeText(encode(text), 'f') === text));
  });
});

test('lines that may be binary keep their bytes', async () => {
  const bytes = Buffer.of(0x61, 0, 0xfc, 0xff);
  expect(await lines([bytes, Buffer.from('\n')], { mayBeBinary: true })).toEqual([bytes]);
});

test('an endless line is refused with its line number', async () => {
  function* endless() {
    yield Buffer.from('a\n');
    for (;;) yield Buffer.alloc(100, 'x');
  }
  await expect(lines(endless())).rejects.toMatchObject({ code: 'BATCH_TOO_LARGE', line: 2 });
});

test.each([
  [Buffer.from('a\n\nMüller\n', 'latin1'), 'f:3: not UTF-8'],
  [Buffer.from('\ufeffa\n\ud800\n', 'utf16le'), 'f:2: the input starts as UTF-16'],
  [Buffer.from('\ufeffa\nb', 'utf16le').subarray(0, -1), 'f:2: the input starts as UTF-16'],
  [Buffer.from('fffe000061000000', 'hex'), 'f:1: UTF-32 is not supported'],
])('invalid text is refused with its line: %#', (bytes, message) => {
  expect(() => decodeText(bytes, 'f')).toThrow(message);
});

test('JSON lines: blank lines and the byte order marks of concatenated files are skipped', () => {
  const parse = (text: string) => [...splitLines(Buffer.from(text))].map(parseJsonLine);
  expect(parse('\ufeff{"a":1}\n \n\ufeff{"a":"\ufffd"}')).toEqual([{ a: 1 }, undefined, { a: '\ufffd' }]);
  expect(() => parse('{}\r{}\r')).toThrow('not CR');
});

test('a missing file, a folder or an endless file is refused with an error that names it', () => {
  expect(() => readTextFile('/no/such')).toThrow('cannot read /no/such: no such file or directory');
  expect(() => readTextFile('/')).toThrow('cannot read /: illegal operation on a directory');
  expect(() => readTextFile('/dev/zero', { maxBytes: 1000 })).toThrow('larger than the limit of 1000 bytes');
});
