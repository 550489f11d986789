import { expect, test } from 'vitest';
import { pack, unpack } from '../../src/machine/values.js';
import { ShareMachine } from '../../src/share/share-machine.js';

const entry = (time: number) => ({ offset: time, time, version: 1, effect() {} });
const at = (topicId: string, partition = 0) => ({ topic: 't', topicId, partition, partitions: 1, offset: 0 });

test('acquired records and their timer survive a snapshot, and continue under the topic id of a restored backup', async () => {
  const [machine, restored] = [new ShareMachine(), new ShareMachine()];
  machine.apply({ type: 'open', group: 'g', at: at('old'), formerIds: [] }, entry(1));
  const claim = { holder: 'a', durationMs: 10, maxRecords: 2, maxDeliveries: 0, onePerKey: false };
  machine.apply(
    { type: 'acquire', key: ['g', 'old', 0], stretch: { from: 0, to: 2, records: [[0, 1, 0]] }, claim },
    entry(2),
  );
  await restored.restoreParts(
    (async function* () {
      for (const part of machine.snapshotParts()) yield unpack(pack(part, 'part')) as never;
    })(),
  );
  expect([restored.wakeAt(), restored.bytes]).toEqual([12, machine.bytes]);
  restored.apply({ type: 'open', group: 'g', at: at('new'), formerIds: ['old'] }, entry(3));
  restored.wake(entry(12));
  expect(restored.describe('g')).toEqual([
    { topic: 't', topicId: 'new', partition: 0, start: 0, end: 2, pending: 2, held: 0 },
  ]);
  restored.apply({ type: 'forget', topicIds: ['new'] }, entry(13));
  expect([restored.wakeAt(), restored.bytes]).toEqual([undefined, 0]);
});

test('a full share state machine refuses new partitions, and keeps serving existing ones', () => {
  const machine = new ShareMachine();
  const group = 'g'.repeat(1 << 20);
  const open = (partition: number) =>
    machine.apply({ type: 'open', group, at: at('id', partition), formerIds: [] }, entry(1)).outcome;
  expect(Array.from({ length: 17 }, (_, partition) => open(partition)).indexOf('full')).toBe(16);
  expect(open(0)).toBe('done');
  expect(machine.apply({ type: 'reset', group, positions: [at('id', 99)] }, entry(2)).outcome).toBe('full');
});
