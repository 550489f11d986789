/**
 * This node's reads of one partition of a stream. They see what a Kafka consumer with `read_committed` sees: nothing of an aborted
 * transaction, and nothing after the start of an open one.
 *
 * Consumers at the same offset share a read and its decoding. Those that are catching up take turns, so that a thousand of them do
 * not each have a large batch in flight.
 */
import {
  decodePage,
  type Pacer,
  type Partition,
  type PartitionRead,
  readBatchHeader,
  type Record as TopicRecord,
  type WaitOptions,
} from '../../main.js';
import type { Message } from '../../queue/main.js';
import { toBareMessage } from '../routing/envelope.js';
import { fromRecord } from './records.js';
import type { Start } from './subscription.js';

const READ_BYTES = 128 * 1024;
const PAGE_BYTES = 1024 * 1024;
const POLL_MS = 5000;
const ISOLATION = 'read_committed';
/** How many transaction markers and aborted batches are skipped at most in the search for the `last` start position. */
const LAST_BATCHES_MAX = 100;

export interface Entry {
  readonly offset: number;
  readonly timestamp: number;
  readonly filterValue: string | undefined;
  readonly message: Message;
}

export interface Page {
  readonly entries: readonly Entry[];
  readonly nextOffset: number;
  /** Memory that the page keeps alive. */
  readonly bytes: number;
}

export class Pages {
  readonly partition: Partition;
  readonly #stream: string;
  readonly #isPartitioned: () => boolean;
  readonly #isUserGenuine: (record: TopicRecord) => boolean;
  readonly #pacer: Pacer;
  readonly #reads = new Map<number, Promise<Page>>();
  /** The tails of the two read queues. Remote reads have their own, so that a slow object store does not delay local reads. */
  readonly #lastTurn = { local: Promise.resolve(), remote: Promise.resolve() };
  /** The latest last stable offset that this node knows of. */
  #end = 0;

  /** @param stream the stream's name, as clients know it */
  constructor(
    partition: Partition,
    stream: string,
    isPartitioned: () => boolean,
    isUserGenuine: (record: TopicRecord) => boolean,
    pacer: Pacer,
  ) {
    this.partition = partition;
    this.#stream = stream;
    this.#isPartitioned = isPartitioned;
    this.#isUserGenuine = isUserGenuine;
    this.#pacer = pacer;
  }

  /** Waits a while for records, and may return none. @throws VarveError as `Partition.read` */
  read(offset: number): Promise<Page> {
    let page = this.#reads.get(offset);
    if (page === undefined) {
      page = offset < this.#end ? this.#catchUp(offset) : this.#read(offset, { maxWaitMs: POLL_MS });
      const forget = (): void => void this.#reads.delete(offset);
      page.then(forget, forget);
      this.#reads.set(offset, page);
    }
    return page;
  }

  /** Resolves a start position to an offset, which is at most the end of the partition. */
  async locate(start: Start): Promise<number> {
    const { partition } = this;
    // Read the end first: a record that arrives after the search by time must not be passed over.
    const { offset: end } = await partition.offsetFor('end', ISOLATION);
    this.#end = end;
    if (start === 'next') return end;
    if (typeof start === 'object') return (await partition.offsetFor(start.timestamp, ISOLATION))?.offset ?? end;
    const { offset: first } = await partition.offsetFor('start');
    if (start === 'last') return this.#lastBatch(first, end);
    return start === 'first' ? first : Math.max(first, Math.min(start, end));
  }

  /** Finds the last batch that was written, which is where the position `last` starts, as in RabbitMQ. */
  async #lastBatch(first: number, end: number): Promise<number> {
    for (let at = end, batches = 0; at > first && batches < LAST_BATCHES_MAX; batches++) {
      const read = await this.partition.read(at - 1, { maxBytes: 1, isolation: ISOLATION });
      if (read.bytes === 0) break;
      const { baseOffset } = readBatchHeader(Buffer.concat(read.views, Math.min(read.bytes, 1024)), 0);
      at = Math.max(first, Math.min(baseOffset, at - 1));
      if (decodePage({ ...read, offset: at }, READ_BYTES, { zeroCopy: true }).records.length > 0) return at;
    }
    return end;
  }

  /**
   * Reads records that already exist. A node without a replica cannot tell which offsets are only in the object store, so it first tries a
   * local read that does not wait. If that comes back empty, the read is repeated in the remote queue.
   */
  async #catchUp(offset: number): Promise<Page> {
    if (offset >= (this.partition.tier?.local.offset ?? 0)) {
      const page = await this.#readInTurn('local', offset, { minBytes: 0 });
      if (page.nextOffset > offset || offset >= this.#end) return page;
    }
    return this.#readInTurn('remote', offset, {});
  }

  #readInTurn(lane: 'local' | 'remote', offset: number, wait: WaitOptions): Promise<Page> {
    const page = this.#lastTurn[lane].then(() => this.#read(offset, wait));
    const ignore = (): void => {};
    this.#lastTurn[lane] = page.then(ignore, ignore);
    return page;
  }

  async #read(offset: number, wait: WaitOptions): Promise<Page> {
    const read = await this.partition.read(offset, { maxBytes: READ_BYTES, isolation: ISOLATION, ...wait });
    this.#end = read.lastStableOffset;
    await this.#pacer.pace(1);
    return this.#decode(read);
  }

  #decode(read: PartitionRead): Page {
    const { records, nextOffset, bytes, scannedBytes } = decodePage(read, PAGE_BYTES, { zeroCopy: true });
    const index = this.#isPartitioned() ? this.partition.index : undefined;
    const entries = records.map((record): Entry => {
      const { offset, timestamp, filterValue, envelope } = fromRecord(record, this.#stream, index, this.#isUserGenuine);
      return { offset, timestamp, filterValue, message: toBareMessage(envelope) };
    });
    this.#pacer.add((bytes + scannedBytes) >> 8);
    return { entries, nextOffset, bytes: bytes + Math.max(read.bytes, scannedBytes) };
  }
}
