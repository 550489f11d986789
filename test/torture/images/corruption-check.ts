/**
 * Opens a damaged directory with the real store, and reports everything that it does wrong. The expected contents come
 * from the recording, parsed by an independent reader (true-batches.ts), not by recovery. The checks:
 *
 *   every record read was appended, at that offset, byte for byte
 *   every acknowledged record is there, or its read (or the opening) fails with a typed error that names a file
 *   the log ends where it would without the damage, or earlier only if nothing else recorded the damaged bytes
 *   (a relaxed flush, a direct flush without its mark, the end of the journal)
 *   term, vote and memberships are those that were acknowledged
 *   lookups by timestamp, dedupe and read_committed are correct, or fail with a typed error
 *   verify reports the differences in rolled segments, and nothing else
 *   no durable byte of a segment is changed or truncated
 *   an append lands at the log end, and reopening shows the same contents
 */
import { chmodSync, existsSync, readFileSync, renameSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { VarveError } from '../../../src/errors/errors.js';
import type { Log, VerifyReport } from '../../../src/log/log.js';
import type { Store } from '../../../src/store/partition-store.js';
import { expectAnswers, expectCommitted } from '../../log/producers/producer-answers.js';
import { producedBatch } from '../../../torture/images/produced-batch.js';
import { bootOf, openAt, type Recording, recordsIn, type TrueLog } from './corruption-store.js';
import {
  bytesOf,
  configurationText,
  differences,
  isLinked,
  isLostLink,
  recordsDiffer,
  segmentsOf,
  viewProblem,
} from './corruption-truth.js';
import { changedFrom, type Damage, type DamageKind, isJournalEnd } from './damage.js';
import { DERIVED } from './file-regions.js';
import type { Scratch } from '../../../torture/images/scratch.js';
import type { BatchOnDisk } from './true-batches.js';

export const OUTCOMES = ['served right', 'rebuilt', 'reported', 'typed error', 'documented limit'] as const;
export type Outcome = (typeof OUTCOMES)[number];

export interface Verdict {
  readonly outcome: Outcome;
  readonly problems: readonly string[];
}

const CODES: readonly string[] = [
  'CORRUPT_LOG',
  'CORRUPT_JOURNAL',
  'CORRUPT_CHECKPOINT',
  'DIRECTORY_MISMATCH',
  'DISK_FAILED',
];
const ALL = 64 * 1024 * 1024;
/** The hang limit, in seconds that this process actually ran, so that a suspended process does not count as hanging. */
const HANG_SECONDS = 60;
const TIMESTAMPS = 10;
/** Damage kinds that put valid batches in the wrong place. */
const EXCHANGES: readonly DamageKind[] = ['swap', 'foreign', 'misdirect'];

/** Hooks that simulate a faulty store, for testing this checker. */
export interface Lie {
  /** Runs after the store is closed, before its files are checked. */
  readonly afterClose?: (directory: string, damage: Damage) => void;
  /** Wraps the log that the checker reads. */
  readonly shown?: (log: Log) => Log;
}

export async function checkDamage(
  recording: Recording,
  damage: Damage,
  scratch: Scratch,
  lie: Lie = {},
): Promise<Verdict> {
  const directory = scratch.directory(damage.files);
  const elsewhere = scratch.directory();
  placeLink(damage, directory, elsewhere);
  if (damage.isUnreadable) chmodSync(join(directory, damage.path), 0);
  const check = new Check(recording, damage, directory, lie);
  let timer: NodeJS.Timeout | undefined;
  const hang = new Promise<string>((resolve) => {
    let seconds = 0;
    timer = setInterval(() => {
      if (++seconds === HANG_SECONDS) resolve(`it hangs while ${check.doing}`);
    }, 1000);
  });
  const ended = await Promise.race([check.run(), hang]);
  clearInterval(timer);
  if (ended !== undefined) check.problems.push(ended);
  scratch.remove(directory);
  scratch.remove(elsewhere);
  return { outcome: check.outcome(), problems: check.problems };
}

function placeLink({ link, path }: Damage, directory: string, elsewhere: string): void {
  if (link === undefined) return;
  const place = join(directory, path.replace(/\/$/, ''));
  const target = link === 'to itself' ? place : join(elsewhere, 'target');
  if (link === 'elsewhere') renameSync(place, target);
  else rmSync(place, { recursive: true });
  symlinkSync(target, place);
}

/** The result of opening a log: its end, and the outcome of reading each batch. */
interface Seen {
  readonly end: number;
  readonly batches: readonly string[];
}

class Check {
  readonly problems: string[] = [];
  doing = 'opening';
  readonly #recording: Recording;
  readonly #damage: Damage;
  readonly #directory: string;
  readonly #lie: Lie;
  readonly #isLimit: boolean;
  /** The end of each log when it was first opened. Later records were appended by this checker. */
  readonly #ends = new Map<string, number>();
  /** Logs in which truncated records have reappeared. */
  readonly #lostTruncations = new Set<string>();
  /** Segments in which damage was found, by log and base offset. */
  readonly #reported = new Set<string>();
  #hasErrors = false;
  #hasFailed = false;
  #hasReports = false;
  #usesLimit = false;
  #isRebuilt = false;
  #refusal = '';

  constructor(recording: Recording, damage: Damage, directory: string, lie: Lie) {
    this.#recording = recording;
    this.#damage = damage;
    this.#directory = directory;
    this.#lie = lie;
    this.#isLimit = isJournalEnd(damage, recording);
  }

  outcome(): Outcome {
    if (this.#hasErrors) return 'typed error';
    if (this.#hasReports) return 'reported';
    if (this.#usesLimit) return 'documented limit';
    return this.#isRebuilt ? 'rebuilt' : 'served right';
  }

  /** Runs the checks. An unexpected error ends them. */
  async run(): Promise<undefined> {
    try {
      const store = await this.#open();
      if (store === undefined) {
        await this.#staysClosed();
        return;
      }
      const after = await this.#use(store);
      this.#lie.afterClose?.(this.#directory, this.#damage);
      this.doing = 'looking at the files after close';
      this.#checkFiles();
      this.doing = 'opening a second time';
      await this.#opensTheSame(after);
    } catch (error) {
      const { code, message, stack } = error as { code?: string; message: string; stack?: string };
      this.problems.push(
        `${this.doing}: ${code ?? 'untyped error'}: ${message} ${stack?.split('\n').slice(1, 5).join(' ')}`,
      );
    }
  }

  /** Returns undefined if opening was refused with an error that names the problem. */
  async #open(): Promise<Store | undefined> {
    const { workload, now } = this.#recording;
    const { left } = this.#damage;
    try {
      return await openAt(this.#directory, bootOf(left), workload, () => now);
    } catch (error) {
      this.#expectTyped(error);
      this.#refusal = (error as Error).message;
      return undefined;
    }
  }

  async #staysClosed(): Promise<void> {
    this.doing = 'opening again what was refused';
    this.#checkFiles();
    const store = await this.#open();
    if (store === undefined) return;
    // An opening that succeeds only at the second attempt is itself a problem. Check the store's contents anyway.
    this.problems.push('opening failed, and works the second time');
    await this.#use(store);
  }

  async #use(store: Store): Promise<Map<string, Seen>> {
    const after = new Map<string, Seen>();
    for (const truth of this.#recording.logs) {
      const { name } = truth.spec;
      this.doing = `opening ${name}`;
      const log = await this.#openLog(store, truth);
      if (log === undefined) continue;
      this.#checkEnds(log, truth);
      this.doing = `reading ${name}`;
      const before = await this.#read(log, truth);
      this.doing = `lookups in ${name}`;
      await this.#checkLookups(log, truth, before);
      this.doing = `producers of ${name}`;
      await this.#checkProducers(log, truth, before);
      this.doing = `verifying ${name}`;
      const report = await this.#typed(() => log.verify());
      if (report !== undefined) this.#checkVerified(log, truth, report);
      this.doing = `reading ${name} after verify`;
      const seen = await this.#read(log, truth, true);
      this.doing = `appending to ${name}`;
      const appended = await this.#append(log, truth);
      after.set(name, { ...seen, end: seen.end + appended });
    }
    this.#hasFailed = store.failed !== undefined;
    this.doing = 'closing';
    await this.#typed(() => store.close());
    return after;
  }

  async #openLog(store: Store, { spec }: TrueLog): Promise<Log | undefined> {
    const log = await this.#typed(() => store.openLog(spec.name, 0, spec.options));
    if (log === undefined) return undefined;
    // With a single replica, everything durable is committed.
    if (spec.options.replicated) log.advanceHighWatermark(log.end);
    return this.#lie.shown?.(log) ?? log;
  }

  #checkEnds(log: Log, truth: TrueLog): void {
    const { name } = truth.spec;
    const { end } = log;
    const least = this.#leastEnd(truth);
    this.#ends.set(name, Math.min(end, truth.end));
    if (log.recovery.damaged.length > 0) this.#hasReports = true;
    if (end > truth.end && this.#hasForeign(truth)) this.#usesLimit = true;
    else if (end > truth.end) this.problems.push(`${name}: ends at ${end}, ${truth.end} was appended`);
    else if (end !== truth.start && !truth.batches.some((batch) => batch.end === end)) {
      this.#missing(`${name}: ends at ${end}, inside a batch`);
    }
    if (end < least) {
      this.#missing(`${name}: ends at ${end}, below ${least}, which was there: ${text(log.recovery.cuts)}`);
    } else if (end < truth.ends[this.#damage.left]) this.#usesLimit = true;
    if (log.start !== truth.start) this.#missing(`${name}: starts at ${log.start} instead of ${truth.start}`);
    const { term, vote } = log.hardState;
    // Batches of a new term can be durable before the term is. The replica then has no vote in that term.
    const lastEpoch = truth.batches.findLast((batch) => batch.end <= end)?.epoch ?? -1;
    const isOfBatches = lastEpoch > truth.term && term === lastEpoch && vote === 0;
    // The CRC does not cover the epoch, so its corruption is undetectable where only the batch records it.
    const isOfTail = least < truth.ends[this.#damage.left] && vote === 0;
    if (isOfTail && term !== truth.term) this.#usesLimit = true;
    else if (!isOfBatches && (term !== truth.term || vote !== truth.vote)) {
      this.#missing(`${name}: term ${term}, vote ${vote} instead of ${truth.term}, ${truth.vote}`);
    }
    const wanted = truth.configurations.filter(({ offset }) => offset < end).map(configurationText);
    const found = log.configurations.map(configurationText);
    if (found.join() !== wanted.join()) this.#missing(`${name}: memberships ${found.join()}, not ${wanted.join()}`);
  }

  /** Returns the lowest allowed log end. Records known only to the segment may be lost, from the damaged batch on. */
  #leastEnd(truth: TrueLog): number {
    const { left } = this.#damage;
    const known = truth.known[left];
    let least = truth.ends[left];
    for (const { path, front, batches } of segmentsOf(this.#recording, this.#damage, truth)) {
      const first = changedFrom(this.#damage, this.#recording, path);
      let at = front.length;
      for (const { base, end, raw } of batches) {
        at += raw.length;
        if (first >= 0 && first < at && end > known) least = Math.min(least, Math.max(base, known));
      }
    }
    return least;
  }

  /** Returns the expected batches, up to the log's end at its first opening. */
  #batchesOf(truth: TrueLog): readonly BatchOnDisk[] {
    const end = this.#ends.get(truth.spec.name) ?? truth.end;
    return truth.batches.filter((batch) => batch.end <= end);
  }

  async #read(log: Log, truth: TrueLog, isVerified = false): Promise<Seen> {
    const batches: string[] = [];
    for (const batch of this.#batchesOf(truth)) batches.push(await this.#readBatch(log, truth, batch, isVerified));
    await this.#readAll(log, truth, isVerified);
    return { end: log.end, batches };
  }

  /** Reads a batch, and returns 'right' or the error code. */
  async #readBatch(log: Log, truth: TrueLog, batch: BatchOnDisk, isVerified: boolean): Promise<string> {
    const offset = Math.max(batch.base, truth.start);
    if (offset >= log.end) return 'gone';
    const where = `${truth.spec.name}, batch ${batch.base}`;
    const before = this.#hasErrors;
    let code = 'right';
    const views = await this.#typed(
      () => log.viewsFrom(offset, 1, 'end'),
      (error) => {
        code = error.code;
      },
    );
    if (views !== undefined && this.#isOfLostTruncation(truth, Buffer.concat(views.views))) return 'truncated';
    if (views !== undefined) {
      const problem = viewProblem(Buffer.concat(views.views), batch, isVerified && isEnded(log, batch));
      if (problem !== undefined) this.#wrong(truth, batch, isVerified, `${where}: ${problem}`);
    }
    const read = await this.#typed(
      () => log.read(offset, { maxBytes: 1 }),
      (error) => {
        code = error.code;
      },
    );
    if (read !== undefined) {
      const difference = recordsDiffer(read.records, recordsIn(truth, batch));
      if (difference !== undefined) this.#wrong(truth, batch, isVerified, `${where}: ${difference}`);
      if (read.nextOffset !== batch.end) {
        this.#wrong(truth, batch, isVerified, `${where}: reading goes on at ${read.nextOffset}`);
      }
    }
    if (code === 'right') this.#hasErrors = before;
    return code;
  }

  /** Whether the batch reappeared because its truncation was in the lost tail of the journal. */
  #isOfLostTruncation({ spec, cutOff }: TrueLog, view: Buffer): boolean {
    if (!this.#isLimit || !cutOff.some((raw) => raw.equals(view))) return false;
    this.#usesLimit = true;
    this.#lostTruncations.add(spec.name);
    return true;
  }

  /** Reads in large pieces, as consumers do, from each readable offset. */
  async #readAll(log: Log, truth: TrueLog, isVerified: boolean): Promise<void> {
    const end = this.#ends.get(truth.spec.name) ?? truth.end;
    for (let offset = truth.start; offset < log.end; ) {
      const read = await this.#typed(() => log.read(offset, { maxBytes: ALL }));
      const next = read?.nextOffset ?? truth.batches.find((batch) => batch.end > offset)?.end ?? log.end;
      if (read !== undefined) {
        const to = Math.min(next, end);
        const wanted = [...truth.records.values()].filter((record) => record.offset >= offset && record.offset < to);
        // Ignore the records appended after the damage.
        const known = read.records.filter((record) => record.offset < end);
        const difference = recordsDiffer(known, wanted);
        const foreign = truth.batches.find((batch) => {
          return batch.end > offset && batch.base < next && this.#mayBeForeign(truth, batch, isVerified);
        });
        const what = `${truth.spec.name}, read from ${offset}: ${difference}`;
        if (difference !== undefined && !this.#lostTruncations.has(truth.spec.name))
          this.#wrong(truth, foreign, isVerified, what);
      }
      if (next <= offset) throw new Error(`reading at ${offset} got nowhere`);
      offset = next;
    }
  }

  /** Reports a problem, unless a segment from another log may explain it. */
  #wrong(truth: TrueLog, batch: BatchOnDisk | undefined, isVerified: boolean, what: string): void {
    if (batch !== undefined && this.#mayBeForeign(truth, batch, isVerified)) this.#usesLimit = true;
    else this.problems.push(what);
  }

  /**
   * The documented limit: a segment was replaced by a whole other one. Its batches are valid, so only the seal reveals that,
   * through `verify`. It is undetectable for the active segment, beside other damage that spoils the seal, or if the seal was
   * replaced too.
   */
  #mayBeForeign(truth: TrueLog, batch: BatchOnDisk, isVerified: boolean): boolean {
    if (!EXCHANGES.includes(this.#damage.kind)) return false;
    return segmentsOf(this.#recording, this.#damage, truth).some(({ path, base, batches }) => {
      const isEnd = batches.at(-1)!.end >= truth.ends[this.#damage.left];
      const isSealed = changedFrom(this.#damage, this.#recording, path.replace('.log', '.seal')) < 0;
      const isKnown = isVerified && !isEnd && isSealed && !this.#reported.has(`${truth.spec.name} ${base}`);
      const isOf = batches.some((each) => each.base === batch.base);
      return isOf && !isKnown && changedFrom(this.#damage, this.#recording, path) >= 0;
    });
  }

  #hasForeign(truth: TrueLog): boolean {
    return truth.batches.some((batch) => this.#mayBeForeign(truth, batch, false));
  }

  async #checkLookups(log: Log, truth: TrueLog, seen: Seen): Promise<void> {
    if (log.end < truth.end || this.#hasForeign(truth) || this.#lostTruncations.has(truth.spec.name)) return;
    const records = [...truth.records.values()];
    for (let i = 0; i <= TIMESTAMPS; i++) {
      const { timestamp } = records[Math.floor(((records.length - 1) * i) / TIMESTAMPS)]!;
      const wanted = records.find((record) => record.timestamp >= timestamp)!;
      const found = await this.#typed(async () => ({ at: await log.offsetForTimestamp(timestamp) }));
      if (found === undefined) {
        // Rebuilding an index also reads the bytes before the log start.
        const isFront = segmentsOf(this.#recording, this.#damage, truth).some(({ path, front }) => {
          return front.length > 0 && changedFrom(this.#damage, this.#recording, path) >= 0;
        });
        if (!isFront && seen.batches.every((each) => each === 'right')) {
          this.problems.push(`${truth.spec.name}: lookup of ${timestamp} fails though everything can be read`);
        }
      } else if (found.at?.offset !== wanted.offset || found.at.timestamp !== wanted.timestamp) {
        this.problems.push(`${truth.spec.name}: lookup of ${timestamp} gives ${text(found.at)}, not ${wanted.offset}`);
      }
    }
  }

  async #checkProducers(log: Log, truth: TrueLog, seen: Seen): Promise<void> {
    if (log.end < truth.end || truth.producers === undefined || this.#hasForeign(truth)) return;
    // Producer state that only a damaged batch held cannot be known.
    if (!seen.batches.every((each) => each === 'right')) {
      await this.#typed(() => log.read(log.start, { maxBytes: ALL, isolation: 'read_committed' }));
      return;
    }
    const { producers } = truth;
    expectAnswers(log, producers);
    await this.#typed(() => expectCommitted(log, producers));
  }

  /** Checks that `verify` reports exactly the differences on disk in the rolled segments. */
  #checkVerified(log: Log, truth: TrueLog, report: VerifyReport): void {
    const { name } = truth.spec;
    // A failed read makes the log look for damage by itself, possibly before `verify`.
    const found = [...report.damaged, ...log.recovery.damaged, ...log.damaged];
    if (report.damaged.length > 0) this.#hasReports = true;
    const ended = this.#ends.get(name)!;
    for (const segment of segmentsOf(this.#recording, this.#damage, truth)) {
      const { path, base } = segment;
      const ranges = found.filter(({ segmentBaseOffset }) => segmentBaseOffset === base);
      const isLast = segment.batches.at(-1)!.end >= ended;
      // A symbolic link's target does not count as part of the directory.
      const now = isLinked(this.#damage, path) ? Buffer.alloc(0) : this.#onDisk(path);
      const right = bytesOf(segment, ended);
      const wrong = differences(right, now);
      const missed = wrong.find(
        (at) => !ranges.some(({ position, endPosition }) => position <= at && at < endPosition),
      );
      for (const { segmentBaseOffset } of ranges) this.#reported.add(`${name} ${segmentBaseOffset}`);
      const isSeal = changedFrom(this.#damage, this.#recording, path.replace('.log', '.seal')) >= 0;
      const isSaid = EXCHANGES.includes(this.#damage.kind) && (ranges.length > 0 || isSeal);
      if (missed !== undefined && !isLast && !isSaid)
        this.problems.push(`${name}: verify does not find byte ${missed} of ${path}`);
      if (wrong.length === 0 && ranges.length > 0 && !isSeal) {
        this.problems.push(`${name}: ${path} is as it was, and said to be damaged: ${text(ranges)}`);
      }
    }
  }

  async #append(log: Log, truth: TrueLog): Promise<number> {
    const { end } = log;
    const appended = await this.#typed(async () => {
      if (!truth.spec.options.replicated) return log.append([{ key: 'key', value: 'behind the damage' }]);
      const batch = producedBatch({ producerId: 99, epoch: 0, sequence: 0, count: 1 });
      const range = log.appendProduced(batch, 0, batch.length, Math.max(log.lastEpoch, truth.term));
      await log.flush();
      return range;
    });
    if (appended !== undefined && appended.baseOffset !== end) {
      this.problems.push(`${truth.spec.name}: an append landed at ${appended.baseOffset}, the log ended at ${end}`);
    }
    return log.end - end;
  }

  /** Checks that durable segment bytes are either untouched, or restored from the journal. */
  #checkFiles(): void {
    const { files } = this.#damage;
    for (const truth of this.#recording.logs) {
      const ended = this.#ends.get(truth.spec.name) ?? this.#leastEnd(truth);
      for (const segment of segmentsOf(this.#recording, this.#damage, truth)) {
        const { path } = segment;
        const given = files.get(path);
        if (given === undefined || isLostLink(this.#damage, path)) continue;
        const right = bytesOf(segment, ended);
        if (right.length === 0) continue;
        if (!existsSync(join(this.#directory, path))) {
          this.problems.push(`${path} is gone`);
          continue;
        }
        const now = this.#onDisk(path);
        const length = Math.min(right.length, given.length);
        if (now.length < length) this.problems.push(`${path} was cut off at ${now.length}, from ${given.length}`);
        if (now.subarray(0, length).equals(given.subarray(0, length))) continue;
        for (let i = 0; i < Math.min(length, now.length); i++) {
          if (now[i] === given[i] || now[i] === right[i]) continue;
          this.problems.push(`${path}: byte ${i} was changed`);
          break;
        }
      }
    }
    const { path, fileKind } = this.#damage;
    const bytes = files.get(path);
    const isThere = existsSync(join(this.#directory, path));
    const isAsGiven = isThere ? bytes?.equals(this.#onDisk(path)) : bytes === undefined;
    this.#isRebuilt = DERIVED.includes(fileKind) && !isAsGiven;
  }

  async #opensTheSame(before: ReadonlyMap<string, Seen>): Promise<void> {
    const store = await this.#open();
    if (store === undefined) {
      this.problems.push(`it was opened once, and is refused now: ${this.#refusal}`);
      return;
    }
    for (const truth of this.#recording.logs) {
      const { name } = truth.spec;
      const log = await this.#openLog(store, truth);
      const wanted = before.get(name);
      const opensOnce = (log === undefined) !== (wanted === undefined);
      // A store that failed opens no further logs.
      if (opensOnce && !this.#hasFailed && store.failed === undefined)
        this.problems.push(`${name}: opens only once of two times`);
      if (log === undefined || wanted === undefined) continue;
      const seen = await this.#read(log, truth);
      if (text(seen) !== text(wanted)) {
        const i = seen.batches.findIndex((each, at) => each !== wanted.batches[at]);
        this.problems.push(
          `${name}: the second opening ends at ${seen.end} instead of ${wanted.end}; batch ${truth.batches[i]?.base}: ${seen.batches[i]} instead of ${wanted.batches[i]}`,
        );
      }
    }
    await this.#typed(() => store.close());
  }

  /** Runs a call. Returns undefined if it fails with an allowed error that names the location. */
  async #typed<T>(call: () => T | Promise<T>, onError?: (error: VarveError) => void): Promise<T | undefined> {
    try {
      return await call();
    } catch (error) {
      if (error instanceof Error && error.name === 'AssertionError') throw error;
      this.#expectTyped(error);
      if (error instanceof VarveError) onError?.(error);
      return undefined;
    }
  }

  #expectTyped(error: unknown): void {
    this.#hasErrors = true;
    const { message, stack } = error as Error;
    if (!(error instanceof VarveError) || !CODES.includes(error.code)) {
      const code = error instanceof VarveError ? error.code : 'untyped error';
      this.problems.push(`${this.doing}: ${code}: ${message} ${stack?.split('\n').slice(1, 4).join(' ')}`);
      return;
    }
    const { left, files, path } = this.#damage;
    const paths = [path, ...files.keys(), ...this.#recording.left[left].keys()];
    const names = paths.map((name) => name.replace(/^.*\/(?=.)/, '').replace(/\/$/, ''));
    const { logs } = this.#recording.workload;
    const isNamed =
      names.some((name) => message.includes(name)) || logs.some(({ name }) => message.includes(`${name}-0`));
    if (!isNamed) this.problems.push(`${this.doing}: ${error.code} names no file: ${message}`);
  }

  /** Reports missing acknowledged data, unless the remaining files could not reveal the loss. */
  #missing(what: string): void {
    if (this.#isLimit) this.#usesLimit = true;
    else this.problems.push(what);
  }

  #onDisk(path: string): Buffer {
    try {
      return readFileSync(join(this.#directory, path));
    } catch {
      return Buffer.alloc(0);
    }
  }
}

function isEnded(log: Log, batch: BatchOnDisk): boolean {
  const bases = log.recovery.durableMark?.segmentBaseOffset ?? 0;
  return batch.end <= bases;
}

function text(value: unknown): string {
  return JSON.stringify(value);
}
