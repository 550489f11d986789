import { expect, test } from 'vitest';
import { recordFormat } from '../../../src/cli/records/record-format.js';

const record = {
  ...{ topic: 't', partition: 1, offset: 2, epoch: 3, timestamp: 1000, key: null, value: Buffer.from('é%k') },
  headers: [
    { key: 'a', value: Buffer.from('1') },
    { key: 'b', value: null },
  ],
};

test.each([
  ['%t/%p@%o %e\\n', 't/1@2 3\n'],
  ['[%k] %K\\t%v %s %V %S', '[] -1\té%k é%k 4 4'],
  ['%d %T %d{iso} %h', '1000 1000 1970-01-01T00:00:01.000Z a=1,b='],
  ['%v{hex} %v{base64} 100%%v \\\\n', 'c3a9256b w6klaw== 100%v \\n'],
  ['{"offset":%o}', '{"offset":2}'],
])('the record format %s prints its fields', (template, expected) => {
  expect(recordFormat(template)(record).toString()).toBe(expected);
});

test('a record format leaves non-text bytes unchanged, and the format "json" equals --json', () => {
  expect(recordFormat('%v\\0')({ ...record, value: Buffer.of(0xff) })).toEqual(Buffer.of(0xff, 0));
  expect(JSON.parse(recordFormat('json')(record).toString())).toMatchObject({ offset: 2, value: 'é%k' });
});

test.each(['%x', '%v %', '%v{upper}', '%v\\q', 'csv', ''])('the record format %j is refused', (template) => {
  expect(() => recordFormat(template)).toThrow(/invalid format/);
});
