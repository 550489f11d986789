// A stub log with contents chosen by the test, for testing the simulator's checkers without a simulation.
import { HiddenBatches } from '../../../src/journal/hidden-batches.js';
import type { Log } from '../../../src/log/log.js';
import { BatchBuilder } from '../../../src/record/batch-builder.js';
import { stampBatch } from '../../../src/record/record-batch.js';
import { PartitionReferee } from '../../../torture/sim/cluster-referee.js';
import { SimHistory } from '../../../torture/sim/sim-history.js';

/** One record of epoch 1. */
export function batchAt(offset: number): Buffer {
  const builder = new BatchBuilder();
  builder.append(1, null, `record ${offset}`);
  const bytes = Buffer.from(builder.finish());
  stampBatch(bytes, 0, offset, 1);
  return bytes;
}

/**
 * Fakes the log of a node that voted for node 1 in term 1.
 * @param batches one durable batch per offset; the log reflects later changes to the array
 */
export function stagedLog(batches: readonly Buffer[]): Log {
  return {
    start: 0,
    highWatermark: 0,
    generation: 0,
    health: 'sound',
    hidden: new HiddenBatches(),
    recovery: { damaged: [] },
    hardState: { term: 1, vote: 1 },
    get end() {
      return batches.length;
    },
    get written() {
      return batches.length;
    },
    get durable() {
      return batches.length;
    },
    get lastEpoch() {
      return batches.length === 0 ? -1 : 1;
    },
    viewsFrom: (offset: number) => ({ views: batches.slice(offset), nextOffset: batches.length }),
  } as unknown as Log;
}

/** A referee for `t-0` on three nodes. */
export const newReferee = (): PartitionReferee =>
  new PartitionReferee('t-0', 3, new SimHistory(() => 0, ['t-0'], {}), false);
