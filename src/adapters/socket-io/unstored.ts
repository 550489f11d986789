/**
 * Lets clients tell which broadcasts a killed server did not get to store.
 *
 * A server delivers its own broadcasts before they are stored. If it is killed in between, the topic looks as if it had been idle, and
 * only its clients hold a trace. So an event's position is followed by the channels whose last broadcast is not known to be stored:
 *
 *   POSITION ~ TAG SEQ ~ TAG SEQ ... ~ SIGNATURE
 *
 * A client that reconnects presents this. If the server is silent, and its messages in the topic end before SEQ, that broadcast is lost.
 * Tags and signatures are keyed with the topic's id, which clients do not know, so that none can read room names or invent a loss.
 */
import { hash } from 'node:crypto';
import { formatPosition, parsePosition, type Position } from './position.js';

/** The last broadcast of server `uid` to the channel with this tag. */
export interface Trace {
  readonly uid: string;
  readonly seq: number;
  readonly tag: string;
}

/** What a reconnecting client presents. */
export interface Ticket {
  readonly received: Position;
  readonly traces: readonly Trace[];
}

/** The tag that stands for every channel. */
export const ANY_CHANNEL = '****';
const TAG_LENGTH = ANY_CHANNEL.length;
const SIGNATURE_LENGTH = 8;
/** Each one adds about a dozen bytes to an event. Older ones are merged into `ANY_CHANNEL`. */
const MAX_CHANNELS = 8;

type Key = string | undefined;

const digest = (key: Key, text: string): string => hash('sha256', `${key} ${text}`, 'base64url');
const signatureOf = (key: Key, text: string): string => digest(key, text).slice(0, SIGNATURE_LENGTH);
export const tagOf = (key: Key, channel: string): string => digest(key, channel).slice(-TAG_LENGTH);

export class UnstoredBroadcasts {
  /** Oldest first. A tag is computed when a client first needs it. */
  readonly #latest: { readonly channel: string; seq: number; tag?: string }[] = [];
  #anyChannelSeq = 0;

  add(channel: string, seq: number): void {
    const index = this.#latest.findIndex((each) => each.channel === channel);
    const entry = index < 0 ? { channel, seq } : this.#latest.splice(index, 1)[0]!;
    entry.seq = seq;
    this.#latest.push(entry);
    if (this.#latest.length > MAX_CHANNELS) this.addForAll(this.#latest.shift()!.seq);
  }

  addForAll(seq: number): void {
    this.#anyChannelSeq = Math.max(this.#anyChannelSeq, seq);
  }

  /** @param storedSeq the last of this server's messages that it has read from the topic */
  formatTicket(key: Key, position: Position, storedSeq: number): string {
    let traces = this.#anyChannelSeq > storedSeq ? `~${ANY_CHANNEL}${this.#anyChannelSeq}` : '';
    for (const entry of this.#latest) {
      if (entry.seq <= storedSeq) continue;
      entry.tag ??= tagOf(key, entry.channel);
      traces += `~${entry.tag}${entry.seq}`;
    }
    const text = formatPosition(position) + traces;
    return traces === '' ? text : `${text}~${signatureOf(key, text)}`;
  }
}

/** @returns undefined if no server has written this text */
export function parseTicket(key: Key, text: string): Ticket | undefined {
  const [position, ...traces] = text.split('~', MAX_CHANNELS + 3);
  const signature = traces.pop();
  const received = parsePosition(position!);
  if (received === undefined) return undefined;
  if (signature !== undefined && signature !== signatureOf(key, [position, ...traces].join('~'))) return undefined;
  const uid = received.own?.uid;
  if (uid === undefined) return { received, traces: [] };
  return {
    received,
    traces: traces.map((each) => ({ uid, tag: each.slice(0, TAG_LENGTH), seq: Number(each.slice(TAG_LENGTH)) })),
  };
}
