/**
 * A session's latest joins and leaves. A connection may be dead long before its server notices, and the socket changes rooms meanwhile.
 * Whether a client has missed a broadcast therefore depends on its rooms at the time of that broadcast.
 */
import type { Envelope } from './messages.js';
import { covers, formatPosition, type Position } from './position.js';

export interface RoomChanges {
  /** Oldest first. The socket joined or left each of `rooms` when its server had delivered all that `at` covers. */
  readonly latest: { readonly at: Position; readonly rooms: string[] }[];
  /** The offset of the last change that was dropped, or -1. A client that has received nothing since cannot recover. */
  droppedAt: number;
}

const MAX_CHANGES = 64;

export const noRoomChanges = (): RoomChanges => ({ latest: [], droppedAt: -1 });

export function noteRoomChange(changes: RoomChanges, room: string, at: Position): void {
  const last = changes.latest.at(-1);
  if (last !== undefined && formatPosition(last.at) === formatPosition(at)) last.rooms.push(room);
  else changes.latest.push({ at, rooms: [room] });
  if (changes.latest.length > MAX_CHANGES) changes.droppedAt = changes.latest.shift()!.at.offset;
}

/** The rooms that a socket is in, or was in before one of the changes. */
export function recentRooms(current: Iterable<string>, { latest }: RoomChanges): string[] {
  return [...new Set([...current, ...latest.flatMap(({ rooms }) => rooms)])];
}

/** Undoes the changes that came after a message. */
export function roomsAt(
  current: ReadonlySet<string>,
  { latest }: RoomChanges,
  message: Envelope,
  offset: number,
): ReadonlySet<string> {
  const later = latest.filter(({ at }) => covers(at, message, offset));
  if (later.length === 0) return current;
  const rooms = new Set(current);
  for (const change of later) for (const room of change.rooms) if (!rooms.delete(room)) rooms.add(room);
  return rooms;
}
