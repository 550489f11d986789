import { homedir } from 'node:os';
import { expect, test } from 'vitest';
import { formatAddress, parseAddress, parseBrokers } from '../../src/input/address.js';
import { printable, printableLines, quoted, shellWord } from '../../src/input/terminal-text.js';
import {
  named,
  parseAcks,
  parseBoolean,
  parseChoice,
  parseDuration,
  parseInteger,
  parseList,
  parsePath,
  parseSize,
} from '../../src/input/values.js';

const refused = (message: string) =>
  expect.objectContaining({ code: 'INVALID_CONFIG', message: expect.stringContaining(message) });

test.each([
  [['16384', '16k', '16K', '16kb', '16KB', '16KiB', '16 KiB', '16Ki', ' 16kib ', '16_384', '16384 bytes'], 16_384],
  [['1.5m', '1.5MB', '1.5 MiB', '1536k'], 1_572_864],
  [['1.5GiB'], 1_610_612_736],
  [['2T'], 2_199_023_255_552],
  [['0.1k', '102b'], 102],
])('the sizes %j are parsed as %d bytes', (texts, bytes) => {
  expect(texts.map((text) => parseSize(text))).toEqual(texts.map(() => bytes));
});

test.each(['', 'k', '16q', '1,5m', '1,000', '1.000', '-1', '16kk', '16ib', '99999999t', '1 2'])(
  'size %j is refused',
  (text) => expect(() => parseSize(text)).toThrow(refused(`invalid size "${text}"`)),
);

test.each([
  [['7d', '7D', '7 days', '1w', '168h', '604800000', '604_800_000'], 604_800_000],
  [['1.5m', '90s', '1m30s', '1 min 30 sec', '90000ms'], 90_000],
  [['1.1s'], 1100],
])('durations %j are %d ms', (texts, ms) => {
  expect(texts.map((text) => parseDuration(text, 'ms'))).toEqual(texts.map(() => ms));
});

test('a duration without a unit takes the default unit of its setting', () => {
  expect(['90', '0.5', '.5', '1e2', '500ms', '2h'].map((text) => parseDuration(text, 's'))).toEqual([
    90, 0.5, 0.5, 100, 0.5, 7200,
  ]);
});

test.each(['', 'd', '1M', '1y', '1h30', '60.000', '1,5h', '0.5ms', '-1', '-5s', 'soon'])(
  'duration %j is refused',
  (text) => expect(() => parseDuration(text, 'ms')).toThrow(refused(`invalid duration "${text}"`)),
);

test('-1 is accepted where the bounds allow it, and errors give the bounds with their unit', () => {
  expect([parseSize('-1', [-1, 10]), parseDuration('-1', 'ms', [-1, 10])]).toEqual([-1, -1]);
  expect(() => parseSize('1k', [2 ** 20, 2 ** 30])).toThrow(refused('expected 1MiB to 1GiB'));
  expect(() => parseDuration('2m', 'ms', [1, 60_000])).toThrow(refused('expected 1ms to 60000ms'));
});

test('integers are parsed in every spelling, and ambiguous ones are refused', () => {
  expect(['42', ' 042', '0x2A', '1_000', '1e3'].map((text) => parseInteger(text))).toEqual([42, 42, 42, 1000, 1000]);
  for (const text of ['', '1.000', '1,000', '-1', '4x', '5m', '1KiB', '1.0005k', '9007199254740993']) {
    expect(() => parseInteger(text)).toThrow(refused('an integer, at least 0'));
  }
});

test('acks are parsed in any case, -1 means all, and other values are refused', () => {
  expect(['0', '1', 'all', 'ALL', '-1', ' All '].map(parseAcks)).toEqual([0, 1, 'all', 'all', 'all', 'all']);
  expect(() => named('--acks', () => parseAcks('2'))).toThrow(
    refused('--acks: invalid acks "2": expected 0, 1 or all'),
  );
});

test('booleans, choices and lists are parsed, and invalid ones are refused', () => {
  expect(['yes', 'TRUE', 'on', 'No', 'false', 'off'].map(parseBoolean)).toEqual([
    true,
    true,
    true,
    false,
    false,
    false,
  ]);
  expect(() => parseBoolean('maybe')).toThrow(refused('true or false'));
  expect(parseChoice('SYNC', ['async', 'sync'])).toBe('sync');
  expect(parseList(' a, b ,c,')).toEqual(['a', 'b', 'c']);
  for (const text of ['', ',', 'a,,b']) expect(() => parseList(text)).toThrow(refused('invalid list'));
});

test('broker lists are parsed, and invalid addresses are refused', () => {
  expect(parseBrokers('a:1, [::1]:2 ,10.0.0.1:65535').map(formatAddress)).toEqual(['a:1', '[::1]:2', '10.0.0.1:65535']);
  expect(parseAddress('a:0')).toEqual({ host: 'a', port: 0 });
  for (const text of ['a', 'a:0', 'a:65536', '::1:2', 'a:1 b:2', 'a:1;b:2']) {
    expect(() => parseBrokers(text)).toThrow(refused(`invalid address "${text}"`));
  }
  expect(() => parseBrokers('PLAINTEXT://a:1')).toThrow(refused('without a scheme'));
});

test('only a leading ~ is the home directory', () => {
  expect(['~', '~/a', './~/a', 'a~', '~a'].map(parsePath)).toEqual([homedir(), `${homedir()}/a`, './~/a', 'a~', '~a']);
});

test('a value of a million characters is refused with a short message', () => {
  for (const text of ['1'.repeat(1e6), `1${' '.repeat(1e6)}x1`, '1s'.repeat(5e5).concat('!')]) {
    for (const parse of [parseSize, parseInteger, parseBrokers, (each: string) => parseDuration(each, 'ms')]) {
      expect(() => parse(text)).toThrow(/^.{1,250}$/);
    }
  }
});

test('text for terminals has no control characters, and escaped JSON keeps its value', () => {
  const text = 'a\u001b[2J\u009b\u202eb\r\n\t日本👩‍💻';
  expect(printable(text)).toBe('a\\u001b[2J\\u009b\\u202eb\\r\\n\\t日本👩‍💻');
  expect(printableLines(text)).toBe('a\\u001b[2J\\u009b\\u202eb\\r\n\t日本👩‍💻');
  expect(JSON.parse(printableLines(JSON.stringify({ text }, null, 2)))).toEqual({ text });
  expect(quoted('\u0007')).toBe('"\\u0007"');
  expect(['./d1', "my data's", '~/x', '$HOME'].map(shellWord)).toEqual(['./d1', "'my data'\\''s'", "'~/x'", "'$HOME'"]);
});
