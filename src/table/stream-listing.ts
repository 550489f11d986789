/** Lists the streams of a set. A stream has no key of its own, so this scans the keys of records, and seeks past each stream. */
import { bytesOf, keyOf } from '../table-state/key-map.js';
import { baseOf, endOf, findStreamKey } from '../table-state/stream-keys.js';
import { PAGE_KEYS } from '../table-state/table-calls.js';
import { type CallQueue, prepareRead } from './call-queue.js';

/** A scan asks for this many keys for each stream that the one before has found. So long streams are skipped, and short ones come in pages. */
const KEYS_PER_STREAM = 64;

/**
 * @param setPrefix of the set, as a key
 * @param after only later names are listed
 */
export async function* listStreams(
  queue: CallQueue,
  setPrefix: string,
  prefix: Buffer,
  after: Buffer | undefined,
): AsyncGenerator<string, void> {
  const first = setPrefix + keyOf(prefix);
  // UTF-8 has no byte ff.
  const to = bytesOf(`${first}\xff`);
  const start = after === undefined ? first : endOf(baseOf(setPrefix, after));
  let from = start > first ? start : first;
  for (let limit = KEYS_PER_STREAM; ; ) {
    const { found, isPartial } = await queue.add(prepareRead(['scan', [bytesOf(from), to, false, limit], false]));
    const bases = new Set(found.flatMap(({ key }) => findStreamKey(key!)?.base ?? []));
    for (const base of bases) yield bytesOf(base.slice(setPrefix.length, -1)).toString();
    if (!isPartial && found.length < limit) return;
    const afterKeys = `${keyOf(found.at(-1)!.key!)}\0`;
    const afterStreams = bases.size === 0 ? afterKeys : endOf([...bases].at(-1)!);
    from = afterStreams > afterKeys ? afterStreams : afterKeys;
    limit = Math.min(PAGE_KEYS, KEYS_PER_STREAM * Math.max(1, bases.size));
  }
}
