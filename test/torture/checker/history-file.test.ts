// Invalid history lines: each is refused with file, line, what is wrong, and what to do.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { expect, test } from 'vitest';
import { HistoryChecker, checkHistory } from '../../../torture/checker/history-checker.js';
import { checkHistoryFile, checkHistoryStream } from '../../../torture/checker/history-file.js';
import type { Operation } from '../../../torture/checker/operation.js';
import { temporaryDirectory } from '../../log/crash-image.js';

const HEADER = '{"op":"history","version":1}';

const poll = (rest: string): string => `{"op":"poll","partition":"p","consumer":"c","time":1,${rest}}`;
const send = (rest: string): string => `{"op":"send","partition":"p","producer":"w","time":1,${rest}}`;

/** Lines that are refused after a valid header. */
const SECOND_LINES = [
  ['two headers', HEADER, 'one header'],
  ['no JSON', '{"op":}\n', 'invalid JSON'],
  ['a line that was cut off', '{"op":"poll","par', 'the file ends inside this line'],
  ['no object', '[1]', 'is not an object'],
  ['a misspelled op', '{"op":"pol","time":1}', `unknown operation 'pol'; did you mean "poll"?`],
  ['a misspelled field', poll('"hihgWatermark":1'), 'did you mean "highWatermark"?'],
  ['a name of Object', poll('"constructor":1'), 'poll has no field "constructor"'],
  ['a field that is missing', '{"op":"poll","partition":"p","time":1}', 'poll needs "consumer"'],
  ['a wrong offset', poll('"from":-1'), 'from must be a non-negative integer, not -1'],
  ['wrong records', poll('"records":[[1]]'), 'records must be a list of [offset, value, epoch?, timestamp?]'],
  ['next before from', poll('"from":2,"next":1'), 'poll goes back'],
  ['a record behind next', poll('"next":1,"records":[[1,"a"]]'), 'record at 1, and its next is 1'],
  ['a final poll without ends', poll('"final":true'), 'a final poll needs'],
  ['records of a failed poll', poll('"outcome":"failed","records":[[1,"a"]]'), 'its outcome is failed'],
  ['value and values', send('"value":1,"values":[1]'), 'either "value" or "values"'],
  ['too few keys', send('"values":[1,2],"keys":[1]'), '2 values and 1 keys'],
  [
    'an offset without an answer',
    send('"value":1,"offset":1,"outcome":"unknown"'),
    'only an acknowledged send has one',
  ],
  ['half an identity', send('"value":1,"producerId":1'), 'all of producerId, producerEpoch, sequence'],
  ['begin after time', send('"value":1,"begin":2'), 'begin (2) is after time (1)'],
  ['an unknown fault', '{"op":"fault","fault":"fire","time":1}', "fault must be one of 'kill'"],
  ['a kill of nobody', '{"op":"fault","fault":"kill","time":1}', 'fault kill needs "nodes"'],
  ['rot nowhere', '{"op":"fault","fault":"bit-rot","nodes":[1],"time":1}', 'needs "partition" and "offset"'],
];

test.each([
  ['no header', `${send('"value":"a"')}`, 1, 'a history begins with {"op":"history","version":1}'],
  ['another version', '{"op":"history","version":2}', 1, 'version must be one of 1, not 2'],
  ['no op', `${HEADER}\n\n{"time":1}`, 3, 'missing "op"'],
  ['lines out of order', `${HEADER}\n${send('"value":1')}\n{"op":"heal","time":0.5}`, 3, 'before 1 of line 2'],
  ['late settings', `${HEADER}\n${send('"value":1')}\n{"op":"partition","partition":"p"}`, 3, 'before its operations'],
  ...SECOND_LINES.map(([what, line, message]) => [what, `${HEADER}\n${line}`, 2, message]),
])('an invalid history is refused with its line: %s', async (_, text, line, message) => {
  const path = join(temporaryDirectory(), 'history.jsonl');
  writeFileSync(path, text);
  const error = await checkHistoryFile(path).catch((thrown) => thrown);
  expect(error).toMatchObject({ code: 'INVALID_HISTORY' });
  expect(error.message).toContain(`${path}:${line}: `);
  expect(error.message).toContain(message);
});

test('a missing, empty or non-UTF-8 file is refused', async () => {
  const folder = temporaryDirectory();
  await expect(checkHistoryFile(join(folder, 'nothing'))).rejects.toThrow(/cannot read .*nothing: no such file/);
  writeFileSync(join(folder, 'empty'), '\n');
  await expect(checkHistoryFile(join(folder, 'empty'))).rejects.toThrow(/empty is empty: a history begins with/);
  writeFileSync(join(folder, 'latin'), Buffer.from([0x7b, 0xff, 0x0a]));
  await expect(checkHistoryFile(join(folder, 'latin'))).rejects.toThrow(/latin:1: not UTF-8/);
});

test('lines may be cut anywhere between the chunks of a stream', async () => {
  const text = `${HEADER}\r\n${send('"value":"ä"')}\n\n${poll('"records":[[0,"ä"],[1,"x"]]')}`;
  const bytes = Buffer.from(text);
  for (let size = 1; size < 20; size += 1) {
    const chunks = Array.from({ length: Math.ceil(bytes.length / size) }, (_, i) =>
      bytes.subarray(i * size, (i + 1) * size),
    );
    const verdict = await checkHistoryStream(Readable.from(chunks));
    expect(verdict.counts).toEqual({ 'corrupt-served': 1 });
    expect(verdict.anomalies[0]!.lines).toEqual([4]);
  }
});

test('as a library, the checker takes operations as objects, and gives its verdict only once', async () => {
  const operations: Operation[] = [
    { op: 'history', version: 1 },
    { op: 'send', partition: 'p', producer: 1, value: 7, offset: 0, begin: 1, time: 2 },
    { op: 'poll', partition: 'p', consumer: 1, records: [[0, '7']], time: 3 },
  ];
  expect(await checkHistory(operations)).toMatchObject({
    clean: true,
    operations: 2,
    partitions: 1,
    sends: { ok: 1, failed: 0, unknown: 0 },
  });
  const checker = new HistoryChecker({ name: 'mine' });
  for (const operation of operations) checker.add(operation);
  expect(() => checker.add({ op: 'heal', time: Number.NaN })).toThrow('mine:4: heal: time must be a number, not NaN');
  checker.finish();
  expect(() => checker.finish()).toThrow('has finished');
});

test('all anomalies are counted, but only the requested number is kept', async () => {
  const operations: Operation[] = [{ op: 'history', version: 1 }];
  for (let i = 0; i < 5; i += 1) {
    operations.push({ op: 'poll', partition: 'p', consumer: 1, records: [[i, `x${i}`]], time: i });
  }
  const verdict = await checkHistory(operations, { keep: 2 });
  expect(verdict.counts).toEqual({ 'corrupt-served': 5 });
  expect(verdict.anomalies.map((one) => one.offset)).toEqual([0, 1]);
});

test('values that do not identify a record are refused before they slow the checker down', async () => {
  const same = function* (): Generator<Operation> {
    yield { op: 'history', version: 1 };
    for (let i = 0; i < 2000; i += 1) yield { op: 'send', partition: 'p', producer: 1, value: 'x', time: i };
  };
  await expect(checkHistory(same())).rejects.toThrow(/^history:1003: value "x" was sent more than 1000 times/);
});
