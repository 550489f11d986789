import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { expect, test } from 'vitest';
import { readEvents } from '../../bench/payload/events-file.js';
import { sharedDirectory } from '../temporary-directory.js';

const folder = sharedDirectory();

function read(name: string, content: string | Buffer) {
  writeFileSync(join(folder, name), content);
  return readEvents(join(folder, name));
}

test.each([
  [
    'a.json',
    '\ufeff[\r\n  { "id": 9007199254740993,\r\n "s": "a, \\"]\\\\" },\r\n [1, 2], 3\r\n]',
    ['{"id":9007199254740993,"s":"a, \\"]\\\\"}', '[1,2]', '3'],
    'JSON array',
  ],
  ['one-line', '[{"a":1},{"a":2}]', ['{"a":1}', '{"a":2}'], 'JSON array'],
  ['jq.json', '{\n "a": 1\n}\n{\n "a": [2]\n}\n', ['{"a":1}', '{"a":[2]}'], 'JSON document'],
  ['arrays.json', '["a", 1]\n["b", 2]\n', ['["a", 1]', '["b", 2]'], 'per line'],
  ['a.log', '[12:00] up\n[12:01] "down\n', ['[12:00] up', '[12:01] "down'], 'per line'],
  [
    'a.CSV',
    'id,note\r\n1,"two\r\n\r\n""lines"""\r\n2,5" nail\r\n3;"a\nb"',
    ['1,"two\n\n""lines"""', '2,5" nail', '3;"a\nb"'],
    'CSV',
  ],
])('the events file %s is split into its events, also with gzip', (name, text, events, format) => {
  expect(read(name, text)).toEqual({ events, format: expect.stringContaining(format) });
  expect(read(`${name}.gz`, gzipSync(text))).toEqual({ events, format: expect.stringMatching(`^gzip, .*${format}`) });
});

test.each([
  ['cut.json', '[\n {"a": 1},\n {"a"', 'cut.json is not valid JSON'],
  ['empty.json', '[]', 'has no events'],
  ['open.csv', 'a,b\n1,2\n3,"x\n', 'open.csv:3: a quoted field is not closed'],
  ['cut.gz', gzipSync('a\nb\n').subarray(0, 14), 'not a complete gzip file'],
])('%s is refused with the cause', (name, content, message) => {
  expect(() => read(name, content)).toThrow(message);
});
