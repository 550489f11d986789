/**
 * Measures settings against each other in alternating rounds: first under the workload, for latency and bytes, and then at full speed,
 * for the headroom.
 */
import { median, quantile, sum } from '../../harness/statistics.js';
import { VarveError } from '../../src/errors/errors.js';
import { batchSizeAt, recordCountAt } from '../../src/record/record-batch.js';
import type { Batching } from '../clients/client-settings.js';
import type { Measurement } from './choice.js';
import { predict } from './grid.js';
import { type Replayed, type ReplayProducer, type ReplayTarget, replay } from './replay.js';
import { firstPart, type Workload } from '../load/workload.js';

export interface TrialMeasurement extends Measurement {
  /** What the computation gives for the records and the producer that were measured, as a check on it. */
  readonly computedBytesPerRecord: number;
}

/** The topic holds fewer records than were acknowledged. */
export class RecordsMissing extends VarveError {
  constructor(acknowledged: number, stored: number) {
    super('CORRUPT_LOG', `the workload had ${acknowledged} records acknowledged, but its topic grew by ${stored}`);
  }
}

const ROUNDS = 3;
/** A round lasts at least this many lingers, so that its last, unfilled batches count little. */
const LINGERS_PER_ROUND = 8;
/** The length of a round at full speed, as a share of one under the workload. */
const PEAK_SHARE = 0.4;
const PARALLEL_READS = 16;

interface Contender {
  readonly settings: Batching;
  readonly producers: ReplayProducer[];
  readonly rounds: (Replayed & { readonly cpuMs: number })[];
  readonly peakRates: number[];
  stored?: Pick<Measurement, 'bytesPerRecord' | 'recordsPerBatch'>;
}

/** @param seconds the length of one round @returns a measurement for each of `all` @throws RecordsMissing */
export async function runTrial(
  target: ReplayTarget,
  workload: Workload,
  all: readonly Batching[],
  seconds: number,
  { measuresPeak = true }: { readonly measuresPeak?: boolean } = {},
): Promise<TrialMeasurement[]> {
  const { reader, topic } = target;
  const shortestMs = LINGERS_PER_ROUND * Math.max(...all.map(({ lingerMs }) => lingerMs));
  const part = firstPart(workload, Math.max(1000 * seconds, shortestMs));
  const contenders = all.map((settings): Contender => ({ settings, producers: [], rounds: [], peakRates: [] }));
  const turns = Array.from({ length: ROUNDS }, (_, round) => (round % 2 ? contenders.toReversed() : contenders)).flat();
  const readEnds = (): Promise<number[]> =>
    Promise.all(Array.from({ length: workload.partitions }, (_, partition) => reader.endOffset(topic, partition)));
  const cpuMs = async (): Promise<number> => (await target.nodesCpuMs?.()) ?? 0;
  const limits = new Map<Batching, number | undefined>();
  for (const settings of all) limits.set(settings, await target.inFlightBytes?.(settings));
  const play = ({ producers, settings }: Contender, trace: Workload, fullSpeedMs?: number): Promise<Replayed> =>
    replay(producers, trace, fullSpeedMs, limits.get(settings));
  let ends = await readEnds();
  const settle = async ({ records }: Replayed): Promise<void> => {
    const before = sum(ends);
    ends = await readEnds();
    // An election also takes an offset.
    if (sum(ends) - before < records) throw new RecordsMissing(records, sum(ends) - before);
    await reader.replicated?.(topic, ends);
  };
  try {
    for (const contender of contenders) {
      const { settings, producers } = contender;
      for (let i = 0; i < workload.producers; i += 1) producers.push(await target.producer(settings));
      // The first records open the connections and warm up the JIT.
      await settle(await play(contender, firstPart(workload, 1000 * seconds)));
    }
    for (const contender of turns) {
      const [starts, cpuBeforeMs] = [ends, await cpuMs()];
      const replayed = await play(contender, part);
      contender.rounds.push({ ...replayed, cpuMs: (await cpuMs()) - cpuBeforeMs });
      await settle(replayed);
      if (contender.rounds.length === ROUNDS) contender.stored = await readStored(target, starts, ends);
    }
    for (const contender of measuresPeak ? turns : []) {
      const replayed = await play(contender, workload, Math.max(PEAK_SHARE * 1000 * seconds, shortestMs));
      contender.peakRates.push(replayed.records / replayed.seconds);
      await settle(replayed);
    }
    await Promise.all(ends.map((end, partition) => reader.deleteRecords(topic, end, partition)));
  } finally {
    await Promise.all(contenders.flatMap(({ producers }) => producers.map((producer) => producer.close())));
  }
  return contenders.map(({ settings, rounds, peakRates, stored }) => ({
    ...stored!,
    p50Ms: median(rounds.map(({ latenciesMs }) => quantile([...latenciesMs], 0.5))),
    p99Ms: median(rounds.map(({ latenciesMs }) => quantile([...latenciesMs], 0.99))),
    isSustained: median(rounds.map(({ records }) => records)) === part.trace.length,
    ...(target.nodesCpuMs && { nodesCpuUs: median(rounds.map((round) => (1000 * round.cpuMs) / round.records)) }),
    peakRates,
    computedBytesPerRecord: predict(part, target.client, settings).bytesPerRecord,
  }));
}

async function readStored(
  { reader, topic }: ReplayTarget,
  starts: readonly number[],
  ends: readonly number[],
): Promise<NonNullable<Contender['stored']>> {
  let [bytes, batches, records] = [0, 0, 0];
  const take = (buffers: readonly Buffer[]): void => {
    for (const buffer of buffers) {
      bytes += buffer.length;
      for (let at = 0; at < buffer.length; at += batchSizeAt(buffer, at)) {
        batches += 1;
        records += recordCountAt(buffer, at);
      }
    }
  };
  const unread = starts.entries();
  const read = async (): Promise<void> => {
    for (const [partition, start] of unread) await reader.readBatches(topic, start, ends[partition]!, take, partition);
  };
  await Promise.all(Array.from({ length: PARALLEL_READS }, read));
  return { bytesPerRecord: bytes / records, recordsPerBatch: records / batches };
}
