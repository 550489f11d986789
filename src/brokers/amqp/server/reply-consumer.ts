/** A channel's consumer of direct replies: see direct-replies.ts. While its socket is full, replies wait in its queue. */
import type { Queue } from '../../../queue/main.js';
import { Field, tableOf } from '../../../exchange/format/field-table.js';
import { decodeProperties } from '../../../exchange/format/properties.js';
import { type Envelope, toMessage } from '../../../exchange/routing/envelope.js';
import { qualify, REPLY_TO } from '../../../exchange/routing/names.js';
import type { Channel } from './channel.js';

/** The annotation of a reply that this consumer has put into its queue. */
const DIVERTED = 'diverted';

export class ReplyConsumer {
  readonly tag: string;
  readonly address: string;
  readonly #channel: Channel;
  readonly #deliver: (envelope: Envelope) => void;
  #queue: Queue | undefined;
  /** The number of replies that this consumer has put into the queue and not got back. Later replies must follow them. */
  #divertedCount = 0;

  constructor(channel: Channel, tag: string, deliver: (envelope: Envelope) => void) {
    this.tag = tag;
    this.address = channel.host.generatedName(`${REPLY_TO}.`);
    this.#channel = channel;
    this.#deliver = deliver;
  }

  /** @returns the queue, which the caller consumes */
  async open(): Promise<Queue> {
    const { engine, name: vhost, owner } = this.#channel.host;
    const { replies } = this.#channel.connection;
    const { queue } = await engine.declare(qualify(vhost, this.address), replies.queueSettings, owner);
    this.#queue = queue;
    replies.receivers.set(queue.id, (envelope) => this.#receive(queue, envelope));
    return queue;
  }

  /** Called for each reply that comes out of the queue. */
  onStored({ annotations }: Envelope): void {
    if (annotations.has(DIVERTED)) this.#divertedCount--;
  }

  close(): void {
    if (this.#queue !== undefined) this.#channel.connection.replies.receivers.delete(this.#queue.id);
  }

  #receive(queue: Queue, envelope: Envelope): Promise<boolean> | undefined {
    if (this.#divertedCount === 0 && !this.#channel.connection.link.isFull) return void this.#deliver(envelope);
    const annotations = tableOf({ [DIVERTED]: Field.boolean(true) });
    const message = toMessage({ ...envelope, annotations }, decodeProperties(envelope.properties));
    // The count never drops for a reply that expires or is not stored. That is harmless: later replies just go through the queue.
    this.#divertedCount++;
    return this.#channel.host.engine.publish([queue], message, { skipDeleted: true }).catch(() => false);
  }
}
