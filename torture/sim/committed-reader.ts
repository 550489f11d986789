/**
 * A read-committed consumer of a simulated cluster, checked against the referee's log. It must get no batch of an open
 * transaction, and must skip exactly the batches of aborted transactions.
 */
import assert from 'node:assert/strict';
import { checkFetched, type FetchedBatches } from '../../src/client/consumer/fetched-batches.js';
import { sleep } from '../../src/system/environment.js';
import { VarveError } from '../../src/errors/errors.js';
import { AbortedRecords } from '../../src/record/aborted-records.js';
import { baseOffsetAt, crcAt } from '../../src/record/record-batch.js';
import { type FetchManyHeader, type FetchManyReplyHeader, FrameType } from '../../src/rpc/protocol.js';
import { indexOfDense, resultOf, toDense } from './seen-batches.js';
import { checkPassing, type Place, type SimClient } from './sim-clients.js';

const WAIT_MS = 200;
const MAX_BYTES = [1, 100_000, 1_000_000] as const;

interface Cursor {
  readonly place: Place;
  /** The consumer's position, as a dense offset. */
  offset: number;
  /** The referee's count of data losses at the time that the cursor last moved. */
  losses: number;
}

/** Reads all partitions with read-committed, for ever: by FetchMany from a leader, or through a node that forwards. */
export class CommittedReader {
  readonly #client: SimClient;
  readonly #cursors: Cursor[];
  #lastId = 0;
  readonly happened = { 'aborted batches skipped': 0, 'committed transactional batches read': 0, 'forwarded reads': 0 };

  constructor(client: SimClient, places: readonly Place[]) {
    this.#client = client;
    this.#cursors = places.map((place) => ({ place, offset: 0, losses: 0 }));
  }

  get hasAll(): boolean {
    return this.#cursors.every(({ offset, place }) => offset === place.referee.denseEnd);
  }

  async run(): Promise<never> {
    const { environment, random } = this.#client.context;
    for (;;) {
      for (const cursor of this.#cursors) {
        const { losses, denseEnd } = cursor.place.referee;
        if (cursor.losses !== losses) Object.assign(cursor, { losses, offset: Math.min(cursor.offset, denseEnd) });
      }
      const cursor = random.pick(this.#cursors);
      const { topic, partition } = cursor.place;
      const leader = await this.#client.leaderOf(topic, partition);
      if (leader !== 0)
        await (random.chance(0.5) ? this.#fetchMany(leader) : this.#readForwarded(cursor)).catch(checkPassing);
      await sleep(environment, random.next() * 2 * WAIT_MS);
    }
  }

  async #fetchMany(node: number): Promise<void> {
    const open = new Map(this.#cursors.map((cursor) => [++this.#lastId, cursor]));
    let reads = Array.from(open, ([id, { place, offset }]): FetchManyHeader[4][number] => [
      id,
      place.topic,
      place.partition,
      offset,
    ]);
    const maxBytes = this.#client.context.random.pick(MAX_BYTES);
    for (; open.size > 0; reads = []) {
      const request: FetchManyHeader = ['read_committed', maxBytes, 1, WAIT_MS, reads];
      const { header, body } = await this.#client.request(node, FrameType.FetchMany, request);
      const [answers] = header as FetchManyReplyHeader;
      // An empty reply means that the node has no open reads, so the connection that carried them has closed.
      if (answers.length === 0 && reads.length === 0) return;
      let position = 0;
      for (const [id, code, lengthOrMessage, read] of answers) {
        const bytes = code === '' ? body.subarray(position, position + lengthOrMessage) : undefined;
        position += bytes?.length ?? 0;
        const cursor = open.get(id);
        if (cursor === undefined) continue;
        open.delete(id);
        await this.#take(cursor, node, async () => {
          if (code !== '') throw new VarveError(code, lengthOrMessage);
          return checkFetched(cursor.place.referee.name, cursor.offset, read, bytes!);
        });
      }
    }
  }

  async #readForwarded(cursor: Cursor): Promise<void> {
    const { random, nodes } = this.#client.context;
    const { place, offset } = cursor;
    const { referee } = place;
    const { id } = random.pick(nodes);
    const options = { isolation: 'read_committed', maxBytes: random.pick(MAX_BYTES), maxWaitMs: WAIT_MS } as const;
    const before = referee.denseEnd;
    const end = await this.#client.call(id, place, (partition) => partition.offsetFor('end'));
    const isCurrent = end.offset >= before && end.offset <= referee.denseEnd;
    assert(
      isCurrent || referee.losses > 0,
      `${referee.name}: told the end ${end.offset}, after ${before} was committed`,
    );
    await this.#take(cursor, undefined, async () => {
      const read = await this.#client.call(id, place, (partition) => partition.read(offset, options));
      const aborted = read.abortedTransactions.map(({ producerId, firstOffset }) => [producerId, firstOffset]);
      const header = [read.highWatermark, read.logStart, read.nextOffset, read.lastStableOffset, aborted];
      this.happened['forwarded reads']++;
      return checkFetched(referee.name, offset, header, Buffer.concat(read.views));
    });
  }

  /** @param node the node that answered, if known */
  async #take(cursor: Cursor, node: number | undefined, read: () => Promise<FetchedBatches>): Promise<void> {
    const { nodes, leadsDamaged } = this.#client.context;
    const { partition, referee } = cursor.place;
    try {
      const fetched = await read();
      // A stale leader may still serve records that an unclean recovery discarded.
      const { losses } = referee;
      if (losses === 0 || (losses === cursor.losses && node !== undefined && referee.leads(node)))
        this.#check(cursor, fetched);
    } catch (error) {
      const { code } = error as VarveError;
      if (code === 'OFFSET_OUT_OF_RANGE') await this.#toStart(cursor);
      else if (!(code === 'CORRUPT_LOG' && nodes.some(({ id }) => (node ?? id) === id && leadsDamaged(id, partition))))
        checkPassing(error);
    }
  }

  #check(
    cursor: Cursor,
    { batches, nextOffset, lastStableOffset = -1, abortedTransactions = [] }: FetchedBatches,
  ): void {
    const { name, committed } = cursor.place.referee;
    const aborted = new AbortedRecords(abortedTransactions);
    for (const bytes of batches) {
      const offset = baseOffsetAt(bytes, 0);
      const index = indexOfDense(committed, offset);
      const batch = committed[index];
      const isRight = batch?.crc === crcAt(bytes, 0) && toDense(committed, batch.start) === offset;
      assert(isRight, `${name}: read-committed was given a batch at offset ${offset} that was never committed there`);
      const isInTransaction = batch.isTransactional && !batch.isControl;
      const result = isInTransaction ? resultOf(committed, index) : 'commit';
      assert(result !== undefined, `${name}: read-committed was given offset ${offset}, of an open transaction`);
      const isSkipped = aborted.skips(bytes, 0);
      assert(
        isSkipped === (result === 'abort'),
        `${name}: offset ${offset} ended in ${result}, and is ${isSkipped ? 'skipped' : 'read'}`,
      );
      if (isInTransaction)
        this.happened[isSkipped ? 'aborted batches skipped' : 'committed transactional batches read']++;
    }
    assert(batches.length === 0 || nextOffset <= lastStableOffset, `${name}: read beyond the last stable offset`);
    cursor.offset = nextOffset;
  }

  async #toStart(cursor: Cursor): Promise<void> {
    const { random, nodes } = this.#client.context;
    const { offset } = await this.#client.call(random.pick(nodes).id, cursor.place, (partition) =>
      partition.offsetFor('start'),
    );
    if (offset <= cursor.place.referee.denseEnd) cursor.offset = Math.max(cursor.offset, offset);
  }
}
