/**
 * Pages listings that may not fit one frame header. A request gives the *place* (topic and partition) where its page
 * begins, and the reply gives the place of the next page. A request without a place gets everything, if that fits.
 *
 * A place is a key, not an index, so an item that exists throughout a listing appears in it exactly once.
 */
import { VarveError } from '../errors/errors.js';
import { MAX_HEADER_BYTES, type Place } from './protocol.js';

export const FIRST_PLACE: Place = ['', 0];
/** The size limit of a page. Rows are measured as JSON, which is longer than what is sent. */
const PAGE_BYTES = MAX_HEADER_BYTES / 2;
/** The most topic names in one request. This many fit even if all have the maximum length. */
const MAX_NAMES = 4000;

export type Page<Row> = [rows: Row[], next?: Place];

export const rowPlace = ([topic, partition]: readonly [string, number, ...unknown[]]): Place => [topic, partition];

/**
 * Builds one page, with at least one row. A listing that fits one page keeps its order; a longer one is sorted by topic
 * and partition.
 */
export function pageOf<Item, Row>(
  items: readonly Item[],
  from: Place | undefined,
  placeOf: (item: Item) => Place,
  describe: (item: Item) => Row,
): Page<Row> {
  if (from === undefined) return [items.map(describe)];
  const left = items
    .map((item) => ({ item, place: placeOf(item) }))
    .filter(({ place }) => comparePlaces(place, from) >= 0);
  const fill = (): Page<Row> => {
    const rows: Row[] = [];
    let bytes = 0;
    for (const { item, place } of left) {
      const row = describe(item);
      bytes += Buffer.byteLength(JSON.stringify(row));
      if (bytes > PAGE_BYTES && rows.length > 0) return [rows, place];
      rows.push(row);
    }
    return [rows];
  };
  const unsorted = comparePlaces(from, FIRST_PLACE) === 0 ? fill() : undefined;
  if (unsorted?.length === 1) return unsorted;
  left.sort((a, b) => comparePlaces(a.place, b.place));
  return fill();
}

/** @throws VarveError PROTOCOL_ERROR */
export function readPlace(value: unknown): Place | undefined {
  if (value == null) return undefined;
  if (Array.isArray(value) && typeof value[0] === 'string' && Number.isSafeInteger(value[1]))
    return [value[0], value[1]];
  throw new VarveError('PROTOCOL_ERROR', 'malformed place in a listing');
}

type AskedPage<Row> = Promise<readonly [rows: readonly Row[], next?: unknown]>;

/** @throws VarveError PROTOCOL_ERROR; what `ask` throws */
export async function allPages<Row>(ask: (from: Place) => AskedPage<Row>): Promise<Row[]> {
  const all: Row[] = [];
  for (let from = FIRST_PLACE; ; ) {
    const [rows, place] = await ask(from);
    for (const row of rows) all.push(row);
    const next = readPlace(place);
    if (next === undefined) return all;
    if (comparePlaces(next, from) <= 0) throw new VarveError('PROTOCOL_ERROR', 'the pages of a listing do not advance');
    from = next;
  }
}

/** As `allPages`, for any number of topic names. @param names null: all topics */
export async function allTopicPages<Row>(
  names: readonly string[] | null,
  ask: (names: readonly string[] | null, from: Place) => AskedPage<Row>,
): Promise<Row[]> {
  const rows = await allPages((from) => ask(names?.slice(0, MAX_NAMES) ?? null, from));
  return names === null || names.length <= MAX_NAMES
    ? rows
    : rows.concat(await allTopicPages(names.slice(MAX_NAMES), ask));
}

function comparePlaces(a: Place, b: Place): number {
  return a[0] === b[0] ? a[1] - b[1] : a[0] < b[0] ? -1 : 1;
}
