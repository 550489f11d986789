/**
 * A produce request between its arrival and its reply, and the queue in which its parts (one per partition) wait for an
 * offset such as the high watermark to pass them. A queue is sorted by end offset, which is arrival order except for
 * duplicates, so an advancing offset completes a prefix without scanning the rest.
 */
import { type ErrorCode, invariant } from '../../errors/errors.js';
import type { AppendedRange, Log } from '../../log/log.js';
import type { ProduceReplyHeader } from '../../rpc/protocol.js';

type PartResult = ProduceReplyHeader[0][number];

export class ProduceRequest {
  readonly acks: 0 | 1 | -1;
  /** Bytes of batches, which count against the connection's limit until the reply. */
  readonly bytes: number;
  /** The monotonic time after which the producer no longer waits. It may be moved later, but not earlier. */
  deadline: number;
  readonly #results: (PartResult | undefined)[];
  readonly #onSettled: (request: ProduceRequest, results: PartResult[]) => void;
  #open: number;

  constructor(
    acks: 0 | 1 | -1,
    parts: number,
    bytes: number,
    deadline: number,
    onSettled: (request: ProduceRequest, results: PartResult[]) => void,
  ) {
    this.acks = acks;
    this.bytes = bytes;
    this.deadline = deadline;
    this.#results = new Array(parts);
    this.#open = parts;
    this.#onSettled = onSettled;
  }

  succeed(part: number, baseOffset: number, logStart: number): void {
    this.#settle(part, ['', '', baseOffset, logStart]);
  }

  fail(part: number, code: ErrorCode, message: string): void {
    this.#settle(part, [code, message, -1, -1]);
  }

  /** Records a part's result. The first result is final: a part that timed out stays unknown even if it commits later. */
  #settle(part: number, result: PartResult): void {
    if (this.#results[part] !== undefined) return;
    invariant(part < this.#results.length, 'a result belongs to a partition of its request');
    this.#results[part] = result;
    this.#open--;
    if (this.#open === 0) this.#onSettled(this, this.#results as PartResult[]);
  }
}

interface Waiting {
  /** The offset after the part's last record. The part is acknowledged when `completeTo` reaches it. */
  readonly end: number;
  readonly baseOffset: number;
  readonly request: ProduceRequest;
  readonly part: number;
}

/** Completed entries are removed from the front of the array once there are this many. */
const COMPACT_AT = 256;

export class ProduceQueue {
  #entries: Waiting[] = [];
  #head = 0;

  get length(): number {
    return this.#entries.length - this.#head;
  }

  push(request: ProduceRequest, part: number, baseOffset: number, end: number): void {
    const entries = this.#entries;
    const entry = { end, baseOffset, request, part };
    let at = entries.length;
    while (at > this.#head && entries[at - 1]!.end > end) at--;
    // Build the array directly, since a push would make V8 allocate room for 17 entries.
    if (at === 0 && entries.length === 0) this.#entries = [entry];
    else if (at === entries.length) entries.push(entry);
    else entries.splice(at, 0, entry);
  }

  /** Acknowledges the parts that end at or below the offset `cursor`. */
  completeTo(cursor: number, logStart: number): void {
    const entries = this.#entries;
    let head = this.#head;
    if (head === entries.length) return;
    while (head < entries.length && entries[head]!.end <= cursor) {
      const { request, part, baseOffset } = entries[head++]!;
      request.succeed(part, baseOffset, logStart);
    }
    this.#head = head;
    if (head === entries.length) {
      this.#entries = [];
      this.#head = 0;
    } else if (head >= COMPACT_AT && head * 2 >= entries.length) {
      this.#entries = entries.slice(head);
      this.#head = 0;
    }
  }

  failAll(code: ErrorCode, message: string): void {
    const entries = this.#entries;
    const head = this.#head;
    this.#entries = [];
    this.#head = 0;
    for (let i = head; i < entries.length; i++) entries[i]!.request.fail(entries[i]!.part, code, message);
  }

  /**
   * Fails the parts whose deadline has passed. Their entries stay in the queue, which is ordered by offset, until `completeTo` reaches
   * them.
   * @returns the next deadline; Infinity if there is none
   */
  expire(now: number, message: string): number {
    let next = Number.POSITIVE_INFINITY;
    for (let i = this.#head; i < this.#entries.length; i++) {
      const { request, part } = this.#entries[i]!;
      if (request.deadline <= now) request.fail(part, 'OUTCOME_UNKNOWN', message);
      else next = Math.min(next, request.deadline);
    }
    return next;
  }
}

/**
 * One partition's produced batches that wait for their acknowledgement. With acks 1 they wait for the leader's own log;
 * with acks 'all', for the high watermark, or for `minInSyncReplicas` replicas if that is more than a majority. Results
 * use the offsets that clients see.
 */
export class WaitingProduces {
  readonly #replica: { readonly log: Log; readonly firstOffset: number };
  readonly #log: Log;
  readonly #forLeader = new ProduceQueue();
  readonly #forAll = new ProduceQueue();
  readonly #forMore = new ProduceQueue();
  /** Whether any part has waited in a queue other than `#forAll`, the one for the high watermark. */
  #hasOthers = false;

  constructor(replica: { readonly log: Log; readonly firstOffset: number }) {
    this.#replica = replica;
    this.#log = replica.log;
  }

  get length(): number {
    return this.#forLeader.length + this.#forAll.length + this.#forMore.length;
  }

  get needsMoreReplicas(): boolean {
    return this.#hasOthers && this.#forMore.length > 0;
  }

  /**
   * Tracks an appended `part` of the request, which is settled when its acks are met.
   * @param needsMore whether the part needs more replicas than a commit does
   */
  add(request: ProduceRequest, part: number, range: AppendedRange, highWatermark: number, needsMore: boolean): void {
    const { lastOffset, duplicate, hiddenBelow = 0 } = range;
    const baseOffset = range.baseOffset - (duplicate ? hiddenBelow : this.#log.hidden.count);
    const { acks } = request;
    const end = lastOffset + 1;
    this.#hasOthers ||= needsMore || acks === 1;
    if (needsMore) {
      this.#forMore.push(request, part, baseOffset, end);
    } else if (acks === 0 || (duplicate && end <= (acks === 1 ? this.#storedEnd : highWatermark))) {
      // Acknowledge at once with acks 0, or for a duplicate whose original already meets the requested acks.
      request.succeed(part, baseOffset, this.#logStart);
    } else {
      (acks === 1 ? this.#forLeader : this.#forAll).push(request, part, baseOffset, end);
    }
  }

  /** Acknowledges the acks-1 parts that the leader has stored. */
  completeStored(): void {
    if (this.#hasOthers && this.#forLeader.length > 0) this.#forLeader.completeTo(this.#storedEnd, this.#logStart);
  }

  completeCommitted(highWatermark: number): void {
    if (this.#forAll.length > 0) this.#forAll.completeTo(highWatermark, this.#logStart);
  }

  /** Acknowledges the parts below `end`, which are committed and on enough followers. */
  completeReplicated(end: number): void {
    this.#forMore.completeTo(Math.min(end, this.#storedEnd), this.#logStart);
  }

  /** @returns the time at which `expire` should be called again */
  expire(now: number): number {
    return Math.min(
      this.#forLeader.expire(now, 'timed out waiting for the leader to store the records'),
      this.#forAll.expire(now, 'timed out waiting for a majority of replicas; the records may still be committed'),
      this.#forMore.expire(now, 'timed out waiting for minInSyncReplicas replicas; the records may be committed'),
    );
  }

  fail(why: string): void {
    this.#forLeader.failAll('OUTCOME_UNKNOWN', why);
    this.#forAll.failAll('OUTCOME_UNKNOWN', why);
    this.#forMore.failAll('OUTCOME_UNKNOWN', why);
  }

  get #logStart(): number {
    return this.#replica.firstOffset;
  }

  /** With acks=1, every record below this offset is acknowledged. */
  get #storedEnd(): number {
    const { options, durable, written } = this.#log;
    return options.flush === 'sync' ? durable : written;
  }
}
