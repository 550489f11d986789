/**
 * Copies what can be read of a damaged table into a new one, and reports the rest. The damaged one is only read.
 *
 * The promise: every value in the new table was once written to its key, and a key without a doubt has the value that the table had.
 *
 * A lost write may have appended to any stream, and that stream would then reuse the lost records' numbers. So if a write was lost, all
 * streams and orders get new ids, and a reader that knows the old id cannot mistake a new record for one that it has already read.
 */
import { randomInt } from 'node:crypto';
import type { KeyView } from '../../table-state/key-index.js';
import { bytesOf, keyOf } from '../../table-state/key-map.js';
import { findLink, lastLinkOf, linkKeyOf, markOf } from '../../table-state/order-keys.js';
import { findStreamKey, MARK_VALUE, MAX_STREAM_ID, streamKeyOf, tailOf } from '../../table-state/stream-keys.js';
import type { LinkOptions } from '../table-link.js';
import { ALL_KEYS, EntryWriter, type KeyEntry, withTable } from './entries.js';
import { type Doubt, LossyReplay } from './lossy-replay.js';
import type { Gap } from './segment-walk.js';
import type { StoredLog } from './stored-log.js';
import { pagesOf, replay } from './stored-table.js';

/** A gap, with the times of the intact records around it, where there are any. */
export interface Damage extends Gap {
  readonly after: number | undefined;
  before: number | undefined;
}

export interface Salvaged {
  /** The keys in the new table. */
  readonly keys: number;
  readonly damage: readonly Damage[];
  /** Whether keys may be missing whose names are lost too. */
  readonly hasLostKeys: boolean;
}

/** @param onDoubt called once for each key that may be wrong or is known to be missing @throws VarveError TOPIC_EXISTS */
export async function salvageTable(
  log: StoredLog,
  target: LinkOptions,
  onDoubt: (key: Buffer, doubt: Doubt) => void,
): Promise<Salvaged> {
  const { state, gap, time } = await replay(log);
  const rest = new LossyReplay(state, gap?.offset ?? Infinity);
  const damage = await readThrough(log, Math.min(log.start, gap?.offset ?? Infinity), rest);
  const idShift = randomInt(1, MAX_STREAM_ID);
  const newKeyOf = (key: Buffer): Buffer => (rest.hasLostKeys ? withShiftedId(key, idShift) : key);
  const keys = await withTable({ ...target, errorIfExists: true }, async (table) => {
    const writer = new EntryWriter(table);
    const unreported = new Map(rest.doubts);
    const report = (key: Buffer, doubt: Doubt | undefined): void => {
      unreported.delete(keyOf(key));
      if (doubt !== undefined) onDoubt(newKeyOf(key), doubt);
    };
    const marks: KeyEntry[] = [];
    const onLost = (key: Buffer): void => {
      report(key, 'missing');
      marks.push(...markFor(state.index, key));
    };
    for await (const { entries } of pagesOf(log, state, Math.max(time, rest.time), ALL_KEYS, onLost)) {
      for (const { key } of entries) report(key, rest.doubtOf(keyOf(key)));
      await writer.add([...entries, ...marks.splice(0)].map((entry) => ({ ...entry, key: newKeyOf(entry.key) })));
    }
    await writer.flush();
    for (const [key, doubt] of unreported) onDoubt(newKeyOf(bytesOf(key)), doubt);
    return writer.written;
  });
  return { keys, damage, hasLostKeys: rest.hasLostKeys };
}

/** Gives the key of a record or a link other ids, and returns any other key as it is. Streams that had different ids still do. */
function withShiftedId(key: Buffer, shift: number): Buffer {
  const shifted = (id: number): number => 1 + ((id - 1 + shift) % MAX_STREAM_ID);
  const record = findStreamKey(key);
  if (record !== undefined) return bytesOf(streamKeyOf(record.base, { ...record, streamId: shifted(record.streamId) }));
  const link = findLink(key);
  if (link === undefined) return key;
  return bytesOf(linkKeyOf(link.base, { ...link, orderId: shifted(link.orderId), streamId: shifted(link.streamId) }));
}

/** A stream or an order whose last key is unreadable gets a mark, so that it does not give that number or position again. */
function markFor(index: KeyView, lost: Buffer): KeyEntry[] {
  const mark = (key: string): KeyEntry[] => [{ key: bytesOf(key), value: MARK_VALUE, expiresAt: 0 }];
  const record = findStreamKey(lost);
  if (record !== undefined && tailOf(index, record.base)?.key === keyOf(lost))
    return mark(streamKeyOf(record.base, { ...record, isMark: true }));
  const link = findLink(lost);
  const last = link && lastLinkOf(index, link.base);
  return typeof last === 'object' && last.position === link!.position ? mark(linkKeyOf(link!.base, markOf(last))) : [];
}

async function readThrough(log: StoredLog, from: number, rest: LossyReplay): Promise<Damage[]> {
  const damage: Damage[] = [];
  let dated = 0;
  let time: number | undefined;
  for await (const items of log.read(from)) {
    for (const item of items) {
      if ('reason' in item) {
        rest.skip(item);
        damage.push({ ...item, after: time, before: undefined });
      } else {
        rest.apply(item);
        time = Math.max(time ?? 0, item.time);
        while (dated < damage.length) damage[dated++]!.before = time;
      }
    }
  }
  return damage;
}
