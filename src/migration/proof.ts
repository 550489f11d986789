/**
 * What a comparison has found equal, kept in the copy's properties so that a switch need not read it again.
 *
 * A proof says that a partition's two logs were equal below an offset. Retention and compaction keep that true. It lapses when:
 *
 *   - a log is truncated below the offset. Whatever is written there afterwards has another leader epoch, so the proof names the
 *     epoch that each side had at that place (the log matching property: Raft §5.3, KIP-101);
 *   - the source's topic is created again. It then has another id, or before Kafka 2.8 another batch at that place;
 *   - the copy is SUSPECT, since a tombstone that it has missed deletes a proven record on one side only;
 *   - compaction is turned on or off, which changes what counts as equal.
 *
 * The stored text is "<cleanup> <offset>:<source epoch>:<copy epoch> …", with "-" for a partition that has no proof. It is split over
 * the properties PROOF.0, PROOF.1 and so on.
 */
import type { TopicSummary } from '../client/admin/topics.js';
import { MIGRATION, RESTORING } from '../cluster/partition-settings.js';
import { VarveError } from '../errors/errors.js';
import { epochAt } from '../record/record-batch.js';
import { expected } from './failures.js';
import { hasContent, isSameBatch } from './log-comparison.js';
import { hasTopicId, type Position, type SourceTopic } from './source.js';
import { alterCopy, type Clusters, PROOF, readCopy, SUSPECT } from './target.js';

const PROPERTY_LENGTH = 4096;
const ONE_BATCH = { partitionMaxBytes: 1, maxWaitMs: 0 };
const NO_EPOCH = -1;

export interface Proof {
  readonly offset: number;
  readonly sourceEpoch: number;
  readonly copyEpoch: number;
}

/** By partition. */
export type Proofs = readonly (Proof | undefined)[];

export function storedProofs(copy: TopicSummary): { readonly cleanup: string; readonly proofs: Proofs } {
  const [cleanup = '', ...words] = Object.values(proofProperties(copy)).join('').split(' ');
  const proofs = words.map((word): Proof | undefined => {
    const [, offset, sourceEpoch, copyEpoch] = /^(\d+):(-?\d+):(-?\d+)$/.exec(word)?.map(Number) ?? [];
    return offset === undefined ? undefined : { offset, sourceEpoch: sourceEpoch!, copyEpoch: copyEpoch! };
  });
  return { cleanup, proofs };
}

/** The stored proofs, unless something has ended them for the whole topic. Each still has to pass `provenEnd`. */
export function usableProofs(copy: TopicSummary, original: SourceTopic, isCompacted: boolean): Proofs {
  const { cleanup, proofs } = storedProofs(copy);
  return isCopyOf(copy, original) && !(SUSPECT in copy.properties) && cleanup === cleanupOf(isCompacted) ? proofs : [];
}

/** The changes of properties that remove a copy's proofs. */
export function withoutProofs(copy: TopicSummary): Record<string, null> {
  return Object.fromEntries(Object.keys(proofProperties(copy)).map((name) => [name, null]));
}

/**
 * Replaces a copy's proofs. A failure is only a warning, since the comparison's result stands without them.
 * @param basis the copy as it was listed before the comparison, if that has built on its proofs
 */
export async function keepProofs(
  { target, warn }: Clusters,
  copy: TopicSummary,
  { original, isCompacted, proofs }: { original: SourceTopic; isCompacted: boolean; proofs: Proofs },
  basis?: TopicSummary,
): Promise<void> {
  if (!isCopyOf(copy, original)) return;
  const words = proofs.map((each) => (each ? `${each.offset}:${each.sourceEpoch}:${each.copyEpoch}` : '-'));
  const text = [cleanupOf(isCompacted), ...words].join(' ');
  const properties: Record<string, string | null> = withoutProofs(copy);
  for (let at = 0; at < text.length; at += PROPERTY_LENGTH)
    properties[`${PROOF}.${at / PROPERTY_LENGTH}`] = text.slice(at, at + PROPERTY_LENGTH);
  // The condition keeps this from bringing back a proof that a full comparison has refuted meanwhile.
  await alterCopy(target, copy, { properties }, basis && proofProperties(basis)).catch((error: unknown) =>
    warn(`${copy.name}: the result of this comparison is not kept for the switch: ${expected(error).message}`),
  );
}

/**
 * The proof that a comparison up to this position would give. Call it before the comparison, so that a truncation during it ends the proof.
 * @param start the later of the two log starts
 */
export async function proofAt(
  clusters: Clusters,
  copy: TopicSummary,
  position: Position,
  start: number,
): Promise<Proof> {
  const { partition, offset } = position;
  if (offset <= start) return { offset, sourceEpoch: NO_EPOCH, copyEpoch: NO_EPOCH };
  const { original, copied } = await batchesBefore(clusters, copy, position);
  // A gap at the end of a compacted log has no epoch.
  const sourceEpoch = epochAt(original, 0) < 0 ? partition.leaderEpoch : epochAt(original, 0);
  return { offset, sourceEpoch, copyEpoch: epochAt(copied, 0) };
}

/** Checks a proof whose offset lies within both logs. @returns where the comparison may begin; undefined if the proof has lapsed */
export async function provenEnd(
  clusters: Clusters,
  copy: TopicSummary,
  { partition, isCompacted }: Omit<Position, 'offset'>,
  { offset, sourceEpoch, copyEpoch }: Proof,
): Promise<number | undefined> {
  const { original, copied } = await batchesBefore(clusters, copy, { partition, offset, isCompacted });
  if (epochAt(copied, 0) !== copyEpoch) return undefined;
  const epochEnd = sourceEpoch < 0 ? undefined : await clusters.source.endOfEpoch(partition, sourceEpoch);
  if (epochEnd !== undefined && epochEnd < offset) return undefined;
  if (hasContent(copied) && isSameBatch(original, copied))
    return epochAt(original, 0) === sourceEpoch ? offset : undefined;
  if (!isCompacted && (hasContent(original) || hasContent(copied))) return undefined;
  // The batch is a gap, or compaction has changed it. The topic's id and epochs vouch instead, and what is left of it is compared again.
  return hasTopicId(partition) && epochEnd !== undefined ? offset - 1 : undefined;
}

async function batchesBefore(
  { source, target }: Clusters,
  copy: TopicSummary,
  position: Position,
): Promise<{ original: Buffer; copied: Buffer }> {
  const offset = position.offset - 1;
  const [original] = (await source.read({ ...position, offset }, ONE_BATCH)).batches;
  const [copied] = (await readCopy(target, copy, position.partition.index, offset, ONE_BATCH)).batches;
  if (original === undefined || copied === undefined)
    throw new VarveError('NOT_LEADER', `${original ? 'Varve' : 'the source'} does not serve offset ${offset} yet`);
  return { original, copied };
}

function proofProperties({ properties }: TopicSummary): Record<string, string> {
  const parts: Record<string, string> = {};
  for (let i = 0; `${PROOF}.${i}` in properties; i++) parts[`${PROOF}.${i}`] = properties[`${PROOF}.${i}`]!;
  return parts;
}

/** `verify` also compares topics that are open, or that something else has copied. */
function isCopyOf({ properties }: TopicSummary, { origin }: SourceTopic): boolean {
  return MIGRATION in properties && properties[RESTORING] === origin;
}

function cleanupOf(isCompacted: boolean): string {
  return isCompacted ? 'compact' : 'delete';
}
