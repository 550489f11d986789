/**
 * The writes of one partition that wait, on its leader, for a batch to be recompressed with the topic's codec. While any write waits, all
 * later ones queue behind it, including transaction markers. So they reach the log in call order, and the log checks sequences and
 * conditions as usual.
 *
 * A waiting write is not in the log and is not acknowledged. If the leadership ends meanwhile, it is refused with NOT_LEADER.
 */
import { type Environment, turn } from '../../system/environment.js';
import { invariant, VarveError } from '../../errors/errors.js';
import type { ProducerDescription } from '../../log/log.js';
import type { Codec } from '../../record/codecs.js';
import { DEFAULT_DECOMPRESSION_LIMITS, outputBoundBytes } from '../../record/limits.js';
import { hasOtherCodec, type Recompression, recompress } from '../../record/recompress.js';
import type { Compression } from '../../record/types.js';
import type { Marker } from '../replica/partition-leader.js';
import type { ProduceRequest } from '../replica/produce-request.js';

const MIB = 2 ** 20;
/**
 * Limits on the bytes that wait for compression. Producers are throttled at the partition's or the node's limit, and those that keep
 * writing are refused when the node's total reaches `refused`.
 */
const WAITING_BYTES = { partition: 4 * MIB, node: 32 * MIB, refused: 128 * MIB };
/** The bytes charged for each queued write in addition to its batches, to account for its bookkeeping. */
const WRITE_BYTES = 1024;
/** How many partitions compress at one time. The thread pool also serves file calls and logins. */
const PARALLEL_GROUPS = 2;
/** Writes are compressed in groups, since each trip to the thread pool takes a turn of the event loop. */
const GROUP = { writes: 32, bytes: MIB, inflatedBytes: DEFAULT_DECOMPRESSION_LIMITS.maxBytes };

export interface QueuedWrite {
  readonly request: ProduceRequest;
  readonly part: number;
  /** The queue's own copy of the batches; empty for a transaction marker. */
  readonly batches: Buffer;
  readonly marker?: Marker;
  /** How to recompress the batches; undefined if they stay as they are. */
  readonly recompression?: Recompression | undefined;
  /** Appends the recompressed batches, or refuses the write with the error. Must not throw. */
  complete(outcome: Buffer | Error): void;
}

/** The state that the compression queues of a node share. */
export class Compressor {
  readonly environment: Environment;
  readonly codecFor: (compression: Compression) => Codec;
  waitingBytes = 0;
  #running = 0;
  readonly #next: (() => void)[] = [];

  constructor(environment: Environment, codecFor: (compression: Compression) => Codec) {
    this.environment = environment;
    this.codecFor = codecFor;
  }

  /** Runs jobs first come, first served, so that partitions take turns. */
  async run(job: () => Promise<void>): Promise<void> {
    if (this.#running < PARALLEL_GROUPS) this.#running++;
    else await new Promise<void>((resolve) => this.#next.push(resolve));
    await turn(this.environment);
    await job();
    const next = this.#next.shift();
    if (next === undefined) this.#running--;
    else next();
  }
}

export class CompressionQueue {
  readonly #compressor: Compressor;
  readonly #name: string;
  readonly #writes: (QueuedWrite & { readonly cancelTimeout: () => void })[] = [];
  readonly #onWritable: (() => void)[] = [];
  #bytes = 0;

  constructor(compressor: Compressor, name: string) {
    this.#compressor = compressor;
    this.#name = name;
  }

  get isEmpty(): boolean {
    return this.#writes.length === 0;
  }

  /** Whether producers must wait. False for an empty queue, so that a busy topic cannot throttle the others. */
  get throttled(): boolean {
    if (this.isEmpty) return false;
    return this.#bytes >= WAITING_BYTES.partition || this.#compressor.waitingBytes >= WAITING_BYTES.node;
  }

  async whenWritable(): Promise<void> {
    if (this.throttled) await new Promise<void>((resolve) => this.#onWritable.push(resolve));
  }

  /** @throws VarveError OVERLOADED */
  add(write: QueuedWrite): void {
    const { environment, waitingBytes } = this.#compressor;
    if (waitingBytes >= WAITING_BYTES.refused) {
      const message = `${waitingBytes} bytes are waiting to be compressed; await whenWritable() before appending`;
      throw new VarveError('OVERLOADED', `${this.#name}: ${message}`);
    }
    const { request, part } = write;
    const timer = environment.after(Math.max(0, request.deadline - environment.monotonic()), () =>
      request.fail(part, 'OUTCOME_UNKNOWN', 'timed out waiting for compression; the records may still be appended'),
    );
    this.#count(write, 1);
    if (this.#writes.push({ ...write, cancelTimeout: () => environment.cancel(timer) }) === 1) this.#schedule();
  }

  /**
   * A producer's state as it will be after the queued transaction markers. Otherwise a write could be checked against
   * an open transaction but appended after its marker, opening a transaction that nobody ends.
   */
  afterMarkers(producerId: number, stored: ProducerDescription | undefined): ProducerDescription | undefined {
    let state = stored;
    for (const { marker } of this.#writes) {
      if (marker?.producerId !== producerId) continue;
      state = {
        ...(state ?? { producerId, lastSequence: -1, lastTimestamp: -1 }),
        producerEpoch: Math.max(marker.producerEpoch, state?.producerEpoch ?? 0),
        coordinatorEpoch: Math.max(marker.coordinatorEpoch, state?.coordinatorEpoch ?? 0),
        transactionStart: -1,
      };
    }
    return state;
  }

  #schedule(): void {
    void this.#compressor.run(async () => {
      const group = this.#nextGroup();
      const outcomes = await Promise.all(
        group.map(({ batches, recompression }) =>
          recompression === undefined
            ? batches
            : recompress(batches, recompression, this.#compressor.codecFor).catch((error: Error) => error),
        ),
      );
      for (const outcome of outcomes) {
        // Leave the write at the head of the queue while it completes, so that appends from its callbacks queue behind
        // the others.
        const write = this.#writes[0]!;
        write.cancelTimeout();
        write.complete(outcome);
        this.#writes.shift();
        this.#count(write, -1);
      }
      invariant(this.isEmpty === (this.#bytes === 0), 'the bytes of a compression queue are those of its writes');
      if (!this.isEmpty) this.#schedule();
      if (!this.throttled) for (const resolve of this.#onWritable.splice(0)) resolve();
    });
  }

  /** The next writes to compress together: the first one, and those after it that fit within `GROUP`. */
  #nextGroup(): QueuedWrite[] {
    const group: QueuedWrite[] = [];
    let [bytes, inflatedBytes] = [0, 0];
    for (const write of this.#writes) {
      const { length } = write.batches;
      const inflates = write.recompression !== undefined && hasOtherCodec(write.batches, 0, length, 'none');
      bytes += length;
      if (inflates) inflatedBytes += outputBoundBytes(DEFAULT_DECOMPRESSION_LIMITS, length);
      const fits = group.length < GROUP.writes && bytes <= GROUP.bytes && inflatedBytes <= GROUP.inflatedBytes;
      if (!fits && group.length > 0) break;
      group.push(write);
    }
    return group;
  }

  #count({ batches }: QueuedWrite, sign: 1 | -1): void {
    const bytes = sign * (batches.length + WRITE_BYTES);
    this.#bytes += bytes;
    this.#compressor.waitingBytes += bytes;
  }
}
