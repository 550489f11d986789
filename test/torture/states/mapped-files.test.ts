// What readings of a mapped file allow to say about the disk, on traces whose timing is fixed.
import { expect, test } from 'vitest';
import { FileContent } from '../../../torture/trace/file-content.js';
import { Interpreter } from '../../../torture/trace/interpreter.js';
import { parseCalls } from '../../../torture/trace/system-calls.js';
import { TracedDisk } from '../../../torture/trace/traced-disk.js';

const FILE = '3<\\x2f\\x64\\x2f\\x61>';
const SYNC = '1 3.0 msync(0x1000, 2, MS_SYNC) = 0 <2.0>\n';
const WRITE = `1 3.0 pwrite64(${FILE}, "\\x77", 1, 1) = 1 <0.5>\n`;

/** The file /d/a begins as "..". It is read once, when strace has written `before`. */
async function interpret(before: string, after: string, endMs: number, content: string) {
  const start = `1 1.0 open("\\x61", O_RDWR) = ${FILE} <0.1>
1 2.0 mmap(NULL, 2, PROT_READ|PROT_WRITE, MAP_SHARED, ${FILE}, 0) = 0x1000 <0.1>\n${before}`;
  const disk = new TracedDisk(
    1,
    new Map([['a', { kind: 'file', mode: 0o600, mtimeMs: 0, content: FileContent.of(Buffer.from('..')) }]]),
  );
  const reading = {
    beginAt: start.length,
    endAt: start.length,
    endMs,
    files: new Map([['a', [Buffer.from(content)]]]),
  };
  await new Interpreter(disk, '/d', '/d').run(await parseCalls(Buffer.from(start + after)), [reading]);
  return {
    durable: disk.changes.filter(({ text }) => text.startsWith('store')).map(({ durableMs }) => durableMs),
    unseen: disk.unseen,
  };
}

test.for([
  ['during a sync shows what the sync makes durable', SYNC.slice(0, 20), SYNC.slice(20), 4000, 's.', [5000], []],
  ['after a sync leaves the time between them unseen', SYNC, '', 6000, 's.', [6000], [[5000, 6000]]],
  ['before a sync leaves all later time unseen', '', SYNC, 2500, 's.', [5000], [[5000, Infinity]]],
  ['without a sync shows a store that can be lost', '', '', 6000, 's.', [Infinity], []],
  ['that races with a write is ignored', WRITE.slice(0, 20), WRITE.slice(20), 4000, '..', [], []],
  ['after a write to the same page does not order the two', WRITE, '', 4000, 'sw', [4000], [[3500, 4000]]],
] as const)('a reading %s', async ([, before, after, endMs, content, durable, unseen]) => {
  expect(await interpret(before, after, endMs, content)).toEqual({ durable, unseen });
});
