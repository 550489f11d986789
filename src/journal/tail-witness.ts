/**
 * The tail witness records the end of each replicated log with a relaxed flush mode in shared memory, before every acknowledgement.
 * After a crash, a log that still reaches its recorded end has provably kept all it acknowledged, whatever happened to the page cache
 * or its files. A log without an entry has no proof.
 *
 *   0              16         32          36           40        48           56       64
 *   | directory id | topic id | partition | last epoch | opening | generation | end    |
 *   |              |          | u32       | i32        | f64     | f64        | f64    |
 *
 * One entry per log, little-endian. `opening` is the sequence number of the checkpoint written when the store was opened. It
 * distinguishes the last process's entries from those of earlier ones.
 */
import type { VolatileFile } from '../disk/disk.js';
import { logKey } from './log-state.js';

const ENTRY_BYTES = 64;

export interface Tail {
  readonly generation: number;
  readonly end: number;
  readonly lastEpoch: number;
}

export class TailWitness {
  readonly #file: VolatileFile;
  readonly #directoryId: string;
  readonly #opening: number;
  /** The file position of each log's entry, by `logKey`. A log that is reopened keeps its entry. */
  readonly #positions = new Map<string, number>();

  constructor(file: VolatileFile, directoryId: string, opening: number) {
    this.#file = file;
    this.#directoryId = directoryId;
    this.#opening = opening;
  }

  /** @returns the function that updates this log's entry */
  register(topicId: string, partition: number): (tail: Tail) => void {
    const key = logKey(topicId, partition);
    const position = this.#positions.get(key) ?? this.#positions.size * ENTRY_BYTES;
    this.#positions.set(key, position);
    const entry = Buffer.alloc(ENTRY_BYTES);
    entry.write(this.#directoryId, 0, 'hex');
    entry.write(topicId, 16, 'hex');
    entry.writeUInt32LE(partition, 32);
    entry.writeDoubleLE(this.#opening, 40);
    return ({ lastEpoch, generation, end }) => {
      entry.writeInt32LE(lastEpoch, 36);
      entry.writeDoubleLE(generation, 48);
      entry.writeDoubleLE(end, 56);
      this.#file.write(position, entry);
    };
  }
}

/** Reads the log ends, by `logKey`, that the process identified by `opening` recorded in shared memory. */
export function readTails(file: VolatileFile, directoryId: string, opening: number): Map<string, Tail> {
  const bytes = file.read() ?? Buffer.alloc(0);
  const tails = new Map<string, Tail>();
  for (let at = 0; at + ENTRY_BYTES <= bytes.length; at += ENTRY_BYTES) {
    const entry = bytes.subarray(at, at + ENTRY_BYTES);
    if (entry.toString('hex', 0, 16) !== directoryId || entry.readDoubleLE(40) !== opening) continue;
    tails.set(logKey(entry.toString('hex', 16, 32), entry.readUInt32LE(32)), {
      lastEpoch: entry.readInt32LE(36),
      generation: entry.readDoubleLE(48),
      end: entry.readDoubleLE(56),
    });
  }
  return tails;
}
