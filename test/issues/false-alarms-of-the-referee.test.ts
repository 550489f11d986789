// The simulator's referee blamed replicas that had done no wrong. The soak found them, with seeds that play other runs today.
import { describe, expect, test } from 'vitest';
import type { Replica } from '../../src/cluster/replica.js';
import { encodeEmptyBatch } from '../../src/record/empty-batch.js';
import { crcAt, LAST_OFFSET_DELTA_AT } from '../../src/record/record-batch.js';
import type { PartitionReferee } from '../../torture/sim/cluster-referee.js';
import { batchAt, newReferee, stagedLog } from '../sim/staged-log.js';

const replica = (role: Replica['role'], highWatermark: number, batches: readonly Buffer[]): Replica =>
  ({ role, term: 1, highWatermark, log: stagedLog(batches) }) as Replica;

/** It has seen node 1 lead with two records. */
function refereeAt(highWatermark: number): PartitionReferee {
  const referee = newReferee();
  referee.observe(1, replica('leader', highWatermark, [batchAt(0), batchAt(1)]), false);
  return referee;
}

test('what a leader commits in the event in which it leaves is committed, and no more (sim 4287)', () => {
  const referee = refereeAt(0);
  referee.commits(1, 1);
  referee.movedAway(1);
  referee.acknowledged(0, crcAt(batchAt(0), 0));
  expect(() => referee.acknowledged(1, crcAt(batchAt(1), 0))).toThrow('at offset 1 was not committed there');
});

describe('a batch that was mended by one that holds nothing (sim 6188, 8396)', () => {
  const mended = replica('follower', 2, [encodeEmptyBatch(0, 0, 1), batchAt(1)]);

  test('stands for what was deleted, also as the past of the next batch', () => {
    const referee = refereeAt(2);
    referee.mayDelete(1);
    referee.observe(2, mended, false);
    expect(referee.hasDurably(2, 0, 2)).toBe(true);
  });

  test('does not stand for records that nobody deleted', () => {
    expect(() => refereeAt(2).observe(2, mended, false)).toThrow('log matching');
  });
});

describe('a batch that claims too many offsets when its node starts (sim 8600)', () => {
  function overlong(offset: number): Buffer {
    const batch = batchAt(offset);
    batch.writeInt32BE(64, LAST_OFFSET_DELTA_AT);
    return batch;
  }

  test.each([0, 1])('is not judged until it is mended, where a bit has rotted: at offset %i', (offset) => {
    const referee = refereeAt(2);
    const batches = [batchAt(0), batchAt(1)];
    const rotten = replica('follower', 2, batches);
    batches[offset] = overlong(offset);
    referee.observe(2, rotten, false, true);
    expect(referee.hasDurably(2, 0, 2)).toBe(false);

    batches[offset] = batchAt(offset);
    referee.observe(2, rotten, false, true);
    expect(referee.hasDurably(2, 0, 2)).toBe(true);
  });

  test('is an error where nothing has rotted', () => {
    const wrong = replica('follower', 2, [batchAt(0), overlong(1)]);
    expect(() => refereeAt(2).observe(2, wrong, false)).toThrow('the high watermark 2 is inside a batch');
  });
});
