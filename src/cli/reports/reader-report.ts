/** Names the readers that a recovery's loss affects, for both `recover` commands. */
import type { GroupName } from '../../client/admin/group-offsets.js';
import type { TopicPartition } from '../../client/options.js';
import { quoted } from '../../input/terminal-text.js';
import { LOSS_GAP } from '../../record/loss-gap.js';

export type ReaderOffset = GroupName & TopicPartition & { readonly offset: number };

export interface KnownReaders {
  readonly offsets: ReaderOffset[];
  readonly tables: string[];
  /** False if some groups or tables could not be read. */
  isComplete: boolean;
}

/** A partition whose records from `lostFrom` on may be lost. */
export type Loss = TopicPartition & { readonly lostFrom: number };

/** The field `readers` of the commands' JSON. */
export interface PartitionReaders {
  readonly groups: readonly (GroupName & { readonly offset: number })[];
  readonly isTable: boolean;
  readonly isComplete: boolean;
}

export function readersOf({ topic, partition }: TopicPartition, known: KnownReaders): PartitionReaders {
  const groups = known.offsets
    .filter((each) => each.partition === partition && each.topic === topic)
    .map(({ protocol, name, offset }) => ({ protocol, name, offset }))
    .sort((a, b) => b.offset - a.offset || a.name.localeCompare(b.name));
  return { groups, isTable: known.tables.includes(topic), isComplete: known.isComplete };
}

/** Every group of a partition is listed, since a consumer may have read further than it has committed. */
export function readerLines(losses: readonly Loss[], known: KnownReaders): string[] {
  if (losses.length === 0) return [];
  const lines = losses.flatMap((loss) => {
    const { groups, isTable } = readersOf(loss, known);
    const readers = groups.map(
      ({ protocol, name, offset }) => `${protocol} group ${quoted(name)} at offset ${offset}${remarkOn(offset, loss)}`,
    );
    if (isTable)
      readers.push('the watches of this table fail with OFFSET_OUT_OF_RANGE, and must read their keys again');
    return readers.map((reader) => `  ${loss.topic}-${loss.partition}: ${reader}`);
  });
  if (!known.isComplete) lines.push('  some groups could not be read: see "varve group list" after the recovery');
  return [
    lines.length === 0 ? 'Affected readers: no group or table is known.' : 'Affected readers:',
    ...lines,
    `New offsets in your topics begin ${LOSS_GAP.toLocaleString('en-US')} higher, so that their consumers skip no new record.`,
  ];
}

function remarkOn(offset: number, { lostFrom }: Loss): string {
  if (offset > lostFrom + LOSS_GAP) return ' is beyond even the new offsets: run "varve group reset"';
  return offset > lostFrom ? ' has read past the records that are kept' : '';
}
