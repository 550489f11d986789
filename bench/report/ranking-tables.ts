/** Shows throughput by batch size and codec. A rate is printed only if it differs from the rates above it. */
import { limitsText } from '../../harness/emulation/limits.js';
import { count } from '../../harness/report/format.js';
import type { CellSettings } from '../plan/plan.js';
import { type RankingPlan, rankingsOf } from '../plan/rankings.js';
import { RANKED_BEYOND, type Ranking, rankMeasured } from '../result/rankings.js';
import type { Limit } from '../result/result.js';
import { measured, type Report } from './figures.js';
import type { TextTable } from './loss-tables.js';
import { spanText } from './ranges.js';
import { batchSizeText } from './row-settings.js';

export const LIMIT_HEAD = 'limited by';
const RANKING_HEAD = ['records/s', 'gain', LIMIT_HEAD];

const LIMITS: Readonly<Record<Limit, string>> = {
  client: 'client CPU',
  node: 'broker CPU',
  disk: 'disk',
  network: 'network',
  cluster: 'cluster',
  batches: 'round trips',
  window: 'round trips',
};

const ROUND_TRIPS = 'Round trips: the producer was at its in-flight limit, waiting for acks.';
const UNCLEAR = 'Unclear: no one limit held in most rounds.';
const LIMIT_NOTES: Readonly<Partial<Record<Limit, string>>> = {
  node: 'Broker CPU: its core or the machine was saturated.',
  network: "Network: a broker's link was full.",
  batches: ROUND_TRIPS,
  window: ROUND_TRIPS,
  cluster: 'Cluster: the cluster or the way to it, and not the client.',
};

/** Ranks settings by the throughput of a pipelining producer. Returns a ranking for each of `subjects` that the run has measured. */
export function rankingsIn(result: Report, ...subjects: RankingPlan['subject'][]): Ranking[] {
  return rankMeasured(
    rankingsOf(result.plan).filter(({ subject }) => subjects.includes(subject)),
    (_, settings) =>
      (measured(result, 'pipelined', settings)?.rounds ?? []).map(({ metrics, limitedBy }) => ({
        recordsPerSecond: metrics.recordsPerSecond!,
        ...(limitedBy && { limitedBy }),
      })),
  );
}

/** Names a row's bottleneck. It is unclear if the rounds disagree, or if no resource that the benchmark monitors was saturated. */
export function limitText(limit: Limit | undefined): string {
  return limit ? LIMITS[limit] : 'unclear';
}

/** The note under a table, which explains the rows' bottlenecks where their names are not self-explanatory. */
export function limitNote(rows: readonly { readonly limitedBy?: Limit | undefined }[]): string {
  return [...new Set(rows.flatMap(({ limitedBy }) => (limitedBy ? (LIMIT_NOTES[limitedBy] ?? []) : UNCLEAR)))].join(
    ' ',
  );
}

/** @param counts the rounds of each of a table's loads */
export function roundsText(...counts: number[]): string {
  return Math.max(...counts) === 1 ? 'One round so far' : `Ranges span ${spanText(counts, String)} rounds`;
}

/** The cells under `RANKING_HEAD`, for each row. */
function rankingCells({ subject, rows }: Ranking): string[][] {
  return rows.map((row, i) => {
    const { verdict, like, rates } = row;
    const limit = limitText(row.limitedBy);
    if (like !== undefined) {
      const other = settingText(subject, rows[like]!.settings);
      return [verdict === 'same' ? `same as ${other}` : 'too noisy to rank', '', limit];
    }
    const gains = rates.map((rate, round) => rate / rows[0]!.rates[round]!);
    const gain = spanText(gains, (one) => `${Number(one.toPrecision(2))}`);
    return [spanText(rates, count), i === 0 ? '' : `${gain}×`, limit];
  });
}

export function batchingTables(result: Report): TextTable[] {
  const shown = rankingsIn(result, 'batch', 'compression');
  if (shown.length === 0) return [];
  const rows = shown.flatMap((ranking) =>
    rankingCells(ranking).map((cells, i) => {
      const { settings } = ranking.rows[i]!;
      const link = ranking.emulated ? [limitsText({ linkMbps: ranking.emulated.linkMbps ?? 0 }) || 'unlimited'] : [];
      return [settingText('batch', settings), settings.compression, ...link, ...cells];
    }),
  );
  const left = ['batch', 'codec', ...(shown[0]!.emulated ? ['link'] : [])];
  return [
    {
      title: 'Throughput by batch size and codec',
      head: [...left, ...RANKING_HEAD],
      rows,
      leftColumns: left.length,
      note: `One producer with acks=all, at full speed. ${roundsText(...shown.map((one) => one.rows[0]!.rates.length))}; "same" is within ${Math.round(100 * (RANKED_BEYOND - 1))} %. ${limitNote(shown.flatMap((one) => one.rows))}`.trim(),
    },
  ];
}

function settingText(subject: Ranking['subject'], settings: CellSettings): string {
  return subject === 'compression' ? settings.compression : batchSizeText(settings);
}
