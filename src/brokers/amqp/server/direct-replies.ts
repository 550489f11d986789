/**
 * Direct reply-to. A reply is not stored: it is sent to the node of the requester's channel, and written to its socket.
 *
 * The requester's address is also the name of an exclusive queue. That tells every node where the channel is and
 * whether it still exists, and it takes the replies that cannot go directly: those of other protocols,
 * transactions and dead-lettering, large ones, and those to a full socket. In the last two cases later replies follow
 * them, so that the order is kept.
 */
import type { Channel, Environment, Node } from '../../../main.js';
import type { Queue, QueueSettings } from '../../../queue/main.js';
import { NO_FIELDS } from '../../../exchange/format/field-table.js';
import type { Envelope } from '../../../exchange/routing/envelope.js';

/** The size limit of a direct reply, and the size at which a batch is full. Twice this fits the 4 MiB of a request between nodes. */
const DIRECT_BYTES = 2 ** 20;
/** Reading from responders stops while more than this many reply bytes are in flight to their requester's node. */
const IN_FLIGHT_BYTES = 8 * 2 ** 20;
/** Memory that a reply takes besides its properties and body. */
const REPLY_BYTES = 512;

/** Receives a reply. @returns a promise, which never rejects, if the reply has to be stored: true once it is */
export type ReplyReceiver = (envelope: Envelope) => Promise<boolean> | undefined;

type Reply = readonly [queue: number, exchange: string, routingKey: string, properties: Buffer, body: Buffer];

interface Batch {
  readonly replies: Reply[];
  bytes: number;
  readonly done: Promise<boolean>;
  send(): void;
}

interface Peer {
  open: Batch | undefined;
  /** The results of unanswered batches of replies, including the batch being filled. */
  readonly unanswered: Set<Promise<boolean>>;
  bytes: number;
}

const DELIVERED = Promise.resolve(true);
const instances = new WeakMap<Node, DirectReplies>();

export class DirectReplies {
  /** This node's consumers of replies, by the id of their queue. */
  readonly receivers = new Map<number, ReplyReceiver>();
  /** The settings of reply queues. */
  readonly queueSettings: QueueSettings;
  readonly #nodeId: number;
  readonly #environment: Environment;
  readonly #channel: Channel<Reply[], boolean>;
  readonly #peers = new Map<number, Peer>();
  /** Queues in which this node has stored a large reply. Later replies are stored too, to keep the order. */
  readonly #indirect = new WeakSet<Queue>();

  private constructor(node: Node) {
    this.#nodeId = node.options.nodeId;
    this.#environment = node.environment;
    this.queueSettings = { autoDelete: true, metadata: { replyNode: this.#nodeId } };
    this.#channel = node.channel('amqp-replies');
    this.#channel.serve(async (replies) => {
      const stored = replies.map(([queue, exchange, routingKey, properties, body]) =>
        this.receivers.get(queue)?.({ exchange, routingKey, annotations: NO_FIELDS, properties, body }),
      );
      return !(await Promise.all(stored.filter((each) => each !== undefined))).includes(false);
    });
  }

  /** One instance per node, shared by its listeners. */
  static of(node: Node): DirectReplies {
    if (!instances.has(node)) instances.set(node, new DirectReplies(node));
    return instances.get(node)!;
  }

  /**
   * Sends a reply directly.
   * @returns whether the requester's node has accepted it; never rejects. Undefined if the reply cannot go directly, in
   * which case the caller stores it in the queue after `whenSent`.
   */
  send(queue: Queue, envelope: Envelope): Promise<boolean> | undefined {
    const { exchange, routingKey, properties, body } = envelope;
    const bytes = REPLY_BYTES + properties.length + body.length;
    if (bytes > DIRECT_BYTES) this.#indirect.add(queue);
    if (this.#indirect.has(queue)) return undefined;
    const node = replyNodeOf(queue)!;
    if (node === this.#nodeId) return this.receivers.get(queue.id)?.(envelope) ?? DELIVERED;
    if (!this.#peers.has(node)) this.#peers.set(node, { open: undefined, unanswered: new Set(), bytes: 0 });
    const peer = this.#peers.get(node)!;
    const batch = peer.open ?? this.#openBatch(node, peer);
    batch.replies.push([queue.id, exchange, routingKey, properties, body]);
    batch.bytes += bytes;
    peer.bytes += bytes;
    if (batch.bytes >= DIRECT_BYTES) batch.send();
    return batch.done;
  }

  /** Whether too many reply bytes are in flight to this queue's node. */
  isThrottled(queue: Queue): boolean {
    return (this.#peers.get(replyNodeOf(queue)!)?.bytes ?? 0) > IN_FLIGHT_BYTES;
  }

  /** @returns a promise while replies are on their way to this queue's node */
  whenSent(queue: Queue): Promise<unknown> | undefined {
    const unanswered = this.#peers.get(replyNodeOf(queue)!)?.unanswered;
    return unanswered?.size ? Promise.all(unanswered) : undefined;
  }

  #openBatch(node: number, peer: Peer): Batch {
    let resolve: (isTaken: boolean) => void;
    const done = new Promise<boolean>((resolved) => (resolve = resolved));
    const onAnswer = (isTaken: boolean): void => {
      peer.unanswered.delete(done);
      peer.bytes -= batch.bytes;
      resolve(isTaken);
    };
    const send = (): void => {
      if (peer.open !== batch) return;
      peer.open = undefined;
      this.#channel.request(node, batch.replies).then(onAnswer, () => onAnswer(false));
    };
    const batch: Batch = { replies: [], bytes: 0, done, send };
    peer.open = batch;
    peer.unanswered.add(done);
    (this.#environment.afterPromises ?? this.#environment.nextTurn)(send);
    return batch;
  }
}

/** The node of the channel that consumes direct replies at this queue's name; undefined for any other queue. */
export function replyNodeOf({ owner, settings }: Queue): number | undefined {
  return owner === undefined ? undefined : (settings.metadata as { replyNode?: number } | null | undefined)?.replyNode;
}
