/**
 * The format of the keys in a table's snapshot while the table's version is below `PACKED_VERSION`. Every release can read it. Each entry
 * holds its whole key, without prefix compression:
 *
 *   | u24 key length | key | u48 offset | u24 position | u24 length | u48 revision | u48 expires at |      big-endian
 */
import type { KeyPage } from './key-page.js';
import type { Row } from './page-entries.js';
import { MAX_KEY_BYTES, type Place } from './table-calls.js';

const LENGTH_BYTES = 3;
/** The positions of a row's fields after the key, and its size. */
const ROW = { offset: 0, position: 6, length: 9, revision: 12, expiresAt: 18, bytes: 24 };
const RUN_BYTES = 64 * 1024;

/**
 * Encodes the pages' entries into runs, at least one. The runs depend only on the entries, not on where pages end. All share one buffer,
 * so each overwrites the one before.
 */
export function* flatRunsOf(pages: Iterable<KeyPage>): Generator<Buffer> {
  const run = Buffer.allocUnsafe(RUN_BYTES + 2 * MAX_KEY_BYTES);
  let at = 0;
  for (const page of pages) {
    const cursor = page.cursor();
    for (let i = 0; i < page.count; i++) {
      at = writeEntry(run, at, cursor.advance().key(), cursor.row());
      if (at < RUN_BYTES) continue;
      yield run.subarray(0, at);
      at = 0;
    }
  }
  yield run.subarray(0, at);
}

export function readFlatRun(run: Buffer, visit: (key: string, row: Row<Place>) => void): void {
  for (let at = 0; at < run.length; ) {
    const key = at + LENGTH_BYTES;
    const row = key + run.readUIntBE(at, LENGTH_BYTES);
    visit(run.toString('latin1', key, row), {
      value: [
        run.readUIntBE(row + ROW.offset, 6),
        run.readUIntBE(row + ROW.position, 3),
        run.readUIntBE(row + ROW.length, 3),
      ],
      revision: run.readUIntBE(row + ROW.revision, 6),
      expiresAt: run.readUIntBE(row + ROW.expiresAt, 6),
    });
    at = row + ROW.bytes;
  }
}

/** @returns the end of the entry */
function writeEntry(run: Buffer, at: number, key: Buffer, { value, revision, expiresAt }: Row<Place>): number {
  const [offset, position, length] = value;
  run.set(key, run.writeUIntBE(key.length, at, LENGTH_BYTES));
  const row = at + LENGTH_BYTES + key.length;
  run.writeUIntBE(offset, row + ROW.offset, 6);
  run.writeUIntBE(position, row + ROW.position, 3);
  run.writeUIntBE(length, row + ROW.length, 3);
  run.writeUIntBE(revision, row + ROW.revision, 6);
  return run.writeUIntBE(expiresAt, row + ROW.expiresAt, 6);
}
