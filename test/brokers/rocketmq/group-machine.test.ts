import { expect, test } from 'vitest';
import {
  type GroupCommand,
  GroupMachine,
  LOCK_MS,
  type QueueRef,
} from '../../../src/brokers/rocketmq/storage/group-machine.js';

const queue: QueueRef = ['orders', 'id-1', 0];

/** Starts a group state machine that is restored from its snapshot before every command. */
function start() {
  let machine = new GroupMachine();
  const apply = (command: GroupCommand, time = 0, session = 1): unknown => {
    const snapshot = structuredClone(machine.snapshot());
    machine = new GroupMachine();
    machine.restore(snapshot);
    const entry = { offset: 0, time, version: 1, session: { id: session, node: session }, effect() {} };
    if (time >= (machine.wakeAt() ?? Infinity)) machine.wake(entry);
    return machine.apply(command, entry);
  };
  return { apply, machine: () => machine };
}

test('a queue lock lasts a minute from its last renewal, and only its holder can release it', () => {
  const { apply } = start();
  const lock = (client: string, time: number, group = 'g') =>
    apply({ type: 'lock', group, client, queues: [queue] }, time);
  const unlock = (client: string) => apply({ type: 'unlock', group: 'g', client, queues: [queue] });
  expect([lock('a', 0), lock('a', 1000), lock('b', 0, 'other')]).toEqual([[0], [0], [0]]);
  unlock('b');
  expect([lock('b', LOCK_MS + 999), lock('b', LOCK_MS + 1000), lock('a', LOCK_MS + 1000)]).toEqual([[], [0], []]);
  unlock('b');
  expect(lock('a', LOCK_MS + 1000)).toEqual([0]);
});

test('a queue lock survives clock jumps, and still expires when its holder is gone', () => {
  const { apply, machine } = start();
  const lock = (client: string, time: number, ticks = true) =>
    apply({ type: 'lock', group: 'g', client, queues: [queue], ticks }, time);
  const hour = 3_600_000;
  expect([lock('a', 0), lock('b', hour), lock('b', 2 * hour)]).toEqual([[0], [], []]);
  // Each clock jump has used up one 10 s tick of the lock's time.
  const waited = [10, 20, 30, 39, 40].map((seconds) => lock('b', 2 * hour + seconds * 1000));
  expect(waited).toEqual([[], [], [], [], [0]]);
  apply({ type: 'unlock', group: 'g', client: 'b', queues: [queue] }, 2 * hour + 40_000);
  // The timer stops with the last lock, and lock commands of earlier releases do not start it.
  expect([lock('a', 3 * hour, false), lock('b', 4 * hour, false)]).toEqual([[0], [0]]);
  expect(machine().wakeAt()).toBeUndefined();
});

test("a lost node's members leave, and their locks stay", () => {
  const { apply, machine } = start();
  apply({ type: 'join', group: 'g', client: 'a', connection: 1 }, 0, 1);
  expect(apply({ type: 'join', group: 'g', client: 'b', connection: 1 }, 0, 2)).toEqual([1, 2]);
  expect(apply({ type: 'join', group: 'g', client: 'b', connection: 1 }, 0, 2)).toEqual([]);
  apply({ type: 'lock', group: 'g', client: 'a', queues: [queue] });
  machine().sessionEnded({ id: 1, node: 1 });
  expect(machine().answer({ type: 'members', group: 'g' })).toEqual(['b']);
  expect(apply({ type: 'lock', group: 'g', client: 'b', queues: [queue] })).toEqual([]);
});

test('committed offsets and queue numbers belong to a topic id, and are deleted with it', () => {
  const { apply, machine } = start();
  const successor: QueueRef = ['orders', 'id-2', 0];
  const offset = (formerIds: string[]) => machine().answer({ type: 'offset', group: 'g', queue: successor, formerIds });
  apply({ type: 'commit', group: 'g', offsets: [[queue, 5]] });
  expect([queue, successor, queue].map((each) => apply({ type: 'number', queue: each }))).toEqual([1, 2, 1]);
  expect([offset([]), offset(['id-1'])]).toEqual([undefined, 5]);
  apply({ type: 'forget', topicIds: ['id-1'] });
  expect([machine().names(), [...machine().queues()]]).toEqual([[], [successor]]);
});

test('a snapshot has one part per group', async () => {
  const [machine, copy] = [new GroupMachine(), new GroupMachine()];
  machine.apply({ type: 'number', queue }, {});
  for (const group of ['a', 'b']) machine.apply({ type: 'commit', group, offsets: [[queue, 7]] }, {});
  copy.apply({ type: 'commit', group: 'stale', offsets: [[queue, 1]] }, {});
  const parts = structuredClone([...machine.snapshotParts()]);
  await copy.restoreParts(parts);
  expect(parts).toHaveLength(3);
  expect([copy.snapshot(), copy.memoryBytes()]).toEqual([machine.snapshot(), machine.memoryBytes()]);
});
