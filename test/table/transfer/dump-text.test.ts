// A dump's lines are what JSON.stringify makes of the keys and values, whatever their bytes and wherever a chunk ends.
import { expect, test } from 'vitest';
import { dumpChunks, jsonLine } from '../../../src/cli/records/dump-text.js';
import { jsonBytes } from '../../../src/cli/records/record-text.js';

test('every byte, text of any script and a value longer than a chunk are written as JSON', async () => {
  const values = [
    ...Array.from({ length: 256 }, (_, byte) => Buffer.of(0x61, byte, 0x62)),
    ...['', '{"a":"\\"}', 'é😀', 'a\u202eb', '"'.repeat(700_000), `${'x'.repeat(700_000)}\n`].map((text) =>
      Buffer.from(text),
    ),
  ];
  const entries = values.map((value, i) => ({ key: value.subarray(0, 9), value, expiresAt: i % 2 && 1e12 + i }));
  async function* pages() {
    for (const part of [entries, [], entries]) yield { revision: 7, entries: part };
  }
  const chunks: Buffer[] = [];
  for await (const chunk of dumpChunks(pages())) chunks.push(chunk);
  const lines = entries
    .map(({ key, value, expiresAt }) =>
      jsonLine({ key: jsonBytes(key), value: jsonBytes(value), expiresAt: expiresAt || undefined }),
    )
    .join('');
  const expected = `{"dump":"varve-table","version":1,"revision":7}\n${lines}${lines}{"keys":${2 * entries.length}}\n`;
  expect(Buffer.concat(chunks).toString() === expected).toBe(true);
});
