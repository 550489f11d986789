// Tests the disk model: what a sync makes durable, what may be lost, and what each kind of image contains.
import { expect, test } from 'vitest';
import type { TraceEvent, TraceKind } from '../../../src/disk/trace.js';
import { DiskModel } from '../../../torture/images/disk-model.js';
import { type Image, type ImageKind, makeImage } from '../../../torture/images/image-kinds.js';
import { seeded } from '../../../torture/images/random.js';

function event(kind: TraceKind, path: string, more: Partial<TraceEvent> = {}): TraceEvent {
  const plain = { file: 1, directory: false, asked: true, sync: 0, position: 0, text: '' };
  return { kind, path, ...plain, length: more.bytes?.length ?? 0, ...more };
}

function play(events: readonly TraceEvent[], base: Image = new Map()): DiskModel {
  const model = new DiskModel(base);
  for (const each of events) model.apply(each);
  return model;
}

const write = (position: number, text: string) => event('write', 'f', { position, bytes: Buffer.from(text) });
const begin = (sync: number) => event('sync-begin', 'f', { sync });
const end = (sync: number, error?: string) => event('sync-end', 'f', { sync, error });
const text = (image: Image | undefined) => image?.get('f')?.toString();

const BASE: Image = new Map([['f', Buffer.from('....')]]);

test('a sync makes durable what was written before it began, once it has ended', () => {
  const events = [write(0, 'a'), begin(1), write(1, 'b')];
  expect(text(makeImage(play(events, BASE), 'none', seeded(1)))).toBe('....');
  expect(text(makeImage(play([...events, end(1)], BASE), 'none', seeded(1)))).toBe('a...');
  expect(text(makeImage(play([...events, end(1)], BASE), 'all', seeded(1)))).toBe('ab..');
});

test('a sync of the first bytes of a file leaves a write beyond them unsynced', () => {
  const events = [write(0, 'a'), write(1, 'bc'), event('sync-begin', 'f', { sync: 1, length: 2 }), end(1)];
  expect(text(makeImage(play(events, BASE), 'none', seeded(1)))).toBe('a...');
});

test('a sync of a range leaves the writes before it unsynced, until the whole file is synced', () => {
  const events = [write(0, 'a'), write(1, 'bc'), event('sync-begin', 'f', { sync: 1, position: 1, length: 3 }), end(1)];
  expect(text(makeImage(play(events, BASE), 'none', seeded(1)))).toBe('.bc.');
  expect(text(makeImage(play([...events, begin(2), end(2)], BASE), 'none', seeded(1)))).toBe('abc.');
});

test('the slower of two concurrent syncs covers only the writes before its start', () => {
  const events = [write(0, 'a'), begin(1), write(1, 'b'), begin(2), end(2), write(2, 'c'), end(1)];
  expect(text(makeImage(play(events, BASE), 'none', seeded(1)))).toBe('ab..');
});

test('writes covered by a failed sync are lost, and no later sync restores them', () => {
  const events = [write(0, 'a'), begin(1), end(1, 'EIO'), write(1, 'b'), begin(2), end(2)];
  expect(text(makeImage(play(events, BASE), 'none', seeded(1)))).toBe('.b..');
});

/** Returns all distinct contents that the file has in crash images of this kind. */
function contents(model: DiskModel, kind: ImageKind): Set<string | undefined> {
  return new Set(Array.from({ length: 300 }, (_, seed) => text(makeImage(model, kind, seeded(seed)))));
}

test('images drop a single unsynced write, or keep a single one', () => {
  const model = play([write(0, 'a'), write(1, 'b'), write(2, 'c')], BASE);
  expect(contents(model, 'drop-one')).toEqual(new Set(['.bc.', 'a.c.', 'ab..']));
  expect(contents(model, 'keep-one')).toEqual(new Set(['a...', '.b..', '..c.']));
});

test('the last write is torn at sector boundaries, losing its start or its end', () => {
  const model = play([write(0, 'first..........'), write(4, 'x'.repeat(16))], BASE);
  const torn = contents(model, 'torn-8');
  expect(torn).toContain('firsxxxx.......');
  expect(torn).toContain(`firsxxxxxxxxxxxx`);
  expect(torn).toContain('first...xxxxxxxxxxxx');
  expect(torn.has('firstxxxxxxxxxxxxxxx')).toBe(false);
});

test('each page can be at any of its versions, independently of the others', () => {
  const page = (byte: string) => byte.repeat(4096);
  const model = play(
    [write(0, page('a') + page('b')), write(0, page('c'))],
    new Map([['f', Buffer.from(page('.') + page('.'))]]),
  );
  const found = new Set([...contents(model, 'pages')].map((all) => `${all![0]}${all![4096] ?? ''}`));
  expect(found).toEqual(new Set(['..', '.b', 'a.', 'ab', 'c.', 'cb']));
});

test('bytes that a truncation cut off do not come back when the file grows', () => {
  const base: Image = new Map([['f', Buffer.from('old old old ')]]);
  const model = play([event('truncate', 'f', { position: 4 }), event('allocate', 'f', { length: 8 })], base);
  const found = contents(model, 'pages');
  expect(found).toEqual(new Set(['old old old ', 'old ', 'old \0\0\0\0']));
});

test('directory entries are lost in order, unless the directory was synced', () => {
  const create = (path: string, file: number) => event('create', path, { file });
  const events = [create('a', 1), event('rename', 'a', { text: 'b' }), create('c', 2)];
  const names = (model: DiskModel) => {
    const images = Array.from({ length: 100 }, (_, seed) => makeImage(model, 'names', seeded(seed)));
    return new Set(images.map((image) => [...(image?.keys() ?? ['settled'])].sort().join()));
  };
  expect(names(play(events))).toEqual(new Set(['', 'a', 'b', 'b,c']));
  const sync = [
    event('sync-begin', '', { directory: true, sync: 1 }),
    event('sync-end', '', { directory: true, sync: 1 }),
  ];
  expect(names(play([...events.slice(0, 2), ...sync, events[2]!]))).toEqual(new Set(['b', 'b,c']));
  expect(names(play([...events, ...sync]))).toEqual(new Set(['settled']));
});

test('a file that a killed process created without tracing it is visible to the next process, but not durable', () => {
  const model = play([]);
  model.nextTrace(new Map(Object.entries({ 'd/': Buffer.alloc(0), 'd/f': Buffer.from('left') })));
  const { node } = [...model.walk()].at(-1);
  expect([`${node.content(() => true)}`, `${node.durable}`]).toEqual(['left', '']);
  model.apply(event('truncate', 'd/f'));
  expect([...model.walk()].map(({ path }) => path)).toEqual(['d', 'd/f']);
  expect(model.root.durable.size).toBe(0);
});
