/**
 * Serves one connection's Fetch (one partition) and FetchMany requests, whose formats are in protocol.ts.
 *
 * Memory is bounded: fetches wait concurrently, but are read one at a time, and only while the connection is writable.
 */
import type { Environment } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import type { Isolation } from '../../log/log.js';
import type { Connection } from '../../rpc/connection.js';
import type { Frame } from '../../rpc/frame.js';
import { type FetchManyReplyHeader, type FetchReplyHeader, FrameType, MAX_BATCH_BYTES } from '../../rpc/protocol.js';
import { SerialQueue } from '../../concurrency/serial-queue.js';
import { FetchSession } from '../partition/fetch-session.js';
import type { LocalPartition } from '../partition/local-partition.js';
import type { PartitionRead } from '../partition/types.js';
import { fetchHeader, fetchManyHeader } from '../wire/request-headers.js';

export interface FetchHost {
  readonly environment: Environment;
  /** Checks the ACLs and the topic id. @throws VarveError */
  partition(topic: string, index: number, topicId: string | undefined): LocalPartition;
  /** @throws VarveError NOT_AUTHORIZED */
  authorize(topic: string): void;
  onRefused(error: VarveError): void;
}

/** One read of FetchMany that has no answer yet. */
interface OpenRead {
  readonly id: number;
  readonly partition: LocalPartition;
  readonly offset: number;
  readonly limits: { readonly maxBytes: number; readonly isolation: Isolation };
  readonly deadline: number;
}

type Answer = FetchManyReplyHeader[0][number];

/** The largest reply, unless its first batch is larger. */
const MAX_FETCH_BYTES = MAX_BATCH_BYTES;
const MAX_WAIT_MS = 60_000;
const MAX_FETCH_HEADER_BYTES = 4096;
const TOO_LONG = `the header of a fetch request exceeds ${MAX_FETCH_HEADER_BYTES} bytes`;
const MAX_OPEN_READS = 16_384;
/** The limit on answers in one reply, which keeps its header below the size limit. */
const MAX_ANSWERS = 1024;

export class FetchRequests {
  readonly #connection: Connection;
  readonly #host: FetchHost;
  readonly #maxWaiting: number;
  readonly #reading = new SerialQueue();
  #onWritable: (() => void) | undefined;
  /** One fetch session for each Fetch that has no reply yet. */
  readonly #single = new Set<FetchSession>();
  /** Where the last pipelined Fetch of each partition ended. */
  readonly #ends = new WeakMap<LocalPartition, number>();
  readonly #many: FetchSession<OpenRead>;
  /** The unanswered reads of FetchMany, oldest first. */
  readonly #open = new Set<OpenRead>();
  #lastRequest = 0;

  constructor(connection: Connection, host: FetchHost, maxWaiting: number) {
    this.#connection = connection;
    this.#host = host;
    this.#maxWaiting = maxWaiting;
    this.#many = new FetchSession(host.environment);
  }

  async fetch({ header, correlationId }: Frame): Promise<void> {
    // Limit the header's size here, since a waiting fetch retains its header and nothing else limits it.
    if (header.length > MAX_FETCH_HEADER_BYTES) throw new VarveError('INVALID_ARGUMENT', TOO_LONG);
    const [topic, index, offset, wanted, minBytes, maxWaitMs, topicId, isolation, continues] = fetchHeader(header);
    const partition = this.#host.partition(topic, index, topicId);
    if (this.#single.size >= this.#maxWaiting) {
      throw new VarveError('OVERLOADED', `too many waiting fetches on this connection (limit ${this.#maxWaiting})`);
    }
    const limits = { maxBytes: Math.min(wanted, MAX_FETCH_BYTES), isolation: isolation ?? 'read_uncommitted' };
    const session = new FetchSession(this.#host.environment);
    this.#single.add(session);
    try {
      session.set(partition, partition, offset, limits);
      await session.wait({ minBytes, maxWaitMs: Math.min(maxWaitMs, MAX_WAIT_MS) });
      let loading: Promise<void> | undefined;
      const answer = async (): Promise<void> => {
        // The ACLs may have changed while the fetch waited.
        this.#host.authorize(topic);
        const from = (continues === true ? this.#ends.get(partition) : undefined) ?? offset;
        const read = await partition.readNow({ offset: from, ...limits });
        // If the data is still loading from the object store, a pipelined fetch gets an empty reply, to keep replies in order. Any other
        // fetch waits for the load without blocking later ones.
        loading = continues === undefined ? read.loading : undefined;
        if (loading !== undefined) return;
        if (continues !== undefined) this.#ends.set(partition, read.nextOffset);
        const reply = isolation === undefined ? headerOf(read).slice(0, 3) : headerOf(read);
        this.#connection.reply(FrameType.FetchReply, correlationId, reply, read.views, read.release);
      };
      do await this.#whenItIsItsTurn(answer).then(() => loading);
      while (loading !== undefined && this.#connection.isOpen);
    } finally {
      this.#single.delete(session);
      session.close();
    }
  }

  async fetchMany({ header, correlationId }: Frame): Promise<void> {
    const [isolation, wanted, minBytes, maxWaitMs, reads] = fetchManyHeader(header);
    const { environment } = this.#host;
    const now = environment.monotonic();
    const deadline = now + (minBytes === 0 ? 0 : Math.min(maxWaitMs, MAX_WAIT_MS));
    const limits = { maxBytes: Math.min(wanted, MAX_FETCH_BYTES), isolation };
    const answers: Answer[] = [];
    for (const [id, topic, index, offset, topicId] of reads) {
      try {
        this.#add({ id, partition: this.#host.partition(topic, index, topicId), offset, limits, deadline });
      } catch (error) {
        answers.push(this.#refusal(id, error));
      }
    }
    const request = ++this.#lastRequest;
    const [oldest] = this.#open;
    const waitMs = oldest === undefined || answers.length > 0 ? 0 : Math.max(0, Math.ceil(oldest.deadline - now));
    await this.#many.wait({ minBytes, maxWaitMs: waitMs });
    const reply = (found: readonly PartitionRead[]): void => {
      const views = found.flatMap((read) => read.views);
      this.#connection.reply(FrameType.FetchManyReply, correlationId, [answers], views, releaseOfAll(found));
    };
    if (request !== this.#lastRequest) reply([]);
    else await this.#whenItIsItsTurn(async () => reply(await this.#answer(answers)));
  }

  onWritable(): void {
    this.#onWritable?.();
  }

  close(): void {
    for (const session of [this.#many, ...this.#single]) session.close();
    this.onWritable();
  }

  #add(read: OpenRead): void {
    if (this.#open.size >= MAX_OPEN_READS) {
      throw new VarveError('OVERLOADED', `too many open reads on this connection (limit ${MAX_OPEN_READS})`);
    }
    this.#many.set(read, read.partition, read.offset, read.limits);
    this.#open.add(read);
  }

  /** Answers the reads that have batches or an error, or have waited long enough. @returns those without an error */
  async #answer(answers: Answer[]): Promise<PartitionRead[]> {
    // A timer may fire up to a millisecond early.
    const now = this.#host.environment.monotonic() + 1;
    for (const open of this.#open) {
      if (open.deadline > now) break;
      this.#many.set(open, open.partition, open.offset, open.limits);
    }
    const found: PartitionRead[] = [];
    for (const { key: open, read, error } of await this.#many.read(MAX_FETCH_BYTES)) {
      if (answers.length >= MAX_ANSWERS) break;
      if (read?.bytes === 0 && open.deadline > now) continue;
      this.#many.delete(open);
      this.#open.delete(open);
      try {
        this.#host.authorize(open.partition.topic);
        if (error !== undefined) throw error;
        answers.push([open.id, '', read.bytes, headerOf(read)]);
        found.push(read);
      } catch (refusal) {
        answers.push(this.#refusal(open.id, refusal));
      }
    }
    return found;
  }

  #refusal(id: number, error: unknown): Answer {
    if (!(error instanceof VarveError) || error.code === 'INVARIANT_BROKEN') throw error;
    this.#host.onRefused(error);
    return [id, error.code, error.message];
  }

  #whenItIsItsTurn(answer: () => Promise<void>): Promise<void> {
    const connection = this.#connection;
    return this.#reading.run(async () => {
      while (connection.isOpen && !connection.writable) {
        await new Promise<void>((resolve) => {
          this.#onWritable = resolve;
        });
      }
      if (connection.isOpen) await answer();
    });
  }
}

function releaseOfAll(reads: readonly PartitionRead[]): (() => void) | undefined {
  if (!reads.some(({ release }) => release !== undefined)) return undefined;
  return () => {
    for (const { release } of reads) release?.();
  };
}

function headerOf({
  highWatermark,
  logStart,
  nextOffset,
  lastStableOffset,
  abortedTransactions,
}: PartitionRead): FetchReplyHeader {
  const aborted = abortedTransactions.map(({ producerId, firstOffset }): [number, number] => [producerId, firstOffset]);
  return [highWatermark, logStart, nextOffset, lastStableOffset, aborted];
}
