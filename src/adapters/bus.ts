/**
 * A topic of one partition that connects the processes of a host: each reads all messages, its own too, once and in the same order.
 * A message that cannot be stored within `requestTimeoutMs` fails, and so does one for which too many others wait.
 */
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { Admin, type ClientOptions, Consumer, Producer, VarveError } from '../main.js';
import { type BusMessage, MessageAssembler, recordsOf } from './bus-records.js';
import { type Report, reportTo } from './error-reports.js';

/** Where an adapter sends its messages. Give `node` or `brokers`. */
export interface BusOptions extends ClientOptions {
  /** The topic, which is created if it is missing. Default: 'aedes-messages' or 'socket.io'. */
  readonly topic?: string;
  /** Receives the errors that no caller awaits. The adapter continues. Default: `process.emitWarning`. */
  readonly onError?: (error: Error) => void;
}

/** The records from `firstOffset` up to and including `offset`. */
export type Span = Pick<BusMessage, 'firstOffset' | 'offset'>;

type Done = (error: Error | null, offset: number) => void;

/** The most that may wait to be stored. Each message counts with `MESSAGE_OVERHEAD_BYTES` besides its own. */
export const MAX_WAITING_BYTES = 128 * 1024 * 1024;
export const MESSAGE_OVERHEAD_BYTES = 256;

const NEW_TOPIC = { partitions: 1, retentionMs: 600_000, segmentBytes: 16 * 1024 * 1024 };
const DEFAULT_MAX_BATCH_BYTES = 1024 * 1024;
/** Batches are small, since a recovery reads a whole one for each message that it wants. */
const BATCH_BYTES = 64 * 1024;
const RETRY_MS = 1000;

export class Bus {
  /** The `sender` of this process's messages. */
  readonly id: string = randomBytes(6).toString('base64url');
  readonly report: Report;
  /** Called when this process has missed messages, because they were deleted before it read them. */
  onGap: () => void = () => {};
  /** Messages from `start` up to, but without, `next` have been delivered here. */
  start = 0;
  next = 0;
  /** Tells the topic from an earlier one of the same name. Undefined while the bus is not open. */
  topicId: string | undefined;
  readonly #key = Buffer.from(this.id);
  readonly #source: ClientOptions & {
    readonly topic: string;
    readonly partition: 0;
    readonly isolation: 'read_uncommitted';
  };
  readonly #admin: Admin;
  readonly #producer: Producer;
  readonly #consumer: Consumer;
  /** The callers of `delivered`, in the order of their offsets. */
  readonly #readers = new Map<number, () => void>();
  #maxBatchBytes = DEFAULT_MAX_BATCH_BYTES;
  #waitingBytes = 0;
  #published = 0;
  /** The messages that wait for `open`, which later ones must not overtake. */
  #unopened = 0;
  #opening: Promise<void> | undefined;
  #isClosed = false;

  constructor({ topic, onError, ...client }: BusOptions & { topic: string }, deliver: (message: BusMessage) => void) {
    this.report = reportTo(onError);
    // The bus writes no transactions, and its positions come from the high watermark, which a stray open one would put out of reach.
    this.#source = { ...client, topic, partition: 0, isolation: 'read_uncommitted' };
    this.#admin = new Admin(client);
    this.#producer = new Producer({ ...client, batchBytes: BATCH_BYTES, bufferBytes: 2 * MAX_WAITING_BYTES });
    this.#consumer = new Consumer(this.#source);
    void this.#follow(deliver);
  }

  /** Resolves once every later message will be delivered here. */
  open(): Promise<void> {
    this.#opening ??= this.#seekEnd().catch((error: unknown) => {
      this.#opening = undefined;
      throw error;
    });
    return this.#opening;
  }

  /** Resolves with the message's offset once it is stored. Messages are stored in the order of the calls. */
  publish(message: Buffer): Promise<number> {
    return new Promise((resolve, reject) => {
      const bytes = message.length + MESSAGE_OVERHEAD_BYTES;
      if (this.#waitingBytes + bytes > MAX_WAITING_BYTES) throw noRoomFor(bytes);
      this.#waitingBytes += bytes;
      const done: Done = (error, offset) => {
        this.#waitingBytes -= bytes;
        if (error === null) resolve(offset);
        else reject(error);
      };
      if (this.topicId !== undefined && this.#unopened === 0) this.#send(message, done);
      else void this.#sendWhenOpen(message, done);
    });
  }

  /** Resolves once a message that was just published has been delivered here, or never will be. */
  async delivered(offset: number): Promise<void> {
    if (offset >= this.next && !this.#isClosed) await new Promise<void>((done) => this.#readers.set(offset, done));
  }

  /** @param place an end of the topic, or a time */
  async offsetOf(place: 'earliest' | 'latest' | number): Promise<number> {
    return (await this.#admin.listOffsets(this.#source.topic, 0, place)).offset;
  }

  /**
   * Reads stored messages again, and skips what lies far from any span. `visit` also gets some messages beside the spans.
   * @param spans in the order of their first offsets
   */
  async reread(spans: readonly Span[], visit: (message: BusMessage) => void): Promise<void> {
    if (spans.length === 0) return;
    await using consumer = new Consumer({ ...this.#source, maxBytes: BATCH_BYTES });
    const assembler = new MessageAssembler();
    let next = -1;
    for (const { firstOffset, offset } of spans) {
      if (firstOffset > next) consumer.seek(firstOffset);
      while (next <= offset) {
        if (this.#isClosed) throw new VarveError('CLOSED', 'the adapter is closed');
        for (const record of await consumer.poll()) {
          next = record.offset + 1;
          const message = assembler.add(record);
          if (message !== undefined) visit(message);
        }
      }
    }
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#opening?.catch(() => {});
    await Promise.all([this.#producer.close(), this.#consumer.close(), this.#admin.close()]);
    this.#release(Number.POSITIVE_INFINITY);
  }

  async #sendWhenOpen(message: Buffer, done: Done): Promise<void> {
    this.#unopened++;
    try {
      await this.open();
      this.#send(message, done);
    } catch (error) {
      done(error as Error, -1);
    }
    this.#unopened--;
  }

  #send(message: Buffer, done: Done): void {
    const { topic } = this.#source;
    const records = recordsOf(message, this.#published++, this.#maxBatchBytes);
    let left = records.length;
    let lastOffset = -1;
    let failure: Error | null = null;
    const onStored: Done = (error, offset) => {
      failure ??= error;
      lastOffset = Math.max(lastOffset, offset);
      if (--left === 0) done(failure, lastOffset);
    };
    for (const { value, headers } of records) {
      try {
        if (!this.#producer.enqueue({ topic, partition: 0, key: this.#key, value, headers }, onStored))
          throw noRoomFor(0);
      } catch (error) {
        onStored(error as Error, -1);
      }
    }
  }

  async #seekEnd(): Promise<void> {
    const { topic } = this.#source;
    const refusal = await this.#admin.createTopic(topic, NEW_TOPIC).catch((error: VarveError) => {
      if (error.code === 'TIMEOUT') throw error;
      return error;
    });
    // A refusal matters only if the topic is missing.
    const end = await this.offsetOf('latest').catch((error: VarveError) => {
      throw (error.code === 'UNKNOWN_TOPIC' && refusal) || error;
    });
    const found = (await this.#admin.listTopics()).find(({ name }) => name === topic);
    this.#maxBatchBytes = found?.settings.maxBatchBytes ?? DEFAULT_MAX_BATCH_BYTES;
    this.topicId = found?.topicId ?? 'unlisted';
    this.start = this.next = end;
    this.#consumer.seek(end);
  }

  async #follow(deliver: (message: BusMessage) => void): Promise<void> {
    const assembler = new MessageAssembler();
    while (!this.#isClosed) {
      try {
        await this.open();
        for await (const record of this.#consumer) {
          this.next = record.offset + 1;
          try {
            const message = assembler.add(record);
            if (message !== undefined) deliver(message);
          } catch (error) {
            this.report(error as Error);
          }
          this.#release(this.next);
        }
      } catch (error) {
        if (this.#isClosed) return;
        this.report(error as Error);
        if (
          this.topicId !== undefined &&
          /OFFSET_OUT_OF_RANGE|LOG_TRUNCATED|UNKNOWN_TOPIC/.test((error as VarveError).code)
        ) {
          this.#opening = this.topicId = undefined;
          this.onGap();
          this.#release(Number.POSITIVE_INFINITY);
        } else {
          await sleep(RETRY_MS);
        }
      }
    }
  }

  #release(below: number): void {
    for (const [offset, done] of this.#readers) {
      if (offset >= below) return;
      this.#readers.delete(offset);
      done();
    }
  }
}

export function noRoomFor(bytes: number): VarveError {
  return bytes > MAX_WAITING_BYTES
    ? new VarveError('BATCH_TOO_LARGE', `a message of over ${MAX_WAITING_BYTES} bytes was not stored: split it`)
    : new VarveError(
        'OVERLOADED',
        'a message was not stored, because too many wait already: check the cluster, or send less',
      );
}
