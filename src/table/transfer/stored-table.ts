/** A table that is not running: its own state machine rebuilds the keys from a stored log, and the values are read from the files. */
import { VarveError } from '../../errors/errors.js';
import { quoted } from '../../input/terminal-text.js';
import { decodePart, MachineRecord, type SnapshotPart } from '../../machine/machine-record.js';
import { MachineState } from '../../machine/machine-state.js';
import { type FoundSnapshot, SnapshotFinder } from '../../machine/snapshot-search.js';
import type { Row } from '../../table-state/key-index.js';
import { lengthOf, type Place, placesOf, type Range } from '../../table-state/table-calls.js';
import { TableState } from '../../table-state/table-state.js';
import { hasExpired, type KeyEntry, type Page } from './entries.js';
import type { Gap } from './segment-walk.js';
import type { StoredLog } from './stored-log.js';
import { leadAfterDowntime } from '../../machine/leader-clock.js';

/** Pages are large, so that many of their values are neighbours in the log. */
const PAGE = { keys: 65_536, bytes: 16 * 2 ** 20 };

interface KeyRow {
  readonly key: Buffer;
  readonly row: Row;
}

export interface Replayed {
  readonly state: TableState;
  /** The gap at which the replay has stopped; undefined if it has reached the log's end. */
  readonly gap: Gap | undefined;
  /** The time of the last entry that was applied. */
  readonly time: number;
}

/** Reads a range of a table that must be intact. Yields at least one page. @throws VarveError CORRUPT_LOG */
export async function* storedPages(log: StoredLog, range: Range): AsyncGenerator<Page> {
  const { state, gap, time } = await replay(log);
  if (gap !== undefined)
    throw new VarveError(
      'CORRUPT_LOG',
      `${log.name}: cannot read the records from offset ${gap.offset}: ${gap.reason}`,
    );
  yield* pagesOf(log, state, time, range, (key) => {
    throw new VarveError('CORRUPT_LOG', `${log.name}: the value of key ${quoted(key.toString())} is corrupted`);
  });
}

/** Restores the newest intact snapshot, and applies the records after it. */
export async function replay(log: StoredLog): Promise<Replayed> {
  const state = new TableState();
  const ignore = (): void => {};
  const machine = new MachineState(log.name, state, ignore, ignore);
  const snapshot = await newestSnapshot(log);
  if (snapshot !== undefined) await machine.restore(snapshot.asOf, partsOf(log, snapshot));
  for await (const items of log.read(machine.next)) {
    for (const item of items) {
      if ('reason' in item) return { state, gap: item, time: machine.time };
      machine.apply(item.offset, item.time, item.value, item.body);
      while (state.isApplying) state.applySlice();
    }
  }
  return { state, gap: undefined, time: machine.time };
}

/**
 * Reads the keys that have not expired, with their values, and with expiries by this machine's clock.
 * @param time that of the log's last entry
 * @param onLost called in place of a key whose value cannot be read
 */
export async function* pagesOf(
  log: StoredLog,
  state: TableState,
  time: number,
  range: Range,
  onLost: (key: Buffer) => void,
): AsyncGenerator<Page> {
  for (const rows of liveRows(state, range, leadAfterDowntime(time, log.lastAppend, Date.now()))) {
    const places: Place[] = [];
    for (const { row } of rows) for (const place of placesOf(row.value)) places.push(place);
    const found = await log.readPlaces(places);
    const entries: KeyEntry[] = [];
    let next = 0;
    for (const { key, row } of rows) {
      const count = placesOf(row.value).length;
      const value = count === 1 ? found[next] : joined(found.slice(next, next + count));
      next += count;
      if (value === undefined) onLost(key);
      else entries.push({ key, value, expiresAt: row.expiresAt });
    }
    yield { revision: state.revision, entries };
  }
}

function joined(pieces: readonly (Buffer | undefined)[]): Buffer | undefined {
  return pieces.every((piece) => piece !== undefined) ? Buffer.concat(pieces) : undefined;
}

function* liveRows({ index }: TableState, range: Range, leadMs: number): Generator<KeyRow[]> {
  const now = Date.now();
  let rows: KeyRow[] = [];
  let bytes = 0;
  for (const [key, stored] of index.range(range)) {
    const row = leadMs > 0 && stored.expiresAt > 0 ? { ...stored, expiresAt: stored.expiresAt - leadMs } : stored;
    if (hasExpired(row, now)) continue;
    rows.push({ key, row });
    for (const place of placesOf(row.value)) bytes += lengthOf(place);
    if (rows.length < PAGE.keys && bytes < PAGE.bytes) continue;
    yield rows;
    rows = [];
    bytes = 0;
  }
  yield rows;
}

/** Searches from the log's end, in spans that double. `SnapshotFinder` passes over a snapshot that has lost a part to a gap. */
async function newestSnapshot(log: StoredLog): Promise<FoundSnapshot | undefined> {
  for (let span = 1; ; span *= 2) {
    const finder = new SnapshotFinder();
    for await (const [offset, part] of snapshotParts(log, log.segments.at(-span)?.base ?? log.start))
      finder.see(offset, part);
    if (finder.found !== undefined || span >= log.segments.length) return finder.found;
  }
}

async function* partsOf(log: StoredLog, { first, last }: FoundSnapshot): AsyncGenerator<Buffer> {
  for await (const [offset, { bytes }] of snapshotParts(log, first)) {
    yield Buffer.from(bytes);
    if (offset === last) return;
  }
}

async function* snapshotParts(log: StoredLog, from: number): AsyncGenerator<[offset: number, SnapshotPart]> {
  for await (const items of log.read(from)) {
    for (const item of items)
      if ('value' in item && item.value[0] === MachineRecord.Snapshot) yield [item.offset, decodePart(item.value)];
  }
}
