/**
 * Reads commands and their bodies back by offset. Finding a record means checking and walking its batch, so the positions of
 * all records nearby are kept for a moment: reads in order then cost only their decoding. A read far from all others
 * checks one batch and keeps one record.
 */
import { type Environment, type Timer, turn } from '../system/environment.js';
import { VarveError } from '../errors/errors.js';
import { scanStep, warmStep } from './committed-records.js';
import type { MachineLog } from './machine-log.js';
import { decodeCommand, isCommand } from './machine-record.js';
import { invalid } from '../errors/arguments.js';

const WINDOW_BYTES = 64 * 1024;
/** The most cached read windows. A machine needs one for each position that it reads from, such as the heads of its queues. */
const MAX_WINDOWS = 32;
/** How long a read window stays cached. It must expire, because it keeps deleted segments mapped and its CRC check goes stale. */
export const KEEP_MS = 1000;
/** A long read gives the event loop a turn after this many windows. */
const WINDOWS_PER_TURN = 16;
/** A read at most this many offsets after another one is taken to be part of a sequence. */
const NEAR = 64;
const NO_BODY = Buffer.alloc(0);

/** A cached range of commands for the offsets [start, end), indexed by offset − start. */
interface Window {
  readonly start: number;
  readonly end: number;
  readonly buffers: readonly (Buffer | undefined)[];
  /** Four positions per command: start and end of the value, then of the body. */
  readonly positions: readonly number[];
}

type Extract<T> = (bytes: Buffer, positions: readonly number[], at: number) => T;

const commandAt: Extract<unknown> = (bytes, positions, at) => decodeCommand(bytes, positions[at]!, positions[at + 1]!);
const bodyAt: Extract<Buffer> = (bytes, positions, at) =>
  positions[at + 3]! > positions[at + 2]! ? bytes.subarray(positions[at + 2], positions[at + 3]) : NO_BODY;

export class CommandReader {
  readonly #log: MachineLog;
  readonly #environment: Environment;
  /** The read windows, the newest first. */
  #windows: Window[] = [];
  #expiry: Timer | undefined;

  constructor(log: MachineLog, environment: Environment) {
    this.#log = log;
    this.#environment = environment;
  }

  commands(offsets: Iterable<number>): Promise<unknown[]> {
    return this.#read(offsets, commandAt);
  }

  bodies(offsets: Iterable<number>): Promise<Buffer[]> {
    return this.#read(offsets, bodyAt);
  }

  clear(): void {
    this.#environment.cancel(this.#expiry);
    this.#expiry = undefined;
    this.#windows = [];
  }

  async #read<T>(offsets: Iterable<number>, extract: Extract<T>): Promise<T[]> {
    const { log, name } = this.#log;
    if (typeof offsets?.[Symbol.iterator] !== 'function') throw invalid('offsets', offsets, 'an array of offsets');
    const found: T[] = [];
    let window: Window | undefined;
    let loaded = 0;
    // Iterate over a copy: the caller's list may be part of a state that changes meanwhile.
    const wanted = [...offsets];
    for (const offset of wanted) {
      if (window === undefined || !holds(window, offset)) window = this.#windows.find((each) => holds(each, offset));
      if (window === undefined || offset < log.start || !Number.isInteger(offset)) {
        if (++loaded % WINDOWS_PER_TURN === 0) await turn(this.#environment);
        const isAlone =
          !isNear(offset, wanted[found.length + 1]) && !this.#windows.some(({ end }) => isNear(end, offset));
        await warmStep(log, offset, isAlone ? 1 : WINDOW_BYTES, false);
        window = this.#keep(isAlone ? this.#loadOne(offset) : this.#load(offset));
      }
      const index = offset - window.start;
      const bytes = window.buffers[index];
      if (bytes === undefined)
        throw new VarveError('INVALID_ARGUMENT', `${name}: there is no command at offset ${offset}`);
      found.push(extract(bytes, window.positions, 4 * index));
    }
    return found;
  }

  #load(offset: number): Window {
    const buffers: (Buffer | undefined)[] = [];
    const positions: number[] = [];
    let start = offset;
    const end = scanStep(this.#log.log, offset, WINDOW_BYTES, (at, _time, bytes, key, keyLength, value, length) => {
      if (buffers.length === 0) start = Math.min(at, offset);
      // Add empty slots for the offsets of control batches.
      while (start + buffers.length < at) {
        buffers.push(undefined);
        positions.push(0, 0, 0, 0);
      }
      buffers.push(ifCommand(bytes, value, length));
      positions.push(value, value + length, key, key + keyLength);
    });
    return { start, end, buffers, positions };
  }

  #loadOne(offset: number): Window {
    let window: Window = { start: offset, end: offset, buffers: [], positions: [] };
    scanStep(this.#log.log, offset, 1, (at, _time, bytes, key, keyLength, value, length) => {
      if (at !== offset) return at < offset;
      const positions = [value, value + length, key, key + keyLength];
      window = { start: at, end: at + 1, buffers: [ifCommand(bytes, value, length)], positions };
      return false;
    });
    return window;
  }

  #keep(window: Window): Window {
    this.#windows = [window, ...this.#windows.slice(0, MAX_WINDOWS - 1)];
    if (this.#expiry === undefined) {
      this.#expiry = this.#environment.after(KEEP_MS, () => this.clear());
      this.#expiry.unref();
    }
    return window;
  }
}

function holds({ start, end }: Window, offset: number): boolean {
  return offset >= start && offset < end;
}

function isNear(from: number, to: number | undefined): boolean {
  return to !== undefined && to >= from && to <= from + NEAR;
}

function ifCommand(bytes: Buffer, value: number, length: number): Buffer | undefined {
  return length > 0 && isCommand(bytes[value]) ? bytes : undefined;
}
