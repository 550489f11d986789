/** The state machine of a shard: its state, the reads of it, and signals for the code on this node that waits for changes. */
import type { Entry, PartedStateMachine, SessionInfo } from '../../main.js';
import { firstNeeded, LogSpace, type SpaceSnapshot } from './log-space.js';
import { type MessageRef, piecesOf } from './message-ref.js';
import type { Hold } from './queue-state.js';
import type { DeliveryRow, FeedPosition, MessageRow, Refusal, ShardCommand } from './shard-commands.js';
import { restorerOf, type StatePart, snapshotOf } from './shard-snapshot.js';
import { ShardState } from './shard-state.js';
import type { QueueStats } from '../contract/types.js';
import { Signal } from '../contract/waiting.js';

/** One answer to a feed. */
const FEED = { messages: 1024, bytes: 8 * 1024 * 1024 };
const PEEK_BYTES = 32 * 1024 * 1024;

export type ShardPart = StatePart | readonly ['space', SpaceSnapshot];
export type ShardQuestion = readonly ['stats', queues: number[]] | readonly ['peek', queue: number, count: number];

/** The next deliveries of a session, and the new `after` of its position. */
export type FeedPage = { readonly rows: DeliveryRow[]; readonly after: number } | 'ended';

export class ShardMachine implements PartedStateMachine<ShardCommand, unknown, ShardPart> {
  state: ShardState;
  space: LogSpace;
  /** There are new deliveries, or a session has ended. */
  readonly delivered = new Signal();
  /** For the leader's duties. */
  readonly hasNotices = new Signal();
  readonly hasLetters = new Signal();
  readonly hasGrown = new Signal();
  readonly #reclaimBytes: number;

  constructor(index: number, reclaimBytes: number) {
    this.state = new ShardState(index);
    this.space = new LogSpace(reclaimBytes);
    this.#reclaimBytes = reclaimBytes;
  }

  apply(command: ShardCommand, entry: Entry): unknown {
    const { delivery } = this.state.last;
    const answer = this.state.apply(command, entry);
    if (this.space.record(this.state, entry.offset, entry.body?.length ?? 0)) this.hasGrown.fire();
    this.#signal(delivery);
    return answer;
  }

  wakeAt(): number | undefined {
    return this.state.timers.first?.due;
  }

  wake({ time }: Entry): void {
    const { delivery } = this.state.last;
    this.state.wake(time);
    this.#signal(delivery);
  }

  sessionEnded({ id }: SessionInfo, { time }: Entry): void {
    this.state.endSession(id, time);
    this.#signal(-1);
  }

  lead(): void {
    this.#signal(-1);
  }

  releaseTo(): number {
    return firstNeeded(this.state);
  }

  answer(question: ShardQuestion): (QueueStats | undefined)[] | MessageRow[] | Refusal {
    const { queues } = this.state;
    if (question[0] === 'stats') return question[1].map((id) => queues.get(id)?.stats);
    const lanes = queues.get(question[1])?.lanes;
    if (lanes === undefined) return 'UNKNOWN_QUEUE';
    const rows: MessageRow[] = [];
    let bytes = 0;
    for (const lane of lanes.toReversed()) {
      for (const message of lane) {
        bytes += message.size;
        if (rows.length >= question[2] || bytes > PEEK_BYTES) return rows;
        rows.push(rowOf(message));
      }
    }
    return rows;
  }

  /** Any replica can answer: it has only committed deliveries, and all of them up to its last. */
  feed({ session, offset, after }: FeedPosition): FeedPage {
    const { sessions, last } = this.state;
    if (!sessions.has(session)) return last.offset >= offset ? 'ended' : { rows: [], after };
    const rows: DeliveryRow[] = [];
    let bytes = 0;
    for (const hold of this.#holdsAfter(after)) {
      if (hold.session !== session) continue;
      rows.push([hold.number, hold.id, hold.spent, rowOf(hold.message)]);
      bytes += hold.message.size;
      if (rows.length >= FEED.messages || bytes >= FEED.bytes) return { rows, after: hold.number };
    }
    return { rows, after: Math.max(after, last.delivery) };
  }

  *snapshotParts(): Iterable<ShardPart> {
    yield ['space', this.space.snapshot];
    yield* snapshotOf(this.state);
  }

  /** Readers see the old state until the new one is whole. */
  async restoreParts(parts: AsyncIterable<ShardPart>): Promise<void> {
    const state = new ShardState(this.state.index);
    const restore = restorerOf(state);
    for await (const part of parts) {
      if (part[0] === 'space') this.space = new LogSpace(this.#reclaimBytes, part[1]);
      else restore(part);
    }
    this.state = state;
    this.#signal(-1);
  }

  *#holdsAfter(after: number): Iterable<Hold> {
    const { holds, last } = this.state;
    if (last.delivery - after > holds.size) {
      for (const hold of holds.values()) if (hold.number > after) yield hold;
      return;
    }
    for (let number = after + 1; number <= last.delivery; number++) {
      const hold = holds.get(number);
      if (hold !== undefined) yield hold;
    }
  }

  #signal(lastDelivery: number): void {
    const { last, notices, outbox } = this.state;
    if (last.delivery !== lastDelivery) this.delivered.fire();
    if (notices.length > 0) this.hasNotices.fire();
    if (outbox.letters.length > 0) this.hasLetters.fire();
  }
}

function rowOf(message: MessageRef): MessageRow {
  return [piecesOf(message), message.storedAt, message.failures];
}
