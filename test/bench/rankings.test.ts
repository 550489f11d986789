import { parseHTML } from 'linkedom';
import { expect, test } from 'vitest';
import { slowFollowerOf } from '../../bench/plan/light-loads.js';
import { planFrom } from '../../bench/plan/options.js';
import { cellName } from '../../bench/plan/plan.js';
import { rankingsOf } from '../../bench/plan/rankings.js';
import { shownAnswers } from '../../bench/report/advice.js';
import { reportOf } from '../../bench/report/figures.js';
import { resultPage } from '../../bench/report/html.js';
import { overviewTables } from '../../bench/report/overview.js';
import { strikeOutcome } from '../../bench/report/progress-text.js';
import { steadyTables } from '../../bench/report/steady-figures.js';
import { resultText, Screen } from '../../bench/report/table.js';
import { impossibleFigures } from '../../bench/result/cross-checks.js';
import { rank } from '../../bench/result/rankings.js';
import { randomFrom } from '../../harness/statistics.js';
import { rankedResult } from './ranked-result.js';

const plan = planFrom({ preset: 'start' });
const verdictOf = (...rates) =>
  rank(
    rankingsOf(plan)[1],
    rates.map((rounds) => rounds.map((recordsPerSecond) => ({ recordsPerSecond }))),
  ).rows.at(-1).verdict;

const plain = (text) => text.replaceAll('\u202f', '').replace(/\s+/g, ' ');
const tablesOf = (result) => overviewTables(reportOf(result));
const firstAnswer = (result) => plain(shownAnswers(reportOf(result))[0].reasons.join(' '));
const isSafe = (cell) => cellName(cell) === cellName({ ...rankingsOf(plan)[0].settings[0], producers: 1 });

test('each setting is ranked under the load that it limits, beside its tail and its loss', async () => {
  const [durability, batching] = tablesOf(await rankedResult());
  expect(durability.rows.map((row) => plain(row.join('|')))).toEqual([
    'all|sync|4.0 ms|60.0k|network|20.0k|round trips|4.0 ms|4.0 ms|0|0',
    'all|async|2.0 ms|60.0k|network|40.0k|round trips|2.0 ms|2.0 ms|0|200 (last 20 ms)†',
    'all|none|2.0 ms|60.0k|network|40.0k|round trips|2.0 ms|2.0 ms|0|5000*†',
    '1|sync|3.0 ms|60.0k|network|26.7k|round trips|3.0 ms|4.0 ms|4800*|0 this time',
    '1|none|1.0 ms|60.0k|network|60.0k|network|1.0 ms|2.0 ms|4800*|0 this time†',
    '0|sync|no ack|60.0k|network|60.0k|network|no ack|4.0 ms|5100*|5100 (last 510 ms)',
  ]);
  expect(durability.note).toContain('† The partition stayed offline until an operator accepted a possible loss.');
  expect(durability.note).toContain('* Grows with the time that the leader is isolated (here 500 ms)');
  expect(batching.rows.map((row) => row.join('|'))).toEqual([
    '1 record|none|1 Gbit/s|1.25k||round trips',
    '16 KiB|none|1 Gbit/s|20.0k|16×|round trips',
    '256 KiB|none|1 Gbit/s|60.0k|48×|network',
    '256 KiB|none|50 Mbit/s|3.00k||network',
    '256 KiB|lz4|50 Mbit/s|12.0k|4×|network',
    '256 KiB|zstd|50 Mbit/s|21.0k|7×|network',
  ]);
});

test('a run that is out of time ranks by two rounds, and says so', async () => {
  const result = await rankedResult(undefined, undefined, false);
  expect(result.rankings.flatMap(({ rows }) => rows.filter(({ rates }) => rates.length !== 2))).toEqual([]);
  expect(tablesOf(result)[1].note).toContain('Ranges span 2 rounds');
});

test('the time of acks=0, which waits for no round trip, does not make a run invalid', async () => {
  expect(impossibleFigures({ ...(await rankedResult()), cells: [] }).filter((line) => line.includes('acks=0'))).toEqual(
    [],
  );
});

test('a limit is named only if most rounds had it', () => {
  const limitOf = (...limits) =>
    rank(rankingsOf(plan)[1], [limits.map((limitedBy) => ({ recordsPerSecond: 1, limitedBy }))]).rows[0].limitedBy;
  expect(limitOf('network', 'network', undefined, 'network')).toBe('network');
  expect(limitOf('network', 'network', 'node', undefined)).toBeUndefined();
});

test('all settings of a table get rounds of the same length, and the steady ones the same rate and a consumer', async () => {
  const loads = [];
  await rankedResult((cell, { seconds, window, ratePerSecond, consumer }) => {
    loads.push({ cell, seconds, window, ratePerSecond, consumer });
    return 1;
  });
  const pipelined = rankingsOf(plan)[3].settings.map((cell) => cellName({ ...cell, producers: 1 }));
  const atPeak = loads.filter(({ cell, window }) => window === plan.window && pipelined.includes(cellName(cell)));
  expect(atPeak).toHaveLength(6 * 4);
  expect(new Set(atPeak.map(({ seconds }) => seconds)).size).toBe(1);
  const steady = loads.filter(({ ratePerSecond }) => ratePerSecond !== undefined);
  expect(new Set(steady.map(({ ratePerSecond, consumer }) => `${ratePerSecond} ${consumer}`))).toEqual(
    new Set(['5000 true']),
  );
});

test("only the wait for all in-sync replicas is called Kafka's acks=all, and a slow follower shows the difference", async () => {
  const result = await rankedResult();
  expect(steadyTables(reportOf(result))[1].rows.map((row) => plain(row.slice(0, 5).join('|')))).toEqual([
    'majority|sync|healthy|4.0 ms|–',
    'majority|sync|slow|4.0 ms|8.0 ms',
    'all three|sync|healthy|4.0 ms|–',
    'all three|sync|slow|24 ms|48 ms',
    'majority|none|healthy|2.0 ms|–',
    'majority|none|slow|2.0 ms|4.0 ms',
    'all three|none|healthy|2.0 ms|–',
    'all three|none|slow|22 ms|44 ms',
  ]);
  expect(firstAnswer(result)).toContain(
    "With one follower 20 ms slower, Varve's p99 until the ack was 44 ms when it waited for all three, and 4.0 ms for a majority",
  );
  const labels = [...parseHTML(resultPage(result)).document.querySelectorAll('.safety text')].map(
    (one) => one.textContent,
  );
  expect(labels.filter((_, i) => labels[i + 1] === "as Kafka's acks=all")).toEqual(['all three, none']);
});

test.each([{ acks: '1' }, { acks: '0' }, { acks: 'all' }, { flush: 'async' }, { batch: '16k', compression: 'zstd' }])(
  'a run that is filtered by %j reports only those settings',
  async (flags) => {
    const result = await rankedResult(undefined, undefined, false, flags);
    const shown = result.rankings.flatMap(({ rows }) => rows.map(({ settings }) => settings));
    for (const name of Object.keys(flags))
      expect(new Set(shown.map((one) => one[name]))).toEqual(new Set(result.plan[name]));
    expect(resultText(result)).not.toMatch(/undefined|NaN/);
  },
);

test('a slow follower is planned only where the slow node can be nothing but a follower', () => {
  expect(slowFollowerOf(plan).settings).toHaveLength(4);
  for (const flags of [{ partitions: '3' }, { replicas: '2' }, { environment: 'local' }, { rate: '100' }])
    expect(slowFollowerOf(planFrom({ preset: 'start', ...flags }))).toBeUndefined();
  expect(slowFollowerOf(planFrom({}, 'kafka'))).toBeUndefined();
});

test('a pause of 100 ms takes less than a tenth off a round of acks=all', async () => {
  const { rankings } = await rankedResult((_, { seconds, warmUpSeconds }) => 1 - 0.1 / (warmUpSeconds + seconds));
  const { rows } = rankings.find(({ subject }) => subject === 'pipelined');
  const rates = rows.filter(({ settings }) => settings.acks === 'all').flatMap((row) => row.rates);
  expect(rates).toHaveLength(12);
  expect(Math.min(...rates)).toBeGreaterThan(0.9 * 60_000);
});

test('the terminal has a short report, and settings to paste only for the client that was asked for', async () => {
  const result = await rankedResult();
  const text = resultText(result);
  expect(text.trim().split('\n').length).toBeLessThanOrEqual(105);
  expect(text).not.toContain('compression.type');
  expect(resultText(result, 'java')).toContain('compression.type=zstd');
  expect(resultText(result, 'java')).not.toContain('KafkaJS');
});

test('the answer changes acks and then flush, one at a time, and says what each risks', async () => {
  const result = await rankedResult();
  for (const line of resultText(result).split('\n')) expect(line.length, line).toBeLessThanOrEqual(80);
  const [ofAcks, ofFlush, risks] = shownAnswers(reportOf(result))[0].reasons.map(plain);
  expect(ofAcks).toBe(
    'acks=all instead of acks=1, both with flush=none: one write took 1.0 ms longer; ' +
      'the same records/s with 256 KiB batches, within 1 % (the network limited both); ' +
      '33 % fewer records/s with 16 KiB batches (the network limited acks=1, so the gap can be larger).',
  );
  expect(ofFlush).toMatch(/^flush=sync instead of flush=none, both with acks=all: .*2.0 ms longer.* 50 % fewer/);
  expect(risks).toMatch(/acks=1 lost what the leader acknowledged while it was isolated.*offline until an operator/);
  expect(risks).not.toMatch(/lost \d+ ms/);
});

test('an invalid run says so before its table, and states no cost', async () => {
  const invalid = { ...(await rankedResult()), valid: false, problems: ['round 1: other programs'] };
  for (const text of [resultText(invalid), new Screen().tables(invalid, 'main')])
    expect(text).toMatch(/Invalid run.*round 1: other programs.*What acks and flush/s);
  expect(resultText(invalid)).not.toContain('instead of acks=1');
});

test.each([
  [[0.6, 0.7, 0.7, 0.75], 'distinct', '25–40 % fewer records/s with 256 KiB'],
  [[0.9, 0.9, 1.1, 0.875], 'same', 'the same records/s with 256 KiB batches, within 13 %'],
  [[0.5, 0.5, 1.1, 0.5], 'undecided', 'too noisy to compare records/s with 256 KiB'],
  [[0.55, 0.8, 0.9, 0.98], 'undecided', 'too noisy to compare records/s with 256 KiB'],
])('safety at %j of the rate is ranked as %s, and costs "%s"', async (shares, verdict, text) => {
  let round = 0;
  const result = await rankedResult((cell, { window }) =>
    isSafe(cell) && window === plan.window ? shares[round++] : 1,
  );
  expect(result.rankings[3].rows[1].verdict).toBe(verdict);
  expect(firstAnswer(result)).toContain(text);
});

test.each([
  [[4, 4.5, 5, 4], 'with acks=all: one write took 2.0–3.0 ms longer'],
  [[4, 4, 0.9, 4], 'with acks=all: no clear change for one write'],
  [[2.1, 2.1, 2.15, 2.1], 'with acks=all: no clear change for one write'],
])('safe writes of %j ms against 2 ms read "%s"', async (roundsMs, text) => {
  let round = 0;
  const change = (cell, { window }) => (isSafe(cell) && window === 1 ? { p50Ms: roundsMs[round++] } : {});
  expect(firstAnswer(await rankedResult(undefined, change))).toContain(text);
});

test('both tables give the safe setting the same rate', async () => {
  let measurements = 0;
  const [durability, batching] = tablesOf(await rankedResult(() => 1 + measurements++ / 100));
  expect(durability.rows[0][3]).toBe(batching.rows[2][3]);
});

test.each([
  ['in one batch', { windowMs: 0 }, 510],
  ['below the offered rate', { windowMs: 700 }, 700],
])('a loss %s has the span of its writes', async (_, change, spanMs) => {
  const { survival, ...result } = await rankedResult();
  const changed = { ...result, survival: survival.map((one) => ({ ...one, ...change })) };
  expect(tablesOf(changed)[0].rows[5][10]).toBe(`5\u202f100 (last ${spanMs} ms)`);
});

test('a loss that showed only at the low rate names that rate', async () => {
  const { survival, ...result } = await rankedResult();
  const strikes = [
    { rate: 'high', recordsPerSecond: 10_000, lost: 0 },
    { rate: 'low', recordsPerSecond: 290, lost: 6 },
  ];
  const slow = survival.map((one) => ({ ...one, verified: { ...one.verified, lost: 6 }, windowMs: 0, strikes }));
  expect(tablesOf({ ...result, survival: slow })[0].rows[1][10]).toBe('6 (last 20 ms) at 300/s†');
  expect(strikeOutcome({ rate: 'high' }, [slow[0]])).toMatch(/lost 6 records at 300\/s$/);
});

test('a loss under a load that fell short of its rate names the rate that it reached, within 80 columns', async () => {
  const { survival, ...result } = await rankedResult();
  const short = survival.map((one) => ({
    ...one,
    strikes: one.strikes.map((strike) => ({ ...strike, recordsPerSecond: strike.recordsPerSecond / 2.5 })),
  }));
  const [{ rows }] = tablesOf({ ...result, survival: short });
  expect([rows[0][9], rows[3][9]].map(plain)).toEqual(['0 at 4.00k/s', '4800* at 4.00k/s']);
  expect(firstAnswer({ ...result, survival: short })).toContain('acks=all with flush=sync lost nothing at 4.00k/s.');
  for (const line of resultText({ ...result, survival: short }).split('\n'))
    expect(line.length).toBeLessThanOrEqual(80);
});

test('the losses are stated at the rate that the run chose, and come from that rate', async () => {
  const { survival, ...result } = await rankedResult();
  const chosen = survival.map((one) => {
    const lost = one.verified.lost / 20;
    const strikes = [{ rate: 'high', offeredPerSecond: 500, recordsPerSecond: 495, lost }];
    return { ...one, verified: { ...one.verified, lost }, strikes };
  });
  // The faults that compare batching lost 480 records under this setting, at 1,000 a second.
  const [{ rows, note }] = tablesOf({ ...result, survival: chosen });
  expect(plain(rows[3][9])).toBe('240*');
  expect(note).toContain('at 500 records/s');
});

test('a rate is shown as the range of its rounds, and its bar has a line for that range', async () => {
  let round = 0;
  const result = await rankedResult(({ flush, batch }, { window }) =>
    flush === 'async' && batch > 16_384 && window === plan.window && round++ % 2 === 0 ? 0.85 : 1,
  );
  expect(tablesOf(result)[0].rows[1][3]).toBe('51.0k–60.0k');
  const lines = (one) => parseHTML(resultPage(one)).document.querySelectorAll('.safety line').length;
  expect(lines(result) - lines(await rankedResult())).toBe(3);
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
  expect(resultPage(result)).not.toContain('Records lost after');
});

test('the rates of a single round at full speed are not shown', async () => {
  const result = await rankedResult();
  expect(resultText(result) + resultPage(result)).not.toMatch(/Throughput: |peak records\/s.*\n.*sync/);
});

test('a small or a large difference counts only if every round has it', () => {
  expect(verdictOf([100, 100, 100, 100], [115, 115, 115, 115])).toBe('same');
  expect(verdictOf([100, 100, 100, 100], [100, 100, 55, 100])).toBe('undecided');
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
  expect(remote.map(({ environment }) => environment)).toEqual(Array(15).fill('kafka'));
});
