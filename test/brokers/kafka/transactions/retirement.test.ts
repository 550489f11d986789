/** Transactional ids that are used once, as by Flink's exactly-once sink. */
import { describe, expect, test } from 'vitest';
import { partitionOf } from '../../../../src/brokers/kafka/coordinator/homes.js';
import { FindCoordinator } from '../../../../src/brokers/kafka/protocol/apis/groups.js';
import { EndTxn, InitProducerId } from '../../../../src/brokers/kafka/protocol/apis/transactions.js';
import { Errors } from '../../../../src/brokers/kafka/protocol/errors.js';
import { planRetirement } from '../../../../src/brokers/kafka/transactions/retirement.js';
import { TransactionMachine } from '../../../../src/brokers/kafka/transactions/transaction-machine.js';
import { systemEnvironment } from '../../../../src/system/environment.js';
import { pack, unpack } from '../../../../src/machine/values.js';
import { Pacer } from '../../../../src/main.js';
import { sized } from '../../../size.js';
import { simulateKafka, until, useKafka } from '../support/cluster.js';
import { batchOf, produce } from '../support/records.js';

const DAY_MS = 86_400_000;
const UNKNOWN = { error: 'INVALID_PRODUCER_ID_MAPPING' };
const SERIES = Array.from({ length: 300 }, (_, i) => `job-0-${i}`).filter((id) => partitionOf(id) === 0);

class Coordinator {
  machine = new TransactionMachine(undefined);
  readonly entry = { offset: 0, time: 0, version: 1, effect() {} };
  #producerIds = 0;

  apply(command) {
    return this.machine.apply(command, this.entry);
  }

  /** Runs one producer instance with one transaction. @returns a function that sends its commit */
  run(transactionalId: string, result = 'commit', bumpsEpoch = false) {
    const init = {
      type: 'init',
      transactionalId,
      timeoutMs: 100,
      current: null,
      unusedProducerId: this.#producerIds++,
    };
    const producer = { transactionalId, participants: [], ...this.apply(init) };
    this.apply({ type: 'add', ...producer });
    this.apply({ type: 'marked', ...producer, ...this.apply({ type: 'end', ...producer, result, bumpsEpoch }) });
    return (changes = {}) => this.apply({ type: 'end', ...producer, result: 'commit', bumpsEpoch, ...changes });
  }

  /** Retires ids, and then restores the state machine from its snapshot. */
  async retire(idleBefore = 0) {
    for (const command of await planRetirement(this.machine, idleBefore, new Pacer(systemEnvironment)))
      this.apply(command);
    const before = this.machine;
    this.machine = new TransactionMachine(undefined);
    await this.machine.restoreParts(unpack(pack([...before.snapshotParts()], 'parts')));
    expect([this.machine.bytes, this.machine.wakeAt()]).toEqual([before.bytes, before.wakeAt()]);
  }

  pass(ms: number) {
    this.entry.time += ms;
    this.machine.wake(this.entry);
  }

  get ids() {
    return this.machine.list().map(({ transactionalId }) => transactionalId);
  }
}

test.each([false, true])(
  'retiring a transactional id does not change the answer to a repeated commit (transaction version 2: %s)',
  async (bumpsEpoch) => {
    const it = new Coordinator();
    const commits = SERIES.map((id, i) => it.run(id, i === 9 || i === 20 ? 'abort' : 'commit', bumpsEpoch));
    commits.push(it.run(SERIES[20], 'commit', bumpsEpoch));
    const answers = commits.map((commit) => commit());
    await it.retire();
    expect(it.ids.length).toBeLessThan(8);
    expect(commits.map((commit) => commit())).toEqual(answers);
    expect([commits[0]({ producerId: 999 }), commits[0]({ producerEpoch: 5 })]).toEqual([UNKNOWN, UNKNOWN]);
    expect(commits[0]({ result: 'abort' })).toEqual({ error: 'INVALID_TXN_STATE' });
  },
);

test.each([false, true])(
  'the producer of a retired transactional id can continue (transaction version 2: %s)',
  async (bumpsEpoch) => {
    const it = new Coordinator();
    const commits = SERIES.map((id) => it.run(id, 'commit', bumpsEpoch));
    await it.retire();
    const producer = { transactionalId: SERIES[5], producerId: 5, producerEpoch: Number(bumpsEpoch), participants: [] };
    const add = (changes = {}) => it.apply({ type: 'add', ...producer, ...changes });
    expect(it.ids).not.toContain(SERIES[5]);
    expect(it.machine.additionOf({ type: 'add', ...producer }).isNew).toBe(false);
    expect([add({ producerId: 999 }), add({ producerEpoch: bumpsEpoch ? 0 : 2 })]).toEqual([UNKNOWN, UNKNOWN]);
    expect(add()).toMatchObject({ producerId: 5, coordinatorEpoch: 1 });
    expect(it.machine.describe(SERIES[5])).toMatchObject({ state: 'Ongoing', deadline: 100 });
    it.apply({ type: 'marked', ...producer, ...commits[5](producer) });
    await it.retire(1);
    expect(it.machine.describe(SERIES[5])).toMatchObject({ state: 'CompleteCommit', coordinatorEpoch: 2 });
    if (bumpsEpoch) expect(commits[6]({ producerEpoch: 1, result: 'abort' })).toMatchObject({ producerEpoch: 2 });
  },
);

test('a new instance of a retired transactional id gets a higher epoch, and fences the old instance for good', async () => {
  const it = new Coordinator();
  for (const id of SERIES) it.run(id);
  await it.retire();
  expect(it.run(SERIES[5])().producerEpoch).toBeGreaterThan(0);
  await it.retire(1);
  const old = { transactionalId: SERIES[5], producerId: 5, producerEpoch: 0, participants: [] };
  expect(it.apply({ type: 'add', ...old })).toEqual(UNKNOWN);
});

test('an expired, aborted id is not mistaken for a retired one, and ranges of retired ids expire too', async () => {
  const it = new Coordinator();
  const commits = SERIES.map((id, i) => it.run(id, i === 9 ? 'abort' : 'commit'));
  await it.retire();
  const reused = it.run(SERIES[20], 'abort');
  it.pass(7 * DAY_MS);
  expect([commits[9](), reused(), commits[20]()]).toEqual([UNKNOWN, UNKNOWN, UNKNOWN]);
  for (const i of [8, 10, 19, 21]) expect(commits[i]()).toMatchObject({ producerId: i });
  it.pass(DAY_MS);
  expect([commits[0](), it.machine.bytes, it.machine.wakeAt()]).toEqual([UNKNOWN, 0, undefined]);
});

test('other transactional ids are evicted only if no series of ids can be retired: oldest first, and never one that was reused', async () => {
  const it = new Coordinator();
  for (const id of ['billing', 'billing', 'a', 'b', ...SERIES]) it.run(id);
  await it.retire(1);
  expect(it.ids.slice(0, 3)).toEqual(['billing', 'a', 'b']);
  await it.retire(1);
  expect(it.ids.filter((id) => !SERIES.includes(id))).toEqual(['billing']);
});

test('a new id expiry applies to stored ids; until one is configured, snapshots keep the released format', () => {
  const it = new Coordinator();
  it.run('a');
  expect(it.machine.snapshotParts).toBeUndefined();
  it.apply({ type: 'configure', idExpiryMs: DAY_MS });
  it.pass(DAY_MS);
  expect(it.ids).toEqual([]);
});

describe('through the listener', () => {
  const count = Number(process.env.TRANSACTIONAL_IDS ?? sized(100, 600));
  const parallelism = count > 600 ? 100 : 2;
  // Without retirement, the coordinators would be full within 90 ids at the smallest size. The recent ids that stay need over 8 KiB.
  const kafka = (count < 600 ? simulateKafka : useKafka)({
    kafka: { coordinatorMaxBytes: parallelism * (count < 600 ? 5 : 16) * 1024 },
  });

  test(`a job commits under ${count} transactional ids, and can still resume its first id and use it again`, async () => {
    const { name } = await kafka.createTopic();
    await until('feature level 6', () => kafka.node().cluster.view.featureLevel >= 6);
    const subtask = async (_: unknown, index: number): Promise<void> => {
      const client = await kafka.connect();
      await client.send(FindCoordinator, 3, { key: 'job', keyType: 1 });
      let first: object | undefined;
      for (let checkpoint = 0; checkpoint < count / parallelism; checkpoint++) {
        const transactionalId = `job-${index}-${checkpoint}`;
        const { errorCode, ...producer } = await client.send(InitProducerId, 4, {
          transactionalId,
          transactionTimeoutMs: 600_000,
        });
        expect(errorCode, transactionalId).toBe(Errors.NONE);
        const { producerId, producerEpoch } = producer;
        const batch = batchOf(['v'], { producerId, producerEpoch, baseSequence: 0, transactional: true });
        const written = await produce(client, name, batch, { version: 12, transactionalId });
        const commit = { transactionalId, producerId, producerEpoch, committed: true };
        first ??= commit;
        expect(written.errorCode || (await client.send(EndTxn, 5, commit)).errorCode).toBe(Errors.NONE);
      }
      expect((await client.send(EndTxn, 5, first)).errorCode).toBe(Errors.NONE);
      const next = { ...first, producerEpoch: 1 };
      const batch = batchOf(['v'], {
        producerId: next.producerId,
        producerEpoch: 1,
        baseSequence: 0,
        transactional: true,
      });
      const written = await produce(client, name, batch, { version: 12, transactionalId: next.transactionalId });
      expect(written.errorCode || (await client.send(EndTxn, 5, next)).errorCode).toBe(Errors.NONE);
    };
    await Promise.all(Array.from({ length: parallelism }, subtask));
  });
});
