/**
 * Tracks which sequence numbers of each producer a queue has stored, as ranges (*runs*). A message is a duplicate only
 * if it lies in a run. A run spans the numbers that its producer skips, but never a refused message, nor a gap between
 * two sessions, where a message may have been lost.
 *
 * The last run of each recent producer is kept here, and ends with the highest sequence that the queue has seen of it.
 * All other runs are in the shard's archive. Version 1 had one run for each producer, from 0, and no archive.
 *
 * With `isProducerUnique`, as for OpenWire's failover sends, the last run is kept for a day so that it outlasts a clock
 * jump. It loses that protection when it moves to the archive: after a refusal, a message over another session, or
 * 1,024 other producers.
 */
import { textBytes } from '../contract/heap-bytes.js';
import type { Run, SequenceArchive } from './sequence-archive.js';
import { follows, type ShardLevel } from './shard-rules.js';
import type { LogTime } from '../../conventions/log-time.js';

const RECENT_PRODUCERS = 1024;
/** The memory of a recent producer, besides its name. */
const RUN_BYTES = 140;
const FORGET_MS = 600_000;
/**
 * How long the latest sequence numbers of an `isProducerUnique` producer are kept, so that they survive a clock jump.
 * That is unsafe for other producers: a jump during a restart looks like downtime, after which they may reuse their
 * sequence numbers.
 */
const FORGET_UNIQUE_MS = 86_400_000;

/** A producer's latest run of sequences. `from` and `session` are missing in version 1. */
export interface LastRun extends Omit<Run, 'from'> {
  readonly from?: number;
  readonly session?: number;
}

export interface ProducersHost {
  /** The rules and session of the entry being applied. */
  readonly level: ShardLevel;
  readonly sender: number;
  readonly archive: SequenceArchive;
}

export class Producers {
  /** The latest run of sequences of each recent producer, least recent first. */
  readonly recent = new Map<string, LastRun>();
  memoryBytes = 0;
  readonly #queue: number;
  readonly #host: ProducersHost;

  constructor(queue: number, host: ProducersHost) {
    this.#queue = queue;
    this.#host = host;
  }

  /** Returns 'stored' for a duplicate; otherwise the producer's highest sequence number seen, or -1. */
  search(producer: string, sequence: number, now: number): 'stored' | number {
    const last = this.#last(producer, now);
    if (last !== undefined && sequence > last.sequence) return last.sequence;
    if (last !== undefined && sequence >= (last.from ?? 0)) return 'stored';
    const archived = this.#host.archive.search(this.#queue, producer, sequence, now);
    return archived === 'stored' ? archived : Math.max(archived, last?.sequence ?? -1);
  }

  /** @param highest the highest sequence seen, as returned by `search` */
  store(producer: string, sequence: number, highest: number, now: number, isUnique = false): void {
    const { level, sender: session, archive } = this.#host;
    const until = now + FORGET_MS;
    const lastUntil = isUnique ? now + FORGET_UNIQUE_MS : until;
    const last = this.#last(producer, now);
    const from = last === undefined ? Infinity : (last.from ?? 0);
    if (!follows(level, 'sequence-runs')) {
      this.#setLast(producer, { sequence, until }, now);
    } else if (sequence <= highest) {
      archive.add(this.#queue, producer, { from: sequence, sequence, until });
    } else if (from !== Infinity && (last!.session === session || sequence === highest + 1)) {
      this.#setLast(producer, { sequence, until: lastUntil, from, session }, now);
    } else {
      this.#begin(producer, { sequence, until: lastUntil, from: sequence, session }, now);
    }
  }

  refuse(producer: string, sequence: number, now: number): void {
    if (!follows(this.#host.level, 'refused-sequences-recorded')) return;
    const highest = this.search(producer, sequence, now);
    if (highest === 'stored' || sequence <= highest) return;
    this.#begin(producer, { sequence, until: now + FORGET_MS, from: Infinity, session: this.#host.sender }, now);
  }

  restore(producer: string, run: LastRun): void {
    this.recent.set(producer, run);
    this.memoryBytes += RUN_BYTES + textBytes(producer);
  }

  hasExpired(now: LogTime): boolean {
    for (const { until } of this.recent.values()) if (until <= now) return true;
    return false;
  }

  forgetExpired(now: number): void {
    for (const [producer, { until }] of this.recent) if (until <= now) this.#remove(producer);
  }

  #remove(producer: string): void {
    this.recent.delete(producer);
    this.memoryBytes -= RUN_BYTES + textBytes(producer);
  }

  #last(producer: string, now: number): LastRun | undefined {
    const last = this.recent.get(producer);
    return last !== undefined && last.until > now ? last : undefined;
  }

  #begin(producer: string, run: LastRun, now: number): void {
    const last = this.#last(producer, now);
    if (last !== undefined && last.from !== Infinity) this.#archive(producer, last, now);
    this.#setLast(producer, run, now);
  }

  #setLast(producer: string, run: LastRun, now: number): void {
    const { recent } = this;
    if (!recent.delete(producer)) {
      this.memoryBytes += RUN_BYTES + textBytes(producer);
      for (const [each, oldest] of recent) {
        if (oldest.until > now && recent.size < RECENT_PRODUCERS) break;
        this.#remove(each);
        if (oldest.until > now && follows(this.#host.level, 'producers-archived')) this.#archive(each, oldest, now);
      }
    }
    recent.set(producer, run);
  }

  /** Archives a producer's sequence range. Its lifetime is capped, since rows are freed oldest first and it would block later ones. */
  #archive(producer: string, { from = 0, sequence, until }: LastRun, now: number): void {
    this.#host.archive.add(this.#queue, producer, { from, sequence, until: Math.min(until, now + FORGET_MS) });
  }
}
