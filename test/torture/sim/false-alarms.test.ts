// Correct behaviour that the simulator must not report as a failure.
import { describe, expect, test, vi } from 'vitest';
import { Prng } from '../../../harness/prng.js';
import type { Replica } from '../../../src/cluster/replica/replica.js';
import type { HardState, LogView, Ready } from '../../../src/raft/types.js';
import { BatchBuilder } from '../../../src/record/batch-builder.js';
import { encodeEmptyBatch } from '../../../src/record/empty-batch.js';
import { crcAt, LAST_OFFSET_DELTA_AT } from '../../../src/record/record-batch.js';
import type { Fault } from '../../../torture/checker/operation.js';
import type { Batch } from '../../../torture/model/replica.js';
import type { Step } from '../../../torture/model/replicated-log.js';
import { ClusterFaults, type ClusterFaultsParts } from '../../../torture/sim/cluster-faults.js';
import type { PartitionReferee } from '../../../torture/sim/cluster-referee.js';
import { EventLoop } from '../../../torture/sim/event-loop.js';
import { type Place, type SimClient, SimConsumer } from '../../../torture/sim/sim-clients.js';
import { FAST_DISK, SimMachine } from '../../../torture/sim/sim-machine.js';
import { ModelledPartition, ReplicaWatch } from '../../../torture/sim/watched-core.js';
import type { TwinCall } from '../../../torture/twin/twin-process.js';
import { sender, votersOf } from '../../raft/members.js';
import { EMPTY } from '../model/history.js';
import { batchAt, newReferee, stagedLog } from './staged-log.js';

// Correct replica behaviour that the referee once reported. The seeds that found these cases produce different runs
// today.
describe('false alarms of the referee', () => {
  const replica = (role: Replica['role'], highWatermark: number, batches: readonly Buffer[]): Replica =>
    ({ role, term: 1, highWatermark, log: stagedLog(batches) }) as Replica;

  /** A referee that has seen node 1 lead with two records. */
  function refereeAt(highWatermark: number): PartitionReferee {
    const referee = newReferee();
    referee.observe(1, replica('leader', highWatermark, [batchAt(0), batchAt(1)]), false);
    return referee;
  }

  test('the referee accepts what a leader commits as it steps down, but no later offset (sim 4287)', () => {
    const referee = refereeAt(0);
    referee.commits(1, 1);
    referee.movedAway(1);
    referee.acknowledged(0, crcAt(batchAt(0), 0));
    expect(() => referee.acknowledged(1, crcAt(batchAt(1), 0))).toThrow('at offset 1 was not committed there');
  });

  describe('a batch that a repair replaced with an empty one (sim 6188, 8396)', () => {
    const mended = replica('follower', 2, [encodeEmptyBatch(0, 0, 1), batchAt(1)]);

    test('may replace deleted records, also as the predecessor of the next batch', () => {
      const referee = refereeAt(2);
      referee.mayDelete(1);
      referee.observe(2, mended, false);
      expect(referee.hasDurably(2, 0, 2)).toBe(true);
    });

    test('may not replace records that were not deleted', () => {
      expect(() => refereeAt(2).observe(2, mended, false)).toThrow('log matching');
    });
  });

  describe('a batch that claims too many offsets when its node starts (sim 8600)', () => {
    function overlong(offset: number): Buffer {
      const batch = batchAt(offset);
      batch.writeInt32BE(64, LAST_OFFSET_DELTA_AT);
      return batch;
    }

    test.each([0, 1])('is not checked until it is repaired, if a bit was flipped: at offset %i', (offset) => {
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

    test('is an error if no corruption was injected', () => {
      const wrong = replica('follower', 2, [batchAt(0), overlong(1)]);
      expect(() => refereeAt(2).observe(2, wrong, false)).toThrow('the high watermark 2 is inside a batch');
    });
  });
});

// Cases in which the observer of a simulated replica missed or misreported an action. The seeds that found them produce different
// runs today. Node 1 is observed and the test acts as its core; the steps of the other nodes go to the model directly.
describe('false alarms of the watched core', () => {
  const [ONE, TWO, THREE] = ['1/d1', '2/d2', '3/d3'] as const;
  const RECORD = { start: 0, end: 1, epoch: 1, value: crcAt(batchAt(0), 0) };

  class Stage {
    readonly referee = newReferee();
    readonly partition = new ModelledPartition('written', this.referee);
    readonly watch = new ReplicaWatch(this.partition);
    /** The log of node 1. */
    readonly batches: Buffer[] = [];
    readonly #voters: readonly number[];

    constructor(...voters: number[]) {
      this.#voters = voters;
      this.newCore({ term: 0, vote: 0 });
      for (const node of [TWO, THREE]) this.did({ node, did: 'start', ...EMPTY });
    }

    did(...steps: Step[]): void {
      for (const step of steps) this.partition.observe(step);
    }

    newCore(hardState: HardState): void {
      const log = stagedLog(this.batches);
      this.watch.createCore(
        {
          self: sender(1),
          configurations: [{ offset: -1, configuration: votersOf(...this.#voters) }],
          hardState,
          highWatermark: 0,
          progress: log,
          log: log as unknown as LogView,
          countBy: 'written',
          uncleanRecovery: 'never',
          heartbeatTicks: 1,
          electionTicks: 10,
          maxInflightMessages: 1,
          maxInflightBytes: 1024,
          maxAppendBytes: 1024,
          random: () => 0,
        },
        log,
      );
    }

    says(ready: Partial<Ready>): void {
      this.watch.given({ writes: [], messages: [], ...ready });
      if (ready.hardState !== undefined) this.watch.stateDurable(ready.hardState);
    }

    stores(batch: Buffer): void {
      this.batches.push(batch);
      this.watch.done();
    }

    campaigns(term: number, also: Partial<Ready> = {}): void {
      this.says({ hardState: { term, vote: 1 }, leadership: { role: 'candidate', term, leader: 0 }, ...also });
    }

    leads(term: number, also: Partial<Ready> = {}): void {
      this.says({ leadership: { role: 'leader', term, leader: 1 }, ...also });
    }

    othersVote(term: number, vote: number): void {
      for (const node of [TWO, THREE]) {
        this.did({ node, did: 'decide', term, vote }, { node, did: 'decided', term, vote });
        this.did({ node, did: 'vote', term, candidate: `${vote}/d${vote}` });
      }
    }

    /** Node 2 is elected, and commits the batches with node 3. */
    othersCommit(...batches: Batch[]): void {
      const { epoch: term, end } = batches.at(-1)!;
      this.othersVote(term, 2);
      this.did({ node: TWO, did: 'lead', term });
      for (const batch of batches) this.did({ node: TWO, did: 'append', batch }, { node: THREE, did: 'append', batch });
      this.did({ node: THREE, did: 'acknowledge', term, leader: TWO, written: end, durable: 0 });
      this.did({ node: TWO, did: 'commit', end });
    }
  }

  test('the referee is told of a commit at once, since the leader may be gone after the event (sim 4287)', () => {
    const stage = new Stage(1, 2, 3);
    const commits = vi.spyOn(stage.referee, 'commits');
    stage.othersCommit(RECORD);
    expect(commits.mock.calls).toEqual([[2, 1]]);
  });

  test('an empty batch is reported as empty, and may replace a deleted one (sim 6188, 8396)', () => {
    const stage = new Stage(1, 2, 3);
    stage.othersCommit(RECORD);
    stage.did({ node: TWO, did: 'delete', to: 1 });
    expect(() => stage.stores(encodeEmptyBatch(0, 0, 1))).not.toThrow();
  });

  describe('a replica that discarded its log, and has a record again but no commit (sim 8943)', () => {
    const abstaining = { term: 1, vote: 0, forgot: 1 };

    function refilled(): Stage {
      const stage = new Stage(1, 2, 3);
      const configuration = { voters: [TWO, THREE], outgoing: [] };
      stage.othersCommit(RECORD, { start: 1, end: 2, epoch: 1, value: 0, configuration });
      stage.says({ hardState: { term: 1, vote: 0 } });
      stage.newCore(abstaining);
      stage.stores(batchAt(0));
      return stage;
    }

    test('may discard it a second time, and start empty', () => {
      const stage = refilled();
      stage.batches.pop();
      stage.newCore(abstaining);
      stage.watch.ended('killed');
      stage.newCore(abstaining);
      expect(stage.partition.happened['logs given up']).toBe(2);
    });

    test('may not lose the record by a crash alone', () => {
      const stage = refilled();
      stage.watch.ended('killed');
      stage.batches.pop();
      expect(() => stage.newCore(abstaining)).toThrow('no crash of what this node had can have left that');
    });
  });

  describe('a leader that lacks committed records (sim 10085)', () => {
    const unclean = { end: 0, lastEpoch: -1, highWatermark: 0, isAlone: false };
    const SILENT = 'leads without committed records, and does not say so';

    /**
     * The other nodes commit a record in the previous term, lose it in a power cut, and elect node 1 by unclean
     * recovery.
     */
    function electAfterLoss(stage: Stage, term: number): void {
      stage.othersCommit({ ...RECORD, epoch: term - 1 });
      const found = { ...EMPTY, term: term - 1, vote: 2, abstaining: true, byLogs: true };
      for (const node of [TWO, THREE]) stage.did({ node, did: 'crash', power: true }, { node, did: 'start', ...found });
      stage.watch.allowed();
      stage.campaigns(term);
      stage.othersVote(term, 1);
    }

    test('may have reported the loss as a candidate, as the only voter does', () => {
      const stage = new Stage(1);
      stage.campaigns(1);
      stage.leads(1);
      // The record never reaches the disk.
      stage.did({ node: ONE, did: 'append', batch: RECORD }, { node: ONE, did: 'commit', end: 1 });
      stage.watch.ended('power');
      stage.newCore({ term: 1, vote: 1, forgot: 1 });
      stage.campaigns(2, { unclean: { ...unclean, isAlone: true }, abstaining: false });
      stage.leads(2);
      expect(stage.partition.happened.losses).toBe(1);
    });

    test('must report the loss', () => {
      const stage = new Stage(1, 2, 3);
      electAfterLoss(stage, 2);
      expect(() => stage.leads(2)).toThrow(SILENT);
    });

    test('must report each further loss', () => {
      const stage = new Stage(1, 2, 3);
      electAfterLoss(stage, 2);
      stage.leads(2, { unclean });
      stage.did({ node: TWO, did: 'go-on' }, { node: THREE, did: 'go-on' });
      electAfterLoss(stage, 4);
      expect(() => stage.leads(4)).toThrow(SILENT);
    });
  });
});

// Regression (sim 20350): a leader sent a batch that had just been corrupted. A real consumer refuses it, but the simulated one
// trusted its header.
describe('fetch of a corrupted batch', () => {
  const ASKED_AGAIN = new Error('asked again');

  function consumerOfRot(): SimConsumer {
    const builder = new BatchBuilder();
    builder.append(0, null, 'a record');
    const body = builder.finish();
    body.writeInt32BE(2 ** 17, LAST_OFFSET_DELTA_AT);
    const environment = { after: (_ms: number, then: () => void) => then() };
    const client = {
      context: { environment, random: new Prng(1), history: { now: 0 }, leadsDamaged: () => true },
      leaderOf: async () => 1,
      request: vi
        .fn()
        .mockResolvedValueOnce({ header: [1, 0, 2 ** 17 + 1], body })
        .mockRejectedValue(ASKED_AGAIN),
    };
    const place = { topic: 't', partition: 0, referee: { name: 't-0', losses: 0, committed: [], read: () => 1 } };
    return new SimConsumer(client as unknown as SimClient, place as unknown as Place, 'consumer');
  }

  test('is rejected, and fails the run even if the node is known to be damaged', async () => {
    const consumer = consumerOfRot();
    await expect(consumer.run()).rejects.toMatchObject({ code: 'CORRUPT_BATCH' });
    expect(consumer.offset).toBe(0);
  });
});

// Regression (sim 21607): the history recorded a disk as fast again while a sync still hung, so a power cut then seemed to lose
// more than flush async allows.
test('a disk counts as stalled until the last sync that began while it was slow has finished', () => {
  const loop = new EventLoop();
  const machine = new SimMachine(loop, 'n1', 1, new Prng(1));
  const { scheduler } = machine.startProcess();
  let toldAt: number | undefined;
  const add = ({ fault }: Fault): void => {
    if (fault === 'pause') toldAt = loop.now;
  };
  const parts = { loop, random: new Prng(1), nodes: [{ id: 1, machine }], history: { now: 0, add }, note: () => {} };
  const faults = new ClusterFaults({
    ...parts,
    everyMs: 1000,
    kinds: ['slow-disk'],
    only: [1],
  } as unknown as ClusterFaultsParts);
  faults.begin();
  while (machine.disk === FAST_DISK && loop.step()) faults.sending();

  let syncedAt: number | undefined;
  machine.disk = { ...machine.disk, stall: 1, stallMs: 60_000 };
  scheduler.complete({ operation: 'sync', bytes: 0 } as TwinCall, () => {
    syncedAt = loop.now;
  });
  while (toldAt === undefined || syncedAt === undefined) loop.step();
  expect(toldAt).toBeCloseTo(syncedAt);
});
