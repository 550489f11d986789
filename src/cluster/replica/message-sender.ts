/**
 * What a Raft core says, on its way to its peers. Of an append the core names a span of the log, here it gets its bytes:
 * batches that are not in memory are read off the event loop first; later appends to the same peer wait their turn, so that all
 * of them travel in order. Everything else does not wait.
 */
import { VarveError } from '../../errors.js';
import type { Log, ReadViewsResult } from '../../log/log.js';
import type { Message, NodeId } from '../../raft/types.js';
import { baseOffsetAt } from '../../record/record-batch.js';
import { encodeConfiguration } from '../wire/control-batches.js';
import type { ReplicaHost } from './replica-host.js';

type AppendMessage = Extract<Message, { readonly type: 'append' }>;

const NO_BODIES: readonly Buffer[] = [];

export class MessageSender {
  readonly #log: Log;
  readonly #host: Pick<ReplicaHost, 'send'>;
  readonly #later: (run: () => void) => void;
  /** Per peer: what is read from the disk for it. */
  #reading: Map<NodeId, Promise<void>> | undefined;

  /** @param later runs what a later turn of the event loop has to do, if it is still to be done */
  constructor(log: Log, host: Pick<ReplicaHost, 'send'>, later: (run: () => void) => void) {
    this.#log = log;
    this.#host = host;
    this.#later = later;
  }

  send(message: Message): void {
    if (message.type === 'append') {
      this.#sendAppend(message);
    } else if (message.type === 'reset') {
      const body = encodeConfiguration(message.configuration.configuration);
      this.#host.send(this.#log, message, [body], body.length);
    } else {
      this.#host.send(this.#log, message, NO_BODIES, 0);
    }
  }

  #sendAppend(message: AppendMessage): void {
    const to = message.to.id;
    const before = this.#reading?.get(to);
    const cold = before ?? this.#warm(message);
    if (cold === undefined) {
      this.#sendNow(message);
      return;
    }
    const log = this.#log;
    const { generation } = log;
    const turn = cold
      .then(() => (before === undefined ? undefined : this.#warm(message)))
      .catch(() => undefined)
      .then(() => {
        if (this.#reading?.get(to) === turn) this.#reading.delete(to);
        if (this.#reading?.size === 0) this.#reading = undefined;
        this.#later(() => {
          // Deleted or cut off meanwhile, and perhaps others are in their place: as good as lost, which Raft is made for.
          if (message.start >= log.physicalStart && generation === log.generation) this.#sendNow(message);
        });
      });
    this.#reading ??= new Map();
    this.#reading.set(to, turn);
  }

  #warm({ start, end, bytes }: AppendMessage): Promise<void> | undefined {
    return end === start ? undefined : this.#log.warm(start, bytes);
  }

  #sendNow(message: AppendMessage): void {
    if (message.end === message.start) {
      this.#host.send(this.#log, message, NO_BODIES, 0);
      return;
    }
    let read: ReadViewsResult;
    try {
      read = this.#log.viewsFrom(message.start, message.bytes, 'end');
    } catch (error) {
      // The message is lost. The log has noticed the corruption, and the leadership moves once it is confirmed.
      if (error instanceof VarveError && error.code === 'CORRUPT_LOG') return;
      throw error;
    }
    const { views, nextOffset } = read;
    let bytes = 0;
    for (const view of views) bytes += view.length;
    // Compacted since the core named them, or into one batch that begins before them, or corrupted: lost as well.
    if (nextOffset !== message.end || bytes !== message.bytes || baseOffsetAt(views[0]!, 0) !== message.start) return;
    this.#host.send(this.#log, message, views, bytes);
  }
}
