/**
 * Keeps the two checkpoint files of an open store current (journal/checkpoint.ts has the format).
 *
 * Each checkpoint is appended to both as a delta, one after the other, and counts once both have it. So a crash tears at most
 * one, and either can stand in for the other. A file whose deltas have outgrown its snapshot is replaced by a new snapshot.
 *
 * What can go wrong: after DISK_FULL, one file may already hold the failed checkpoint. It describes the disk correctly, but the
 * next delta cannot follow it, so that file is replaced.
 */
import type { Disk } from '../disk/disk.js';
import { isDiskFull } from '../disk/disk-errors.js';
import { invariant } from '../errors/errors.js';
import {
  assembleCheckpoint,
  CHECKPOINT_FILE,
  type CheckpointHead,
  type DeltaHead,
  encodeLogState,
  Format,
  PREVIOUS_CHECKPOINT_FILE,
} from '../journal/checkpoint.js';
import type { LogState } from '../journal/log-state.js';
import { diffRows } from '../journal/row-patch.js';
import type { TimeSlice } from './time-slice.js';

/** A checkpoint file is rewritten at this multiple of its snapshot. Higher values write less, but slow recovery. */
const MAX_GROWTH = 3;

/** The logs' states, keyed by `logKey`. */
type Rows = ReadonlyMap<string, LogState>;

interface Copy {
  readonly path: string;
  sequence: number;
  snapshotBytes: number;
  length: number;
}

export class CheckpointFiles {
  readonly #disk: Disk;
  readonly #copies: readonly Copy[];
  /** The number of the last checkpoint that both files have. */
  #sequence: number;
  #rows: Rows;

  /** Starts with both files as snapshots of `rows`, with the given lengths. */
  constructor(disk: Disk, sequence: number, rows: Rows, lengths: readonly [current: number, previous: number]) {
    this.#disk = disk;
    this.#sequence = sequence;
    this.#rows = rows;
    this.#copies = [CHECKPOINT_FILE, PREVIOUS_CHECKPOINT_FILE].map((path, i) => ({
      path,
      sequence,
      snapshotBytes: lengths[i]!,
      length: lengths[i]!,
    }));
  }

  /** Writes a checkpoint. An unchanged log must have the same row object as before. */
  async write(head: CheckpointHead, rows: Rows, slice: TimeSlice): Promise<void> {
    const delta = await this.#encodeDelta(head, rows, slice);
    let snapshot: Buffer | undefined;
    for (const copy of this.#copies) {
      invariant(head.sequence > copy.sequence, `checkpoint ${head.sequence} follows checkpoint ${copy.sequence}`);
      const canAppend =
        copy.sequence === this.#sequence && ((await this.#disk.fileSize(copy.path)) ?? 0) >= copy.length;
      if (!canAppend || copy.length + delta.length > MAX_GROWTH * copy.snapshotBytes) {
        snapshot ??= await encodeSnapshot(head, rows, Format.Open, slice);
        try {
          await this.#disk.replaceFile(copy.path, snapshot);
          Object.assign(copy, { sequence: head.sequence, snapshotBytes: snapshot.length, length: snapshot.length });
          continue;
        } catch (error) {
          // If a snapshot does not fit on the disk, the delta still may.
          if (!canAppend || !isDiskFull(error)) throw error;
        }
      }
      await this.#disk.writeFile(copy.path, copy.length, delta, { unreferenced: true });
      copy.sequence = head.sequence;
      copy.length += delta.length;
    }
    this.#sequence = head.sequence;
    this.#rows = rows;
  }

  /** Writes the checkpoint of a clean close, in a format that every release can read. */
  async writeLast(head: CheckpointHead, rows: Rows, slice: TimeSlice): Promise<void> {
    invariant(head.sequence > this.#sequence, `checkpoint ${head.sequence} follows checkpoint ${this.#sequence}`);
    await this.#disk.replaceFile(CHECKPOINT_FILE, await encodeSnapshot(head, rows, Format.Closed, slice));
  }

  async #encodeDelta(head: CheckpointHead, rows: Rows, slice: TimeSlice): Promise<Buffer> {
    const patches: Buffer[] = [];
    for (const [key, row] of rows) {
      const before = this.#rows.get(key);
      if (before === row) continue;
      patches.push(Buffer.from(JSON.stringify(diffRows(key, before, row))));
      if (slice.isOver) await slice.next();
    }
    const deleted = [...this.#rows.keys()].filter((key) => !rows.has(key));
    return assemble({ ...head, follows: this.#sequence, deleted }, patches, Format.Open, slice);
  }
}

async function encodeSnapshot(head: CheckpointHead, rows: Rows, format: Format, slice: TimeSlice): Promise<Buffer> {
  const encoded: Buffer[] = [];
  for (const row of rows.values()) {
    encoded.push(encodeLogState(row));
    if (slice.isOver) await slice.next();
  }
  return assemble(head, encoded, format, slice);
}

async function assemble(
  head: CheckpointHead | DeltaHead,
  rows: readonly Buffer[],
  format: Format,
  slice: TimeSlice,
): Promise<Buffer> {
  const assembly = assembleCheckpoint(head, rows, format);
  for (;;) {
    const { done, value } = assembly.next();
    if (done) return value;
    if (slice.isOver) await slice.next();
  }
}
