/** Checks timestamp lookups, epoch-end lookups and the order of leader epochs against the known records. */
import { type Claims, EXPECTED, SEEN } from './claims.js';
import { entryOf, firstWhere, RangeMaximum } from './columns.js';
import { type HistoryState, OK, type Partition } from './history-state.js';
import type { EpochEnd, OffsetForTime } from './operation.js';
import { ACKS_ALL } from './permitted-loss.js';
import type { RecordVerdict } from './record-verdict.js';

interface Asked<T> {
  readonly question: T;
  readonly line: number;
  readonly begin: number;
}

export class Lookups {
  readonly #state: HistoryState;
  readonly #times = new Map<number, Asked<OffsetForTime>[]>();
  readonly #ends = new Map<number, Asked<EpochEnd>[]>();

  constructor(state: HistoryState) {
    this.#state = state;
  }

  addTime(question: OffsetForTime, partition: Partition, line: number): void {
    entryOf(this.#times, partition.number, () => []).push({ question, line, begin: question.begin ?? question.time });
  }

  addEnd(question: EpochEnd, partition: Partition, line: number): void {
    entryOf(this.#ends, partition.number, () => []).push({ question, line, begin: question.begin ?? question.time });
    this.#state.permittedLoss.addEpoch(partition.name, question.epoch);
  }

  judge(all: readonly Claims[], verdict: RecordVerdict): void {
    for (const claims of all) {
      const log = new KnownLog(this.#state, claims, verdict);
      const { number } = claims.partition;
      this.#judgeEpochs(log);
      const times = this.#times.get(number);
      if (times !== undefined) this.#judgeTimes(times, log);
      const ends = this.#ends.get(number);
      if (ends !== undefined) this.#judgeEnds(ends, log);
    }
  }

  #judgeEpochs({ length, epochs, offsets, lines, partition }: KnownLog): void {
    // `highest` indexes the record with the highest epoch at lower offsets; `reached` also covers the current offset. Records at the same
    // offset are not compared.
    let highest = -1;
    let reached = -1;
    for (let i = 0; i < length; i += 1) {
      const epoch = epochs[i]!;
      if (i > 0 && offsets[i] !== offsets[i - 1]) highest = reached;
      if (epoch < 0) continue;
      if (reached < 0 || epoch > epochs[reached]!) reached = i;
      if (highest < 0 || epoch >= epochs[highest]!) continue;
      const above = highest;
      this.#state.findings.report(
        'epoch-regression',
        { partition: partition.name, offset: offsets[i]! },
        [lines[above]!, lines[i]!],
        () =>
          `offset ${offsets[i]} has leader epoch ${epoch}, and offset ${offsets[above]} before it has ${epochs[above]}`,
      );
    }
  }

  #judgeTimes(asked: Asked<OffsetForTime>[], log: KnownLog): void {
    const { findings, records } = this.#state;
    const { partition, offsets, timestamps, lines } = log;
    for (const { question, line } of asked) {
      if (question.offset === null) continue;
      const place = log.lowerBound(question.offset);
      if (offsets[place] !== question.offset || !(timestamps[place]! < question.timestamp)) continue;
      findings.report(
        'timestamp-index-wrong',
        { partition: partition.name, offset: question.offset },
        [lines[place]!, line],
        () => {
          return `timestamp ${question.timestamp} was found at offset ${question.offset}, whose record has timestamp ${timestamps[place]}`;
        },
      );
    }
    if (partition.settings.compacted || records.length === 0) return;
    const known = new RangeMaximum(Math.max(1, log.length));
    log.sweep(
      asked,
      (place) => known.raise(place, Number.isNaN(timestamps[place]!) ? Number.NEGATIVE_INFINITY : timestamps[place]!),
      ({ question, line }) => {
        const from = log.lowerBound(partition.highestLogStart);
        const to = question.offset === null ? log.length : log.lowerBound(question.offset);
        if (known.maximum(from, to) < question.timestamp) return;
        let place = from;
        while (!(timestamps[place]! >= question.timestamp && known.maximum(place, place + 1) >= question.timestamp))
          place += 1;
        findings.report(
          'timestamp-index-wrong',
          { partition: partition.name, offset: offsets[place]! },
          [lines[place]!, line],
          () => {
            const found = question.offset === null ? 'nothing' : `offset ${question.offset}`;
            return `a lookup of timestamp ${question.timestamp} found ${found}, and offset ${offsets[place]} has timestamp ${timestamps[place]}`;
          },
        );
      },
    );
  }

  #judgeEnds(asked: Asked<EpochEnd>[], log: KnownLog): void {
    const { findings } = this.#state;
    const { partition, offsets, epochs, lines } = log;
    const report = (line: number, question: EpochEnd, place: number): void =>
      findings.report(
        'epoch-index-mismatch',
        { partition: partition.name, offset: offsets[place]! },
        [lines[place]!, line],
        () =>
          `epoch ${question.epoch} was reported to end at ${question.offset}, and offset ${offsets[place]} has epoch ${epochs[place]}`,
      );
    const wrong = new Set<number>();
    // For the current epoch the answer is the current log end, and the next epoch may begin below that.
    const above = new RangeMaximum(Math.max(1, log.length));
    log.sweep(
      asked,
      (place) => above.raise(place, epochs[place]!),
      ({ question, line }) => {
        const place = log.firstAboveEpoch(question.epoch);
        if (place >= log.length || offsets[place]! >= question.offset) return;
        if (above.maximum(0, log.length) <= question.epoch) return;
        wrong.add(line);
        report(line, question, place);
      },
    );
    // Epochs are negated, so the maximum gives the lowest known epoch.
    const known = new RangeMaximum(Math.max(1, log.length));
    log.sweep(
      asked,
      (place) => epochs[place]! >= 0 && known.raise(place, -epochs[place]!),
      ({ question, line }) => {
        const from = log.lowerBound(question.offset);
        if (wrong.has(line) || known.maximum(from, log.length) < -question.epoch) return;
        let place = from;
        while (known.maximum(place, place + 1) < -question.epoch) place += 1;
        report(line, question, place);
      },
    );
  }
}

/**
 * The records certainly in a partition, by offset, with epoch (−1: unknown), timestamp (NaN: unknown) and the time they became
 * known.
 */
class KnownLog {
  readonly partition: Partition;
  readonly length: number;
  readonly offsets: Float64Array;
  readonly epochs: Int32Array;
  readonly timestamps: Float64Array;
  readonly knownSince: Float64Array;
  readonly lines: Int32Array;

  constructor({ records, sends }: HistoryState, claims: Claims, verdict: RecordVerdict) {
    const places: number[] = [];
    for (let place = 0; place < claims.length; place += 1) {
      const claim = claims.inOrder(place);
      const record = claims.record.at(claim);
      if (claims.kind.at(claim) === EXPECTED) continue;
      if (verdict.isThere(record, claims.offset.at(claim), claims.send.at(claim))) places.push(claim);
    }
    this.partition = claims.partition;
    this.length = places.length;
    this.offsets = Float64Array.from(places, (claim) => claims.offset.at(claim));
    this.epochs = new Int32Array(places.length);
    this.timestamps = new Float64Array(places.length);
    this.knownSince = new Float64Array(places.length);
    this.lines = new Int32Array(places.length);
    for (const [i, claim] of places.entries()) {
      const record = claims.record.at(claim);
      const first = records.send.at(record);
      const isSeen = claims.kind.at(claim) === SEEN;
      const send = isSeen ? first : claims.send.at(claim);
      const sighting = isSeen
        ? records.sightingsOf(record).find((one) => one.offset === claims.offset.at(claim))
        : undefined;
      this.lines[i] = sighting?.line ?? sends.line.at(send);
      // Timestamp and epoch are known only for the first copy read.
      const isFirstPlace = records.offset.at(record) < 0 || records.offset.at(record) === claims.offset.at(claim);
      this.timestamps[i] = isFirstPlace ? records.timestamp.at(record) : Number.NaN;
      const told = isSeen && isFirstPlace ? records.epoch.at(record) : -1;
      const isAnswer = send >= 0 && sends.offset.at(send) + indexIn(records, record, send) === claims.offset.at(claim);
      this.epochs[i] = told < 0 && isAnswer ? sends.epoch.at(send) : told;
      let since = sighting?.time ?? Number.POSITIVE_INFINITY;
      if (isAnswer && sends.outcome.at(send) === OK && sends.acks.at(send) === ACKS_ALL) {
        since = Math.min(since, sends.time.at(send));
      }
      this.knownSince[i] = since;
    }
  }

  lowerBound(offset: number): number {
    return firstWhere(this.length, (place) => this.offsets[place]! >= offset);
  }

  #highestEpochs: Int32Array | undefined;

  /** The first position with a higher epoch, or `length`. */
  firstAboveEpoch(epoch: number): number {
    if (this.#highestEpochs === undefined) {
      this.#highestEpochs = new Int32Array(this.length);
      let highest = -1;
      for (let i = 0; i < this.length; i += 1) {
        highest = Math.max(highest, this.epochs[i]!);
        this.#highestEpochs[i] = highest;
      }
    }
    return firstWhere(this.length, (place) => this.#highestEpochs![place]! > epoch);
  }

  /** Calls `answer` for each lookup after calling `learn` for exactly the records known before it started. */
  sweep<T>(asked: readonly Asked<T>[], learn: (place: number) => void, answer: (one: Asked<T>) => void): void {
    const places = Uint32Array.from({ length: this.length }, (_, i) => i);
    places.sort((a, b) => this.knownSince[a]! - this.knownSince[b]!);
    let next = 0;
    for (const one of [...asked].sort((a, b) => a.begin - b.begin)) {
      while (next < places.length && this.knownSince[places[next]!]! < one.begin) learn(places[next++]!);
      answer(one);
    }
  }
}

function indexIn(records: HistoryState['records'], record: number, send: number): number {
  if (records.send.at(record) === send) return records.index.at(record);
  return records.moreSends.get(record)!.find((one) => one.send === send)!.index;
}
