/**
 * Sends a Raft core's messages, attaching the log's bytes to appends. Batches not in memory are first read off the event loop,
 * and later appends to that peer queue behind them to keep the order. Other messages never wait.
 */
import { VarveError } from '../../errors/errors.js';
import type { Log, ReadViewsResult } from '../../log/log.js';
import type { Message, NodeId } from '../../raft/types.js';
import { baseOffsetAt } from '../../record/record-batch.js';
import { encodeConfiguration } from '../wire/control-batches.js';
import type { SentAppend } from '../wire/raft-codec.js';
import type { ReplicaHost } from './replica-host.js';

type AppendMessage = Extract<Message, { readonly type: 'append' }>;

/** The stored bytes of a span. */
interface Batches {
  readonly start: number;
  readonly end: number;
  readonly bytes: number;
  readonly views: readonly Buffer[];
}

const NO_BODIES: readonly Buffer[] = [];

export class MessageSender {
  readonly #log: Log;
  readonly #host: Pick<ReplicaHost, 'send'>;
  readonly #later: (run: () => void) => void;
  /** The pending disk read for each peer. */
  #reading: Map<NodeId, Promise<void>> | undefined;

  /** @param later runs a callback that was waiting for a disk read, unless the callback has become obsolete */
  constructor(log: Log, host: Pick<ReplicaHost, 'send'>, later: (run: () => void) => void) {
    this.#log = log;
    this.#host = host;
    this.#later = later;
  }

  /** Followers that keep up get the same span one after the other, and share one read of the log. */
  send(messages: readonly Message[]): void {
    let last: Batches | undefined;
    for (const message of messages) {
      if (message.type === 'append') {
        last = this.#sendAppend(message, last);
      } else if (message.type === 'reset') {
        const body = encodeConfiguration(message.configuration.configuration);
        this.#host.send(this.#log, message, [body], body.length);
      } else {
        this.#host.send(this.#log, message, NO_BODIES, 0);
      }
    }
  }

  /** @returns the batches, if they were sent at once */
  #sendAppend(message: AppendMessage, last: Batches | undefined): Batches | undefined {
    const to = message.to.id;
    const before = this.#reading?.get(to);
    if (
      before === undefined &&
      last?.start === message.start &&
      last.end === message.end &&
      last.bytes === message.bytes
    )
      return this.#sendWith(message, last);
    const cold = before ?? this.#warm(message);
    if (cold === undefined) return this.#sendNow(message);
    const log = this.#log;
    const { generation } = log;
    const turn = cold
      .then(() => (before === undefined ? undefined : this.#warm(message)))
      .catch(() => undefined)
      .then(() => {
        if (this.#reading?.get(to) === turn) this.#reading.delete(to);
        if (this.#reading?.size === 0) this.#reading = undefined;
        this.#later(() => {
          // If the batches were deleted or truncated meanwhile, drop the message. Raft tolerates loss.
          if (message.start >= log.physicalStart && generation === log.generation) this.#sendNow(message);
        });
      });
    this.#reading ??= new Map();
    this.#reading.set(to, turn);
    return undefined;
  }

  /** The read is urgent because `ReadAhead` has already passed these bytes through the disk budget. */
  #warm({ start, end, bytes }: AppendMessage): Promise<void> | undefined {
    return end === start ? undefined : this.#log.warm(start, bytes, true);
  }

  #sendNow(message: AppendMessage): Batches | undefined {
    const { start, end } = message;
    if (end === start) {
      this.#host.send(this.#log, message, NO_BODIES, 0);
      return undefined;
    }
    let read: ReadViewsResult;
    try {
      read = this.#log.viewsFrom(start, message.bytes, 'end');
    } catch (error) {
      // Drop the message. The log has noticed the corruption, and this replica gives up leadership once that is confirmed.
      if (error instanceof VarveError && error.code === 'CORRUPT_LOG') return undefined;
      throw error;
    }
    const { views, nextOffset } = read;
    let bytes = 0;
    for (const view of views) bytes += view.length;
    // Also drop the message if compaction or corruption has changed the span since the core chose it.
    if (nextOffset !== end || bytes !== message.bytes || baseOffsetAt(views[0]!, 0) !== start) return undefined;
    return this.#sendWith(message, { start, end, bytes, views });
  }

  #sendWith(message: AppendMessage, batches: Batches): Batches {
    const { tombstonesRemovedTo } = this.#log.compaction;
    const lacksTombstones = tombstonesRemovedTo > message.start;
    const sent: SentAppend = lacksTombstones ? { ...message, tombstonesRemovedTo } : message;
    this.#host.send(this.#log, sent, batches.views, batches.bytes);
    return batches;
  }
}
