/**
 * What a client has received. A server delivers its own broadcasts at once, and those of the others as it reads them from the topic. So
 * at any moment it has delivered a prefix of the topic, and a prefix of its own messages, of which the last may not be stored yet.
 *
 * Each event carries this position as its last argument, and a client that reconnects presents the last one: `OFFSET.SERVER.SEQ`, or
 * `OFFSET` alone if the topic's prefix holds all of the server's messages. Version 0.4.0 knows only the short form. unstored.ts
 * may append to the long one.
 */
import type { Envelope } from './messages.js';

export interface Position {
  /** The last offset of the topic's prefix. */
  readonly offset: number;
  /** The server's last message. */
  readonly own?: { readonly uid: string; readonly seq: number } | undefined;
}

export function covers(position: Position, { uid, seq }: Envelope, offset: number): boolean {
  return offset <= position.offset || (uid === position.own?.uid && seq! <= position.own.seq);
}

export function formatPosition({ offset, own }: Position): string {
  return own === undefined ? `${offset}` : `${offset}.${own.uid}.${own.seq}`;
}

export function parsePosition(text: string): Position | undefined {
  const [, offset, uid, seq] = /^(\d{1,15})(?:\.([\w-]{8})\.(\d{1,15}))?$/.exec(text) ?? [];
  if (offset === undefined) return undefined;
  return { offset: Number(offset), own: uid === undefined ? undefined : { uid, seq: Number(seq) } };
}
