/**
 * The committed offsets of consumer groups: a state machine (docs/reference/machines.md) on `__positions`.
 *
 * In a group, each partition has one offset and one owner. A consumer that takes a partition over raises its generation, which
 * fences the previous owner at its next commit.
 *
 * Requests may be retried or arrive late, so an owner's highest sequence number wins.
 */
import type { StateMachine } from '../machine/state-machine.js';
import { invariant } from '../errors/errors.js';

/** The protocol of the consumer groups whose offsets are kept here. */
export const NATIVE_PROTOCOL = 'varve';

/**
 * A change of one partition's committed offset. Offset −1 commits nothing: it only makes the sender the partition's owner, with a higher
 * generation.
 */
export type PositionChange = [
  topic: string,
  topicId: string,
  partition: number,
  generation: number,
  offset: number,
  epoch: number,
];

/** The partition's state after a change. `accepted` is false if the sender does not own it. The offset is −1 if none is committed. */
export type PositionAnswer = [accepted: boolean, generation: number, offset: number, epoch: number];

export type PositionsCommand = CommitCommand | ForgetCommand | PruneCommand;

export interface CommitCommand {
  readonly name: string;
  /** A unique id of the consumer instance. */
  readonly owner: string;
  readonly sequence: number;
  readonly changes: readonly PositionChange[];
}

/** Deletes a group's offsets. */
export interface ForgetCommand {
  readonly forget: string;
}

/** Removes the committed offsets of these groups in these topics. */
export interface PruneCommand {
  readonly prune: readonly (readonly [name: string, topicId: string])[];
}

/** The committed offset of one partition. */
export type KeptPosition = [topic: string, partition: number, offset: number, epoch: number];

interface HeldPosition {
  readonly topic: string;
  readonly partition: number;
  readonly owner: string;
  readonly sequence: number;
  readonly generation: number;
  readonly offset: number;
  readonly epoch: number;
}

type PositionsSnapshot = [name: string, positions: [partition: string, held: HeldPosition][]][];

/** The estimated memory of a group and of a committed offset, excluding their strings. */
const NAME_BYTES = 300;
const POSITION_BYTES = 250;

const NOBODYS = Object.freeze({ owner: '', sequence: 0, generation: 0, offset: -1, epoch: -1 });

export class PositionState implements StateMachine<PositionsCommand, PositionAnswer[], PositionsSnapshot> {
  /** Committed offsets by group, then by topic and partition. The key includes the topic id, so a recreated topic starts without offsets. */
  readonly #names = new Map<string, Map<string, HeldPosition>>();
  #bytes = 0;

  memoryBytes(): number {
    return this.#bytes;
  }

  has(name: string): boolean {
    return this.#names.has(name);
  }

  *topicsByName(): Iterable<[name: string, topicId: string]> {
    for (const [name, positions] of this.#names) {
      for (const topicId of new Set(Array.from(positions.keys(), topicIdIn))) yield [name, topicId];
    }
  }

  apply(command: PositionsCommand): PositionAnswer[] {
    if ('prune' in command) {
      for (const [name, topicId] of command.prune) this.#remove(name, topicId);
      return [];
    }
    if ('forget' in command) {
      this.#remove(command.forget);
      return [];
    }
    const { name, owner, sequence, changes } = command;
    let positions = this.#names.get(name);
    if (positions === undefined) {
      positions = new Map();
      this.#names.set(name, positions);
      this.#bytes += nameBytes(name);
    }
    return changes.map(([topic, topicId, partition, generation, offset, epoch]): PositionAnswer => {
      const key = `${topic}-${partition}.${topicId}`;
      const held = positions.get(key) ?? NOBODYS;
      const isOwner = held.owner === owner && held.generation === generation;
      if (!isOwner && generation <= held.generation) return [false, held.generation, held.offset, held.epoch];
      if (isOwner && sequence <= held.sequence) return [true, generation, held.offset, held.epoch];
      const position = offset < 0 ? { offset: held.offset, epoch: held.epoch } : { offset, epoch };
      if (held === NOBODYS) this.#bytes += positionBytes(key);
      positions.set(key, { topic, partition, owner, sequence, generation, ...position });
      return [true, generation, position.offset, position.epoch];
    });
  }

  /** Up to `count` group names that sort after `after`, in order. */
  namesAfter(after: string, count: number): string[] {
    return [...this.#names.keys()]
      .filter((name) => name > after)
      .sort((a, b) => (a < b ? -1 : 1))
      .slice(0, count);
  }

  /** A group's committed offsets. @param isThere returns false for a topic that was deleted or recreated, which is skipped */
  positionsOf(
    name: string,
    isThere: (topic: string, topicId: string, partition: number) => boolean = () => true,
  ): KeptPosition[] {
    return [...(this.#names.get(name) ?? [])].flatMap(([key, { topic, partition, offset, epoch }]) => {
      const topicId = topicIdIn(key);
      return offset < 0 || !isThere(topic, topicId, partition) ? [] : [[topic, partition, offset, epoch]];
    });
  }

  /** Replaces topic ids for the restore of a backup, in which some topics get new ones. @param ids the new ids, keyed by the old */
  replaceTopicIds(ids: ReadonlyMap<string, string>): void {
    const replaced = (key: string): string => key.replace(/[^.]+$/, (topicId) => ids.get(topicId) ?? topicId);
    for (const [name, positions] of this.#names) {
      this.#names.set(name, new Map(Array.from(positions, ([key, held]) => [replaced(key), held])));
    }
  }

  snapshot(): PositionsSnapshot {
    return Array.from(this.#names, ([name, positions]) => [name, [...positions]]);
  }

  restore(names: PositionsSnapshot): void {
    this.#names.clear();
    this.#bytes = 0;
    this.#load(names);
  }

  async restoreParts(parts: AsyncIterable<PositionsSnapshot>): Promise<void> {
    this.restore([]);
    for await (const part of parts) this.#load(part);
  }

  *snapshotParts(): Iterable<PositionsSnapshot> {
    for (const [name, positions] of this.#names) yield [[name, [...positions]]];
  }

  #load(names: PositionsSnapshot): void {
    for (const [name, positions] of names) {
      this.#names.set(name, new Map(positions));
      this.#bytes += positions.reduce((sum, [key]) => sum + positionBytes(key), nameBytes(name));
    }
  }

  /** @param topicId the topic whose offsets are removed; default: all topics */
  #remove(name: string, topicId?: string): void {
    const positions = this.#names.get(name);
    if (positions === undefined) return;
    for (const key of positions.keys()) {
      if (topicId !== undefined && topicIdIn(key) !== topicId) continue;
      positions.delete(key);
      this.#bytes -= positionBytes(key);
    }
    if (positions.size > 0) return;
    this.#names.delete(name);
    this.#bytes -= nameBytes(name);
    invariant(this.#bytes >= 0, 'committed offsets release only the memory that they were charged');
  }
}

function topicIdIn(key: string): string {
  return key.slice(key.lastIndexOf('.') + 1);
}

function nameBytes(name: string): number {
  return NAME_BYTES + 2 * name.length;
}

function positionBytes(key: string): number {
  return POSITION_BYTES + 2 * key.length;
}
