import { expect, test } from 'vitest';
import { Prng } from '../../../harness/prng.js';
import { changed, type DataChange } from '../../../torture/images/disk-model.js';
import { FileContent } from '../../../torture/trace/file-content.js';

test('a sparse content agrees with a plain buffer, and no change reaches an earlier version', () => {
  const random = new Prng(1);
  const size = () => 65_536 * random.below(3) + random.pick([0, 1, 5000, 65_535]);
  const change = (): DataChange => {
    if (random.chance(0.4)) return { do: random.pick(['extend', 'truncate'] as const), size: size() };
    const length = 1 + size();
    return {
      do: 'write',
      position: size(),
      length,
      bytes: random.chance(0.8) ? Buffer.alloc(length, `${random.next()}`) : undefined,
    };
  };
  const versions = [{ content: FileContent.EMPTY, plain: Buffer.alloc(0) }];
  for (let i = 0; i < 100; i++) {
    const { content, plain } = random.pick(versions);
    const changes = [change(), change(), change()];
    versions.push({ content: content.after(changes), plain: changed(plain, changes) });
  }
  for (const { content, plain } of versions) {
    const [start, end] = [size(), size()];
    expect([content.bytes().equals(plain), content.bytes(start, end).equals(plain.subarray(start, end))]).toEqual([
      true,
      true,
    ]);
    expect(content.lastIndexOf('0.')).toBe(plain.lastIndexOf('0.'));
  }
});
