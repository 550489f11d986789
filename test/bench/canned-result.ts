/** An invented but consistent benchmark result, for the report tests to render. */
import { adviseBy } from '../../bench/advice/advise.js';
import { GRID_AXES, predict } from '../../bench/advice/grid.js';
import { CLIENT_DEFAULTS } from '../../bench/clients/client-settings.js';
import { firstPart, ORDINARY_WORKLOAD } from '../../bench/load/workload.js';
import { loadEvents, wholeEventTemplates } from '../../bench/payload/record-source.js';
import { workloadOf } from '../../bench/plan/workload-plan.js';
import { riskSettings } from '../../bench/survival/batching-risks.js';
import { CURVE_LOADS, curveCells } from '../../bench/knee/curve.js';
import { type CellSettings, cellName, cellsOf, floorOf, PRESETS } from '../../bench/plan/plan.js';
import { lightLoadsOf } from '../../bench/plan/light-loads.js';
import { adviceFor } from '../../bench/report/advice.js';
import {
  type BenchResult,
  type CellResult,
  type CellRound,
  type CurveResult,
  type FloorResult,
  RESULT_SCHEMA,
  RESULT_SCHEMA_VERSION,
  type SurvivalResult,
  type UnansweredResult,
} from '../../bench/result/result.js';
import { promiseOf } from '../../bench/plan/guarantee.js';
import { batchingStrikes, type Strike, strikesOf } from '../../bench/plan/strikes.js';
import { summarizeStrikes } from '../../bench/result/losses.js';
import { randomFrom } from '../../harness/statistics.js';
import { summarizeCell, summarizeFloor } from '../../bench/result/summary.js';
import type { Verification } from '../../bench/load/verify.js';
import { comparisonsOf } from '../../bench/result/comparisons.js';

export const CLEAN: Verification = {
  verified: 100_000,
  lost: 0,
  unacknowledged: 0,
  duplicates: 0,
  outOfOrder: 0,
  corrupt: 0,
  foreign: 0,
  misplaced: 0,
  holes: 0,
  findings: [],
};

const FLOOR_RATE = { disk: { 100: 450_000, 1024: 220_000 }, memory: { 100: 800_000, 1024: 350_000 } } as const;

const WORKLOAD = firstPart(workloadOf(ORDINARY_WORKLOAD, wholeEventTemplates(loadEvents())), 500);
const ADVICE = await adviseBy(WORKLOAD, CLIENT_DEFAULTS.varve, 'varve', GRID_AXES, async (all) =>
  all.map((settings) => {
    const { bytesPerRecord, recordsPerBatch, waitP99Ms } = predict(WORKLOAD, 'varve', settings);
    const timing = {
      p50Ms: waitP99Ms / 2 + 5,
      p99Ms: waitP99Ms + 12,
      isSustained: true,
      peakRates: [51e3, 48e3, 55e3],
    };
    return { bytesPerRecord, computedBytesPerRecord: bytesPerRecord, recordsPerBatch, nodesCpuUs: 210, ...timing };
  }),
);

export function cannedResult(preset: 'default' | 'start' | 'sustained' = 'default'): BenchResult {
  const plan = { ...PRESETS[preset], rounds: 3, strikes: 2, preset, workload: ORDINARY_WORKLOAD };
  const random = randomFrom(7);
  const noise = () => 0.92 + random() * 0.16;
  const floors = (['disk', 'memory'] as const).flatMap((storage) =>
    ([100, 1024] as const).map((recordBytes): FloorResult => {
      const rounds = [0, 1, 2].map((round) => ({
        round,
        recordsPerSecond: FLOOR_RATE[storage][recordBytes] * noise(),
        mbPerSecond: (FLOOR_RATE[storage][recordBytes] * recordBytes) / 1e6,
        p50Ms: 2.1,
        p99Ms: 5.5,
        p999Ms: 9,
        maxMs: 14,
        yardstickMs: 0.13,
      }));
      return { kind: 'server', storage, recordBytes, rounds, summary: summarizeFloor(rounds) };
    }),
  );
  const loopRounds = [0, 1, 2].map((round) => ({ round, recordsPerSecond: 7000, mbPerSecond: 7, yardstickMs: 0.13 }));
  const loop: FloorResult = {
    kind: 'sync-loop',
    storage: 'disk',
    recordBytes: 1024,
    recordsPerSync: 1,
    rounds: loopRounds,
    summary: summarizeFloor(loopRounds),
  };
  const cells = cellsOf(plan).map((settings): CellResult => {
    const floor = floorOf(settings);
    const rounds = [0, 1, 2].map((round): CellRound => {
      const ratioToFloor = ratioOf(settings) * noise();
      const recordsPerSecond = FLOOR_RATE[floor][settings.recordBytes as 100 | 1024] * ratioToFloor;
      return {
        round,
        recordsPerSecond,
        mbPerSecond: (recordsPerSecond * settings.recordBytes) / 1e6,
        p50Ms: 1_024_000 / recordsPerSecond,
        p99Ms: 3_000_000 / recordsPerSecond,
        p999Ms: 7_000_000 / recordsPerSecond,
        maxMs: 80,
        yardstickMs: 0.13,
        errors: 0,
        syncsPerSecond: 1800 * noise(),
        recordsPerSync: recordsPerSecond / 1800,
        compressionRatio: { none: 1, lz4: 2.4, zstd: 4.2, gzip: 4, snappy: 2.3 }[settings.compression],
        verified: { ...CLEAN, verified: Math.round(recordsPerSecond) },
        ratioToFloor,
        ...costs(recordsPerSecond),
      };
    });
    return { settings, floor, rounds, summary: summarizeCell(rounds) };
  });
  const curves = curveCells(plan).map((settings): CurveResult => {
    const full = cells.find((cell) => cellName(cell.settings) === cellName(settings))!.summary;
    const points = CURVE_LOADS.map((load) => {
      const recordsPerSecond = full.recordsPerSecond.median * load;
      const p50Ms = 0.4 / (1 - load);
      return {
        ratePerSecond: recordsPerSecond,
        recordsPerSecond,
        p50Ms,
        p99Ms: 3 * p50Ms,
        p999Ms: 6 * p50Ms,
        maxMs: 40,
        behindMs: 0,
        ...(plan.consumer && {
          consumer: { p50Ms: 2 * p50Ms, p99Ms: 4 * p50Ms, p999Ms: 30, maxMs: 40 },
          deletedRecords: 100,
        }),
      };
    });
    return { settings, points };
  });
  const risked = riskSettings(ADVICE).map(({ batchBytes: batch, ...rest }) => ({ ...rest, batch, recordBytes: 677 }));
  const strikes = [...strikesOf(plan), ...batchingStrikes(plan, risked)].flatMap((strike) =>
    strike.cells.map((cell) => strikeResult(strike, cell)),
  );
  const result: UnansweredResult = {
    schema: RESULT_SCHEMA,
    schemaVersion: RESULT_SCHEMA_VERSION,
    command: 'varve bench --preset start --payload "<my> & your\'s.ndjson"',
    startedAt: '2026-01-02T03:04:05.678Z',
    seconds: 214,
    plan,
    environment: {
      varve: '0.1.0',
      gitCommit: '0123456789ab',
      node: 'v20.20.2',
      platform: 'linux-x64',
      kernel: '6.1.0',
      cpu: 'Processor <A&B>',
      cores: 2,
      memoryBytes: 8 * 2 ** 30,
      fileSystem: 'ext4',
      mount: 'ext4 (rw,relatime)',
      disk: 'vda, 252 GiB',
      loadAverage: 0.4,
    },
    yardstick: [0, 1, 2].map((round) => ({ round, medianMs: 0.13, p90Ms: 0.16, maxMs: 0.9 })),
    valid: true,
    problems: [],
    failed: false,
    failures: [],
    warnings: ['acks=0 none 256k none 100, round 2: the leader changed during the measurement'],
    floors: [...floors, loop],
    cells,
    comparisons: comparisonsOf(plan, cells),
    curves,
    // The steady loads of a short run come with its main table: see sliced-result.ts.
    lightLoads: lightLoadsOf(plan)
      .filter(({ load }) => load === 'one' || !plan.oneChange)
      .map((one) => {
        const p50Ms = (one.settings.environment ? 4 : 0.5) * noise() + (one.settings.lingerMs ?? 0);
        return {
          ...one,
          ...(one.load === 'steady' && {
            ratePerSecond: 5000,
            consumer: { p50Ms: 5, p99Ms: 15, p999Ms: 30, maxMs: 40 },
          }),
          ...(one.load === 'one' && { roundsP50Ms: [p50Ms / 1.01, p50Ms, p50Ms * 1.01] }),
          p50Ms,
          p99Ms: 3 * p50Ms,
          p999Ms: 30,
          maxMs: 40,
        };
      }),
    ...summarizeStrikes(strikes),
    workloadAdvice: { ...ADVICE, environment: preset === 'start' ? 'cloud' : 'local' },
    batchingRisks: riskSettings(ADVICE).map((settings) => ({
      settings,
      ratePerSecond: 1000,
      producerKills: [0.2, 0.8].map((part) => ({
        handedOver: 500,
        neverArrived: part * settings.lingerMs,
        acknowledgedLost: 0,
      })),
      flips: [
        { replicas: 1, batchRecords: 99, unreadable: 99 },
        { replicas: 3, batchRecords: 99, unreadable: 0 },
      ],
    })),
    powerCut: "simulated from the store's recorded writes (only root on Linux can mount a file system)",
    powerCutSimulated: true,
    payload: plan.recordBytes.map((recordBytes) => ({
      recordBytes,
      sourceRatio: 7.6,
      recordsRatio: 7.4,
      isExtended: false,
    })),
  };
  return { ...result, comparisons: comparisonsOf(plan, cells, result.lightLoads), ...adviceFor(result) };
}

/** Fakes the result of a fault that loses as many records as the guarantee allows, and more at a higher rate. */
export function strikeResult({ fault, rate }: Pick<Strike, 'fault' | 'rate'>, settings: CellSettings): SurvivalResult {
  const promise = promiseOf(fault, settings.acks, settings.flush);
  const recordsPerSecond = { low: 300, high: 10_000, moderate: 1000 }[rate];
  const unsynced = settings.flush === 'async' ? 20 : 500;
  const windowMs = { nothing: 0, unsynced, unreplicated: fault === 'cut-off' ? 480 : 0, anything: 510 }[
    promise.mayLose
  ];
  const lost = Math.round((recordsPerSecond * windowMs) / 1000);
  return {
    fault,
    settings,
    acknowledgedBeforeKill: 6000,
    acknowledged: 9000,
    inFlightAtKill: 64,
    verified: { ...CLEAN, verified: 9000, lost, unacknowledged: 4 },
    promise,
    windowMs,
    offlineUntilOperator: promise.mayNeedOperator,
    didNotStart: [],
    unavailableMs: 1530,
    catchUpMs: 820,
    timeline: {
      startMs: -500,
      stepMs: 50,
      records: Array.from({ length: 50 }, (_, i) => (i < 10 || i > 41 ? 500 : 0)),
    },
    strikes: [{ rate, recordsPerSecond, lost, windowMs }],
  };
}

function costs(
  recordsPerSecond: number,
): Pick<CellRound, 'syncs' | 'writtenPerByte' | 'processes' | 'perRecord' | 'limitedBy'> {
  const process = (role: 'client' | 'leader' | 'follower', node: number | undefined, cpuPercent: number) => ({
    role,
    ...(node !== undefined && { node }),
    cpuPercent,
    cpuUsPerRecord: (cpuPercent * 10_000) / recordsPerSecond,
    residentBytes: 150e6,
    loopDelayP99Ms: 3.2,
    loopDelayMaxMs: 12,
    gcPercent: 1.4,
  });
  return {
    syncs: { p50Ms: 0.31, p99Ms: 1.2, counts: [0, 0, 0, 40, 600, 820, 240, 60, 12, 3, 0, 0], bytesPerSync: 140_000 },
    perRecord: { clientCpuUs: 3.1, nodesCpuUs: 12.4, deviceBytes: 6900, networkBytes: 3120, fsyncs: 0.012 },
    limitedBy: 'disk',
    writtenPerByte: { log: 1.08, journal: 1.1, device: 2.3 },
    processes: [
      process('client', undefined, 80),
      process('leader', 2, 60),
      process('follower', 1, 25),
      process('follower', 3, 24),
    ],
  };
}

function ratioOf({ acks, batch, compression, environment }: CellSettings): number {
  const byAcks = { 0: 0.9, 1: 0.75, all: 0.6 }[acks];
  const byBatch = batch === 'record' ? 0.08 : batch < 100_000 ? 0.9 : 1;
  return byAcks * byBatch * { none: 1, lz4: 1.1, zstd: environment ? 2 : 0.7, gzip: 0.4, snappy: 1 }[compression];
}
