import { describe, expect, test } from 'vitest';
import { planFrom } from '../../bench/plan/options.js';
import { cellName, cellsOf, durabilityName, floorOf, roundSteps } from '../../bench/plan/plan.js';
import { columnsOf } from '../../bench/plan/main-table.js';
import { strikesOf } from '../../bench/plan/strikes.js';
import { parseScenario } from '../../bench/plan/scenario-file.js';

describe('flags become a plan', () => {
  test('without any flags, the plan is the whole matrix: 34 cells', () => {
    const plan = planFrom({});
    expect(plan.rounds).toBe(3);
    expect(cellsOf(plan)).toHaveLength(34);
    expect(new Set(cellsOf(plan).map(cellName)).size).toBe(34);
  });

  test('the start preset measures a reference and five changes of acks and flush in two environments', () => {
    const plan = planFrom({ preset: 'start' });
    expect(cellsOf(plan)).toHaveLength(12);
    expect([plan.rounds, plan.extraRounds]).toEqual([1, undefined]);
    expect(plan.survival).toBe('cells');
  });

  test('naming its own values leaves the start preset as it is, and naming fewer only removes measurements', () => {
    const workOf = (flags: object): string[] => {
      const plan = planFrom({ preset: 'start', ...flags });
      const ranked = columnsOf(plan).flatMap(({ loads }) => loads.map(({ settings }) => settings));
      return [...cellsOf(plan), ...ranked, ...strikesOf(plan).flatMap(({ cells }) => cells)].map(cellName).sort();
    };
    expect(workOf({ acks: '0,1,all', flush: 'sync,async,none', batch: '1,16k,256k' })).toEqual(workOf({}));
    for (const flags of [{ acks: '1,all' }, { flush: 'none' }, { batch: '16k' }, { compression: 'none,zstd' }])
      expect(workOf(flags).length).toBeLessThan(workOf({}).length);
  });

  test('--acks or --flush alone plans the main table for each combination', () => {
    const plan = planFrom({ acks: '0,1,all', size: '100' });
    expect(cellsOf(plan).map(durabilityName)).toEqual([0, 1, 'all'].map((acks) => `acks=${acks}, flush=sync`));
    expect(strikesOf(plan).map(({ fault }) => fault)).toEqual(['power-all', 'cut-off']);
    expect([plan.workload, plan.budgetSeconds! < 90]).toEqual([undefined, true]);
    expect(cellsOf(planFrom({ acks: '1,all', flush: 'sync,async' }))).toHaveLength(4);
    expect(planFrom({ acks: '0,1,all', preset: 'default' }).mainTableOnly).toBeUndefined();
  });

  test('a short run has each fault that shows what acks and flush risk', () => {
    const strikes = strikesOf(planFrom({ preset: 'start' })).map(({ fault, cells }) => `${fault} ${cells[0]!.flush}`);
    expect(strikes).toEqual(expect.arrayContaining(['cut-off sync', 'power-all sync', 'power-all none']));
    expect(strikes).toHaveLength(7);
  });

  test("a Kafka cluster takes five replicas, and gets as much in flight as Java's producer buffers", () => {
    const { variants, producers, window } = planFrom({ replicas: '5' }, 'kafka');
    expect([variants, producers * window * 1024]).toEqual([[{ replicas: 5 }], 32 * 2 ** 20]);
  });

  test('a link may be given as 10G, and a delay in microseconds', () => {
    expect(planFrom({ bandwidth: '10G', roundTrip: '50us' }).environments![0]!.emulated).toEqual({
      linkMbps: 10_000,
      roundTripMs: 0.05,
    });
  });

  test('the start preset plans to end within four minutes after its build, with two faults to spare', () => {
    expect(planFrom({ preset: 'start' }).budgetSeconds).toBeLessThanOrEqual(240 - 14);
  });

  test('the headline preset is acks=all, flush=sync with 8 producers × window 128, in five rounds or more', () => {
    const plan = planFrom({ preset: 'headline' });
    expect(plan).toMatchObject({ acks: ['all'], flush: ['sync'], producers: 8, window: 128, recordBytes: [100, 1024] });
    expect(plan.rounds).toBeGreaterThanOrEqual(5);
    expect(planFrom({ preset: 'headline', kill: true }).survival).toBe('none');
    expect(planFrom({ preset: 'start', kill: false }).survival).toBe('none');
    expect(planFrom({ preset: 'headline', survival: 'every' }).survival).toBe('every');
  });

  test('disk and network limits apply to the emulated environment, or else to the local one', () => {
    const flags = {
      fsyncLatency: '0.7',
      diskIops: '500',
      diskThroughput: '50MiB/s',
      roundTrip: '30ms',
      bandwidth: '2.5Gbit',
    };
    const emulated = { fsyncMs: 0.7, iops: 500, diskMiBps: 50, roundTripMs: 30, linkMbps: 2500 };
    expect(planFrom(flags).environments).toEqual([{ name: 'custom', emulated }]);
    expect(planFrom({ environment: 'local,cloud', bandwidth: '0' }).environments).toMatchObject([
      { name: 'local' },
      { name: 'custom', emulated: { fsyncMs: 1.5, linkMbps: 0 } },
    ]);
    expect(() => planFrom({ bandwidth: '100MB' })).toThrow('--bandwidth: invalid bandwidth "100MB"');
    expect(() => parseScenario('size: 1k\nroundTrip: far', 's.yaml')).toThrow(/s\.yaml:2.* roundTrip: invalid/);
  });

  test('flags with lists of values select the settings that are measured', () => {
    const plan = planFrom({
      acks: '0,all',
      flush: 'async',
      batch: '1,16k',
      compression: 'zstd',
      size: '1k',
      environment: 'local',
    });
    expect(plan).toMatchObject({ acks: [0, 'all'], flush: ['async'], batch: ['record', 16384], recordBytes: [1024] });
    expect(cellsOf(plan).map(cellName)).toEqual([
      'acks=0 async 1 zstd 1k',
      'acks=0 async 16k zstd 1k',
      'acks=all async 1 zstd 1k',
      'acks=all async 16k zstd 1k',
    ]);
  });

  test('every combination of the requested partitions, replicas, producers and lingers is measured', () => {
    const one = { acks: 'all', flush: 'sync', batch: '256k', compression: 'none', size: '1k' };
    const plan = planFrom({ ...one, partitions: '1,64', producers: '1,8', linger: '5', environment: 'local' });
    expect(plan.producers).toBe(8);
    expect(cellsOf(plan).map(cellName)).toEqual([
      'acks=all sync 256k none 1k, 1 partition, 1 producer, linger 5 ms',
      'acks=all sync 256k none 1k, 1 partition, 8 producers, linger 5 ms',
      'acks=all sync 256k none 1k, 64 partitions, 1 producer, linger 5 ms',
      'acks=all sync 256k none 1k, 64 partitions, 8 producers, linger 5 ms',
    ]);
    expect(cellsOf(planFrom({ ...one, producers: '3' }))).toMatchObject([{ acks: 'all' }]);
  });

  test('sizes, durations and acks accept the same formats as in other commands', () => {
    const flags = { size: '100, 1KiB', batch: '16kb, 256K, 0.5m', acks: '1, -1', flush: 'SYNC', seconds: '1.5m' };
    expect(planFrom({ ...flags, warmup: '500ms', linger: '0.1s' })).toMatchObject({
      ...{ recordBytes: [100, 1024], batch: [16_384, 262_144, 524_288], acks: [1, 'all'], flush: ['sync'] },
      ...{ seconds: 90, warmUpSeconds: 0.5, variants: [{ lingerMs: 100 }] },
    });
  });
});

describe('a bad flag is refused, by name', () => {
  test.each([
    [{ acks: '2' }, /--acks: invalid acks "2": expected 0, 1 or all/],
    [{ acks: 'all,-1' }, /--acks.*twice/],
    [{ flush: 'sometimes' }, /--flush: invalid value "sometimes"/],
    [{ compression: 'lz77' }, /--compression: invalid value "lz77"/],
    [{ batch: '7' }, /--batch: invalid size "7"/],
    [{ compressible: '2', payload: 'a.ndjson' }, /--compressible and --payload/],
    [{ replicas: '6' }, /--replicas: invalid value "6": expected an integer, 1 to 5/],
    [{ minInsync: '4' }, /--min-insync: invalid value "4": expected an integer, 1 to 3/],
    [{ minInsync: '2', replicas: '1,3' }, /--min-insync: every value is more than the 1 of --replicas/],
    [{ idempotence: 'maybe' }, /--idempotence: invalid value "maybe"/],
    [{ idempotence: 'on', acks: '1' }, /--idempotence: only acks=all/],
    [{ idempotence: 'off', preset: 'start' }, /--idempotence: not with --preset/],
    [{ farReplica: '70ms', replicas: '2' }, /--far-replica: needs a single value of --replicas/],
    [{ farReplica: '1s' }, /--far-replica: invalid duration/],
    [{ batch: '16q' }, /--batch: invalid size "16q"/],
    [{ size: '10' }, /--size/],
    [{ size: '' }, /--size: invalid list/],
    [{ rounds: '0' }, /--rounds: invalid value "0"/],
    [{ seconds: 'soon' }, /--seconds: invalid duration "soon"/],
    [{ producers: '1000' }, /--producers/],
    [{ window: '1e9' }, /--window/],
    [{ rate: '-5' }, /--rate: invalid value "-5"/],
    [{ seed: '-1' }, /--seed/],
    [{ preset: 'fast' }, /--preset: invalid value "fast": expected one of default, start/],
    [{ window: '100000', size: '512k' }, /MiB in flight/],
  ])('the flags %j are refused with a message that names the problem', (flags, message) => {
    expect(() => planFrom(flags)).toThrowError(
      expect.objectContaining({ code: 'INVALID_CONFIG', message: expect.stringMatching(message) }),
    );
  });
});

describe('the order of a round', () => {
  test('includes every cell once, and places each baseline among the cells compared with it', () => {
    const plan = planFrom({});
    const steps = roundSteps(plan);
    expect(steps.filter((step) => step.kind === 'cell')).toHaveLength(34);
    for (const [i, step] of steps.entries()) {
      if (step.kind !== 'floor') continue;
      for (const neighbour of [steps[i - 1], steps[i + 1]]) {
        if (neighbour?.kind !== 'cell') throw new Error('a floor stands alone');
        expect(floorOf(neighbour.cell)).toBe(step.storage);
        expect(neighbour.cell.recordBytes).toBe(step.recordBytes);
      }
    }
  });
});
