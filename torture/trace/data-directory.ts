/** Reads a program's data directory as an image, and puts an image in its place. */
import { createHash } from 'node:crypto';
import {
  chmodSync,
  lchownSync,
  linkSync,
  lstatSync,
  lutimesSync,
  mkdirSync,
  readdirSync,
  readlinkSync,
  rmSync,
  type Stats,
  symlinkSync,
} from 'node:fs';
import { join } from 'node:path';
import { FileContent } from './file-content.js';

/** Images are held in memory, several at a time. Holes do not count. */
export const IMAGE_BYTES_MAX = 256 * 2 ** 20;
/** Node.js cannot seek past a hole, so holes take time to read. */
const SPARSE_BYTES_MAX = 16 * 2 ** 30;
/** Up to this size, comparing a file is faster than writing it anew. */
const COMPARED_BYTES_MAX = 256 * 1024;
const STAT_BLOCK_BYTES = 512;

export interface Inode {
  readonly kind: 'file' | 'directory' | 'symlink';
  readonly mode: number;
  readonly mtimeMs: number;
  /** The bytes of a file, or the target of a symbolic link. */
  readonly content: FileContent;
}

/** Inodes by their relative paths, each directory before what it contains. Hard links share one object. */
export type Image = ReadonlyMap<string, Inode>;

/**
 * Whether a file means nothing after a reboot, and is left out of images. A pid file may name a live process here, since the machine
 * did not really restart. SQLite rebuilds its shared memory file, the only one that it writes through a mapping.
 */
export function isVolatile(path: string): boolean {
  return /\.pid$|-shm$/.test(path);
}

export const isWithin = (path: string, directory: string): boolean =>
  `${path}/`.startsWith(directory === '/' ? directory : `${directory}/`);

function entriesOf(root: string, directory = ''): [path: string, stats: Stats][] {
  return readdirSync(join(root, directory)).flatMap((name): [string, Stats][] => {
    const path = join(directory, name);
    const stats = lstatSync(join(root, path));
    return [[path, stats], ...(stats.isDirectory() ? entriesOf(root, path) : [])];
  });
}

/** Why an image cannot represent the directory; undefined if it can. */
export function whyNoImage(root: string): string | undefined {
  const all = entriesOf(root).map(([, stats]) => stats);
  const dataBytes = all.reduce((sum, { size, blocks }) => sum + Math.min(size, blocks * STAT_BLOCK_BYTES), 0);
  if (dataBytes > IMAGE_BYTES_MAX) return `its data is larger than ${IMAGE_BYTES_MAX / 2 ** 20} MiB`;
  const sparseBytes = all.reduce((sum, { size }) => sum + size, 0);
  return sparseBytes > SPARSE_BYTES_MAX
    ? `its sparse files are larger than ${SPARSE_BYTES_MAX / 2 ** 30} GiB`
    : undefined;
}

/** @returns undefined for a socket, a pipe or a device */
function readInode(path: string, stats: Stats): Inode | undefined {
  const attributes = { mode: stats.mode & 0o7777, mtimeMs: stats.mtimeMs };
  if (stats.isDirectory()) return { kind: 'directory', ...attributes, content: FileContent.EMPTY };
  if (isVolatile(path)) return undefined;
  if (stats.isFile()) return { kind: 'file', ...attributes, content: FileContent.load(path) };
  if (!stats.isSymbolicLink()) return undefined;
  return { kind: 'symlink', ...attributes, content: FileContent.of(readlinkSync(path, 'buffer')) };
}

export function readImage(root: string): Image {
  const image = new Map<string, Inode>();
  const byNumber = new Map<bigint, Inode>();
  for (const [path, stats] of entriesOf(root)) {
    const { ino } = lstatSync(join(root, path), { bigint: true });
    const inode = byNumber.get(ino) ?? readInode(join(root, path), stats);
    if (inode === undefined) continue;
    byNumber.set(ino, inode);
    image.set(path, inode);
  }
  return image;
}

/** Differs for images that differ in a name, a hard link, an attribute or a byte. */
export function digestOf(image: Image): string {
  const hash = createHash('sha256');
  const latestNames = new Map<Inode, string>();
  for (const [path, inode] of image) {
    hash.update(JSON.stringify([path, latestNames.get(inode), { ...inode, content: inode.content.digest }]));
    latestNames.set(inode, path);
  }
  return hash.digest('base64');
}

/** Deletes what differs from the image. @returns the directories and small files that can stay */
function removeOthers(root: string, image: Image): Set<string> {
  const entries = entriesOf(root);
  for (const [path, stats] of entries) if (stats.isDirectory()) chmodSync(join(root, path), 0o700);
  const kept = new Set<string>();
  for (const [path, stats] of entries.reverse()) {
    const full = join(root, path);
    const inode = image.get(path);
    const isComparable = stats.isFile() && stats.nlink === 1 && stats.size <= COMPARED_BYTES_MAX;
    const isSame = stats.isDirectory()
      ? inode?.kind === 'directory'
      : isComparable && inode?.kind === 'file' && inode.content.equals(FileContent.load(full));
    if (isSame) kept.add(path);
    else rmSync(full, { recursive: true });
  }
  return kept;
}

/** Everything belongs to the owner of `root` afterwards. */
export function writeImage(root: string, image: Image): void {
  const kept = removeOthers(root, image);
  const { uid, gid } = lstatSync(root);
  const written = new Map<Inode, string>();
  for (const [path, inode] of image) {
    const full = join(root, path);
    if (written.has(inode)) {
      rmSync(full, { force: true });
      linkSync(written.get(inode)!, full);
      continue;
    }
    written.set(inode, full);
    if (kept.has(path)) continue;
    if (inode.kind === 'directory') mkdirSync(full, 0o700);
    else if (inode.kind === 'symlink') symlinkSync(inode.content.bytes(), full);
    else inode.content.save(full);
    if (uid !== process.getuid!()) lchownSync(full, uid, gid);
  }
  // Attributes come last, since a directory may be read-only, and each new entry changes its time.
  for (const [{ kind, mode, mtimeMs }, full] of [...written].reverse()) {
    lutimesSync(full, mtimeMs / 1000, mtimeMs / 1000);
    if (kind !== 'symlink') chmodSync(full, mode);
  }
}
