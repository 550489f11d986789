/** A soak is played in pieces: where the next one begins, and what it says of all of them. */
import { existsSync, readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import {
  laterOf,
  nextLevel,
  nextSeed,
  type SoakEntry,
  type SoakRecord,
  soakSummary,
  withEntry,
  withSummary,
} from '../../torture/soak-record.js';

function entry(level: SoakEntry['level'], first: number, last: number, minutes: number): SoakEntry {
  const ended = new Date(Date.UTC(2026, 0, 1, 10, minutes)).toISOString();
  const began = '2026-01-01T10:00:00.000Z';
  const spentMs = minutes * 60_000;
  return { level, first, last, commit: 'abc1234', began, ended, spentMs, acknowledged: 1500, happened: { kills: 7 } };
}

test('each level goes on with its own next seed, and the one that had the least time is next', () => {
  const record = {
    version: 1,
    entries: [entry('kill', 1, 1, 9), entry('sim', 1, 20, 5), entry('kill', 2, 2, 1)],
  } as const;
  expect([nextSeed(record, 'kill'), nextSeed(record, 'sim'), nextSeed(record, 'net')]).toEqual([3, 21, 1]);
  expect(nextLevel(record, ['kill', 'sim'])).toBe('sim');
  expect(nextLevel(record, ['kill', 'sim', 'net'])).toBe('net');
});

test('seeds that follow each other become one entry, but not across commits, gaps and failures', () => {
  const entries = [
    entry('kill', 1, 1, 1),
    entry('sim', 1, 20, 2),
    entry('kill', 2, 2, 3),
    { ...entry('kill', 3, 3, 4), commit: 'def5678' },
    { ...entry('kill', 4, 4, 5), commit: 'def5678', failure: 'lost-write' },
    { ...entry('kill', 5, 5, 6), commit: 'def5678' },
    { ...entry('kill', 7, 7, 7), commit: 'def5678' },
  ];
  const record = entries.reduce(withEntry, { version: 1, entries: [] } as SoakRecord);
  const spans = record.entries.map(({ level, first, last }) => `${level} ${first}..${last}`);
  expect(spans).toEqual(['kill 1..2', 'sim 1..20', 'kill 3..3', 'kill 4..4', 'kill 5..5', 'kill 7..7']);
  expect(record.entries[0]).toMatchObject({ spentMs: 4 * 60_000, acknowledged: 3000, happened: { kills: 14 } });
  expect(record.entries[0]!.ended).toBe(entries[2]!.ended);
});

test('a seed that two soaks have played counts once, and a failure of it is never dropped', () => {
  const record: SoakRecord = { version: 1, entries: [entry('kill', 1, 2, 1)] };
  expect(withEntry(record, entry('kill', 2, 2, 2))).toEqual(record);
  expect(withEntry(record, { ...entry('kill', 2, 2, 2), failure: 'lost-write' }).entries).toHaveLength(2);
});

test('of two records the one that came further counts', () => {
  const record = (minutes: number): SoakRecord => ({ version: 1, entries: [entry('kill', 1, 1, minutes)] });
  const none: SoakRecord = { version: 1, entries: [] };
  expect(laterOf(record(2), record(3)).entries[0]!.spentMs).toBe(180_000);
  expect(laterOf(record(3), record(2)).entries[0]!.spentMs).toBe(180_000);
  expect(laterOf(none, record(2)).entries.length).toBe(1);
  expect(laterOf(record(2), none).entries.length).toBe(1);
});

test('the summary counts what was done, and names what failed', () => {
  const failed = { ...entry('kill', 3, 3, 4), failure: 'lost-write: sync-0: …' };
  const summary = soakSummary({ version: 1, entries: [entry('kill', 1, 1, 1), entry('kill', 2, 2, 2), failed] });
  expect(summary).toContain('| kill | abc1234 | 1–3 | 2026-01-01 10:00 – 2026-01-01 10:04 | 4,500 | kills 21 | 1 |');
  expect(summary).toContain('| all | | | | 4,500 | kills 21 | 1 |');
  expect(summary).toContain('- kill, seed 3: lost-write: sync-0: …');
});

test('the summary says how far each goal is, and simulated records do not count as real ones', () => {
  const summary = soakSummary({ version: 1, entries: [entry('kill', 1, 1, 1), entry('sim', 101, 30_100, 2)] });
  expect(summary).toContain('| simulated clusters | 30,000 | 30,000 | reached |');
  expect(summary).toContain('| records acknowledged by real processes | 1,500 | 1,000,000 | **998,500 to go** |');
});

test('of seeds that are played at the same time the one that failed is named, and not the last one', () => {
  const failed = { ...entry('sim', 1, 20, 4), failure: 'two leaders', failedSeed: 19 };
  expect(soakSummary({ version: 1, entries: [failed] })).toContain('- sim, seed 19: two leaders');
});

test('docs/TESTING.md has a place for it, and what stood there is replaced', () => {
  const page = readFileSync(new URL('../../docs/TESTING.md', import.meta.url), 'utf8');
  const once = withSummary(page, 'one');
  expect(withSummary(once, 'two')).toBe(once.replace('\none\n', '\ntwo\n'));
});

test('each failure of the soak that is committed is listed with its fix, and with a test that exists, or as open', () => {
  const path = (name: string): URL => new URL(`../../${name}`, import.meta.url);
  const page = readFileSync(path('docs/TESTING.md'), 'utf8');
  const rows = page.matchAll(/^\| ([^|]+) \|.*\| [\da-f]{7} \| `(test\/issues\/.+)` \|$/gm);
  const listed = [...rows].flatMap(([, seeds, file]) => (existsSync(path(file!)) ? seeds!.split(', ') : []));
  listed.push(...[...page.matchAll(/^\*\*Open: (.+?)\.\*\*/gm)].flatMap(([, seeds]) => seeds!.split(', ')));
  const { entries }: SoakRecord = JSON.parse(readFileSync(path('docs/soak.json'), 'utf8'));
  for (const { level, last, failure, failedSeed = last } of entries)
    if (failure !== undefined) expect(listed).toContain(`${level} ${failedSeed}`);
});
