import { expect, test } from 'vitest';
import { planFrom } from '../../bench/plan/options.js';
import { cellName } from '../../bench/plan/plan.js';
import { rankingsOf } from '../../bench/plan/rankings.js';
import { resultPage } from '../../bench/report/html.js';
import { overviewTables } from '../../bench/report/overview.js';
import { strikeOutcome } from '../../bench/report/progress-text.js';
import { resultText } from '../../bench/report/table.js';
import { rank } from '../../bench/result/rankings.js';
import { randomFrom } from '../../harness/statistics.js';
import { rankedResult } from './ranked-result.js';

const plan = planFrom({ preset: 'start' });
const verdictOf = (...rates) =>
  rank(
    rankingsOf(plan)[1],
    rates.map((rounds) => rounds.map((recordsPerSecond) => ({ recordsPerSecond }))),
  ).rows.at(-1).verdict;

test('each setting is ranked under the load that it limits, beside its loss', async () => {
  const [durability, batching] = overviewTables(await rankedResult());
  expect(durability.rows.map((row) => row.join('|').replaceAll('\u202f', ''))).toEqual([
    'all|sync|flush.messages=1|4.0 ms|60.0k|0|0',
    'all|async||2.0 ms|60.0k|0|200 (20 ms)',
    'all|none|acks=all|2.0 ms|60.0k|0|5000 (500 ms*)',
    '1|sync||3.0 ms|60.0k|4800 (480 ms*)|0, but can lose',
    '1|none|acks=1|1.0 ms|60.0k|4800 (480 ms*)|0, but can lose',
    '0|sync||cannot wait|60.0k|5100 (510 ms*)|5100 (510 ms)',
  ]);
  expect(batching.rows.map((row) => row.join('|'))).toEqual([
    '1 record|none|1 Gbit/s|1.25k||batches in flight',
    '16 KiB|none|1 Gbit/s|20.0k|16×|batches in flight',
    '256 KiB|none|1 Gbit/s|60.0k|48×|link',
    '256 KiB|none|50 Mbit/s|3.00k||link',
    '256 KiB|lz4|50 Mbit/s|12.0k|4×|link',
    '256 KiB|zstd|50 Mbit/s|21.0k|7×|link',
  ]);
});

test('a pause of 100 ms takes less than a tenth off a round of acks=all', async () => {
  const { rankings } = await rankedResult((_, { seconds, warmUpSeconds }) => 1 - 0.1 / (warmUpSeconds + seconds));
  const { rows } = rankings.find(({ subject }) => subject === 'pipelined');
  const rates = rows.filter(({ settings }) => settings.acks === 'all').flatMap((row) => row.rates);
  expect(rates).toHaveLength(12);
  expect(Math.min(...rates)).toBeGreaterThan(0.9 * 60_000);
});

test('the terminal has about one screen, and settings to paste only for the client that was asked for', async () => {
  const result = await rankedResult();
  const text = resultText(result);
  expect(text.trim().split('\n').length).toBeLessThanOrEqual(55);
  expect(text).not.toContain('compression.type');
  expect(resultText(result, 'java')).toContain('compression.type=zstd');
  expect(resultText(result, 'java')).not.toContain('KafkaJS');
});

test('the last screen says what safety costs each kind of producer, and what acks=1 risks', async () => {
  const lines = resultText(await rankedResult())
    .trim()
    .split('\n');
  for (const line of lines) expect(line.length, line).toBeLessThanOrEqual(100);
  // The paths of two files and the prompt fill up the 24 lines.
  const screen = lines.slice(-21).join(' ').replace(/\s+/g, ' ');
  expect(screen).toContain('3 ms per write (4.0 against 1.0 ms) for a producer that waits');
  expect(screen).toContain('no measurable throughput (60.0k against 60.0k records/s, both limited by the link)');
  expect(screen).toContain('while it was isolated: 480 ms of writes (4 800 records)');
  expect(screen).toContain('on emulated hardware. acks=all alone cost 1 ms per write.');
  expect(screen).toContain('flush=async limits that to 50 ms');
});

test.each([
  [[0.9, 0.9, 0.9, 0.9], '10\u00a0% of the throughput (54.0k against 60.0k'],
  [[0.9, 0.9, 1.1, 0.9], 'no measurable throughput (54.0k against 60.0k'],
  [[0.5, 0.5, 1.1, 0.5], 'too noisy to measure (30.0k–66.0k against 60.0k'],
])('safety at %j of the rate costs "%s"', async (shares, text) => {
  let round = 0;
  const result = await rankedResult((cell) =>
    cellName(cell) === cellName({ ...rankingsOf(plan)[0].settings[0], producers: 1 }) ? shares[round++ % 4] : 1,
  );
  expect(result.answers[0].verdicts[1].reason).toContain(text);
});

test('both tables give the safe setting the same rate', async () => {
  let measurements = 0;
  const [durability, batching] = overviewTables(await rankedResult(() => 1 + measurements++ / 100));
  expect(durability.rows[0][4]).toBe(batching.rows[2][3]);
});

test.each([
  ['in one batch', { windowMs: 0 }, 480],
  ['below the offered rate', { windowMs: 700 }, 700],
])('a loss %s has the span of its writes', async (_, change, spanMs) => {
  const { survival, ...result } = await rankedResult();
  const changed = { ...result, survival: survival.map((one) => ({ ...one, ...change })) };
  expect(overviewTables(changed)[0].rows[4][5]).toBe(`4\u202f800 (${spanMs} ms*)`);
});

test('a loss that showed only at the low rate names that rate', async () => {
  const { survival, ...result } = await rankedResult();
  const strikes = [
    { rate: 'high', lost: 0 },
    { rate: 'low', lost: 6 },
  ];
  const slow = survival.map((one) => ({ ...one, verified: { ...one.verified, lost: 6 }, windowMs: 0, strikes }));
  expect(overviewTables({ ...result, survival: slow })[0].rows[1][6]).toBe('6 at 300/s (20 ms)');
  expect(strikeOutcome({ rate: 'high' }, [slow[0]])).toMatch(/lost 6 records at 300\/s$/);
});

test('the table states the spread of its rates', async () => {
  let round = 0;
  const result = await rankedResult(({ flush }) => (flush === 'async' && round++ % 2 === 0 ? 0.85 : 1));
  const [{ note }] = overviewTables(result);
  expect(note).toContain('which differ by up to 15\u00a0%');
});

test('the JSON begins with the rankings and rows of 0.4.0', async () => {
  const { rankings } = await rankedResult();
  expect(rankings.slice(0, 3).map(({ subject }) => subject)).toEqual(['durability', 'batch', 'compression']);
  const rows = rankings[0].rows.map(({ settings }) => `${settings.acks} ${settings.flush}`);
  expect(rows.slice(0, 5)).toEqual(['all sync', 'all async', 'all none', '1 sync', '0 sync']);
});

test('a run without faults claims no loss and no safety', async () => {
  const result = { ...(await rankedResult()), survival: [], lossByBatching: [] };
  expect(resultText(result)).toContain('acks=1 can lose');
  expect(resultText(result)).not.toContain('lost nothing');
  expect(resultPage(result)).not.toContain('What it loses');
});

test('the rates of a single round at full speed are not shown', async () => {
  const result = await rankedResult();
  expect(resultText(result) + resultPage(result)).not.toMatch(/Throughput: |peak records\/s.*\n.*sync/);
});

test('a small difference is the same, and a large one counts only if every round has it', () => {
  expect(verdictOf([100, 100, 100, 100], [115, 115, 115, 115])).toBe('same');
  expect(verdictOf([100, 100, 100, 100], [150, 150, 90, 150])).toBe('undecided');
  expect(verdictOf([100, 50, 100, 100], [150, 75, 150, 150])).toBe('distinct');
  expect(verdictOf([100, 100, 100, 100], [50, 50, 50, 50])).toBe('distinct');
});

test('equal settings whose rounds vary by 15 % are ranked in under one run of a hundred', () => {
  const random = randomFrom(1);
  const rounds = () => [0, 1, 2, 3].map(() => 85 + 30 * random());
  const verdicts = Array.from({ length: 2000 }, () => verdictOf(rounds(), rounds()));
  expect(verdicts.filter((one) => one === 'distinct').length).toBeLessThan(20);
});

test("codecs are ranked on the user's own link or cluster, if there is one", () => {
  const own = { ...plan, environments: [{ name: 'custom', emulated: { linkMbps: 10_000 } }] };
  expect(rankingsOf(own)[2].emulated).toEqual({ linkMbps: 10_000 });
  const remote = rankingsOf(planFrom({}, 'kafka')).flatMap(({ settings }) => settings);
  expect(remote.map(({ environment }) => environment)).toEqual(Array(12).fill('kafka'));
});
