/**
 * Reads the keys of a flat snapshot, which releases up to 0.8.0 have written. Each entry holds its whole key, without prefix compression:
 *
 *   | u24 key length | key | u48 offset | u24 position | u24 length | u48 revision | u48 expires at |      big-endian
 */
import type { Row } from './page-entries.js';
import type { Place } from './table-calls.js';

const LENGTH_BYTES = 3;
/** The positions of a row's fields after the key, and its size. */
const ROW = { offset: 0, position: 6, length: 9, revision: 12, expiresAt: 18, bytes: 24 };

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
