/**
 * Appends one source partition's batches to its copy, at their offsets. The copy's end says where to resume, and the leader takes only
 * the batch that comes next, so neither a retry nor a second command can duplicate a record.
 *
 * Invariant: batches are fetched only in the leader epoch in which `resume` has found that the source still has what was copied.
 */
import { type RunWriter, shiftProducerId } from '../backup/partition-import.js';
import type { TopicSummary } from '../client/admin/topics.js';
import { EARLIEST, listOffset } from '../client/list-offset.js';
import { COPYING, MIGRATION } from '../cluster/partition-settings.js';
import { invariant, VarveError } from '../errors/errors.js';
import { MAX_STORED_BATCH_BYTES } from '../record/limits.js';
import {
  baseOffsetAt,
  epochAt,
  hasProducerAt,
  isControlAt,
  lastOffsetAt,
  maxTimestampAt,
  recordCountAt,
  stampBatch,
} from '../record/record-batch.js';
import { validateStoredBatch } from '../record/validate-batch.js';
import type { CopiedConfigs } from './configs.js';
import { COPY_AGAIN, expected, Stop } from './failures.js';
import { hasContent, isSameBatch } from './log-comparison.js';
import {
  type Bounds,
  type Fetched,
  hasTopicId,
  type Position,
  type SourcePartition,
  type SourceTopic,
} from './source.js';
import { type Clusters, lastBatch, openWriter } from './target.js';

const FUTURE_MS = 3_600_000;

/** What a partition needs of its topic. */
export interface CopiedTopic {
  readonly original: SourceTopic;
  readonly copy: TopicSummary;
  readonly configs: CopiedConfigs;
  /** How often this command has heard nothing of the topic for a while. */
  readonly pauses: number;
  noteAnswer(): void;
  /** Records that the copy must be compared with its source. */
  suspect(): Promise<void>;
  /** The source's bounds of all partitions, looked up once. An empty copy needs no newer ones. Empty if the lookup has failed. */
  firstBounds(): Promise<readonly Bounds[]>;
}

export class PartitionCopy {
  readonly #clusters: Clusters;
  readonly #topic: CopiedTopic;
  readonly index: number;
  #session: { readonly writer: RunWriter; readonly partition: SourcePartition } | undefined;
  /** The source's leader epoch of the batch before `end`; −1 if unknown. */
  #lastEpoch = -1;
  /** When the copy last had everything, or nothing. Tombstones that it still needs stay for `delete.retention.ms` from then. */
  #completeAtMs = Number.NEGATIVE_INFINITY;
  /** The topic's `pauses` when the last batch was checked. */
  #checkedPauses = 0;
  #start = 0;
  #sourceStart = 0;
  /** The copy's committed end. Like the next two, it is undefined until the first `resume`. */
  end: number | undefined;
  sourceEnd: number | undefined;
  /** The end that the source had when this command began, or when the copy became suspect. */
  goal: number | undefined;

  constructor(clusters: Clusters, topic: CopiedTopic, index: number) {
    this.#clusters = clusters;
    this.#topic = topic;
    this.index = index;
  }

  /** Where to fetch; undefined if `resume` must come first. */
  get position(): Position | undefined {
    const { isCompacted } = this.#topic.configs;
    return (
      this.#session && {
        partition: this.#session.partition,
        offset: Math.max(this.end!, this.#sourceStart),
        isCompacted,
      }
    );
  }

  /** The offsets that remain to be copied. */
  get lag(): number {
    return Math.max(0, (this.sourceEnd ?? 0) - Math.max(this.end ?? 0, this.#sourceStart));
  }

  get hasReachedGoal(): boolean {
    return this.#session !== undefined && this.end! >= this.goal! && this.#start >= this.#sourceStart;
  }

  /** Call this after any failure. */
  interrupt(): void {
    this.#session = undefined;
  }

  /** Finds the copy's end, and checks that the source's log continues it. @throws Stop */
  async resume(): Promise<void> {
    const { source, target } = this.#clusters;
    const { original, copy } = this.#topic;
    const partition = original.partitions[this.index]!;
    const { writer } = await openWriter(target, copy, this.index);
    const end = writer.next;
    this.#start = end === 0 ? 0 : (await listOffset(target, copy.name, this.index, EARLIEST)).offset;
    const isNew = end === 0 && this.end === undefined;
    const bounds = (isNew && (await this.#topic.firstBounds())[this.index]) || (await source.bounds([partition]))[0]!;
    if (bounds.end < end) throw await this.#truncated(`it ends at offset ${bounds.end}, and the copy at ${end}`);
    const epochEnd = this.#lastEpoch < 0 ? undefined : await source.endOfEpoch(partition, this.#lastEpoch);
    if (epochEnd !== undefined && epochEnd < Math.min(end, this.end!))
      throw await this.#truncated(`its records from offset ${epochEnd} on were replaced`);
    if (end !== this.end) this.#lastEpoch = -1;
    // A topic that is created again begins with the same epochs, so they prove nothing without its id.
    const isEpochValid = epochEnd !== undefined && end === this.end && hasTopicId(partition);
    await this.#checkLastBatch(partition, end, bounds.start, isEpochValid);
    if (end === this.#start) this.#completeAtMs = target.environment.now();
    this.end = end;
    this.#sourceStart = bounds.start;
    this.sourceEnd = bounds.end;
    this.goal ??= bounds.end;
    this.#session = { writer, partition };
  }

  /** The copy does not store the source's leader epochs, so a new command detects truncation by content. */
  async #checkLastBatch(
    partition: SourcePartition,
    end: number,
    sourceStart: number,
    isEpochValid: boolean,
  ): Promise<void> {
    const { source, target } = this.#clusters;
    const { isCompacted } = this.#topic.configs;
    const last = await lastBatch(target, this.#topic.copy, this.index, end, true);
    if (last === undefined || lastOffsetAt(last, 0) < sourceStart) return;
    const offset = lastOffsetAt(last, 0);
    const [original] = (await source.read({ partition, offset, isCompacted }, { partitionMaxBytes: 1 })).batches;
    if (original === undefined)
      throw new VarveError('NOT_LEADER', `the source's leader does not serve offset ${offset} yet`);
    if (isSameBatch(original, last)) return;
    if (!isCompacted) throw await this.#truncated(`it has other records at offset ${offset}`);
    // Compaction explains this as well as a truncation does. A switch tells them apart by its proof, which a suspicion would end.
    if (!isEpochValid && this.#topic.copy.properties[MIGRATION] === COPYING) await this.#topic.suspect();
  }

  /** Before Kafka 2.8, a fetch cannot tell a topic that was created again. It only fails while the topic is missing or shorter. */
  async #checkAfterPause(partition: SourcePartition, sourceStart: number): Promise<void> {
    this.#topic.noteAnswer();
    const { pauses } = this.#topic;
    if (pauses !== this.#checkedPauses) await this.#checkLastBatch(partition, this.end!, sourceStart, false);
    this.#checkedPauses = pauses;
  }

  async #truncated(how: string): Promise<Stop> {
    await this.#topic.suspect();
    const or = hasTopicId(this.#topic.original.partitions[this.index]!) ? '' : 'when a topic is created again, or ';
    return new Stop(
      `the source has lost records that were copied, as ${or}after an unclean election: ${how}. ${COPY_AGAIN}`,
    );
  }

  /** Stores what was fetched at `position`, and follows the source's log start. @returns the bytes that were stored */
  async store({ batches, start, end: sourceEnd }: Fetched, fetchedAtMs: number): Promise<number> {
    invariant(this.#session !== undefined, 'a partition stores batches only after it has resumed');
    const { writer, partition } = this.#session;
    const { offset } = this.position!;
    if (!hasTopicId(partition)) await this.#checkAfterPause(partition, start);
    const fresh = batches.filter((batch) => lastOffsetAt(batch, 0) >= offset);
    this.sourceEnd = sourceEnd;
    if (fresh.length === 0 && offset < sourceEnd) return 0;
    // The log start can lie inside the first batch.
    const first = fresh.length > 0 && hasContent(fresh[0]!) ? Math.min(offset, baseOffsetAt(fresh[0]!, 0)) : offset;
    if (first > writer.next) await this.#skipTo(writer, first);
    const lastEpoch = fresh.length > 0 ? epochAt(fresh.at(-1)!, 0) : this.#lastEpoch;
    if (this.#mayHaveMissedDeletions(fresh, writer.next)) await this.#topic.suspect();
    for (const batch of fresh) await this.#add(writer, batch);
    if (fresh.length > 0) await writer.fillTo(lastOffsetAt(fresh.at(-1)!, 0) + 1);
    await writer.flush();
    this.end = writer.next;
    this.#lastEpoch = lastEpoch;
    if (this.end >= sourceEnd) this.#completeAtMs = fetchedAtMs;
    this.#sourceStart = Math.max(this.#sourceStart, start);
    await this.#deleteBefore(Math.min(this.#sourceStart, this.end));
    return fresh.reduce((sum, { length }) => sum + length, 0);
  }

  async #add(writer: RunWriter, batch: Buffer): Promise<void> {
    const { name } = this.#topic.copy;
    const base = baseOffsetAt(batch, 0);
    try {
      stampBatch(batch, 0, base, 0);
      validateStoredBatch(batch, 0, batch.length, MAX_STORED_BATCH_BYTES);
    } catch (error) {
      throw new Stop(`the source's batch at offset ${base} cannot be stored: ${expected(error).message}`);
    }
    // An emptied batch becomes a gap: if it kept its transactional bit, it could open a transaction that nothing ends.
    if (!hasContent(batch)) return;
    if (base < writer.next) throw new Stop(`the copy ends inside the source's batch at offset ${base}. ${COPY_AGAIN}`);
    if (hasProducerAt(batch, 0)) shiftProducerId(batch);
    if (
      !isControlAt(batch, 0) &&
      maxTimestampAt(batch, 0) > this.#clusters.target.environment.now() + FUTURE_MS &&
      this.#topic.configs.values.get('retention.ms') !== '-1'
    )
      this.#clusters.warn(
        `${name}: some records are dated in the future. Varve counts their age from the copy, so raise retention.ms to keep them as long`,
      );
    await writer.add(batch);
  }

  /** Compaction may have removed a tombstone or marker from these offsets, whose earlier records were copied. */
  #mayHaveMissedDeletions(batches: readonly Buffer[], from: number): boolean {
    const { isCompacted, values } = this.#topic.configs;
    const lateMs = this.#clusters.target.environment.now() - this.#completeAtMs;
    if (
      !isCompacted ||
      batches.length === 0 ||
      from === this.#start ||
      2 * lateMs < Number(values.get('delete.retention.ms'))
    )
      return false;
    return batches.reduce((sum, batch) => sum + recordCountAt(batch, 0), from) <= lastOffsetAt(batches.at(-1)!, 0);
  }

  /** Passes over offsets that the source has deleted. Markers may have been among them, so open transactions are ended. */
  async #skipTo(writer: RunWriter, offset: number): Promise<void> {
    const from = writer.next;
    const open = await writer.begin();
    if (open === undefined || writer.next !== from)
      throw new VarveError('CHANGE_FAILED', 'another command is copying too');
    const what = `the source deleted the offsets from ${from} up to ${offset} before they were copied`;
    if (open.length > offset - from) throw new Stop(`${what}, during open transactions. ${COPY_AGAIN}`);
    if (from > 0) this.#clusters.warn(`${this.#topic.copy.name}-${this.index}: ${what}`);
    this.#lastEpoch = -1;
    await this.#deleteBefore(from);
    await writer.abort(open, from);
    await writer.fillTo(offset);
  }

  async #deleteBefore(start: number): Promise<void> {
    if (start <= this.#start) return;
    // Opening a writer fails if the topic has been switched meanwhile.
    const { writer } = await openWriter(this.#clusters.target, this.#topic.copy, this.index);
    await writer.deleteBefore(start);
    this.#start = start;
  }
}
