/** The bound of the index of broadcasts. */
import { expect, test } from 'vitest';
import { Type } from '../../src/adapters/socket-io/messages.js';
import { Collection, MissedPackets } from '../../src/adapters/socket-io/missed-packets.js';

const MIB = 2 ** 20;
const ROOM_BYTES = 8192;
const roomOf = (offset: number) => `${offset}`.padEnd(ROOM_BYTES, 'r');

test.each([0, 1e9])(
  'the index keeps at most 64 MiB after %d other messages, and who needs more starts anew',
  (first) => {
    const missed = new MissedPackets({ start: 0 });
    const { history } = missed;
    const end = first + (100 * MIB) / ROOM_BYTES;
    let mostRooms = 0;
    for (let offset = first; offset < end; offset++) {
      const data = { packet: { type: 2, data: ['m'] }, opts: { rooms: [roomOf(offset)], except: [] } };
      history.add({ uid: 'a', nsp: '/', type: Type.Broadcast, data }, { firstOffset: offset, offset });
      mostRooms = Math.max(mostRooms, offset + 1 - Math.max(first, history.start));
    }
    expect(mostRooms * ROOM_BYTES).toBeLessThanOrEqual(64 * MIB);
    expect(mostRooms * ROOM_BYTES).toBeGreaterThan(60 * MIB);

    const { start } = history;
    const found = [first, start - 1, start, end - 1].map((offset) => history.find(`/,${roomOf(offset)}`, -1));
    expect(found).toEqual([[], [], [start], [end - 1]]);
    const recovers = (offset) =>
      missed.isWhole(new Collection('/', { since: 0, rooms: [] }, { offset }, { offset: end }));
    expect([start - 2, start - 1].map(recovers)).toEqual([false, true]);
  },
);
