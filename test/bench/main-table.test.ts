import { parseHTML } from 'linkedom';
import { expect, test } from 'vitest';
import { slowFollowerOf } from '../../bench/plan/light-loads.js';
import { columnsOf } from '../../bench/plan/main-table.js';
import { planFrom } from '../../bench/plan/options.js';
import { adviceFor, shownAnswers } from '../../bench/report/advice.js';
import { reportOf } from '../../bench/report/figures.js';
import { resultPage } from '../../bench/report/html.js';
import { overviewTables } from '../../bench/report/overview.js';
import { strikeOutcome } from '../../bench/report/progress-text.js';
import { steadyTables } from '../../bench/report/steady-figures.js';
import { resultText } from '../../bench/report/table.js';
import { impossibleFigures } from '../../bench/result/cross-checks.js';
import { slicedResult } from './sliced-result.js';

const plan = planFrom({ preset: 'start' });
const plain = (text) => text.replaceAll('\u202f', '').replace(/\s+/g, ' ');
const tablesOf = (result) => overviewTables(reportOf(result));
const firstAnswer = (result) => plain(shownAnswers(reportOf(result))[0].reasons.join(' '));

test('each setting has the rates of 1, 16 and 128 writers and of a producer that does not wait, beside its latency and its loss', async () => {
  const [durability, batching] = tablesOf(await slicedResult());
  expect(durability.rows.map((row) => plain(row.join('|')))).toEqual([
    'all|sync|250|4.00k|32.0k|60.0k|4.0 ms|4.0 ms|0|0',
    'all|async|500|8.00k|60.0k|60.0k|2.0 ms|2.0 ms|0|200 (last 20 ms)†',
    'all|none|500|8.00k|60.0k|60.0k|2.0 ms|2.0 ms|0|5000*†',
    '1|sync|333|5.33k|42.7k|60.0k|3.0 ms|4.0 ms|4800*|0 this time',
    '1|none|1.00k|16.0k|60.0k|60.0k|1.0 ms|2.0 ms|4800*|0 this time†',
    '0|sync|no ack|no ack|no ack|60.0k|no ack|4.0 ms|5100*|5100 (last 510 ms)',
  ]);
  expect(durability.note).toContain('† The partition stayed offline until an operator accepted a possible loss.');
  expect(durability.note).toContain('* Grows with the time that the leader is isolated (here 500 ms)');
  expect(batching.rows.map((row) => row.join('|'))).toEqual([
    '256 KiB|none|60.0k|3.00k|256|1|1',
    '1 record|none|1.25k|not measured|1|1|1',
    '16 KiB|none|20.0k|not measured|16|1|1',
    '256 KiB|lz4|240k|12.0k|256|4|2',
    '256 KiB|zstd|256k|21.0k|256|7|2',
  ]);
});

test('the preset start ends on one screen, which begins with the answer', async () => {
  const result = await slicedResult();
  const lines = resultText(result).trim().split('\n');
  expect(lines[0]).toBe('Use acks=all with flush=sync: no fault made it lose an acknowledged record.');
  expect(lines.length).toBeLessThanOrEqual(33);
  for (const line of lines) expect(line.length, line).toBeLessThanOrEqual(80);
  const text = plain(lines.join('\n'));
  expect(text).toContain('What safety costs 16 writers (99 % intervals)');
  expect(text).toContain('acks=all instead of acks=1 18–30 % fewer records/s');
  expect(text).toContain('flush=sync instead of flush=none 46–54 % fewer records/s');
  expect(text).toContain('Without waiting, the network limits every row');
  expect(text).toContain(
    "zstd: 6.5–7.5 times the records/s at 50 Mbit/s; 86 % fewer bytes; 2 instead of 1 µs of the producer's CPU",
  );
  expect(text).not.toContain('compression.type');
  expect(resultText(result, 'java')).toContain('compression.type=zstd');
  expect(resultText(result, 'java')).not.toContain('KafkaJS');
});

test('each comparison changes one setting of the recommended row, and names the limit that hides a cost', async () => {
  const result = await slicedResult();
  const reasons = shownAnswers(reportOf(result))[0].reasons.map(plain);
  expect(reasons.slice(0, -1).map((reason) => reason.split(':')[0])).toEqual([
    'flush=sync instead of flush=async',
    'flush=sync instead of flush=none',
    'acks=all instead of acks=1',
    'acks=all instead of acks=0',
  ]);
  expect(reasons[1]).toContain(
    '16 writers: 46–54 % fewer records/s; 128 writers: at least 42 % fewer records/s, as the network limited flush=none; ' +
      'no waiting: cannot tell, since the network limited both.',
  );
  expect(reasons.at(-1)).toMatch(
    /acks=1 lost what the leader acknowledged while it was isolated.*offline until an operator/,
  );
  for (const { settings, base } of result.costs)
    expect(Object.keys(settings).filter((name) => settings[name] !== base[name])).toHaveLength(1);
});

test('an invalid run says so before its table, and gives no cost and no advice about speed', async () => {
  const { costs, ...valid } = await slicedResult();
  const unanswered = { ...valid, valid: false, problems: ['the main table: other programs'] };
  const invalid = { ...unanswered, ...adviceFor(unanswered) };
  expect(resultText(invalid, 'java')).toMatch(/Invalid run.*the main table: other programs.*records lost/s);
  for (const text of [resultText(invalid, 'java'), resultPage(invalid).replace(/<script.*/s, '')])
    expect(text).not.toMatch(/instead of|limits every row|ms linger, |compression\.type/);
  expect(invalid.answers.map(({ verdicts }) => verdicts[0].choice)).toEqual([
    'acks=all, flush=sync',
    'no advice',
    'no advice',
  ]);
  expect(invalid.costs).toBeUndefined();
});

test('a cell without samples says so, and is compared with nothing', async () => {
  const result = await slicedResult({ acks: '1,all' }, ({ acks }, writers) => (acks === 1 && writers === 16 ? 0 : 1));
  result.lightLoads[0].rounds = result.lightLoads[0].rounds.map((round) => ({ ...round, p50Ms: 0 }));
  const [{ rows }] = tablesOf(result);
  expect([rows[1][3], rows[0][6]]).toEqual(['no samples', 'no samples']);
  expect(firstAnswer(result)).toContain('16 writers: too few rounds with samples to compare');
});

test('the page draws the rate against the writers for each setting', async () => {
  const chart = parseHTML(resultPage(await slicedResult())).document.querySelector('.safety div');
  expect(chart.querySelectorAll('[aria-label="line"] path')).toHaveLength(6);
  expect(chart.querySelectorAll('circle')).toHaveLength(5 * 4 + 1);
});

test("codecs are measured on the user's own link or cluster, if there is one, and only Kafka gets Java's defaults", () => {
  const kindsOf = (...args) =>
    columnsOf(planFrom(...args))
      .map(({ kind }) => kind)
      .slice(3);
  expect(kindsOf({ preset: 'start' })).toEqual(['pipelined', 'slow-link']);
  expect(kindsOf({ preset: 'start', bandwidth: '10G' })).toEqual(['pipelined']);
  expect(kindsOf({}, 'broker')).toEqual(['pipelined']);
  expect(kindsOf({}, 'kafka')).toEqual(['pipelined', 'java']);
  for (const { settings } of columnsOf(planFrom({}, 'kafka')).at(-1).loads)
    expect(settings).toMatchObject({ client: 'java', batch: 16_384, lingerMs: 5, partitions: 12 });
});

test('the time of acks=0, which waits for no round trip, does not make a run invalid', async () => {
  expect(impossibleFigures({ ...(await slicedResult()), cells: [] }).filter((line) => line.includes('acks=0'))).toEqual(
    [],
  );
});

test("only the wait for all in-sync replicas is called Kafka's acks=all, and a slow follower shows the difference", async () => {
  const result = await slicedResult();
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
    const result = await slicedResult({ preset: 'start', ...flags });
    const shown = result.slicedRates.map(({ settings }) => settings);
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

test.each([
  ['in one batch', { windowMs: 0 }, 510],
  ['below the offered rate', { windowMs: 700 }, 700],
])('a loss %s has the span of its writes', async (_, change, spanMs) => {
  const { survival, ...result } = await slicedResult();
  const changed = { ...result, survival: survival.map((one) => ({ ...one, ...change })) };
  expect(tablesOf(changed)[0].rows[5][9]).toBe(`5\u202f100 (last ${spanMs} ms)`);
});

test('a loss that showed only at the low rate names that rate', async () => {
  const { survival, ...result } = await slicedResult();
  const strikes = [
    { rate: 'high', recordsPerSecond: 10_000, lost: 0 },
    { rate: 'low', recordsPerSecond: 290, lost: 6 },
  ];
  const slow = survival.map((one) => ({ ...one, verified: { ...one.verified, lost: 6 }, windowMs: 0, strikes }));
  expect(tablesOf({ ...result, survival: slow })[0].rows[1][9]).toBe('6 (last 20 ms) at 300/s†');
  expect(strikeOutcome({ rate: 'high' }, [slow[0]])).toMatch(/lost 6 records at 300\/s$/);
});

test('a loss under a load that fell short of its rate names the rate that it reached, within 80 columns', async () => {
  const { survival, ...result } = await slicedResult();
  const short = survival.map((one) => ({
    ...one,
    strikes: one.strikes.map((strike) => ({ ...strike, recordsPerSecond: strike.recordsPerSecond / 2.5 })),
  }));
  const [{ rows }] = tablesOf({ ...result, survival: short });
  expect([rows[0][8], rows[3][8]].map(plain)).toEqual(['0 at 4.00k/s', '4800* at 4.00k/s']);
  expect(firstAnswer({ ...result, survival: short })).toContain('acks=all with flush=sync lost nothing at 4.00k/s.');
  for (const line of resultText({ ...result, survival: short }).split('\n'))
    expect(line.length).toBeLessThanOrEqual(80);
});

test('the losses are stated at the rate that the run chose, and come from that rate', async () => {
  const { survival, ...result } = await slicedResult();
  const chosen = survival.map((one) => {
    const lost = one.verified.lost / 20;
    const strikes = [{ rate: 'high', offeredPerSecond: 500, recordsPerSecond: 495, lost }];
    return { ...one, verified: { ...one.verified, lost }, strikes };
  });
  // The faults that compare batching lost 480 records under this setting, at 1,000 a second.
  const [{ rows, note }] = tablesOf({ ...result, survival: chosen });
  expect(plain(rows[3][8])).toBe('240*');
  expect(note).toContain('at 500 records/s');
});

test('a run without faults claims no loss and no safety', async () => {
  const result = { ...(await slicedResult()), survival: [], lossByBatching: [] };
  expect(resultText(result)).toContain('anything weaker can lose acknowledged records');
  expect(firstAnswer(result)).toContain('acks=1 can lose');
  expect(firstAnswer(result)).not.toContain('lost nothing');
  expect(resultPage(result)).not.toContain('Records lost after');
});

test('the rates of a single round at full speed are not shown', async () => {
  const result = await slicedResult();
  expect(resultText(result) + resultPage(result)).not.toMatch(/Throughput: |peak records\/s.*\n.*sync/);
});
