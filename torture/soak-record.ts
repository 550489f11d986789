/** What a soak has done so far, piece by piece, and what it says of that in docs/TESTING.md. Plain data in, text out. */
import { whole } from '../bench/report/format.js';

export const SOAK_LEVELS = ['kill', 'net', 'power', 'store', 'disk', 'sim', 'images'] as const;
export type SoakLevel = (typeof SOAK_LEVELS)[number];

/** Consecutive seeds of one level, played with one commit. */
export interface SoakEntry {
  readonly level: SoakLevel;
  readonly first: number;
  readonly last: number;
  readonly commit: string;
  /** ISO 8601, UTC. */
  readonly began: string;
  readonly ended: string;
  /** Without the pauses between them. */
  readonly spentMs: number;
  readonly acknowledged: number;
  readonly happened: Readonly<Record<string, number>>;
  /** What failed, a line. */
  readonly failure?: string;
  /** The seed that did, where several were played at the same time. Default: the last one. */
  readonly failedSeed?: number;
}

export interface SoakRecord {
  readonly version: 1;
  readonly entries: readonly SoakEntry[];
}

/** What goes on where another entry ended becomes a part of it, so that years of soaking fit on a page. */
export function withEntry({ version, entries }: SoakRecord, next: SoakEntry): SoakRecord {
  // Two soaks of one level have played the same.
  if (next.failure === undefined && next.first < nextSeed({ version, entries }, next.level))
    return { version, entries };
  const before = entries.findLast(({ level }) => level === next.level);
  const failed = before?.failure ?? next.failure;
  if (before?.commit !== next.commit || before.last + 1 !== next.first || failed !== undefined) {
    return { version, entries: [...entries, next] };
  }
  const merged = {
    ...before,
    last: next.last,
    ended: next.ended,
    spentMs: before.spentMs + next.spentMs,
    acknowledged: before.acknowledged + next.acknowledged,
    happened: sumOf([before, next]),
  };
  return { version, entries: entries.map((entry) => (entry === before ? merged : entry)) };
}

/** The one that came further. */
export function laterOf(a: SoakRecord, b: SoakRecord): SoakRecord {
  const end = ({ entries }: SoakRecord): string =>
    entries.reduce((last, { ended }) => (ended > last ? ended : last), '');
  return end(b) > end(a) ? b : a;
}

/** The seed after the last one that was played of a level. */
export function nextSeed({ entries }: SoakRecord, level: SoakLevel): number {
  return 1 + Math.max(0, ...entries.filter((entry) => entry.level === level).map(({ last }) => last));
}

/** Whoever had least of the time so far. */
export function nextLevel({ entries }: SoakRecord, levels: readonly SoakLevel[]): SoakLevel {
  const spentMs = (level: SoakLevel): number =>
    entries.filter((entry) => entry.level === level).reduce((sum, { spentMs }) => sum + spentMs, 0);
  return [...levels].sort((a, b) => spentMs(a) - spentMs(b))[0]!;
}

/** What a soak is to come to at least: what it is called, and how much of it a piece has done. */
const GOALS: readonly (readonly [what: string, least: number, of?: (entry: SoakEntry) => number])[] = [
  ['kills', 2000],
  ['partitions', 200],
  ['power cuts of all nodes', 300],
  ['power cuts of a single store', 1000],
  [
    'records acknowledged by real processes',
    1_000_000,
    ({ level, acknowledged }) => (level === 'sim' ? 0 : acknowledged),
  ],
  ['crash images', 100_000],
  ['simulated clusters', 30_000, ({ level, first, last }) => (level === 'sim' ? last - first + 1 : 0)],
];

function goalsTable(entries: readonly SoakEntry[]): string[] {
  const rows = GOALS.map(([what, least, of = ({ happened }: SoakEntry) => happened[what] ?? 0]) => {
    const done = entries.reduce((sum, entry) => sum + of(entry), 0);
    return `| ${what} | ${plain(done)} | ${plain(least)} | ${done >= least ? 'reached' : `**${plain(least - done)} to go**`} |`;
  });
  return ['| of all commits | done | goal | |', '| --- | ---: | ---: | --- |', ...rows];
}

/** How far it has come, a table by level and commit, and what failed, in Markdown. */
export function soakSummary({ entries }: SoakRecord): string {
  const groups = new Map<string, SoakEntry[]>();
  for (const entry of entries) {
    const key = `${entry.level} ${entry.commit}`;
    groups.set(key, [...(groups.get(key) ?? []), entry]);
  }
  const rows = [...groups.values()].map((group) => {
    const { level, commit, began } = group[0]!;
    const { ended } = group.at(-1)!;
    const failures = group.filter(({ failure }) => failure !== undefined).length;
    const cells = [
      level,
      commit,
      rangesOf(group),
      `${minute(began)} – ${minute(ended)}`,
      plain(group.reduce((sum, { acknowledged }) => sum + acknowledged, 0)),
      happenedIn(group),
      failures === 0 ? 'none' : `${failures}`,
    ];
    return `| ${cells.join(' | ')} |`;
  });
  const failures = entries.flatMap(({ level, last, failure, failedSeed = last }) =>
    failure === undefined ? [] : `- ${level}, seed ${failedSeed}: ${failure}`,
  );
  const acknowledged = entries.reduce((sum, entry) => sum + entry.acknowledged, 0);
  return [
    ...goalsTable(entries),
    '',
    '| level | commit | seeds | from – to (UTC) | acknowledged | what was done | failures |',
    '| --- | --- | --- | --- | ---: | --- | --- |',
    ...rows,
    `| all | | | | ${plain(acknowledged)} | ${happenedIn(entries)} | ${failures.length === 0 ? 'none' : failures.length} |`,
    ...(failures.length === 0 ? [] : ['', 'What failed:', '', ...failures]),
  ].join('\n');
}

const BEGIN = '<!-- soak: written by "npm run soak -- --docs" -->';
const END = '<!-- /soak -->';

/** @throws Error when the page has no place for it */
export function withSummary(page: string, summary: string): string {
  const [begin, end] = [page.indexOf(BEGIN), page.indexOf(END)];
  if (begin < 0 || end < begin) throw new Error(`the page lacks the lines ${BEGIN} and ${END}`);
  return `${page.slice(0, begin + BEGIN.length)}\n${summary}\n${page.slice(end)}`;
}

function rangesOf(entries: readonly SoakEntry[]): string {
  const ranges: [number, number][] = [];
  for (const { first, last } of entries) {
    const before = ranges.at(-1);
    if (before !== undefined && before[1] + 1 === first) before[1] = last;
    else ranges.push([first, last]);
  }
  return ranges.map(([first, last]) => (first === last ? `${first}` : `${first}–${last}`)).join(', ');
}

function sumOf(entries: readonly SoakEntry[]): Record<string, number> {
  const sum: Record<string, number> = {};
  for (const { happened } of entries) {
    for (const [what, times] of Object.entries(happened)) sum[what] = (sum[what] ?? 0) + times;
  }
  return sum;
}

function happenedIn(entries: readonly SoakEntry[]): string {
  const happened = Object.entries(sumOf(entries)).map(([what, times]) => `${what} ${plain(times)}`);
  return happened.join(', ') || '–';
}

function plain(value: number): string {
  return whole(value).replaceAll('\u202f', ',');
}

function minute(time: string): string {
  return time.slice(0, 16).replace('T', ' ');
}
