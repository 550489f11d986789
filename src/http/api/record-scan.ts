/**
 * Reads and searches a topic in short steps. A scan's whole state is in its cursor, so any node can take the next step:
 *
 *   cursor = topic id (8 digits) ("," partition ":" offset)*        in the order in which the partitions are read next
 */
import type { TopicView } from '../../cluster/partition/cluster-view.js';
import { decodePage } from '../../cluster/partition/decode-page.js';
import type { Partition } from '../../cluster/partition/types.js';
import { sleep } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import { inParallel } from '../../concurrency/in-parallel.js';
import type { Record } from '../../record/types.js';
import type { RecordSelection, RecordsPage, RecordsRequest, TopicRecord } from './contract.js';
import { HttpError } from './failures.js';
import type { Call } from './handler.js';
import { invalid } from './parsers.js';
import { type Extent, matcherOf, type Parts, PREVIEW, STEP, shownPayload, WHOLE } from './payloads.js';
import { within } from './survey.js';

const ISOLATION = 'read_committed';
const PARALLEL = 16;
/** The most bytes that a scan reads, and decodes, in one time slice. */
const SLICE = { readBytes: 128 * 1024, decodedBytes: 512 * 1024 };
/** A scan step starts on no further partition once it holds this many records. */
const HELD_RECORDS = 2000;
const LEADER_WAIT_MS = 3000;
const TAIL_POLL_MS = 250;

const PARTS: Parts<Record> = {
  key: ({ key }) => [key],
  body: ({ value }) => [value],
  headers: ({ headers }) => headers.flatMap(({ key, value }) => [key, value]),
};

/** A scan's state in one partition. */
interface Lane {
  readonly partition: Partition;
  /** The next offset to read; undefined until the start position has been resolved by the leader. */
  next: number | undefined;
  end: number | undefined;
  found: TopicRecord[];
  wasRead: boolean;
}

export class RecordScan {
  readonly #topic: TopicView;
  readonly #selection: RecordSelection;
  readonly #call: Call;
  readonly #matches: ((record: Record) => boolean) | undefined;
  #lanes: Lane[];
  #scanned = 0;

  /** @throws VarveError INVALID_ARGUMENT, UNKNOWN_PARTITION */
  constructor(topic: TopicView, selection: RecordSelection, call: Call) {
    const { partition, from, offset, time } = selection;
    if ([from, offset, time].filter((each) => each !== undefined).length > 1) {
      throw new VarveError('INVALID_ARGUMENT', 'from, offset and time exclude each other: give one');
    }
    this.#topic = topic;
    this.#selection = selection;
    this.#call = call;
    this.#matches = matcherOf(selection, PARTS);
    this.#lanes = (partition === undefined ? [...topic.partitions.keys()] : [partition]).map((index) => ({
      partition: call.data.node.partition(topic.name, index, { forward: true }),
      next: undefined,
      end: undefined,
      found: [],
      wasRead: false,
    }));
  }

  async page({ cursor, limit = STEP.defaultLimit, waitMs = 0 }: RecordsRequest): Promise<RecordsPage> {
    const { environment } = this.#call.data.node;
    const { from, offset, time } = this.#selection;
    const wantsNewest = (from ?? offset ?? time ?? this.#matches) === undefined;
    if (cursor !== undefined) this.#resume(cursor);
    const until = environment.monotonic() + waitMs;
    let page = await this.#step(limit, wantsNewest ? limit : undefined, wantsNewest && cursor === undefined);
    while (page.records.length + page.remaining + page.failures.length === 0 && environment.monotonic() < until) {
      const pause = sleep(environment, Math.min(TAIL_POLL_MS, waitMs), this.#call.data.closing);
      await (this.#call.idle?.(pause) ?? pause);
      await this.#call.data.slice(this.#call.signal);
      const grown = this.#lanes.filter((lane) => this.#mayHaveGrown(lane));
      page = await this.#step(limit, wantsNewest ? limit : undefined, false, grown);
    }
    return page;
  }

  /** @throws HttpError 404 */
  async record(): Promise<TopicRecord> {
    const [lane] = this.#lanes as [Lane];
    const { offset } = this.#selection;
    await this.#locate(lane);
    if (lane.next === offset) await this.#read(lane, 1, WHOLE);
    if (lane.found[0] !== undefined && lane.found[0].offset === offset) return lane.found[0];
    throw new HttpError(
      404,
      'NOT_FOUND',
      `${this.#topic.name}-${lane.partition.index} has no record at offset ${offset}`,
    );
  }

  /** Reads the selection up to the partitions' present ends. @returns the records in batches, one partition after the other */
  async all(limit: number): Promise<AsyncIterable<TopicRecord[]>> {
    await inParallel(this.#lanes, PARALLEL, (lane) => this.#locate(lane));
    return this.#upToEnds(limit);
  }

  async *#upToEnds(limit: number): AsyncIterable<TopicRecord[]> {
    let left = limit;
    for (const lane of this.#lanes) {
      for (const end = lane.end!; lane.next! < end && left > 0; ) {
        const hasMore = await this.#read(lane, left, WHOLE);
        const records = lane.found.splice(0).filter(({ offset }) => offset < end);
        left -= records.length;
        yield records;
        if (!hasMore) break;
      }
    }
  }

  /**
   * Runs one scan step.
   * @param back for a partition without a position: how many offsets before its end to start
   * @param keepsLast whether to keep only the newest records
   */
  async #step(limit: number, back: number | undefined, keepsLast: boolean, lanes = this.#lanes): Promise<RecordsPage> {
    const { environment } = this.#call.data.node;
    const until = environment.monotonic() + STEP.ms;
    const share = back && Math.min(back, Math.ceil(HELD_RECORDS / this.#lanes.length));
    const failures: RecordsPage['failures'] = [];
    const isLate = (): boolean => !keepsLast && environment.monotonic() > until;
    let [held, begun] = [0, 0];
    await inParallel(lanes, PARALLEL, async (lane) => {
      try {
        if (lane.end === undefined) await this.#locate(lane, share);
        if (begun++ >= PARALLEL && !keepsLast && (held >= HELD_RECORDS || isLate())) return;
        lane.wasRead = true;
        while ((await this.#read(lane, limit, PREVIEW)) && lane.found.length < limit && !isLate());
        held += lane.found.length;
      } catch (error) {
        if (!(error instanceof VarveError) || error.code === 'UNKNOWN_TOPIC') throw error;
        failures.push({ partition: lane.partition.index, message: error.message });
      }
    });
    const records = keepsLast ? merged(this.#lanes, Infinity).slice(-limit) : merged(this.#lanes, limit);
    const failed = new Set(failures.map(({ partition }) => partition));
    let remaining = 0;
    for (const lane of this.#lanes) {
      const [unsent] = lane.found.splice(0);
      if (unsent !== undefined) {
        this.#scanned -= lane.next! - unsent.offset;
        lane.next = unsent.offset;
      }
      if (!failed.has(lane.partition.index)) remaining += Math.max(0, (lane.end ?? 0) - (lane.next ?? 0));
    }
    return { records, cursor: this.#cursor(), scanned: this.#scanned, remaining, failures };
  }

  #cursor(): string {
    const lanes = this.#lanes
      .filter(({ next }) => next !== undefined)
      .sort((a, b) => Number(a.wasRead) - Number(b.wasRead));
    return [
      this.#topic.topicId.slice(0, 8),
      ...lanes.map(({ partition, next }) => `${partition.index}:${next}`),
    ].join();
  }

  #resume(cursor: string): void {
    const [topicId, ...positions] = cursor.split(',');
    if (!/^[\da-f]{8}$/.test(topicId!) || !positions.every((each) => /^\d{1,9}:\d{1,15}$/.test(each))) {
      throw invalid('cursor', cursor, 'that of the previous response');
    }
    if (!this.#topic.topicId.startsWith(topicId!)) {
      throw new VarveError('UNKNOWN_TOPIC', `topic "${this.#topic.name}" was deleted and created again: start over`);
    }
    const others = new Map(this.#lanes.map((lane) => [lane.partition.index, lane]));
    const resumed = positions.flatMap((position) => {
      const [index, next] = position.split(':').map(Number) as [number, number];
      const lane = others.get(index);
      others.delete(index);
      return lane === undefined ? [] : [{ ...lane, next }];
    });
    this.#lanes = [...others.values(), ...resumed];
  }

  /** Whether a partition may have new records. This saves a tail from asking the leaders of idle partitions. */
  #mayHaveGrown({ partition, next }: Lane): boolean {
    const isInSync = partition.inSyncReplicas.includes(this.#call.data.node.options.nodeId);
    // Compare the log end, since a follower may learn of a commit seconds late.
    return !isInSync || next === undefined || (partition.logEnd ?? Infinity) > next;
  }

  /** Finds the partition's end offset, and clamps the scan position to the log. */
  async #locate(lane: Lane, back?: number): Promise<void> {
    const { partition } = lane;
    const { from, offset, time } = this.#selection;
    const [{ offset: start }, { offset: end }] = await this.#ask(
      lane,
      Promise.all([partition.offsetFor('start'), partition.offsetFor('end', ISOLATION)]),
    );
    let next = lane.next ?? offset;
    if (next === undefined && time !== undefined) {
      next = (await this.#ask(lane, partition.offsetFor(time, ISOLATION)))?.offset ?? end;
    }
    next ??= from === 'latest' ? end : back === undefined ? start : end - back;
    lane.next = Math.max(start, Math.min(next, end));
    lane.end = end;
  }

  /** Reads a partition's next records, at most one `SLICE`. @returns false at the end of the partition */
  async #read(lane: Lane, limit: number, extent: Extent): Promise<boolean> {
    const { partition } = lane;
    const from = lane.next!;
    const read = await this.#ask(lane, partition.read(from, { maxBytes: SLICE.readBytes, isolation: ISOLATION }));
    if (read.bytes > 0) await this.#call.data.slice(this.#call.signal);
    const { records, nextOffset } = decodePage(read, SLICE.decodedBytes, { zeroCopy: true });
    lane.next = Math.max(from, nextOffset);
    lane.end = read.lastStableOffset;
    for (const record of records) {
      if (lane.found.length >= limit) {
        lane.next = record.offset;
        break;
      }
      if (this.#matches?.(record) ?? true) lane.found.push(shownRecord(partition.index, record, extent));
    }
    this.#scanned += lane.next - from;
    return lane.next > from && lane.next < lane.end;
  }

  #ask<T>({ partition }: Lane, answer: Promise<T>): Promise<T> {
    return within(this.#call.data.node, LEADER_WAIT_MS, `the leader of ${partition.topic}-${partition.index}`, answer);
  }
}

/** Merges up to `limit` records from the partitions by time, keeping each partition's order. */
function merged(lanes: readonly Lane[], limit: number): TopicRecord[] {
  const lists = lanes.map(({ found }) => found).filter(({ length }) => length > 0);
  const records: TopicRecord[] = [];
  while (lists.length > 0 && records.length < limit) {
    let first = 0;
    for (let i = 1; i < lists.length; i++) if (lists[i]![0]!.timestamp < lists[first]![0]!.timestamp) first = i;
    records.push(lists[first]!.shift()!);
    if (lists[first]!.length === 0) lists.splice(first, 1);
  }
  return records;
}

function shownRecord(
  partition: number,
  { offset, timestamp, key, value, headers }: Record,
  extent: Extent,
): TopicRecord {
  return {
    partition,
    offset,
    timestamp,
    key: key && shownPayload(key, extent.bodyBytes),
    value: value && shownPayload(value, extent.bodyBytes),
    headers: headers.slice(0, extent.headers).map((header) => ({
      name: header.key.slice(0, extent.headerBytes),
      value: header.value && shownPayload(header.value, extent.headerBytes),
    })),
  };
}
