// Every flag of every command reads numbers, sizes, durations and choices as docs/reference/configuration.md says.
import type { Command, Option } from 'commander';
import { expect, test } from 'vitest';
import { planFrom } from '../../bench/plan/options.js';
import { entryOf } from '../../src/cli/policy-command.js';
import { COMMANDS } from '../../src/cli/program.js';
import { varve } from './varve.js';

const NUMERIC = /[<[](n|number|count|ids?|port|size|bytes|duration|time|s|seconds|ms|ratio|percent)[>\]]/;

/** For each kind of value, how to write a number with a unit. */
const WITH_UNIT = {
  count: (n: number) => `${n / 1000}k`,
  size: (n: number) => `${n / 1024}KiB`,
  milliseconds: (n: number) => `${n / 1000}s`,
  seconds: (n: number) => `${n * 1000}ms`,
};

function flagsOf(command: Command, path = command.name()): { path: string; option: Option }[] {
  return [
    ...command.options.filter((option) => option.required || option.optional).map((option) => ({ path, option })),
    ...command.commands.flatMap((each) => flagsOf(each, `${path} ${each.name()}`)),
  ];
}

const flags = (await Promise.all([...COMMANDS.values()].map((load) => load()))).flatMap((each) => flagsOf(each));

/** Parses a flag's value; undefined if refused. `varve bench` parses late, since scenario files share its flags. */
function read(option: Option, text: string): string | undefined {
  try {
    const { parseArg = () => planFrom({ [option.attributeName()]: text }) } = option;
    return JSON.stringify(parseArg(text, option.defaultValue));
  } catch {
    return undefined;
  }
}

test('a flag that takes a number takes every spelling of it, with or without a unit', () => {
  let checked = 0;
  for (const { path, option } of flags) {
    if (option.parseArg === undefined && path.startsWith('bench ')) continue;
    const name = `${path} ${option.flags}`;
    const n = [3, 100, 2048, 2 ** 26].find((each) => read(option, `${each}`) !== undefined);
    if (n === undefined || read(option, 'word') !== undefined || (option.parseArg === undefined && path !== 'bench')) {
      // The benchmark reads --max-bytes when it connects, and refuses its emulation flags without the addon.
      if (path !== 'bench') expect(name).not.toMatch(NUMERIC);
      continue;
    }
    const value = read(option, `${n}`);
    for (const text of [` ${n} `, `0_${n}`, `${n}e0`, `0x${n.toString(16)}`])
      expect.soft(read(option, text), `${name}: ${text}`).toBe(value);
    expect
      .soft(
        Object.values(WITH_UNIT).map((spell) => read(option, spell(n))),
        name,
      )
      .toContain(value);
    checked++;
  }
  expect(checked).toBeGreaterThan(150);
});

test('the subcommands of varve bench refuse a non-numeric value with the error of the shared parsers', async () => {
  const needed = { 'bench knee': ['--p99', '1'], 'bench ab': [], 'bench micro': [], 'bench peers': [] };
  for (const [command, args] of Object.entries(needed)) {
    for (const { path, option } of flags) {
      if (path !== command || !NUMERIC.test(option.flags) || option.long === '--strikes') continue;
      const { stderr } = await varve(...path.split(' '), ...args, option.long!, 'word');
      expect(stderr, `${path} ${option.flags}`).toMatch(/invalid (value|size|duration) "word"/);
    }
  }
});

test('flag values from a list of choices are case-insensitive', () => {
  for (const { option } of flags) {
    for (const choice of option.argChoices ?? [])
      expect(option.parseArg!(choice.toUpperCase(), undefined)).toBe(option.parseArg!(choice, undefined));
  }
});

test('k is 1000 in a count and 1024 in a size', () => {
  expect(planFrom({ rate: '20k', size: '2k' })).toMatchObject({ ratePerSecond: 20_000, recordBytes: [2048] });
  const policy = ['max-length=1.5M', 'max-length-bytes=2k', 'max-age=1h30m', 'max-age=1M'];
  expect(policy.map((pair) => entryOf(pair)[1])).toEqual([1_500_000, 2048, '5400s', '1M']);
});
