// The simulated file system's page model: which states of files and directories a power cut may leave.
import { expect, test } from 'vitest';
import { Prng } from '../../../harness/prng.js';
import { type Choose, PAGE_BYTES, TwinFile } from '../../../torture/twin/twin-file.js';
import { TwinFileSystem } from '../../../torture/twin/twin-file-system.js';
import { TwinProcess } from '../../../torture/twin/twin-process.js';
import { twinWrite } from '../../../torture/twin/twin-write.js';
import { sized } from '../../size.js';
import { BASE, imagesAfter, programOf, textOf } from '../states/programs.js';

const nothing: Choose = () => 0;
const everything: Choose = (count) => count - 1;
const content = (file: TwinFile) => Buffer.from(file.bytes.subarray(0, file.size));

/** Returns every state that a power cut can leave, by trying all choices. */
function outcomes(cut: (choose: Choose) => string): Set<string> {
  const found = new Set<string>();
  const prefixes: number[][] = [[]];
  for (let prefix = prefixes.pop(); prefix !== undefined; prefix = prefixes.pop()) {
    const counts: number[] = [];
    const taken = [...prefix];
    const result = cut((count) => {
      const at = counts.push(count) - 1;
      taken[at] ??= 0;
      return taken[at]!;
    });
    found.add(result);
    for (let at = prefix.length; at < counts.length; at++) {
      for (let choice = 1; choice < counts[at]!; choice++) prefixes.push([...taken.slice(0, at), choice]);
    }
  }
  return found;
}

test('a page that was written twice may be at each of its three versions, whatever the others are', () => {
  const file = new TwinFile();
  file.write(0, Buffer.from('a'));
  file.write(PAGE_BYTES, Buffer.from('x'));
  file.finishSync(file.beginSync());
  file.write(0, Buffer.from('b'));
  file.write(PAGE_BYTES, Buffer.from('y'));
  file.write(0, Buffer.from('c'));
  const left = outcomes((choose) => {
    const after = content(file.afterPowerCut('f', choose, false));
    return `${String.fromCharCode(after[0]!)}${String.fromCharCode(after[PAGE_BYTES]!)}`;
  });
  expect([...left].sort()).toEqual(['ax', 'ay', 'bx', 'by', 'cx', 'cy']);
});

test('a second power cut loses the writes since the first', () => {
  const file = new TwinFile();
  file.write(0, Buffer.from('old'));
  file.finishSync(file.beginSync());
  const left = file.afterPowerCut('f', nothing, false);
  left.write(0, Buffer.from('new'));
  expect(content(left.afterPowerCut('f', nothing, false)).toString()).toBe('old');
  expect(content(left.afterPowerCut('f', everything, false)).toString()).toBe('new');
});

test('with torn pages, each sector of a page is at a version of its own', () => {
  const file = new TwinFile();
  file.write(0, Buffer.alloc(PAGE_BYTES, 'a'));
  file.finishSync(file.beginSync());
  file.write(0, Buffer.alloc(PAGE_BYTES, 'b'));
  const random = new Prng(7);
  let mixed = 0;
  for (let i = 0; i < 200; i++) {
    const after = content(file.afterPowerCut('f', (count) => random.below(count), true));
    for (let at = 0; at < PAGE_BYTES; at += 512) {
      expect(after.subarray(at, at + 512).every((byte) => byte === after[at])).toBe(true);
    }
    if (after.includes('a') && after.includes('b')) mixed++;
  }
  expect(mixed).toBeGreaterThan(20);
});

test('the file size is lost or kept independently of the data: appended bytes may be zeros, or absent', () => {
  const file = new TwinFile();
  file.write(0, Buffer.from('ab'));
  file.finishSync(file.beginSync());
  file.write(2, Buffer.from('cd'));
  file.allocate(6);
  const left = outcomes((choose) => content(file.afterPowerCut('f', choose, false)).toString());
  expect([...left].sort()).toEqual(['ab', 'ab\0\0', 'ab\0\0\0\0', 'abcd', 'abcd\0\0']);
});

test('truncated bytes may reappear until a sync has returned', () => {
  const file = new TwinFile();
  file.write(0, Buffer.from('abcd'));
  file.finishSync(file.beginSync());
  file.truncate(2);
  file.write(2, Buffer.from('xy'));
  expect(content(file).toString()).toBe('abxy');
  expect(content(file.afterPowerCut('f', nothing, false)).toString()).toBe('abcd');
  expect(content(file.afterPowerCut('f', everything, false)).toString()).toBe('abxy');
  file.finishSync(file.beginSync());
  expect(content(file.afterPowerCut('f', nothing, false)).toString()).toBe('abxy');
});

test('a sync covers what was written before it began, and nothing that came later', () => {
  const file = new TwinFile();
  file.write(0, Buffer.from('a'));
  const mark = file.beginSync();
  file.write(1, Buffer.from('b'));
  expect(file.afterPowerCut('f', nothing, false).size).toBe(0);
  file.finishSync(mark);
  expect(content(file.afterPowerCut('f', nothing, false)).toString()).toBe('a');
});

test('after a failed sync no later one makes its pages durable, unless they are written again', () => {
  const file = new TwinFile();
  file.write(0, Buffer.from('a'));
  file.write(PAGE_BYTES, Buffer.from('x'));
  file.failSync(file.beginSync());
  file.finishSync(file.beginSync());
  expect(content(file.afterPowerCut('f', nothing, false))[0]).toBe(0);
  file.write(1, Buffer.from('b'));
  file.finishSync(file.beginSync());
  const left = content(file.afterPowerCut('f', nothing, false));
  // The page that was written again is on disk as a whole; the other one is still lost.
  expect(left.subarray(0, 2).toString()).toBe('ab');
  expect(left[PAGE_BYTES]).toBe(0);
  expect(file.isDirty).toBe(true);
});

test('directory entries are kept or lost one by one until their directory is synced, and a rename is never half done', () => {
  const fileSystem = new TwinFileSystem();
  fileSystem.createFile('kept').write(0, Buffer.from('k'));
  fileSystem.finishDirectorySync(fileSystem.directory('', ''), fileSystem.beginDirectorySync());
  fileSystem.createFile('new');
  fileSystem.rename('kept', 'moved');
  const left = outcomes((choose) => [...fileSystem.afterPowerCut(choose).files().keys()].join());
  expect([...left].sort()).toEqual(['kept', 'kept,new', 'moved', 'moved,new'].sort());
  fileSystem.finishDirectorySync(fileSystem.directory('', ''), fileSystem.beginDirectorySync());
  expect([...fileSystem.afterPowerCut(nothing).files().keys()]).toEqual(['moved', 'new']);
});

test('a lost directory loses its contents too', () => {
  const fileSystem = new TwinFileSystem();
  fileSystem.createDirectory('d');
  fileSystem.createFile('d/f');
  fileSystem.finishDirectorySync(fileSystem.directory('d', ''), fileSystem.beginDirectorySync());
  expect([...fileSystem.afterPowerCut(nothing).files().keys()]).toEqual([]);
  fileSystem.finishDirectorySync(fileSystem.directory('', ''), fileSystem.beginDirectorySync());
  expect([...fileSystem.afterPowerCut(nothing).files().keys()]).toEqual(['d/', 'd/f']);
});

test('the state after a power cut is durable, and the original file system is unaffected', () => {
  const before = new TwinFileSystem();
  before.createFile('f').write(0, Buffer.from('abc'));
  const after = before.afterPowerCut(everything);
  expect(after.afterPowerCut(nothing).files()).toEqual(after.files());
  before.file('f', '').write(0, Buffer.from('X'));
  expect(after.files().get('f')!.toString()).toBe('abc');
});

const processOn = (fileSystem: TwinFileSystem, faults?) =>
  new TwinProcess(fileSystem, { complete: (_, task) => queueMicrotask(task) }, '/twin', faults);

test('a power cut can leave every state that the model of traced programs allows', async () => {
  for (let seed = 1; seed <= sized(20, 500); seed++) {
    const fileSystem = new TwinFileSystem();
    const files = Object.fromEntries(Object.keys(BASE).map((name) => [name, fileSystem.createFile(name)]));
    for (const [name, file] of Object.entries(files)) {
      file.write(0, BASE[name]);
      file.finishSync(file.beginSync());
    }
    fileSystem.finishDirectorySync(fileSystem.directory('', 'fsync'), fileSystem.beginDirectorySync());
    // The simulated append has one size in its middle, so none may cross two pages.
    const program = programOf(seed, 3);
    if (program.some(({ position, bytes }) => (position % PAGE_BYTES) + bytes?.length > 2 * PAGE_BYTES)) continue;
    for (const { file: name, ...one } of program) {
      const file = files[name];
      if (one.do === 'write') await twinWrite(processOn(fileSystem), name, file, one.position, one.bytes);
      else if (one.do === 'truncate') file.truncate(one.size);
      else if (one.do === 'rename') fileSystem.rename(one.from, one.to);
      else file.finishSync(file.beginSync());
    }
    const left = outcomes((choose) => textOf(fileSystem.afterPowerCut(choose).files()));
    expect(
      imagesAfter(program).filter((image) => !left.has(image)),
      `seed ${seed}`,
    ).toEqual([]);
  }
});

test('a write stores the pages that fit on a full disk, and a share of its bytes before an injected error', async () => {
  const fileSystem = new TwinFileSystem();
  const [full, failing] = ['full', 'failing'].map((name) => fileSystem.createFile(name));
  const bytes = Buffer.alloc(10_000, 1);
  fileSystem.foreignBytes = fileSystem.freeSpace().freeBytes - 5000;
  await expect(twinWrite(processOn(fileSystem), 'full', full, 0, bytes)).rejects.toThrow('ENOSPC');
  fileSystem.failedWriteShare = 1 / 4;
  await expect(
    twinWrite(
      processOn(fileSystem, () => 'EIO'),
      'failing',
      failing,
      0,
      bytes,
    ),
  ).rejects.toThrow('EIO');
  expect([content(full), content(failing)]).toEqual([bytes.subarray(0, PAGE_BYTES), bytes.subarray(0, 2500)]);
});
