/** Compares the records of a topic's partitions on both sides, and keeps what that proves. */
import type { TopicSummary } from '../client/admin/topics.js';
import { EARLIEST, listOffset } from '../client/list-offset.js';
import { inParallel } from '../concurrency/in-parallel.js';
import { lastOffsetAt } from '../record/record-batch.js';
import { patiently, Stop } from './failures.js';
import { type Counts, compareLogs } from './log-comparison.js';
import { keepProofs, type Proof, proofAt, provenEnd, usableProofs } from './proof.js';
import type { Bounds, Fetched, SourcePartition } from './source.js';
import { type Clusters, copyBounds, readCopy, targetTopic } from './target.js';

const PARALLEL_COMPARISONS = 4;
const READ = { partitionMaxBytes: 2 * 2 ** 20, isCommitted: true };

/** Offsets at the end of a compacted partition for which the source returns nothing, and which count as empty. */
export interface InferredGap {
  readonly partition: number;
  readonly start: number;
  readonly end: number;
}

export interface Verdict extends Counts {
  readonly topic: string;
  readonly inferredGaps: InferredGap[];
  /** Empty if both sides are equal. What could not be compared counts as a difference. */
  readonly differences: string[];
}

export type OnCompared = (topic: string, bytes: number) => void;

export interface ComparisonOptions {
  readonly isCompacted: boolean;
  /** Leaves out the records that an earlier comparison has proven equal. */
  readonly usesProofs?: boolean;
  readonly onCompared?: OnCompared | undefined;
}

export interface BothBounds {
  readonly original: Bounds;
  readonly copied: Bounds;
}

export function sourceBounds({ source }: Clusters, topic: string): Promise<Bounds[]> {
  return patiently(async () => source.bounds((await source.topic(topic)).partitions));
}

/** The copy is asked first, so a correct one is never ahead of its source. */
export async function bothBounds(clusters: Clusters, copy: TopicSummary): Promise<BothBounds[]> {
  const copies = await patiently(() => copyBounds(clusters.target, copy));
  const originals = await sourceBounds(clusters, copy.name);
  return copies.slice(0, originals.length).map((copied, i) => ({ original: originals[i]!, copied }));
}

/** Compares the offsets that both sides have. @throws VarveError if a side cannot be read */
export async function compareRecords(
  clusters: Clusters,
  copy: TopicSummary,
  bounds: readonly BothBounds[],
  options: ComparisonOptions,
): Promise<Verdict> {
  const { isCompacted, usesProofs } = options;
  const verdict: Verdict = { topic: copy.name, records: 0, compacted: 0, inferredGaps: [], differences: [] };
  const original = await patiently(() => clusters.source.topic(copy.name));
  const earlier = usableProofs(copy, original, isCompacted);
  if (usesProofs && earlier.length === 0)
    clusters.warn(`${copy.name}: no earlier verification holds, so all its records are compared`);
  const proofs = bounds.map((_, index) => earlier[index]);
  const differs = (index: number, how: string): void => {
    proofs[index] = undefined;
    verdict.differences.push(`partition ${index}: ${how}`);
  };
  try {
    await inParallel(bounds.entries(), PARALLEL_COMPARISONS, async ([index, both]) => {
      const comparison = new PartitionComparison(clusters, copy, original.partitions[index]!, both, options);
      try {
        const { records, compacted, proof } = await comparison.run(earlier[index]);
        verdict.records += records;
        verdict.compacted += compacted;
        verdict.inferredGaps.push(...comparison.inferredGaps);
        proofs[index] = proof;
      } catch (error) {
        if (!(error instanceof Stop)) throw error;
        differs(index, error.message);
      }
    });
    // This comes last, since records may have been deleted from the copy during the comparison.
    for (const [index, excess] of (await bothBounds(clusters, copy)).map(excessOf).entries())
      if (excess !== undefined) differs(index, excess);
  } finally {
    // A partition that cannot be read takes nothing from what the others have proven, or refuted.
    const latest = await targetTopic(clusters.target, copy.name);
    if (latest.topicId === copy.topicId)
      await keepProofs(clusters, latest, { original, isCompacted, proofs }, usesProofs ? copy : undefined);
  }
  return verdict;
}

/** What no further copying can put right. */
function excessOf({ original, copied }: BothBounds): string | undefined {
  if (copied.end > original.end) return `ends at offset ${original.end} on the source, and at ${copied.end} on Varve`;
  if (copied.start > original.start)
    return `starts at offset ${original.start} on the source, and at ${copied.start} on Varve`;
  return undefined;
}

class PartitionComparison {
  readonly #clusters: Clusters;
  readonly #copy: TopicSummary;
  readonly #options: ComparisonOptions;
  readonly #end: number;
  #partition: SourcePartition;
  /** The later of the two log starts. */
  #start: number;
  readonly inferredGaps: InferredGap[] = [];

  constructor(
    clusters: Clusters,
    copy: TopicSummary,
    partition: SourcePartition,
    { original, copied }: BothBounds,
    options: ComparisonOptions,
  ) {
    this.#clusters = clusters;
    this.#copy = copy;
    this.#partition = partition;
    this.#options = options;
    this.#start = Math.max(original.start, copied.start);
    this.#end = Math.min(original.stable, copied.stable);
  }

  /** @throws Stop at the first difference */
  async run(earlier: Proof | undefined): Promise<Counts & { proof: Proof }> {
    const { isCompacted, usesProofs } = this.#options;
    const end = this.#end;
    const persist = <T>(ask: () => Promise<T>): Promise<T> => patiently(() => this.#attempt(ask));
    // The new proof is taken before the old one is checked, so that no truncation can fall between the two.
    const proof = await persist(() =>
      proofAt(this.#clusters, this.#copy, { partition: this.#partition, offset: end, isCompacted }, this.#start),
    );
    const start = usesProofs ? await persist(() => this.#firstUnproven(earlier)) : this.#start;
    const counts = await compareLogs({
      source: (offset) => this.#attempt(() => this.#readSource(offset)),
      copy: (offset) => this.#attempt(() => this.#readCopy(offset)),
      start,
      isPartial: start > this.#start,
      end,
      isCompacted,
    });
    return { ...counts, proof };
  }

  async #firstUnproven(proof: Proof | undefined): Promise<number> {
    if (proof === undefined || proof.offset <= this.#start) return this.#start;
    const place = { partition: this.#partition, isCompacted: this.#options.isCompacted };
    const proven = proof.offset <= this.#end ? await provenEnd(this.#clusters, this.#copy, place, proof) : undefined;
    if (proven === undefined)
      this.#clusters.warn(
        `${this.#copy.name}: a log has changed since it was verified, and is compared from its start`,
      );
    return proven ?? this.#start;
  }

  async #readSource(offset: number): Promise<Fetched> {
    const { isCompacted, onCompared } = this.#options;
    const start = this.#start;
    const position = { partition: this.#partition, offset: Math.max(offset, start), isCompacted };
    const fetched = await this.#clusters.source.read(position, READ);
    if (fetched.isInferred) {
      const end = lastOffsetAt(fetched.batches[0]!, 0) + 1;
      this.inferredGaps.push({ partition: this.#partition.index, start: position.offset, end });
    }
    onCompared?.(
      this.#copy.name,
      fetched.batches.reduce((sum, { length }) => sum + length, 0),
    );
    return { ...fetched, start: Math.max(fetched.start, start) };
  }

  async #readCopy(offset: number): Promise<Fetched> {
    const start = this.#start;
    const fetched = await readCopy(
      this.#clusters.target,
      this.#copy,
      this.#partition.index,
      Math.max(offset, start),
      READ,
    );
    return { ...fetched, start: Math.max(fetched.start, start) };
  }

  /** A new leader or a new log start may explain a failure, so both are looked up for the next attempt. */
  async #attempt<T>(ask: () => Promise<T>): Promise<T> {
    try {
      return await ask();
    } catch (error) {
      const { source, target } = this.#clusters;
      const { topic, index, topicId } = this.#partition;
      const latest = (await source.topic(topic)).partitions[index];
      if (latest?.topicId !== topicId) throw new Stop("the source's topic was created again");
      this.#partition = latest;
      const [original] = await source.bounds([latest]);
      this.#start = Math.max(original!.start, (await listOffset(target, topic, index, EARLIEST)).offset);
      throw error;
    }
  }
}
