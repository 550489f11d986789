import { expect, test } from 'vitest';
import { CopyRoom } from '../../src/cluster/moves/copy-room.js';
import { roomOn } from '../../src/controller/balance/room.js';
import { admit, rateOf } from '../../src/controller/balance/throttle.js';
import { endOf, Moves } from '../../src/controller/moves.js';
import { systemEnvironment } from '../../src/system/environment.js';
import { VarveError } from '../../src/errors/errors.js';
import { Headroom } from '../../src/store/headroom.js';

const MIB = 2 ** 20;
const REPAIR = { topicId: 'r', partition: 0, from: 3, to: 4, directory: 'd4', bytes: 100 * MIB, reason: 'node-gone' };

/** Requests of 100 MiB each for node 4, and then a repair. */
function tableOf(requests: number) {
  const moves = new Moves();
  const details = { reason: 'operator', receivers: [4], bytes: 100 * MIB };
  for (let partition = 0; partition < requests; partition++)
    moves.apply({ type: 'reassign', topicId: 't', partition, from: [1], to: [4], details });
  moves.apply({ type: 'start-healing', ...REPAIR });
  return moves;
}

test('a repair runs at once and at its full rate, although 10,000 moves to its node were stated earlier', () => {
  const running = admit(tableOf(10_000).all, () => true);
  const rates = running.map((move) => [
    move.reason,
    rateOf(move, { running, isDefaultGrowth: () => false, repairBytesPerSecond: 32 * MIB, producedPerSecond: 0 }),
  ]);
  expect(rates).toEqual([['node-gone', 32 * MIB], ...Array(4).fill(['operator', MIB])]);
});

test('growth by default shares the rate of self-healing, and growth that was asked for has no limit', () => {
  const moveOf = (topicId, reason) => ({ topicId, partition: 0, reason, receivers: [4], bytes: 100 * MIB });
  const running = [moveOf('default', 'growth'), moveOf('asked', 'growth'), moveOf('other', 'new-node')];
  const isDefaultGrowth = ({ topicId }) => topicId === 'default';
  const facts = { running, isDefaultGrowth, repairBytesPerSecond: 32 * MIB, producedPerSecond: MIB };
  expect(running.map((move) => rateOf(move, facts))).toEqual([18 * MIB, 0, 18 * MIB]);
});

test('a repair takes the room of the latest request', async () => {
  const moves = tableOf(2);
  const room = new CopyRoom({
    ...{ environment: systemEnvironment, self: { id: 4 }, partitions: { find() {} } },
    controller: { state: { moves, nodes: [] }, async query() {} },
    store: { freeSpace: async () => ({ freeBytes: (2048 + 250) * MIB, totalBytes: 2 ** 40 }) },
  });
  const lacks = await Promise.all(moves.all.map((move) => room.lackOn([4], { ...move, sizeBytes: move.bytes })));
  expect([moves.all[0].reason, ...lacks]).toEqual(['node-gone', '', '', expect.stringContaining('room for 50 MiB')]);
});

test('without a controller, a copy keeps its room while it advances, except from a repair', async () => {
  const query = () => Promise.reject(new VarveError('TIMEOUT', 'no leader'));
  const [moves, log] = [new Moves(), { sizeBytes: 0 }];
  let now = 0;
  const room = new CopyRoom({
    self: { id: 4 },
    environment: { ...systemEnvironment, monotonic: () => now },
    partitions: { find: (topicId) => (topicId === 'a' ? { log } : undefined) },
    controller: { state: { moves, nodes: [] }, query },
    store: { freeSpace: async () => ({ freeBytes: (2048 + 150) * MIB - log.sizeBytes, totalBytes: 2 ** 40 }) },
  });
  const ask = (topicId: string) => room.lackOn([4], { topicId, partition: 0, sizeBytes: 100 * MIB });
  const lack = expect.stringContaining('room for 50 MiB');
  expect(await Promise.all(['a', 'b', 'a'].map(ask))).toEqual(['', lack, '']);
  [now, log.sizeBytes] = [40_000, 10 * MIB];
  expect(await ask('b')).toEqual(lack);
  now = 80_000;
  expect(await ask('b')).toBe('');
  moves.apply({ type: 'start-healing', ...REPAIR });
  expect([await ask('r'), await ask('b')]).toEqual(['', expect.stringContaining('room for 40 MiB')]);
});

test.each([256, 1024, 3072, 8192, 2 ** 20])(
  'queues still take messages on a disk of %i MiB whose room is all used',
  async (mib) => {
    const totalBytes = mib * MIB;
    const sizeBytes = roomOn({ freeBytes: totalBytes, totalBytes });
    const headroom = new Headroom({
      async allocateFile() {},
      freeSpace: async () => ({ freeBytes: totalBytes - sizeBytes, totalBytes }),
    });
    const sizes = { reserveBytes: 8 * MIB, journalFileBytes: 4 * MIB, logBytes: sizeBytes };
    const facts = { ...sizes, storesOnDisk: 1, lacksSpace: false, lacksReserve: false };
    expect((await headroom.check(() => facts)).level).toBe('ample');
  },
);

test('neither growth nor a late command of an earlier move changes a request', () => {
  const moves = tableOf(1);
  const before = moves.snapshot();
  const other = { topicId: 't', partition: 0, from: [1], to: [1, 2, 3] };
  expect(moves.apply({ type: 'reassign', ...other, details: { reason: 'growth' } }).code).toBe('CHANGE_FAILED');
  moves.apply({ type: 'delay-move', ...other, obstacle: 'late' });
  moves.apply({ type: 'end-reassignment', ...other });
  expect(moves.snapshot()).toEqual(before);
});

test('the moves in a snapshot of feature level 7 end with the commands of that level', () => {
  const target = { topicId: 't', partition: 0, to: [1, 4] };
  const { all } = new Moves({ reassignments: [{ ...target, from: [1, 2] }], healing: { moves: [REPAIR] } });
  expect(all.map(({ receivers }) => receivers)).toEqual([[4], [4]]);
  expect(all.map(endOf)).toEqual([
    { type: 'end-healing', ...REPAIR },
    { type: 'end-reassignment', ...target },
  ]);
});
