import { createHash } from 'node:crypto';
import { describe, expect, test } from 'vitest';
import { adviseBy, translated } from '../../bench/advice/advise.js';
import { batchesOf } from '../../bench/advice/batching.js';
import { computeGrid, predict } from '../../bench/advice/grid.js';
import type { TrialMeasurement } from '../../bench/advice/trial.js';
import { type Batching, CLIENT_DEFAULTS } from '../../bench/clients/client-settings.js';
import {
  factsOf,
  firstPart,
  ORDINARY_WORKLOAD,
  type StatedWorkload,
  statedWorkload,
  type Workload,
} from '../../bench/load/workload.js';
import { loadEvents } from '../../bench/payload/record-source.js';
import { planFrom } from '../../bench/plan/options.js';
import { parseScenario } from '../../bench/plan/scenario-file.js';
import { batchingVerdict, codecVerdict, settingsOf } from '../../bench/report/workload-advice.js';

const EVENTS = loadEvents().map((event) => Buffer.from(event));
const RANDOM = EVENTS.map((event) => createHash('shake256', { outputLength: 1000 }).update(event).digest());
const AXES = {
  lingerMs: [0, 20, 100, 200],
  batchBytes: [16_384, 262_144],
  compression: ['none', 'lz4', 'zstd'],
} as const;

function workloadWith(changes: Partial<StatedWorkload> = {}, values: readonly Buffer[] = EVENTS): Workload {
  return firstPart(statedWorkload({ ...ORDINARY_WORKLOAD, ...changes }, values), 2000);
}

describe('the computed batches', () => {
  /** Records that take 100 bytes each. */
  const traceOf = (...records: [atMs: number, partition?: number][]): Workload => ({
    trace: records.map(([atMs, partition]) => ({ atMs, partition, producer: 0, key: null, value: Buffer.alloc(91) })),
    ...{ durationMs: 100, producers: 1, partitions: 6, p99BudgetMs: 100 },
  });
  const sent = (...args: Parameters<typeof batchesOf>): string[] =>
    batchesOf(...args).batches.map((one) => `${one.records.length} to ${one.partition} at ${one.sentAtMs}`);

  test("Java sends a broker's batches together, and the others let each wait its linger", () => {
    const workload = traceOf([0, 0], [4, 3], [5, 1], [12, 3]);
    expect(sent(workload, 'java', 10, 1000)).toEqual(['1 to 0 at 10', '1 to 3 at 10', '1 to 1 at 15', '1 to 3 at 22']);
    for (const client of ['varve', 'librdkafka'] as const)
      expect(sent(workload, client, 10, 1000)).toEqual(['1 to 0 at 10', '2 to 3 at 14', '1 to 1 at 15']);
  });

  test('a full batch is sent before its linger ends', () => {
    expect(sent(traceOf([0, 0], [1, 0], [2, 0]), 'varve', 10, 300)).toEqual(['2 to 0 at 2', '1 to 0 at 12']);
  });

  test("records without a key follow each client's sticky partitioner", () => {
    const workload = traceOf([0], [5], [15], [22]);
    expect(sent(workload, 'varve', 10, 1000)).toEqual(['2 to 1 at 10', '2 to 2 at 25']);
    expect(sent(workload, 'java', 10, 1000)).toEqual(['2 to 0 at 10', '2 to 0 at 25']);
    expect(sent(workload, 'librdkafka', 10, 1000)).toEqual(['2 to 0 at 10', '1 to 0 at 25', '1 to 1 at 32']);
  });

  test('bytes, requests and records at risk follow from the batches', () => {
    expect(
      predict(traceOf([0, 0], [5, 0]), 'varve', { lingerMs: 10, batchBytes: 1000, compression: 'none' }),
    ).toMatchObject({
      bytesPerRecord: (61 + 200) / 2,
      recordsPerBatch: 2,
      requestsPerSecond: 10,
      waitP99Ms: 10,
      unsentRecords: 0.15,
    });
  });

  test('only Java fills its batch size with compressed bytes', () => {
    const workload = workloadWith({ producers: 1, partitions: 1 });
    const settings = { lingerMs: 500, batchBytes: 16_384, compression: 'zstd' } as const;
    expect(predict(workload, 'varve', settings).recordsPerBatch).toBeLessThan(25);
    expect(predict(workload, 'java', settings).recordsPerBatch).toBeGreaterThan(100);
  });

  test('each point of the grid equals its own prediction', () => {
    const workload = workloadWith({ hotKeyShare: 0.8 });
    for (const point of computeGrid(workload, 'java', { ...AXES, lingerMs: [0, 200] }))
      expect(point).toEqual(predict(workload, 'java', point.settings));
  });
});

describe('the advice', () => {
  /** Advises with trials that find what was computed, except for `departure`. */
  const adviceOf = (
    departure: (settings: Batching) => Partial<TrialMeasurement> = () => ({}),
    workload = workloadWith(),
    present: Batching = CLIENT_DEFAULTS.varve,
  ) =>
    adviseBy(
      workload,
      present,
      'varve',
      AXES,
      async (all) =>
        all.map((settings) => {
          const { bytesPerRecord, recordsPerBatch, waitP99Ms } = predict(workload, 'varve', settings);
          const timing = { p50Ms: 5, p99Ms: waitP99Ms + 10, isSustained: true, peakRates: [100, 100, 100] };
          return {
            bytesPerRecord,
            computedBytesPerRecord: bytesPerRecord,
            recordsPerBatch,
            ...timing,
            ...departure(settings),
          };
        }),
      1,
    );

  test('lingers for at most half of the budget, and holds no key or value', async () => {
    const advice = await adviceOf();
    expect(advice.advised!.settings).toEqual({ lingerMs: 100, batchBytes: 262_144, compression: 'zstd' });
    expect(settingsOf(advice)[0]).toMatchObject({
      text: 'compression.type=zstd',
      secondStep: { text: 'linger.ms=100' },
    });
    expect(codecVerdict(advice).reason).toMatch(/^With the codec alone, .* 3\d\s% less/);
    expect(JSON.stringify(advice)).not.toMatch(/Buffer|key-\d|earthquake/);
  });

  test.each([
    [[70, 60, 79], 'lz4'],
    [[70, 95, 79], 'zstd'],
    [[], 'zstd'],
  ])('with peaks of %j for zstd against 100, is %s', async (peakRates, codec) => {
    const advice = await adviceOf(({ compression }) => (compression === 'zstd' ? { peakRates } : {}));
    expect(codecVerdict(advice).choice).toBe(codec);
    expect(codecVerdict(advice).reason.includes('zstd lowered the peak rate')).toBe(codec === 'lz4');
  });

  test("states the codec's measured figures, without the linger", async () => {
    const advice = await adviceOf(({ compression, lingerMs }) =>
      compression === 'zstd' && lingerMs === 0 ? { bytesPerRecord: 444, peakRates: [123] } : {},
    );
    expect(codecVerdict(advice).reason).toMatch(/takes 444 bytes .* peak rate is 123 records/);
    expect(batchingVerdict(advice).reason).toContain('bytes per record from 444 to');
  });

  test('has no step for a codec that lowers the peak rate without the linger', async () => {
    const advice = await adviceOf(({ compression, lingerMs }) =>
      compression === 'zstd' && lingerMs === 0 ? { peakRates: [50] } : {},
    );
    expect(codecVerdict(advice).reason).toContain('Alone it lowered the peak rate');
    expect(settingsOf(advice)[0]).toMatchObject({
      text: '# no change',
      secondStep: { text: 'compression.type=zstd\nlinger.ms=100' },
    });
  });

  test('takes a shorter linger if the measured p99 misses the budget', async () => {
    const { advised, rejected } = await adviceOf(({ lingerMs }) => ({ p99Ms: lingerMs + 200 }));
    expect([advised!.settings.lingerMs, rejected.map(({ objection }) => objection)]).toEqual([20, ['over-budget']]);
  });

  test('is to change nothing if the computed saving is not measured', async () => {
    const advice = await adviceOf(() => ({ bytesPerRecord: 700, recordsPerBatch: 1 }));
    expect(batchingVerdict(advice)).toEqual({
      choice: 'change nothing',
      reason: expect.stringContaining('saved too little'),
    });
    expect(advice.clients.java.settings).toEqual(CLIENT_DEFAULTS.java);
  });

  test.each([{ p99Ms: 900 }, { isSustained: false }])('keeps its saving if every setting has %j', async (overload) => {
    const advice = await adviceOf(() => overload);
    expect([advice.keepsBudget, settingsOf(advice)[0]!.text]).toEqual([false, 'compression.type=zstd']);
    expect(batchingVerdict(advice).reason).toContain('too slow to judge');
  });

  test('falls back to the codec alone if a linger misses the budget by far', async () => {
    const { advised } = await adviceOf(({ lingerMs }) => (lingerMs > 0 ? { p99Ms: 900 } : {}));
    expect(advised!.settings).toEqual({ ...CLIENT_DEFAULTS.varve, compression: 'zstd' });
  });

  test('puts the codec into the second step if single records do not shrink', async () => {
    const workload = workloadWith({ producers: 1, partitions: 24 }, [
      Buffer.from('the same short value in each record'),
    ]);
    expect(settingsOf(await adviceOf(undefined, workload))[0]).toMatchObject({
      text: '# no change',
      secondStep: { text: expect.stringMatching(/^compression.type=\w+\nlinger.ms=100$/) },
    });
  });

  test('is withheld if the budget is missed and nothing saves bytes', async () => {
    const advice = await adviceOf(() => ({ p99Ms: 900 }), workloadWith({ ratePerSecond: 10 }, RANDOM));
    expect([batchingVerdict(advice).choice, codecVerdict(advice).choice, settingsOf(advice)]).toEqual([
      'no advice',
      'no advice',
      [],
    ]);
  });

  test('rests on bytes and the peak rate if the nodes saturate the CPU, and says that the budget was missed', async () => {
    const advice = await adviceOf(() => ({ p99Ms: 550, nodesCpuUs: 800 }));
    expect([advice.keepsBudget, codecVerdict(advice).choice]).toEqual([false, 'zstd']);
    expect(batchingVerdict(advice).reason).toContain('misses the budget');
  });

  test('is the same on a single core, where the producers wait for the nodes', async () => {
    const advice = await adviceOf(({ lingerMs }) => ({ p99Ms: lingerMs > 0 ? 365 : 52, nodesCpuUs: 500 }));
    expect(advice.advised.settings).toMatchObject({ lingerMs: 100, compression: 'zstd' });
  });

  test('states the saving of a codec that lost', async () => {
    const advice = await adviceOf(({ compression }) => ({ peakRates: [compression === 'none' ? 100 : 10] }));
    expect(codecVerdict({ ...advice, advised: undefined }).reason).toMatch(
      /zstd, it stored \d+\s% less, but lowered the peak/,
    );
  });

  test('has no linger for a trickle, and no codec for incompressible records', async () => {
    const advised = async (...args: Parameters<typeof workloadWith>) =>
      (await adviceOf(undefined, workloadWith(...args))).advised?.settings;
    expect(await advised({ ratePerSecond: 10 })).toMatchObject({ lingerMs: 0, compression: 'zstd' });
    expect(await advised({}, RANDOM)).toMatchObject({ lingerMs: 100, compression: 'none' });
    expect(await advised({ ratePerSecond: 10 }, RANDOM)).toBeUndefined();
  });

  test.each([500, 245])(
    'shortens a present linger of %i ms that misses the budget, though that costs bytes',
    async (lingerMs) => {
      const { advised } = await adviceOf(undefined, undefined, { lingerMs, batchBytes: 262_144, compression: 'zstd' });
      expect(advised!.settings.lingerMs).toBe(100);
    },
  );

  test("keeps a client's own linger where none is needed", async () => {
    const present = { ...CLIENT_DEFAULTS.varve, lingerMs: 2 };
    const { clients } = await adviceOf(undefined, workloadWith({ ratePerSecond: 10 }), present);
    expect(Object.values(clients).map(({ settings }) => settings.lingerMs)).toEqual([2, 5, 5]);
  });

  test("leaves Java's batch size alone on 200 partitions", () => {
    const advised = { lingerMs: 100, batchBytes: 262_144, compression: 'zstd' } as const;
    expect(translated(workloadWith({ partitions: 200 }), 'java', advised).settings.batchBytes).toBe(16_384);
  });
});

describe('the workload', () => {
  test('has the stated rate and shape', () => {
    expect(factsOf(statedWorkload(ORDINARY_WORKLOAD, RANDOM))).toMatchObject({
      ratePerSecond: 1000,
      isKeyed: true,
      valueBytes: 1000,
    });
  });

  test('comes from the flags, and is left out if there is nothing to choose', () => {
    const flags = {
      rate: '50',
      producers: '2',
      partitions: '6',
      keys: '0',
      p99: '1s',
      size: '200',
      compression: 'none,gzip',
    };
    expect(planFrom(flags).workload).toMatchObject({
      ...{ ratePerSecond: 50, producers: 2, partitions: 6, keys: 0, p99BudgetMs: 1000, valueBytes: 200 },
      axes: { compression: ['none', 'gzip'] },
    });
    expect(planFrom({ preset: 'start' }).workload).toMatchObject(ORDINARY_WORKLOAD);
    expect(planFrom({ preset: 'headline' }).workload).toBeUndefined();
    expect(() => planFrom({ p99: '0' })).toThrow('--p99');
  });

  test('comes from an OpenMessaging file, with the keys that are not honored', () => {
    const text =
      'partitionsPerTopic: 16\nproducersPerTopic: 100\nmessageSize: 65536\nproducerRate: 500\ntestDurationMinutes: 5';
    expect(parseScenario(text, 'w.yaml')).toMatchObject({
      workload: { ratePerSecond: 500, partitions: 16, producers: 100, keys: 0, valueBytes: 65_536 },
      unhonored: [expect.stringContaining('testDurationMinutes')],
    });
  });
});
