/** The transaction coordinator's rules that need exact timing, or states that take long to reach. */
import { expect, test } from 'vitest';
import {
  COORDINATOR_EPOCH_LIMITS,
  ID_EXPIRY_MS,
  MAX_PRODUCER_EPOCH,
  type MarkerRound,
  ROUND_TIMEOUT_MS,
  TransactionMachine,
} from '../../../../src/brokers/kafka/transactions/transaction-machine.js';
import type { ProducerIdentity, Transaction } from '../../../../src/brokers/kafka/transactions/types.js';

const transactionalId = 'id';
const a = { topic: 't', topicId: '1', partition: 0 };
const b = { topic: 't', topicId: '1', partition: 1 };
const FENCED = { error: 'PRODUCER_FENCED' };
const CONCURRENT = { error: 'CONCURRENT_TRANSACTIONS' };
const INVALID = { error: 'INVALID_TXN_STATE' };
const epoch = (producerEpoch: number, producerId = 1) => ({ producerId, producerEpoch });

/** Returns a coordinator in which producer 1 is initialized, with a transaction timeout of 100 ms. */
function coordinator(stored: Partial<Transaction> = {}) {
  const rounds: MarkerRound[] = [];
  const machine = new TransactionMachine({
    writeMarkers: (round) => rounds.push(round),
    completed: () => {},
    resigned: () => {},
  });
  const entry = { offset: 0, time: 0, version: 1, effect: (action: () => void) => action() };
  let unusedProducerId = 1;
  const it = {
    machine,
    rounds,
    entry,
    state: () => machine.describe(transactionalId)?.state,
    init: (current: ProducerIdentity | null = null) =>
      machine.apply(
        { type: 'init', transactionalId, timeoutMs: 100, current, unusedProducerId: unusedProducerId++ },
        entry,
      ),
    add: (producer: ProducerIdentity, participants = [a, b]) =>
      machine.apply({ type: 'add', transactionalId, ...producer, participants }, entry),
    end: (producer: ProducerIdentity, result: 'commit' | 'abort', bumpsEpoch = false) =>
      machine.apply({ type: 'end', transactionalId, ...producer, result, bumpsEpoch, unusedProducerId: 99 }, entry),
    report({ marker: { producerId, coordinatorEpoch }, participants } = rounds.at(-1)!, written = participants) {
      machine.apply({ type: 'marked', transactionalId, producerId, coordinatorEpoch, participants: written }, entry);
    },
    pass(ms: number) {
      entry.time += ms;
      if (machine.wakeAt()! <= entry.time) machine.wake(entry);
    },
  };
  it.init();
  machine.restore({ transactions: [{ ...machine.describe(transactionalId)!, ...stored }] });
  return it;
}

test('a new producer instance aborts the open transaction and fences the old instance for good', () => {
  const it = coordinator();
  it.add(epoch(0));
  expect(it.init()).toEqual(CONCURRENT);
  expect(it.rounds).toMatchObject([{ marker: { ...epoch(1), result: 'abort' }, participants: [a, b] }]);
  it.report();
  expect(it.init()).toMatchObject(epoch(2));
  it.add(epoch(2));
  expect([it.add(epoch(0)), it.end(epoch(0), 'abort', true), it.init(epoch(0))]).toEqual([FENCED, FENCED, FENCED]);
  expect(it.state()).toBe('Ongoing');
});

test('a repeated request to bump the producer epoch gets the same epoch', () => {
  const it = coordinator();
  expect([it.init(epoch(0)), it.init(epoch(0))]).toMatchObject([epoch(1), epoch(1)]);
  it.add(epoch(1));
  expect(it.init(epoch(1))).toEqual(CONCURRENT);
  it.report();
  expect(it.init(epoch(1))).toMatchObject(epoch(2));
});

test('a transaction is aborted at its timeout, counted from its first partition; the producer can recover', () => {
  const it = coordinator();
  it.pass(1000);
  it.add(epoch(0), [a]);
  it.pass(99);
  it.add(epoch(0), [b]);
  expect(it.state()).toBe('Ongoing');
  it.pass(1);
  it.report();
  expect(it.state()).toBe('CompleteAbort');
  expect([it.end(epoch(0), 'commit'), it.end(epoch(0), 'commit', true)]).toEqual([FENCED, INVALID]);
  expect([it.end(epoch(0), 'abort', true), it.init(epoch(0))]).toMatchObject([epoch(1), epoch(1)]);
});

test('unconfirmed markers are resent with a higher coordinator epoch, and only the latest attempt can complete the transaction', () => {
  const it = coordinator();
  it.add(epoch(0));
  it.end(epoch(0), 'commit');
  it.report(it.rounds[0], [a]);
  it.pass(20);
  it.pass(ROUND_TIMEOUT_MS);
  expect(it.rounds.map(({ marker, participants }) => [marker.coordinatorEpoch, participants])).toEqual([
    [1, [a, b]],
    [2, [b]],
    [3, [b]],
  ]);
  it.report(it.rounds[1]);
  expect([it.add(epoch(0)), it.end(epoch(0), 'abort')]).toEqual([CONCURRENT, INVALID]);
  it.report(it.rounds[2]);
  expect(it.state()).toBe('CompleteCommit');
});

test('a new leader repeats the markers without waiting for the round to time out', () => {
  const it = coordinator();
  it.add(epoch(0));
  it.end(epoch(0), 'commit');
  it.machine.lead(it.entry);
  it.report();
  it.pass(20);
  expect(it.rounds.at(-1)).toMatchObject({ marker: { coordinatorEpoch: 2, result: 'commit' }, participants: [a, b] });
});

test('with transaction version 2, a delayed EndTxn cannot end the next transaction', () => {
  const it = coordinator();
  it.add(epoch(0));
  expect([it.end(epoch(0), 'commit', true), it.end(epoch(0), 'commit', true)]).toMatchObject([epoch(1), epoch(1)]);
  it.report();
  expect(it.end(epoch(1), 'commit', true)).toEqual(INVALID);
  it.add(epoch(1));
  expect(it.end(epoch(0), 'commit', true)).toEqual(FENCED);
  expect(it.state()).toBe('Ongoing');
});

test('exhausted producer epochs lead to a new producer id, once the markers of the old id are written', () => {
  const last = epoch(MAX_PRODUCER_EPOCH);
  const idle = coordinator(last);
  expect([idle.init(last), idle.init(last)]).toMatchObject([epoch(0, 2), epoch(0, 2)]);

  const timedOut = coordinator(last);
  timedOut.add(last);
  timedOut.pass(100);
  timedOut.report();
  expect(timedOut.add(epoch(0x7fff))).toEqual(FENCED);
  expect(timedOut.init(last)).toMatchObject(epoch(0, 2));

  const ending = coordinator(last);
  ending.add(last);
  expect(ending.end(last, 'commit', true)).toEqual(CONCURRENT);
  expect(ending.rounds[0]!.marker).toMatchObject(epoch(0x7fff));
  ending.report();
  expect([ending.end(last, 'commit', true), ending.end(last, 'commit', true)]).toMatchObject([
    epoch(0, 99),
    epoch(0, 99),
  ]);
});

test('exhausted coordinator epochs lead to a new producer id', () => {
  const it = coordinator({ coordinatorEpoch: COORDINATOR_EPOCH_LIMITS.begin });
  expect(it.add(epoch(0))).toEqual({ error: 'INVALID_PRODUCER_ID_MAPPING' });
  expect(it.init(epoch(0))).toEqual({ ...epoch(0, 2), coordinatorEpoch: 0 });
});

test('an idle transactional id expires, but not one that waits for markers', () => {
  const it = coordinator();
  it.add(epoch(0));
  it.end(epoch(0), 'commit');
  it.pass(ID_EXPIRY_MS);
  it.report();
  it.pass(ID_EXPIRY_MS - 1);
  expect(it.state()).toBe('CompleteCommit');
  it.pass(1);
  expect([it.state(), it.machine.wakeAt()]).toEqual([undefined, undefined]);
  expect(it.add(epoch(0))).toEqual({ error: 'INVALID_PRODUCER_ID_MAPPING' });
});

test('a snapshot in the first stored format is restored, and its transaction completed', () => {
  const it = coordinator();
  const stored = {
    transactionalId,
    producerId: 7,
    producerEpoch: 3,
    previous: { producerId: 7, producerEpoch: 2 },
    coordinatorEpoch: 5,
    timeoutMs: 100,
    state: 'PrepareCommit' as const,
    participants: [{ topic: 't', topicId: '1', partition: 0 }],
    startedAt: 0,
    changedAt: 0,
    deadline: 50,
  };
  it.machine.restore({ transactions: [stored] });
  it.pass(50);
  expect(it.rounds).toMatchObject([
    { marker: { ...epoch(3, 7), coordinatorEpoch: 6, result: 'commit' }, participants: [a] },
  ]);
  it.report();
  expect(it.end(epoch(2, 7), 'commit', true)).toMatchObject(epoch(3, 7));
});
