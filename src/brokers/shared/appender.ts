/**
 * This node's appends to one partition, as an idempotent producer. A batch whose leader was lost is repeated to the next one, which
 * stores it once and in order. A client would repeat it too, but nothing could tell its second send from a new message.
 */
import { type BatchBuilder, invariant, isTransient, type Node, type Partition, sleep } from '../../main.js';

const RETRY_PAUSE_MS = 20;
/** A partition remembers this many batches of a producer. */
const WINDOW = 5;
/** For so long after its last batch, a partition is taken to know a producer. */
const KNOWN_MS = 10_000;
const SEQUENCES = 2 ** 31;

interface Batch {
  readonly builder: BatchBuilder;
  readonly acks: 1 | 'all';
  readonly deadline: number;
  readonly onSeal: () => void;
  readonly resolve: (baseOffset: number) => void;
  readonly reject: (error: unknown) => void;
  /** From its first attempt on. */
  bytes?: Buffer;
  producerId?: number;
}

export class Appender {
  readonly #partition: Pick<Partition, 'append'>;
  readonly #node: Node;
  readonly #timeoutMs: number;
  /** Unanswered, oldest first. */
  readonly #queue: Batch[] = [];
  /** The base offsets or errors of the first batches of the queue. */
  #inFlight: Promise<number | Error>[] = [];
  #producer: { readonly id: number; sequence: number; appendedAt: number } | undefined;
  #isPumping = false;

  /** @param timeoutMs for how long a batch is repeated */
  constructor(partition: Pick<Partition, 'append'>, node: Node, timeoutMs: number) {
    this.#timeoutMs = timeoutMs;
    this.#partition = partition;
    this.#node = node;
  }

  /**
   * @param onSeal called in a later microtask at the earliest, when the builder takes no more records
   * @returns the offset of the first record
   */
  append(builder: BatchBuilder, acks: 1 | 'all', onSeal: () => void): Promise<number> {
    return new Promise((resolve, reject) => {
      const deadline = this.#node.environment.monotonic() + this.#timeoutMs;
      this.#queue.push({ builder, acks, deadline, onSeal, resolve, reject });
      const isIdle = !this.#isPumping;
      this.#isPumping = true;
      // Without a call in flight, the pump is about to send, or is waiting to retry.
      void Promise.resolve().then(() => (isIdle ? this.#pump() : this.#inFlight.length > 0 && this.#send()));
    });
  }

  async #pump(): Promise<void> {
    while (this.#queue.length > 0) {
      try {
        if (this.#producer === undefined) {
          const id = await this.#node.cluster.newProducerId({ timeoutMs: this.#timeoutMs });
          this.#producer = { id, sequence: 0, appendedAt: Number.NEGATIVE_INFINITY };
        }
        this.#send();
        const result = await this.#inFlight[0]!;
        if (typeof result === 'number') this.#completeFirst(result);
        else await this.#beforeRetry(result);
      } catch (error) {
        this.#giveUp(error);
      }
    }
    invariant(this.#inFlight.length === 0, 'no append is in flight without a batch');
    this.#isPumping = false;
  }

  #send(): void {
    const producer = this.#producer!;
    // A partition takes any sequence from a producer that it does not know, so a second batch could overtake the first.
    const window = this.#node.environment.monotonic() - producer.appendedAt < KNOWN_MS ? WINDOW : 1;
    while (this.#inFlight.length < Math.min(window, this.#queue.length)) {
      const batch = this.#queue[this.#inFlight.length]!;
      if (batch.bytes === undefined) {
        batch.onSeal();
        batch.producerId = producer.id;
        const baseSequence = producer.sequence;
        producer.sequence = (baseSequence + batch.builder.count) % SEQUENCES;
        batch.bytes = batch.builder.finishInPlace({ producerId: producer.id, producerEpoch: 0, baseSequence });
      }
      invariant(batch.producerId === producer.id, 'a batch is repeated only by the producer that sealed it');
      const appended = this.#partition.append(batch.bytes, { acks: batch.acks });
      this.#inFlight.push(
        appended.then(
          ({ baseOffset }) => baseOffset,
          (error: Error) => error,
        ),
      );
    }
  }

  #completeFirst(baseOffset: number): void {
    invariant(this.#queue[0]?.bytes !== undefined, 'an offset belongs to the oldest batch, which has been sent');
    this.#producer!.appendedAt = this.#node.environment.monotonic();
    void this.#inFlight.shift();
    this.#queue.shift()!.resolve(baseOffset);
  }

  async #beforeRetry(error: Error): Promise<void> {
    this.#inFlight = [];
    if (!isTransient(error)) throw error;
    await sleep(this.#node.environment, RETRY_PAUSE_MS);
    if (this.#node.environment.monotonic() > this.#queue[0]!.deadline) throw error;
  }

  /** Fails the batches that were sent or have waited too long. Their sequences are lost, so the others need a new producer. */
  #giveUp(error: unknown): void {
    const now = this.#node.environment.monotonic();
    const kept = this.#queue.findIndex((batch, i) => i > 0 && batch.bytes === undefined && batch.deadline > now);
    for (const batch of this.#queue.splice(0, kept < 0 ? this.#queue.length : kept)) {
      if (batch.bytes === undefined) batch.onSeal();
      batch.reject(error);
    }
    invariant(this.#queue[0]?.bytes === undefined, 'a new producer inherits no sequence');
    this.#inFlight = [];
    this.#producer = undefined;
  }
}
