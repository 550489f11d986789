/**
 * Decides what a consumer in a group commits, and when. A commit costs only as much as the partitions whose position
 * changed. Two commits are automatic, and neither skips a record: a start position that would differ after a restart
 * (such as 'latest'), and progress across offsets without records.
 */
import { VarveError } from '../../errors/errors.js';
import { type CommittedPositions, nameOf, type PlacedPosition } from '../committed-positions.js';
import type { ConsumerPosition, SeekTarget, TopicPartition } from '../options.js';
import type { PartitionReader } from './partition-reader.js';

/** Each commit also resends this many unchanged offsets, round-robin, to detect a takeover of idle partitions or a deleted group. */
const REPEATED_PARTITIONS = 8;

/** Why a partition is read: it was assigned explicitly, it was in the topic from the start, or it was added to the topic later. */
export type Origin = 'named' | 'topic' | 'added';

export class GroupOffsets {
  readonly #committed: CommittedPositions;
  #readers: readonly PartitionReader[] = [];
  #byName = new Map<string, PartitionReader>();
  /** Readers whose position may differ from the committed offset, each with the value of `#changes` when it last moved. */
  readonly #moved = new Map<PartitionReader, number>();
  #changes = 0;
  /** For each reader, the offset that was last fetched from the group or sent in a commit. */
  readonly #offsets = new WeakMap<PartitionReader, number>();
  #turn = 0;

  constructor(committed: CommittedPositions) {
    this.#committed = committed;
  }

  get hasMoved(): boolean {
    return this.#moved.size > 0;
  }

  assign(readers: readonly PartitionReader[]): void {
    this.#readers = readers;
    this.#byName = new Map(readers.map((reader) => [reader.name, reader]));
    for (const reader of this.#moved.keys()) if (!this.#isAssigned(reader)) this.#moved.delete(reader);
  }

  onMove(reader: PartitionReader): void {
    if (this.#isAssigned(reader)) this.#moved.set(reader, ++this.#changes);
  }

  /**
   * Takes ownership of the partition, fencing its previous consumer.
   * @returns the committed position, or else the position at which the group starts
   */
  async begin(reader: PartitionReader, from: SeekTarget, origin: Origin): Promise<SeekTarget> {
    const { topic, partition } = reader;
    const before = this.#offsets.get(reader);
    const found = await this.#committed.takeOver({ topic, partition });
    if (found !== undefined) {
      if (this.#offsets.get(reader) === before) this.#offsets.set(reader, found.offset);
      return found;
    }
    const isAdded = origin === 'added' || (origin === 'topic' && from === 'latest' && this.#isAdded(reader));
    const dependsOnTime = from === 'latest' || (typeof from === 'object' && 'time' in from);
    if (!dependsOnTime) return isAdded ? 'earliest' : from;
    const start = await reader.lookUp(isAdded ? 'earliest' : from);
    // A seek or a commit has happened meanwhile, and takes precedence.
    if (reader.isSought || this.#offsets.get(reader) !== before) return start;
    try {
      await this.commit([{ topic, partition, ...start }]);
    } catch (error) {
      // The consumer was fenced: the newer consumer stores its own start offset, and this one is told at its next commit.
      if (!(error instanceof VarveError) || error.code !== 'CONSUMER_FENCED') throw error;
    }
    return start;
  }

  /** Commits these positions, which need not be those of the readers. */
  commit(positions: readonly (TopicPartition & ConsumerPosition)[]): Promise<void> {
    return this.#committed.commit(
      positions.map((position) => {
        const reader = this.#byName.get(nameOf(position));
        if (reader === undefined) return { ...position, topicId: undefined };
        this.onMove(reader);
        return this.#sending(reader, position);
      }),
    );
  }

  /** Commits the readers' positions, looking up the targets of seeks. @param assigned resolves when there are readers */
  async commitPositions(assigned?: Promise<unknown>): Promise<void> {
    let moved: [PartitionReader, number][] = [];
    const collect = async (): Promise<PlacedPosition[]> => {
      if (assigned !== undefined) await assigned;
      moved = [...this.#moved];
      const readers = new Set([...this.#moved.keys(), ...this.#nextRepeated()]);
      const positions = Array.from(readers, async (reader) => {
        const position = reader.position ?? (await reader.sought());
        return position === undefined ? [] : [this.#sending(reader, position)];
      });
      return (await Promise.all(positions)).flat();
    };
    await this.#committed.commit(collect());
    for (const [reader, change] of moved) if (this.#moved.get(reader) === change) this.#moved.delete(reader);
  }

  /** If every record that the reader delivered is committed, the committed offset follows the reader across control batches. */
  followControlBatches(reader: PartitionReader): void {
    const { topic, partition, position, recordsEnd } = reader;
    const offset = this.#offsets.get(reader);
    if (offset === undefined || position === undefined || offset < recordsEnd || offset >= position.offset) return;
    // Ignore errors: the reader stays in `#moved`, so the next commit resends this offset and reports any failure.
    this.commit([{ topic, partition, ...position }]).catch(() => {});
  }

  #sending(reader: PartitionReader, { offset, epoch }: ConsumerPosition): PlacedPosition {
    const { topic, partition, topicId } = reader;
    this.#offsets.set(reader, offset);
    return { topic, partition, topicId, offset, epoch };
  }

  #nextRepeated(): PartitionReader[] {
    const readers = this.#readers;
    const length = Math.min(readers.length, REPEATED_PARTITIONS);
    return Array.from({ length }, () => readers[this.#turn++ % readers.length]!);
  }

  /** Whether the group has read the topic before but never this partition, so that all its records are new. */
  #isAdded(reader: PartitionReader): boolean {
    const first = { topic: reader.topic, partition: 0 };
    return this.#committed.earlierOwners(reader) === 0 && (this.#committed.earlierOwners(first) ?? 0) > 0;
  }

  #isAssigned(reader: PartitionReader): boolean {
    return this.#byName.get(reader.name) === reader;
  }
}
