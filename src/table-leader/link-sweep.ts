/** Deletes the links (table-state/order-keys.ts) that have no record left, for a purge. Their values are the names of deleted streams. */
import type { RunningMachine } from '../machine/running-machine.js';
import type { KeyView } from '../table-state/key-index.js';
import { bytesOf } from '../table-state/key-map.js';
import { ALL_LINKS, findLink, hasRecords, lastLinkOf, linkKeyOf, markOf } from '../table-state/order-keys.js';
import { MARK_VALUE } from '../table-state/stream-keys.js';
import { type Condition, isLarge, type Operation, type Place } from '../table-state/table-calls.js';
import type { TableState } from '../table-state/table-state.js';
import type { ValueReader } from './value-reader.js';

/** The keys of this many links fit into one call, even with the longest name of a set. */
const PAGE_LINKS = 1024;

/** @returns whether the conditions held */
export type WriteKeys = (operations: readonly Operation[], conditions: readonly Condition[]) => Promise<boolean>;

interface StoredLink {
  readonly key: Buffer;
  readonly link: NonNullable<ReturnType<typeof findLink>>;
  readonly revision: number;
  readonly place: Place;
}

/** A link never gets records again, so what is found dead may be deleted later. Yields after each page. */
export async function* sweepLinks(
  running: RunningMachine<TableState>,
  values: ValueReader,
  write: WriteKeys,
): AsyncGenerator<void> {
  const [start, end] = ALL_LINKS;
  // Links that are appended meanwhile are left out, or fast writers could keep the sweep from ending.
  const { revision } = running.machine;
  for (let from = start; ; yield) {
    const rows = await running.inspect(({ index }) => [...index.range([from, end, false, PAGE_LINKS])]);
    const links: StoredLink[] = [];
    for (const [key, row] of rows) {
      const link = row.revision <= revision ? findLink(key) : undefined;
      if (link !== undefined && !isLarge(row.value))
        links.push({ key, link, revision: row.revision, place: row.value });
    }
    const names = await values.read(links.map(({ place }) => place));
    const { operations, conditions } = await running.inspect(({ index }) => planSweep(index, links, names));
    if (operations.length > 0 && !(await write(operations, conditions))) continue;
    if (rows.length < PAGE_LINKS) return;
    from = Buffer.concat([rows.at(-1)![0], Buffer.of(0)]);
  }
}

function planSweep(
  index: KeyView,
  links: readonly StoredLink[],
  names: readonly Buffer[],
): { operations: Operation[]; conditions: Condition[] } {
  const operations: Operation[] = [];
  const conditions: Condition[] = [];
  for (const [i, { key, link, revision }] of links.entries()) {
    const isMark = link.count === 0;
    if (!isMark && hasRecords(index, link, names[i]!)) continue;
    const last = lastLinkOf(index, link.base);
    if (typeof last !== 'object' || last.position <= link.position) {
      if (isMark) continue;
      // The order's last key keeps its position. The condition keeps the mark out of an order that is cleared meanwhile.
      operations.push([bytesOf(linkKeyOf(link.base, markOf(link))), MARK_VALUE]);
      conditions.push([key, revision]);
    }
    operations.push([key]);
  }
  return { operations, conditions };
}
