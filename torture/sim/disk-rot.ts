/**
 * Corrupts simulated disks and tracks the damage: flipped bits, and truncated or missing segment files. Every durable committed
 * batch stays intact on at least one replica, so all damage must be found and repaired.
 */
import { baseOffsetAt, batchSizeAt, lastOffsetAt } from '../../src/record/record-batch.js';
import type { Prng } from '../../harness/prng.js';
import { PartitionReferee } from './cluster-referee.js';
import type { SimHistory } from './sim-history.js';
import type { SimNode } from './sim-node.js';
import { TwinFile } from '../twin/twin-file.js';

/** A partition whose files may be corrupted. */
export interface RottenPlace {
  readonly name: string;
  readonly committedEnd: number;
  startOn(node: number): number;
  /** Whether a node had the range durably at the last observation. */
  hasDurably(node: number, from: number, to: number): boolean;
  /** The first offset that a node has checked so recently that it may read it again without a check. */
  freshFrom?(node: number): number;
}

interface Range {
  readonly node: SimNode;
  /** Index into `places`. */
  readonly partition: number;
  /** The path of the corrupted file; undefined if the fault deleted the file or its tail. */
  readonly path: string | undefined;
  /** The file's original path. */
  readonly file: string;
  readonly from: number;
  readonly to: number;
  /** The end of the last file was destroyed while the node was down: recovery detects this by itself. */
  readonly isTail?: boolean;
  /** The original value of the changed byte. */
  readonly was?: { readonly position: number; readonly byte: number };
}

interface StoredBatch {
  readonly path: string;
  readonly position: number;
  readonly size: number;
  readonly from: number;
  readonly to: number;
}

/** Corruption this close to the log end could be taken for a torn write. */
const YOUNG_OFFSETS = 60;
const HEADER_BYTES = 61;
/** The header bytes before the CRC: base offset, length, leader epoch and magic. */
const BYTES_BEFORE_CRC = 17;
/** Identifies a segment by directory and base offset, which repair and compaction leave unchanged. */
const segmentOf = (path: string): string => /^(.*\/\d{20})[^/]*\.log$/.exec(path)?.[1] ?? '';

export class DiskRot {
  readonly #nodes: readonly SimNode[];
  readonly #places: readonly RottenPlace[];
  readonly #history: SimHistory;
  readonly #isEnabled: boolean;
  #ranges: Range[] = [];

  /** @param isEnabled false: no corruption is injected */
  constructor(nodes: readonly SimNode[], places: readonly RottenPlace[], history: SimHistory, isEnabled: boolean) {
    this.#isEnabled = isEnabled;
    this.#nodes = nodes;
    this.#places = places;
    this.#history = history;
  }

  /** Whether all damage was repaired, or deleted, compacted away or overwritten by journal replay before detection. */
  get isRepaired(): boolean {
    return this.#ranges.every((range) => this.#isGone(range));
  }

  #isGone({ node, partition, path, to, was }: Range): boolean {
    const file = path === undefined ? undefined : node.machine.fileSystem.find(path, 'stat');
    const isReplaced = path !== undefined && file === undefined;
    const isAsItWas = was !== undefined && file instanceof TwinFile && file.bytes[was.position] === was.byte;
    return isReplaced || isAsItWas || this.#places[partition]!.startOn(node.id) >= to;
  }

  /** Whether corruption was injected into this replica. */
  isExpected(node: SimNode, partition: number): boolean {
    return this.#ranges.some((range) => range.node === node && range.partition === partition);
  }

  /** Called when the node's disk is replaced. */
  replaced(node: SimNode): void {
    this.#ranges = this.#ranges.filter((range) => range.node !== node);
  }

  /** Called after a repair, which may not cover all damage. Only files that were replaced count as repaired. */
  repaired(node: SimNode, partition: number): void {
    const files = [...node.machine.fileSystem.files()].map(([path]) => path);
    this.#ranges = this.#ranges.filter((range) => {
      if (range.node !== node || range.partition !== partition) return true;
      return !files.some((path) => path !== range.file && segmentOf(path) === segmentOf(range.file));
    });
  }

  /** Flips a bit in a stored batch. @returns false if no batch can safely be damaged now */
  flipBit(node: SimNode, random: Prng): boolean {
    const partition = random.below(this.#places.length);
    const batches = this.#batchesOf(node, partition).filter((batch) => this.#mayRot(node, partition, batch));
    if (batches.length === 0) return false;
    const batch = random.pick(batches);
    this.#flip(node, partition, batch, random.below(batch.size), random);
    return true;
  }

  /**
   * Damages what the node is about to serve: a batch's records, its header outside the CRC, or the length of a closed segment's file.
   * @returns the offset at which a reader meets the damage; undefined when nothing may be damaged now
   */
  damageForReader(node: SimNode, partition: number, random: Prng): number | undefined {
    const all = this.#batchesOf(node, partition);
    const batches = all.filter((batch) => this.#mayRot(node, partition, batch));
    if (batches.length === 0) return undefined;
    const batch = random.pick(batches);
    const { path, position, from } = batch;
    const rest = all.filter((each) => each.path === path && each.position >= position);
    const mayShorten =
      path !== all.at(-1)!.path && this.#isIntact(node, path) && rest.every((each) => batches.includes(each));
    if (mayShorten && random.chance(0.5)) {
      node.machine.fileSystem.shorten(path, position + random.below(HEADER_BYTES));
      this.#note({ node, partition, path, file: path, from, to: rest.at(-1)!.to });
    } else {
      this.#flip(node, partition, batch, random.below(random.pick([BYTES_BEFORE_CRC, batch.size])), random);
    }
    return from;
  }

  /**
   * Truncates or removes a partition's last file on a node that is down. Unsynced batches may be destroyed even without another copy.
   * @returns false when nothing may be destroyed now
   */
  loseTail(node: SimNode, partition: number, random: Prng): boolean {
    const place = this.#places[partition] as RottenPlace & Pick<PartitionReferee, 'cursorsOn'>;
    const { end, durable } = place.cursorsOn(node.id);
    const batches = this.#batchesOf(node, partition);
    const last = batches.at(-1);
    if (last?.to !== end || this.isExpected(node, partition)) return false;
    const isRepairable = (batch: StoredBatch): boolean =>
      this.#intactCopies(node, partition, batch).some(({ id }) => place.cursorsOn(id).highWatermark >= batch.to);
    const mustStay = (batch: StoredBatch): boolean =>
      batch.path !== last.path || (batch.from < durable && !isRepairable(batch));
    const tail = batches.slice(batches.findLastIndex(mustStay) + 1);
    if (tail.length === 0) return false;
    // Choose a position mostly near the end, where the unsynced batches are.
    const { path, position, from } = random.pick(tail.slice(-random.pick([1, 5, tail.length])));
    if (position === 0) removeDurably(node, path);
    else node.machine.fileSystem.shorten(path, position + random.below(HEADER_BYTES));
    // Do not record this in the history as corruption, which a log must report: an unsynced tail may just be missing.
    this.#ranges.push({ node, partition, path: undefined, file: path, from, to: end, isTail: true });
    this.#noteLostTail(node, partition, from);
    return true;
  }

  /** Clears the record of lost tails. Called when the node is running and reports no corruption in the partition. */
  sound(node: SimNode, partition: number): void {
    const isOver = (range: Range): boolean =>
      range.isTail === true && range.node === node && range.partition === partition;
    if (this.#ranges.some(isOver)) this.#ranges = this.#ranges.filter((range) => !isOver(range));
  }

  #flip(
    node: SimNode,
    partition: number,
    { path, position, from, to }: StoredBatch,
    byteInBatch: number,
    random: Prng,
  ): void {
    const { fileSystem } = node.machine;
    const at = position + byteInBatch;
    const byte = fileSystem.file(path, 'rot').bytes[at]!;
    fileSystem.flipBits(path, at, 1 << random.below(8));
    this.#note({ node, partition, path, file: path, from, to, was: { position: at, byte } });
  }

  /** Whether the file has no injected damage. That matters because batches after a corrupted header cannot be listed. */
  #isIntact(node: SimNode, path: string): boolean {
    return !this.#ranges.some((range) => range.node === node && range.file === path);
  }

  #noteLostTail(node: SimNode, partition: number, from: number): void {
    const place = this.#places[partition];
    if (!(place instanceof PartitionReferee)) return;
    place.lostTail(node.id, from);
    node.lostTail(partition, from);
  }

  /** Deletes a segment file of a node that is down. @returns false when no file may be lost now */
  loseFile(node: SimNode, random: Prng): boolean {
    const partition = random.below(this.#places.length);
    const batches = this.#batchesOf(node, partition);
    const kept = new Set(batches.filter((batch) => !this.#mayRot(node, partition, batch)).map(({ path }) => path));
    // Keep files that are already damaged: batches after a corrupted header cannot be listed, and may be the only copy.
    for (const range of this.#ranges) if (range.node === node) kept.add(range.file);
    const lost = batches.filter(({ path }) => !kept.has(path));
    if (lost.length === 0) return false;
    const { path } = random.pick(lost);
    removeDurably(node, path);
    const inside = lost.filter((batch) => batch.path === path);
    this.#note({ node, partition, path: undefined, file: path, from: inside[0]!.from, to: inside.at(-1)!.to });
    if (path === batches.at(-1)!.path) this.#noteLostTail(node, partition, inside[0]!.from);
    return true;
  }

  #note(range: Range): void {
    this.#ranges.push(range);
    const { node, partition, from: offset, to } = range;
    const isRepaired = (): boolean => !this.#ranges.includes(range) || this.#isGone(range);
    node.damaged(this.#places[partition]!.name, { from: offset, to, isRepaired });
    this.#history.add({
      op: 'fault',
      fault: 'bit-rot',
      nodes: [node.id],
      partition: this.#places[partition]!.name,
      offset,
    });
  }

  #mayRot(node: SimNode, partition: number, { from, to }: Pick<Range, 'from' | 'to'>): boolean {
    const place = this.#places[partition]!;
    if (to > place.committedEnd - YOUNG_OFFSETS || !place.hasDurably(node.id, from, to)) return false;
    if (to > (place.freshFrom?.(node.id) ?? Infinity)) return false;
    return this.#intactCopies(node, partition, { from, to }).length > 0;
  }

  /** The other nodes that have these offsets on disk. Empty if corruption is disabled. */
  #intactCopies(node: SimNode, partition: number, { from, to }: Pick<Range, 'from' | 'to'>): SimNode[] {
    const place = this.#places[partition]!;
    return this.#nodes.filter((other) => {
      if (!this.#isEnabled || other === node || !place.hasDurably(other.id, from, to)) return false;
      const isRotten = (range: Range): boolean => range.node === other && range.partition === partition;
      return !this.#ranges.some((range) => isRotten(range) && range.from < to && from < range.to);
    });
  }

  #batchesOf(node: SimNode, partition: number): StoredBatch[] {
    const found: StoredBatch[] = [];
    const isLog = new RegExp(`/${this.#places[partition]!.name}\\.[0-9a-f]+/\\d{20}[^/]*\\.log$`);
    for (const [path, bytes] of node.machine.fileSystem.files()) {
      if (!isLog.test(`/${path}`)) continue;
      for (let position = 0; position + HEADER_BYTES <= bytes.length; ) {
        const size = batchSizeAt(bytes, position);
        // An offset of 2^48 or more means a corrupted header.
        if (size < HEADER_BYTES || position + size > bytes.length || bytes.readUInt16BE(position) !== 0) break;
        const [from, to] = [baseOffsetAt(bytes, position), lastOffsetAt(bytes, position) + 1];
        found.push({ path, position, size, from, to });
        position += size;
      }
    }
    // Skip overlapping files: compaction is about to replace one, so its damage would go unnoticed.
    const overlaps = (one: StoredBatch): boolean =>
      found.some((other) => other.path !== one.path && other.from < one.to && one.from < other.to);
    const doubled = new Set(found.filter(overlaps).map(({ path }) => path));
    return found.filter(({ path }) => !doubled.has(path));
  }
}

function removeDurably({ machine: { fileSystem } }: SimNode, path: string): void {
  fileSystem.unlink(path);
  const mark = fileSystem.beginDirectorySync();
  fileSystem.finishDirectorySync(fileSystem.directory(path.slice(0, path.lastIndexOf('/')), 'rot'), mark);
}
