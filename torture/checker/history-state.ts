/**
 * State shared by the checks: partitions with their settings, and the tables of sends and records. A record is identified by its
 * partition and value; a send carries one or more of them. Rows are numbers, columns typed arrays: about 150 bytes a record.
 */
import type { Findings } from './anomaly.js';
import { entryOf, Integers, Numbers, OffsetPages, RunningMaximum } from './columns.js';
import type { Name, Outcome, Send } from './operation.js';
import { ACKS_ALL, type PermittedLoss } from './permitted-loss.js';
import type { ResolvedSettings } from './settings.js';

/** Assigns numbers to names, in order of appearance. */
export class Names {
  readonly #numbers = new Map<string, number>();
  readonly #names: string[] = [];

  number(name: Name): number {
    const text = String(name);
    return entryOf(this.#numbers, text, () => this.#names.push(text) - 1);
  }

  name(number: number): string {
    return this.#names[number] as string;
  }
}

export const OUTCOMES: readonly Outcome[] = ['ok', 'failed', 'unknown'];
export const OK = 0;
export const FAILED = 1;
export const UNKNOWN = 2;

export class Sends {
  readonly line = new Integers();
  readonly partition = new Integers();
  readonly producer = new Integers();
  readonly begin = new Numbers();
  readonly time = new Numbers();
  /** Each send's acknowledged offset; −1 if it has none. */
  readonly offset = new Numbers();
  /** Each send's leader epoch; −1 if unknown. */
  readonly epoch = new Integers();
  readonly node = new Integers();
  readonly acks = new Integers();
  readonly outcome = new Integers();
  readonly attempts = new Integers();
  /** Each send's producer id; −1 if it is not idempotent. In the transaction column, −1 means no transaction. */
  readonly producerId = new Integers();
  readonly producerEpoch = new Integers();
  readonly sequence = new Integers();
  readonly transaction = new Integers();
  readonly duplicate = new Integers();
  readonly tombstone = new Integers();
  /** A send's records are members[start, start + count). */
  readonly start = new Integers();
  readonly count = new Integers();
  readonly members = new Integers();

  record(send: number, index = 0): number {
    return this.members.at(this.start.at(send) + index);
  }

  get length(): number {
    return this.line.length;
  }
}

export class Records {
  readonly partition = new Integers();
  /** The record's first send; −1: none yet. */
  readonly send = new Integers();
  /** The record's index in that send. */
  readonly index = new Integers();
  /** Each record's key; −1 if it has none. */
  readonly key = new Integers();
  readonly timestamp = new Numbers();
  /** The offset of the first read; −1: never read. */
  readonly offset = new Numbers();
  readonly seenLine = new Integers();
  readonly seenTime = new Numbers();
  /** For each record, the start time of the most recently started read that returned it at `offset`. */
  readonly lastBegin = new Numbers();
  readonly lastLine = new Integers();
  /** Time of the first read_committed read; Infinity: never. */
  readonly committedTime = new Numbers();
  readonly committedLine = new Integers();
  /** The leader epoch that a read reported; −1: unknown. */
  readonly epoch = new Integers();
  readonly value: string[] = [];
  readonly moreSends = new Map<number, { readonly send: number; readonly index: number }[]>();
  readonly moreSightings = new Map<number, Sighting[]>();

  get length(): number {
    return this.send.length;
  }

  add(partition: number, value: string): number {
    this.partition.push(partition);
    this.index.push(0);
    this.key.push(-1);
    this.timestamp.push(Number.NaN);
    this.offset.push(-1);
    this.seenLine.push(0);
    this.seenTime.push(Number.POSITIVE_INFINITY);
    this.lastBegin.push(Number.NEGATIVE_INFINITY);
    this.lastLine.push(0);
    this.committedTime.push(Number.POSITIVE_INFINITY);
    this.committedLine.push(0);
    this.epoch.push(-1);
    this.value.push(value);
    return this.send.push(-1);
  }

  *sendsOf(record: number): Generator<{ readonly send: number; readonly index: number }> {
    if (this.send.at(record) < 0) return;
    yield { send: this.send.at(record), index: this.index.at(record) };
    yield* this.moreSends.get(record) ?? [];
  }

  sightingsOf(record: number): readonly Sighting[] {
    if (this.offset.at(record) < 0) return [];
    const first: Sighting = {
      offset: this.offset.at(record),
      line: this.seenLine.at(record),
      time: this.seenTime.at(record),
      lastBegin: this.lastBegin.at(record),
      lastLine: this.lastLine.at(record),
    };
    const more = this.moreSightings.get(record);
    return more === undefined ? [first] : [first, ...more];
  }
}

export interface Sighting {
  readonly offset: number;
  /** Line and completion time of the first read. */
  readonly line: number;
  readonly time: number;
  lastBegin: number;
  lastLine: number;
}

/** A range [from, to) that a poll skipped. */
export interface Missed {
  readonly from: number;
  readonly to: number;
  readonly line: number;
  readonly begin: number;
  readonly time: number;
  readonly isCommitted: boolean;
  readonly consumer: string;
}

/** A poll returned `later` at an offset where `earlier` had been read. */
export interface ReadConflict {
  readonly offset: number;
  readonly earlier: number;
  readonly earlierLine: number;
  readonly later: number;
  readonly laterLine: number;
}

export class Partition {
  readonly name: string;
  readonly number: number;
  readonly settings: ResolvedSettings;
  readonly values = new Map<string, number>();
  /** The first record that was read at each offset; `acknowledgedAt` is the same for acknowledgements. */
  readonly readAt = new OffsetPages();
  readonly acknowledgedAt = new OffsetPages();
  readonly missed: Missed[] = [];
  readonly readConflicts: ReadConflict[] = [];
  /** The latest read at each offset where several records were read. */
  readonly latestAt = new Map<number, { readonly record: number; readonly time: number; readonly line: number }>();
  /** Pairs of sends whose different records were acknowledged at one offset. */
  readonly acknowledgedConflicts: { readonly offset: number; readonly earlier: number; readonly later: number }[] = [];
  /** The log start as reported to any observer. */
  readonly logStart = new RunningMaximum();
  /** The final reads cover [finalFrom, finalNext); finalNext is −1 if there are none. */
  finalFrom = Number.POSITIVE_INFINITY;
  finalNext = -1;
  finalBegin = Number.POSITIVE_INFINITY;
  finalLine = 0;
  /** At least one final read was `read_committed`. */
  isFinalCommitted = false;
  /** Deletion was requested below this offset. */
  askedToDelete = 0;

  constructor(name: string, number: number, settings: ResolvedSettings) {
    this.name = name;
    this.number = number;
    this.settings = settings;
  }

  get highestLogStart(): number {
    return Math.max(this.settings.logStart, this.logStart.latest);
  }
}

export interface HistoryState {
  readonly findings: Findings;
  readonly permittedLoss: PermittedLoss;
  readonly partitions: Partition[];
  readonly sends: Sends;
  readonly records: Records;
  readonly producers: Names;
  readonly producerIds: Names;
  readonly transactions: Names;
  readonly nodes: Names;
  readonly keys: Names;
}

export function acksNumber(acks: Send['acks']): number {
  return acks === undefined || acks === 'all' ? ACKS_ALL : acks;
}
