/**
 * Chooses between the journal and direct flush from measured times. This is native/src/journal/flush_policy.cc with the same names;
 * that file and its header explain the rule and the constants.
 */
const AVERAGED_SAMPLES = 16;
const SMALL_GROUP_BYTES = 32 * 1024;
const SEGMENT_MIN_BYTES = 12 * 1024;
const SEGMENT_MIN_FSYNCS = 3;
const SEGMENT_MIN_FSYNCS_CAP_MS = 0.3;
const HALF_LIFE_MS = 1000;
const FLUSHES_PER_PROBE = 32;
const LONG_RUN_FACTOR = 8;
const BACKLOG_BYTES = 256 * 1024;
const BALANCE_MAX_MS = 200;
const BALANCE_TO_BEGIN_MS = 40;
const RUN_MAX_MS = 25;
const MIN_SAVED_PART = 0.01;

/** How many bytes of the pending journal records belong to one log. */
export interface LogShare {
  readonly log: number;
  bytes: number;
}

/** Moving averages over recent writes. */
class Average {
  bytes = 0;
  files = 0;
  ms = 0;
  samples = 0;

  add(bytes: number, files: number, ms: number, weight = 1): void {
    this.samples = Math.min(this.samples + weight, AVERAGED_SAMPLES);
    const part = weight / this.samples;
    this.bytes += (bytes - this.bytes) * part;
    this.files += (files - this.files) * part;
    this.ms += (ms - this.ms) * part;
  }
}

export class FlushPolicy {
  #fsyncMs = 0;
  readonly #groups = new Average();
  readonly #flushes = new Average();
  #flushCount = 0;
  #chosenAtMs = 0;
  #flushedAtMs = 0;
  #balanceMs = 0;
  #isDirect = false;

  onJournalSync(bytes: number, ms: number): void {
    if (this.#fsyncMs === 0) this.#fsyncMs = ms;
    else if (ms < this.#fsyncMs) this.#fsyncMs += (ms - this.#fsyncMs) / 4;
    else if (bytes <= SMALL_GROUP_BYTES) this.#fsyncMs += Math.min(ms - this.#fsyncMs, this.#fsyncMs) / 32;
    if (bytes > SMALL_GROUP_BYTES) this.#groups.add(bytes, 1, ms, bytes / Math.max(bytes, this.#groups.bytes));
  }

  onDirectFlush(bytes: number, segments: number, ms: number): void {
    this.#flushes.samples *= this.#flushesTrust();
    this.#flushes.add(bytes, segments, ms);
    this.#flushedAtMs = this.#chosenAtMs;
    this.#flushCount++;
  }

  isLong(bytes: number, segments: number): boolean {
    return this.#isDirect && bytes * this.#byteMs() > LONG_RUN_FACTOR * (this.#fsyncMs + segments * this.#segmentMs());
  }

  /** Chooses which logs to sync in their segments instead of journalling their pending records. @returns the shares of those logs */
  choose(all: readonly LogShare[], awaitsMarks: boolean, nowMs: number): LogShare[] {
    const elapsedMs = nowMs - this.#chosenAtMs;
    this.#chosenAtMs = nowMs;
    const perByte = this.#byteMs();
    const perSegment = this.#segmentMs();
    const shares = all.filter((share) => share.bytes * perByte > perSegment / 2);
    const bytes = shares.reduce((sum, share) => sum + share.bytes, 0);

    let savingMs = bytes * perByte - shares.length * perSegment;
    if (awaitsMarks && shares.length > 0) savingMs -= this.#fsyncMs;
    const limitMs = Math.min(elapsedMs, RUN_MAX_MS);
    const changeMs = Math.min(Math.max(savingMs, -limitMs) - MIN_SAVED_PART * elapsedMs, limitMs);
    this.#balanceMs = Math.max(0, Math.min(this.#balanceMs + changeMs, BALANCE_MAX_MS));
    this.#isDirect = this.#isDirect
      ? this.#balanceMs > 0
      : this.#balanceMs > BALANCE_TO_BEGIN_MS && bytes >= BACKLOG_BYTES;
    if (!this.#isDirect) {
      this.#flushCount = 0;
      return [];
    }

    if (this.#flushCount % FLUSHES_PER_PROBE === FLUSHES_PER_PROBE - 1) shares.length -= Math.round(shares.length / 4);
    return shares;
  }

  #byteMs(): number {
    const of = ({ ms, bytes }: Average): number => Math.max(0, ms - this.#fsyncMs) / Math.max(1, bytes);
    return this.#isDirect && this.#flushCount > 0 ? Math.min(of(this.#groups), of(this.#flushes)) : of(this.#groups);
  }

  #segmentMs(): number {
    const { ms, bytes, files } = this.#flushes;
    const measured = (ms - this.#fsyncMs - bytes * this.#byteMs()) / Math.max(1, files);
    const fsyncsMs = Math.min(SEGMENT_MIN_FSYNCS * this.#fsyncMs, SEGMENT_MIN_FSYNCS_CAP_MS);
    return Math.max(SEGMENT_MIN_BYTES * this.#byteMs(), fsyncsMs, measured * this.#flushesTrust());
  }

  #flushesTrust(): number {
    return 1 / (1 + (this.#chosenAtMs - this.#flushedAtMs) / (HALF_LIFE_MS * Math.max(1, this.#flushes.samples)));
  }
}
