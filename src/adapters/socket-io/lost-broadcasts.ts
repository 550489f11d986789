/** What the topic says about the broadcasts that killed servers did not store: unstored.ts. It may be read in any order. */
import { type Message, Type } from './messages.js';
import type { Position } from './position.js';
import { ANY_CHANNEL, type Trace, tagOf } from './unstored.js';

export class LostBroadcasts {
  /** By server. */
  readonly #lastMessages = new Map<string, { readonly seq: number; readonly offset: number }>();
  /** By tag, each with the offset at which it was announced. */
  readonly #announced = new Map<string, (Trace & { readonly offset: number })[]>();

  add(message: Message, offset: number): void {
    const { uid, seq = 0 } = message;
    if (seq > this.#lastSeqOf(uid)) this.#lastMessages.set(uid, { seq, offset });
    if (message.type !== Type.Unstored) return;
    for (const trace of message.traces)
      this.#announced.set(trace.tag, [...(this.#announced.get(trace.tag) ?? []), { ...trace, offset }]);
  }

  /** Whether the topic has neither this broadcast nor word of its loss. */
  isNews({ uid, seq, tag }: Trace): boolean {
    return seq > this.#lastSeqOf(uid) && !this.#announced.get(tag)?.some((each) => each.uid === uid && each.seq >= seq);
  }

  /** Whether a loss that was announced after this offset concerns a client, which is not so if it got the broadcast from its sender. */
  affects(topicId: string | undefined, channels: readonly string[], after: number, got: Position['own']): boolean {
    if (this.#announced.size === 0) return false;
    return [ANY_CHANNEL, ...channels.map((channel) => tagOf(topicId, channel))]
      .flatMap((tag) => this.#announced.get(tag) ?? [])
      .some(({ uid, seq, offset }) => offset > after && !(uid === got?.uid && seq <= got.seq));
  }

  removeBefore(start: number): void {
    for (const [uid, { offset }] of this.#lastMessages) if (offset < start) this.#lastMessages.delete(uid);
    for (const [tag, traces] of this.#announced) {
      const kept = traces.filter(({ offset }) => offset >= start);
      if (kept.length === 0) this.#announced.delete(tag);
      else this.#announced.set(tag, kept);
    }
  }

  #lastSeqOf(uid: string): number {
    return this.#lastMessages.get(uid)?.seq ?? 0;
  }
}
