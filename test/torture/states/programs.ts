// Short generated programs of file operations, and every image that a power cut can leave of them. The images are worked out from the
// rules alone, with none of the tool's code:
//
// - A directory keeps a prefix of its unsynced changes.
// - A file has any size that it has had since its last sync, or ends at a page within an append or the gap before it.
// - Each of its pages is as it was at some time since that sync.
// - A truncation that shrinks the file is lost with all later changes, or kept.
import { Prng } from '../../../harness/prng.js';

const PAGE = 4096;
export const BASE = { a: Buffer.alloc(PAGE + 100, 'a'), b: Buffer.alloc(100, 'b') };

/** Each operation names a file by its first name. An overwrite stays within a sector, since tears of a page are only sampled. */
export function programOf(seed: number, length: number) {
  const random = new Prng(seed);
  const sizes = { a: BASE.a.length, b: BASE.b.length };
  const names = { a: 'a', b: 'b' };
  return Array.from({ length }, (_, i) => {
    const file = random.pick(['a', 'a', 'b']);
    const size = sizes[file];
    const resize = (to) => {
      sizes[file] = to;
      return { do: 'truncate', file, size: to };
    };
    const write = (position, count) => {
      sizes[file] = Math.max(size, position + count);
      return { do: 'write', file, position, bytes: Buffer.alloc(count, i + 1) };
    };
    const rename = () => {
      const from = names[file];
      names[file] += '2';
      return { do: 'rename', file, from, to: names[file] };
    };
    return random.pick([
      () => write(size, 10),
      () => write(size, 5000),
      () => write(0, 10),
      () => write(random.pick([0, PAGE]), 10),
      () => resize(size + PAGE),
      () => resize(size > 50 ? 50 : size + 10),
      () => ({ do: 'sync', file }),
      rename,
    ])();
  });
}

const sized = (bytes, size) => Buffer.concat([bytes], size);

function apply(bytes, operation) {
  if (operation.do === 'truncate') return sized(bytes, operation.size);
  const result = sized(bytes, Math.max(bytes.length, operation.position + operation.bytes.length));
  operation.bytes.copy(result, operation.position);
  return result;
}

const product = (lists) => lists.reduce((all, list) => all.flatMap((one) => list.map((item) => [...one, item])), [[]]);
const distinct = (buffers) => [...new Map(buffers.map((bytes) => [bytes.toString('latin1'), bytes])).values()];

function contentsOf(base, operations) {
  let [versions, sizes] = [[base], [base.length]];
  let contents = [];
  const combine = () =>
    sizes.flatMap((size) => {
      const pages = Array.from({ length: Math.ceil(size / PAGE) }, (_, i) =>
        distinct(versions.map((bytes) => sized(bytes.subarray(i * PAGE), PAGE))),
      );
      return product(pages).map((chosen) => Buffer.concat(chosen, size));
    });
  for (const operation of operations) {
    const before = versions.at(-1);
    if (operation.do === 'sync') {
      [versions, sizes, contents] = [[before], [before.length], []];
      continue;
    }
    const after = apply(before, operation);
    if (after.length < before.length) {
      contents.push(...combine());
      [versions, sizes] = [versions.map((bytes) => bytes.subarray(0, after.length)), []];
    }
    versions.push(after);
    sizes.push(after.length);
    for (let at = PAGE; operation.do === 'write' && at < after.length; at += PAGE)
      if (at > before.length) sizes.push(at);
  }
  return distinct([...contents, ...combine()]);
}

/** An image as text, such as "a2: 61*4196, b: 62*100". */
export function textOf(files: Iterable<readonly [string, Buffer]>): string {
  const runsOf = (bytes) => {
    const runs = [];
    for (let at = 0, end = 0; at < bytes.length; at = end) {
      while (bytes[end] === bytes[at]) end++;
      runs.push(`${bytes[at].toString(16)}*${end - at}`);
    }
    return runs.join(' ');
  };
  return [...files]
    .map(([name, bytes]) => `${name}: ${runsOf(bytes)}`)
    .sort()
    .join(', ');
}

/** The images that a cut can leave right after these operations. */
export function imagesAfter(operations): string[] {
  const renames = operations.filter((one) => one.do === 'rename');
  const contents = Object.entries(BASE).map(([file, base]) =>
    contentsOf(
      base,
      operations.filter((one) => one.file === file && one.do !== 'rename'),
    ),
  );
  return Array.from({ length: renames.length + 1 }, (_, count) => {
    const nameOf = (file) => renames.slice(0, count).findLast((one) => one.file === file)?.to ?? file;
    return product(contents).map(([a, b]) =>
      textOf([
        [nameOf('a'), a],
        [nameOf('b'), b],
      ]),
    );
  }).flat();
}
