/**
 * The recommendation, and advice on acks, flush, batching and compression. Every figure in it was measured in this run for
 * exactly the setting that the sentence names. What a setting may lose comes from its guarantee, whatever the run saw.
 */
import { bytes, count, milliseconds, ratio, whole } from '../../harness/report/format.js';
import { resolveStoreOptions } from '../../src/log/resolved-options.js';
import { NODES } from '../cluster/cluster.js';
import { FAULTS, faultKind } from '../plan/fault.js';
import { type BatchSetting, type CellSettings, cellName, referenceOf } from '../plan/plan.js';
import { variantText } from '../plan/variants.js';
import type { BenchResult, CellResult, SurvivalResult } from '../result/result.js';
import { findCell } from '../result/summary.js';
import { lostText, strikesText, struckSettings } from './loss-tables.js';
import { comparisonText } from './comparison-tables.js';

export type AdviceInput = Omit<BenchResult, 'advice' | 'recommendation'>;

const { asyncMaxMs, checkpointIntervalMs } = resolveStoreOptions({});

const ACKS_MEANING = {
  1: 'waits only for the leader, so a change of leader can lose records',
  0: 'waits for no acknowledgement, so any fault can lose records unnoticed',
} as const;
const FLUSH_MEANING = {
  async: `acknowledges before the fsync, so a power cut of a majority can lose the last ${asyncMaxMs} ms`,
  none: `requests no fsync, so a power cut of a majority can lose everything since the last checkpoint (every ${checkpointIntervalMs / 1000} s)`,
} as const;

export function adviceFor(input: AdviceInput): Pick<BenchResult, 'advice' | 'recommendation'> {
  const adviser = new Adviser(input);
  const advice = [
    ...adviser.acks(),
    ...adviser.flush(),
    adviser.batching(),
    adviser.compression(),
    ...adviser.lossByBatching(),
    ...adviser.headroom(),
    ...adviser.failover(),
  ];
  return { advice, ...(!input.failed && { recommendation: adviser.recommendation() }) };
}

class Adviser {
  readonly #input: AdviceInput;
  readonly #base: CellSettings;

  constructor(input: AdviceInput) {
    this.#input = input;
    this.#base = referenceOf(input.plan);
  }

  recommendation(): string {
    const use = 'Use acks=all with flush=sync, the defaults: every other combination can lose acknowledged records.';
    const { acks, flush, recordBytes } = this.#base;
    const candidates = this.#input.cells.filter(
      ({ settings }) =>
        settings.acks === 'all' &&
        settings.flush === 'sync' &&
        settings.recordBytes === recordBytes &&
        (settings.replicas ?? NODES) === NODES,
    );
    const usual = findCell(candidates, this.#base);
    if (usual === undefined) return `${use} This run did not measure them with replication factor ${NODES}.`;
    const [faster] = this.#input.comparisons
      .filter(({ verdict, settings }) => verdict === 'faster' && findCell(candidates, settings))
      .sort((a, b) => b.ratio - a.ratio);
    const { settings, summary } = (faster && findCell(candidates, faster.settings)) ?? usual;
    const worst = this.#worst({ acks, flush });
    const lost =
      worst === undefined
        ? ''
        : ` This setting lost ${lostText(worst)} records in ${strikesText(worst)} (injected faults).`;
    const codec = settings.compression === 'none' ? 'no compression' : settings.compression;
    return (
      `${use}${lost} With ${batchesText(settings.batch)} and ${codec}${variantText(settings)} it reached ` +
      `${count(summary.recordsPerSecond.median)} records/s of ${bytes(recordBytes)} in bursts of ${this.#input.plan.seconds} s, at a p99 of ${milliseconds(summary.p99Ms.median)} ms.`
    );
  }

  acks(): string[] {
    return ([1, 0] as const)
      .filter((acks) => this.#input.plan.acks.includes(acks))
      .map((acks) => {
        const facts = this.#facts({ acks }, `acks=${this.#base.acks}`, `With flush=${this.#base.flush}`);
        return `acks=${acks} ${ACKS_MEANING[acks]}.${facts}`;
      });
  }

  flush(): string[] {
    return (['async', 'none'] as const)
      .filter((flush) => this.#input.plan.flush.includes(flush))
      .map((flush) => {
        const facts = this.#facts({ flush }, `flush=${this.#base.flush}`, `With acks=${this.#base.acks}`);
        const offline = this.#worst({ flush })?.offlineUntilOperator
          ? ' After the power cut the partition was offline until an unclean recovery.'
          : '';
        return `flush=${flush} ${FLUSH_MEANING[flush]}.${facts}${offline}`;
      });
  }

  batching(): string {
    const { batch: usual } = this.#base;
    const others = this.#input.plan.batch.flatMap((batch) => {
      const speed = this.#speed({ batch });
      return speed === undefined ? [] : [`${batchesText(batch)} gave ${speed}`];
    });
    if (others.length === 0) return 'Batching: not compared in this run. Use --batch 1,16k,256k without --rate.';
    return `Batching: relative to the throughput of ${batchesText(usual)}, ${others.join(', and ')}.`;
  }

  compression(): string {
    const { compression: usual, recordBytes } = this.#base;
    const others = this.#input.plan.compression.flatMap((compression) => {
      const speed = this.#speed({ compression });
      const stored = this.#cell({ compression })?.summary.compressionRatio.median;
      if (speed === undefined || stored === undefined) return [];
      return [`${compression} gave ${speed} at a compression ratio of ${ratio(stored)}`];
    });
    if (others.length > 0) {
      const reference = usual === 'none' ? 'without it' : `of ${usual}`;
      return `Compression: relative to the throughput ${reference}, ${others.join(', and ')}.`;
    }
    const payload = this.#input.payload.find((one) => one.recordBytes === recordBytes);
    const gain = payload === undefined ? '' : ` zstd compresses these records ${ratio(payload.recordsRatio)}×.`;
    return `Compression: not compared in this run. Use --compression none,lz4,zstd without --rate.${gain}`;
  }

  lossByBatching(): string[] {
    const [first, ...others] = this.#input.lossByBatching;
    if (first === undefined || others.length === 0) return [];
    const { acks, flush, batch } = first.settings;
    const changeOf = (settings: CellSettings): string => {
      if (settings.lingerMs !== undefined) return `a linger of ${settings.lingerMs} ms`;
      return settings.batch === batch ? settings.compression : batchesText(settings.batch);
    };
    const changed = others.map((one) => `${lostText(one)} with ${changeOf(one.settings)}`);
    return [
      'Batch size, linger and compression do not change a guarantee, but they change how many records are at risk. At the ' +
        `maximum rate with acks=${acks}, flush=${flush}, the loss was ${lostText(first)} records with ${batchesText(batch)}, ` +
        `${changed.join(', ')} (${this.#faultText(first)}; ${strikesText(first)} each).`,
    ];
  }

  /** What the last half of the load costs in latency. */
  headroom(): string[] {
    const curve = this.#input.curves?.find(({ settings }) => settings.acks === 'all' && settings.flush === 'sync');
    const full = curve && findCell(this.#input.cells, curve.settings)?.summary;
    const half = full && curve?.points.find((point) => point.ratePerSecond >= 0.45 * full.recordsPerSecond.median);
    if (full === undefined || half === undefined || half.p99Ms * 2 > full.p99Ms.median) return [];
    return [
      `Latency: with acks=all, flush=sync, p99 was ${milliseconds(half.p99Ms)} ms at half the maximum rate ` +
        `(${count(half.ratePerSecond)} records/s) and ${milliseconds(full.p99Ms.median)} ms at the maximum. Plan for half.`,
    ];
  }

  failover(): string[] {
    const times = this.#input.kills.map((kill) => kill.unavailableMs);
    if (times.length === 0) return [];
    return [
      `Failover: after kill -9 of the leader, writes resumed within ${whole(Math.max(...times))} ms. Size producer buffers for that.`,
    ];
  }

  /** Throughput and loss of the base setting with one change, as a sentence. */
  #facts(change: Partial<CellSettings>, reference: string, context: string): string {
    const speed = this.#speed(change, ` the throughput of ${reference}`);
    const worst = this.#worst(change);
    const facts = [...(speed === undefined ? [] : [`gave ${speed}`]), ...(worst ? [this.#lossText(worst)] : [])];
    return facts.length === 0 ? '' : ` ${context} it ${facts.join(' and ')}.`;
  }

  #lossText(worst: SurvivalResult): string {
    if (worst.verified?.lost === 0) return `happened to lose nothing in ${strikesText(worst)}`;
    const strike = worst.strikes.find(({ lost }) => lost === worst.verified?.lost);
    const rate = strike === undefined ? '' : ` at ${count(strike.recordsPerSecond)} records/s`;
    const lost = worst.verified === undefined ? 'left the log unreadable' : `lost ${lostText(worst)} records${rate}`;
    const violation = worst.broken === undefined ? '' : ', which violates its guarantee';
    return `${lost} (${this.#faultText(worst)}; worst of ${strikesText(worst)})${violation}`;
  }

  #faultText({ fault }: SurvivalResult): string {
    return `${this.#input.powerCutSimulated && faultKind(fault).power ? 'simulated ' : ''}${FAULTS[fault].about}`;
  }

  /** Undefined for no change, for a setting that was not measured, and at a fixed --rate. */
  #speed(change: Partial<CellSettings>, unit = ''): string | undefined {
    const name = cellName({ ...this.#base, ...this.#input.plan.variants?.[0], ...change });
    const found = this.#input.comparisons.find(({ settings }) => cellName(settings) === name);
    return found && comparisonText(found, `${unit}${variantText(found.settings)}`);
  }

  #cell(change: Partial<CellSettings>): CellResult | undefined {
    return findCell(this.#input.cells, { ...this.#base, ...change });
  }

  #worst(change: Partial<CellSettings>): SurvivalResult | undefined {
    const name = cellName({ ...this.#base, ...change });
    return struckSettings(this.#input).find(({ settings }) => cellName(settings) === name)?.worst;
  }
}

function batchesText(batch: BatchSetting): string {
  return batch === 'record' ? 'one-record batches' : `${bytes(batch)} batches`;
}
