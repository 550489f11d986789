// An append is sent with exactly the batches that the Raft core chose, or not at all.
import { expect, test, vi } from 'vitest';
import { MessageSender } from '../../../src/cluster/replica/message-sender.js';
import type { AppendRequest, Message } from '../../../src/raft/types.js';
import { BatchBuilder } from '../../../src/record/batch-builder.js';
import type { Log } from '../../../src/log/log.js';
import { sharedStore } from '../../log/shared-store.js';
import { member, sender } from '../../raft/members.js';

const openLog = sharedStore();

/** Appends one record. @returns the size of its batch */
function write(log: Log, value: string): number {
  const builder = new BatchBuilder();
  builder.append(1_700_000_000_000, 'key', value);
  const batch = Buffer.from(builder.finish());
  log.appendProduced(batch, 0, batch.length, 1);
  return batch.length;
}

function appendOf(span: Pick<AppendRequest, 'start' | 'end' | 'bytes'>): AppendRequest {
  const rest = { prevEpoch: 1, batches: [], highWatermark: 0, counted: 0 };
  return { type: 'append', from: sender(1), to: member(2), term: 1, ...span, ...rest };
}

/** Passes the message to a sender, and resolves with the messages actually sent. */
function sentOf(log: Log, message: AppendRequest): Promise<readonly Message[]> {
  return new Promise((resolve) => {
    const sent: Message[] = [];
    const messages = new MessageSender(log, { send: (_, each) => void sent.push(each) }, (run) => {
      run();
      resolve(sent);
    });
    messages.send([message]);
  });
}

test('batches that were replaced while they were being read are not sent', async () => {
  const log = await openLog({ replicated: true });
  const bytes = write(log, 'old');
  let read = (): void => {};
  Object.defineProperty(log, 'warm', {
    value: () =>
      new Promise<void>((resolve) => {
        read = resolve;
      }),
  });
  const sent = sentOf(log, appendOf({ start: 0, end: 1, bytes }));
  // Simulate a new leader that has different records at these offsets.
  log.truncate(0);
  expect(write(log, 'new')).toBe(bytes);
  read();
  expect(await sent).toEqual([]);
});

test('a compacted batch that begins before the requested offset is not sent', async () => {
  const log = await openLog({ replicated: true, cleanup: 'compact' });
  for (let i = 0; i < 10; i++) write(log, `${i}`);
  await log.flush();
  log.advanceHighWatermark(log.end);
  await log.compact();
  expect(log.baseOf(5)).toBe(0);
  Object.defineProperty(log, 'warm', { value: () => Promise.resolve() });
  expect(await sentOf(log, appendOf({ start: 5, ...log.span(5, 1000) }))).toEqual([]);
  expect(await sentOf(log, appendOf({ start: 0, ...log.span(0, 1000) }))).toHaveLength(1);
});

test('followers that get the same span share one read, and another span is read anew', async () => {
  const log = await openLog({ replicated: true });
  const [first, second] = [write(log, 'one'), write(log, 'another')];
  const reads = vi.spyOn(log, 'viewsFrom');
  const sent = [];
  const host = { send: (_, { to }, views) => void sent.push([to.id, Buffer.concat(views).length]) };
  const [short, long] = [
    appendOf({ start: 0, end: 1, bytes: first }),
    appendOf({ start: 0, end: 2, bytes: first + second }),
  ];
  new MessageSender(log, host, () => {}).send([short, { ...short, to: member(3) }, { ...long, to: member(4) }]);
  expect(sent).toEqual([
    [2, first],
    [3, first],
    [4, first + second],
  ]);
  expect(reads).toHaveBeenCalledTimes(2);
});
