/** The messages in flight to one client, whether queued, direct or retained, limited by its Receive Maximum. */
import { VarveError } from '../../main.js';
import type { Delivery, Queue, QueueConsumer, RemoteClient } from '../../queue/main.js';
import type { BrokerConnection } from '../../listener/kit.js';
import type { Broker } from './broker.js';
import { type MqttMessage, publishParts, type Sending } from './messages.js';

/** The limit on a session's unsettled deliveries, of either QoS. */
const PREFETCH = 256;
const MAX_PACKET_ID = 65_535;

/** The limits that a client has stated in its CONNECT. */
export interface Receiver {
  readonly version: number;
  readonly receiveMaximum: number;
  readonly maxPacketBytes: number;
}

export class SendWindow {
  readonly #broker: Broker;
  readonly #transport: BrokerConnection;
  readonly #receiver: Receiver;
  readonly #onOpen: () => void;
  /** The queue deliveries of in-flight messages, by packet identifier; undefined for a retained message. */
  readonly #inFlight = new Map<number, Delivery | undefined>();
  readonly #onAcknowledged = new Map<number, () => void>();
  #consumer: QueueConsumer | undefined;
  #lastId = 0;
  #holds = 0;
  #isAwaitingSocket = false;
  #onRoom: (() => void) | undefined;

  /** @param onOpen called when `isOpen` may have become true */
  constructor(broker: Broker, transport: BrokerConnection, receiver: Receiver, onOpen: () => void) {
    this.#onOpen = onOpen;
    this.#broker = broker;
    this.#transport = transport;
    this.#receiver = receiver;
  }

  /** Whether a message with QoS 0 may be sent now. If not, call `adjust`. */
  get isOpen(): boolean {
    return this.#holds === 0 && this.#transport.mayDeliver && !this.#transport.closed;
  }

  /** Whether the client has acknowledged every message that it was sent. */
  get isSettled(): boolean {
    return this.#inFlight.size === 0;
  }

  /** @param onDelivery calls `send`, or settles the delivery */
  async consume(
    queue: Queue,
    client: RemoteClient,
    onDelivery: (delivery: Delivery) => void,
    fail: (error: unknown) => void,
  ): Promise<void> {
    this.#consumer = await this.#broker.engine.consume(queue, {
      prefetch: PREFETCH,
      lazyAcks: true,
      zeroCopy: true,
      sharesAnswers: true,
      // An imported queue lacks the single-active-consumer setting, so the consumer asks for it.
      single: !queue.settings.singleActiveConsumer,
      origin: { client: this.#transport.identity, tag: this.#transport.name },
      client,
      beforeDelivery: () => this.#hasRoom || this.adjust(),
      onDelivery,
      onCancel: (why) =>
        fail(
          why === 'deleted'
            ? new VarveError('UNKNOWN_QUEUE', "the session's queue has been deleted")
            : new VarveError('SESSION_EXPIRED', 'this node was cut off'),
        ),
    });
    this.adjust();
  }

  /** Keeps the queue's messages back until the returned function is called. */
  hold(): () => void {
    this.#holds++;
    this.adjust();
    return () => {
      this.#holds--;
      this.adjust();
    };
  }

  /** Resolves when `send` may be called, or the connection has closed. One caller at a time. */
  async whenRoom(): Promise<void> {
    while (!this.#hasRoom && !this.#transport.closed) {
      await new Promise<void>((resolve) => {
        this.#onRoom = resolve;
        this.adjust();
      });
    }
  }

  /** @param onAcknowledged called when a retained message needs no further sending */
  send(message: MqttMessage, sending: Sending, delivery?: Delivery, onAcknowledged?: () => void): void {
    const { version, maxPacketBytes } = this.#receiver;
    do this.#lastId = (this.#lastId % MAX_PACKET_ID) + 1;
    while (this.#inFlight.has(this.#lastId));
    const parts = publishParts(message, sending, version, this.#lastId);
    // §3.1.2.11.4: a packet that is too large for the client is not sent, and holds up no others.
    const bytes = parts[0]!.length + (parts[1]?.length ?? 0);
    const fits = bytes <= maxPacketBytes;
    this.#broker.counts[fits ? 'sent' : 'dropped']++;
    if (fits) this.#transport.write(parts);
    if (fits) this.#transport.quota.count('consume', bytes);
    if (!fits && delivery !== undefined) this.deadLetter(delivery);
    else if (fits && sending.qos === 1) this.#inFlight.set(this.#lastId, delivery);
    else void delivery?.ack();
    if (onAcknowledged !== undefined && this.#inFlight.has(this.#lastId))
      this.#onAcknowledged.set(this.#lastId, onAcknowledged);
    else onAcknowledged?.();
    if (!this.#hasRoom) this.adjust();
  }

  /** Settles a message that cannot be sent. A queue without a dead-letter target deletes it. */
  deadLetter(delivery: Delivery): void {
    // The exchanges end a loop of dead letters, but an adopted native queue names its target without them.
    const isNative = 'queue' in (delivery.queue.settings.deadLetter ?? {});
    void (isNative && delivery.message.deadLetterReason !== undefined ? delivery.ack() : delivery.reject());
  }

  acknowledge(packetId: number): void {
    const wasFull = !this.#hasRoom;
    void this.#inFlight.get(packetId)?.ack();
    this.#inFlight.delete(packetId);
    this.#onAcknowledged.get(packetId)?.();
    this.#onAcknowledged.delete(packetId);
    if (wasFull) this.adjust();
  }

  /** Starts or stops the deliveries. Call it also when the connection has closed. */
  adjust(): void {
    const transport = this.#transport;
    this.#onOpen();
    if (this.#hasRoom && this.#holds === 0 && !transport.closed) this.#consumer?.resume();
    else this.#consumer?.pause();
    if (this.#hasRoom || transport.closed) this.#onRoom?.();
    if (transport.mayDeliver || this.#isAwaitingSocket) return;
    this.#isAwaitingSocket = true;
    void transport.whenMayDeliver().then(() => {
      this.#isAwaitingSocket = false;
      this.adjust();
    });
  }

  /**
   * Gives the unacknowledged messages back to the queue. Never rejects.
   * @param isInterrupted the broker has ended the connection, so the deliveries have not failed
   */
  async close(isInterrupted: boolean): Promise<void> {
    const consumer = this.#consumer;
    const cancelled = isInterrupted ? consumer?.interrupt() : consumer?.cancel();
    const returned = Array.from(this.#inFlight.values(), (delivery) =>
      isInterrupted ? delivery?.interrupt() : delivery?.release(),
    );
    await Promise.all([cancelled, ...returned]);
  }

  get #hasRoom(): boolean {
    return this.#inFlight.size < Math.min(PREFETCH, this.#receiver.receiveMaximum) && this.#transport.mayDeliver;
  }
}
