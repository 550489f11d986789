/**
 * Offers a load to a target and times it.
 *
 * Closed loop (the default): each producer keeps `window` records in flight and sends the next one the moment a slot of its
 * window becomes free. Open loop (a rate is offered): records are due by the clock whatever the target does, and wait for a slot
 * if they must. Latency counts from the moment a record was *due*, in either loop, until its callback: a stall's effect on later
 * records is counted too (no coordinated omission). Records still unsent at the end count with their wait so far.
 *
 * Throughput counts only records that complete inside the measured time. Latency also counts those that were due by its end and
 * complete later. Everything that was sent, also while warming up, is in the ledger and gets verified.
 */
import { setTimeout as delay } from 'node:timers/promises';
import hdr from 'hdr-histogram-js';
import { VarveError } from '../../src/errors/errors.js';
import { gapsOf, type OfferedRate } from './arrivals.js';
import { Ledger } from './ledger.js';
import type { RecordSource } from '../payload/record-source.js';
import { randomFrom } from '../../harness/statistics.js';
import type { TargetProducer } from './target.js';
import { Timeline, type TimelineFigures } from './timeline.js';

export interface Measured {
  readonly seconds: number;
  /** Records acknowledged inside the measured time. */
  readonly records: number;
  /** Latencies in microseconds. Final once the load is drained, since records due in the measured interval may be acknowledged later. */
  readonly latency: hdr.Histogram;
  /** Open loop only: records that were due but unsent when the measurement ended. Too many invalidate the result. */
  readonly behindRecords: number;
  readonly timeline: TimelineFigures;
}

/** Timeout for outstanding replies. */
export const DRAIN_MS = 60_000;
const WARM_UP_TIMES = 3;
/** Warm-up ends when two consecutive throughput samples differ by at most this fraction. */
const STEADY = 0.25;
const LATENCY_US_MAX = 120_000_000;
/** The maximum number of unsent records counted per producer. A producer with more has missed its rate, whatever the latencies. */
const UNSENT_MAX = 1_000_000;

export function latencyHistogram(): hdr.Histogram {
  return hdr.build({
    bitBucketSize: 32,
    lowestDiscernibleValue: 1,
    highestTrackableValue: LATENCY_US_MAX,
    numberOfSignificantValueDigits: 3,
  });
}

export function recordLatency(histogram: hdr.Histogram, ms: number): void {
  histogram.recordValue(Math.min(LATENCY_US_MAX, Math.max(1, Math.round(ms * 1000))));
}

export interface LoadObserver {
  /** Called before a record is handed to the target. */
  sending?(producer: number, sequence: number, dueMs: number): void;
  /** Called when a send completes. `sentMs` is when the record was handed to the target. */
  completed?(producer: number, sequence: number, sentMs: number): void;
}

/** State that all producers of one load share. */
class LoadState {
  readonly latency = latencyHistogram();
  readonly ledger: Ledger;
  readonly timeline = new Timeline(performance.now());
  /** Producers send no new records once this is false. */
  running = true;
  measuring = false;
  /** End of the measured interval. The latency of records due earlier counts, however late they complete. */
  measuredUntil = Number.NEGATIVE_INFINITY;
  records = 0;
  errors = 0;
  firstError: Error | undefined;
  firstAnswerAtMs: number | undefined;
  onIdle: (() => void) | undefined;
  /** `reached` is called once, at the first acknowledgement of a record due after `ms`. */
  mark: { readonly ms: number; readonly reached: (ms: number) => void } | undefined;

  readonly observer: LoadObserver | undefined;

  constructor(producers: number, observer: LoadObserver | undefined) {
    this.ledger = new Ledger(producers);
    this.observer = observer;
  }

  complete(dueMs: number, error: Error | null): void {
    this.firstAnswerAtMs ??= performance.now();
    if (error !== null) {
      this.errors += 1;
      this.firstError ??= error;
      return;
    }
    const nowMs = performance.now();
    this.timeline.add(nowMs);
    if (this.mark !== undefined && dueMs > this.mark.ms) {
      const { reached } = this.mark;
      this.mark = undefined;
      reached(nowMs);
    }
    if (this.measuring) this.records += 1;
    else if (dueMs >= this.measuredUntil) return;
    this.waited(nowMs - dueMs);
  }

  waited(ms: number): void {
    recordLatency(this.latency, ms);
  }
}

/** A slot of a producer's window, holding one record in flight. Its buffer and callback are reused. */
interface Slot {
  readonly buffer: Buffer;
  readonly done: (error: Error | null, offset: number) => void;
  sequence: number;
  dueMs: number;
  /** When the record was sent. Set only if the load has an observer. */
  sentMs: number;
}

class LoadProducer {
  readonly #index: number;
  /** The producer's number in its records, unique across processes. */
  readonly #number: number;
  readonly #target: TargetProducer;
  readonly #source: RecordSource;
  readonly #state: LoadState;
  readonly #free: Slot[] = [];
  /** Mean time between records. */
  #intervalMs: number | undefined;
  #gap: () => number;
  readonly #backlogMsMax: number | undefined;
  #nextDueMs: number;
  #pumping = false;
  #yielding = false;
  inFlight = 0;

  constructor(index: number, target: TargetProducer, source: RecordSource, state: LoadState, pace: Pace) {
    this.#index = index;
    this.#number = pace.firstProducer + index;
    this.#target = target;
    this.#source = source;
    this.#state = state;
    this.#intervalMs = pace.intervalMs;
    this.#gap = pace.gap;
    this.#backlogMsMax = pace.backlogMsMax;
    this.#nextDueMs = pace.firstDueMs;
    const slotBytes = source.maxRecordBytes;
    const bytes = Buffer.allocUnsafeSlow(pace.window * slotBytes);
    for (let i = 0; i < pace.window; i += 1) {
      const slot: Slot = {
        buffer: bytes.subarray(i * slotBytes, (i + 1) * slotBytes),
        done: (error, offset) => this.#complete(slot, error, offset),
        sequence: 0,
        dueMs: pace.firstDueMs,
        sentMs: 0,
      };
      this.#free.push(slot);
    }
  }

  pace(intervalMs: number): void {
    this.#intervalMs = intervalMs;
    this.#gap = () => intervalMs;
    this.#nextDueMs = performance.now();
  }

  /** The number of records that are due but still wait for a free window slot. */
  behind(nowMs: number): number {
    if (this.#intervalMs === undefined || nowMs < this.#nextDueMs) return 0;
    return Math.floor((nowMs - this.#nextDueMs) / this.#intervalMs);
  }

  /** Records the wait so far as the latency of records that were due in the measured interval but never sent. */
  giveUp(nowMs: number): void {
    if (this.#intervalMs === undefined) return;
    for (let i = 0; i < UNSENT_MAX && this.#nextDueMs < this.#state.measuredUntil; i += 1) {
      this.#state.waited(nowMs - this.#nextDueMs);
      this.#nextDueMs += this.#gap();
    }
  }

  /**
   * Sends the records that are ready. A target may complete synchronously, so this is not reentrant, and sends at most one window
   * to avoid starving the event loop.
   */
  pump(): void {
    if (this.#pumping || this.#yielding) return;
    this.#pumping = true;
    const limit = this.#free.length + this.inFlight;
    if (this.#backlogMsMax !== undefined) {
      this.#nextDueMs = Math.max(this.#nextDueMs, performance.now() - this.#backlogMsMax);
    }
    let sent = 0;
    while (this.#state.running && this.#free.length > 0 && sent < limit) {
      if (this.#intervalMs !== undefined && performance.now() < this.#nextDueMs) break;
      this.#send(this.#free.pop() as Slot);
      sent += 1;
    }
    this.#pumping = false;
    if (sent === limit && this.#free.length > 0) this.#yield();
  }

  #yield(): void {
    if (this.#yielding) return;
    this.#yielding = true;
    setImmediate(() => {
      this.#yielding = false;
      this.pump();
    });
  }

  #send(slot: Slot): void {
    if (this.#intervalMs !== undefined) {
      slot.dueMs = this.#nextDueMs;
      this.#nextDueMs += this.#gap();
    }
    slot.sequence = this.#state.ledger.send(this.#index);
    const length = this.#source.fill(slot.buffer, this.#number, slot.sequence);
    this.inFlight += 1;
    const { observer } = this.#state;
    if (observer !== undefined) slot.sentMs = performance.now();
    observer?.sending?.(this.#index, slot.sequence, slot.dueMs);
    this.#target.send(length === slot.buffer.length ? slot.buffer : slot.buffer.subarray(0, length), slot.done);
  }

  #complete(slot: Slot, error: Error | null, offset: number): void {
    const state = this.#state;
    this.inFlight -= 1;
    if (error === null) state.ledger.acknowledge(this.#index, slot.sequence, offset);
    else state.ledger.fail(this.#index, slot.sequence);
    state.observer?.completed?.(this.#index, slot.sequence, slot.sentMs);
    state.complete(slot.dueMs, error);
    slot.dueMs = performance.now();
    this.#free.push(slot);
    if (!state.running) state.onIdle?.();
    // With acks=0 a send can complete in the same turn. Sending again at once would starve the timer that ends the measurement.
    else if (this.#target.acks === 0) this.#yield();
    else this.pump();
  }
}

interface Pace {
  readonly firstProducer: number;
  readonly window: number;
  readonly intervalMs: number | undefined;
  readonly gap: () => number;
  readonly firstDueMs: number;
  readonly backlogMsMax: number | undefined;
}

/** A running load. It starts on construction and stops on `drain`. */
export class Load {
  readonly #state: LoadState;
  readonly #targets: readonly TargetProducer[];
  readonly #producers: LoadProducer[];
  #timer: NodeJS.Timeout | undefined;

  constructor(
    targets: readonly TargetProducer[],
    source: RecordSource,
    window: number,
    rate?: OfferedRate,
    observer?: LoadObserver,
    firstProducer = 0,
  ) {
    this.#targets = targets;
    this.#state = new LoadState(targets.length, observer);
    const now = performance.now();
    const intervalMs = rate === undefined ? undefined : (1000 * targets.length) / rate.perSecond;
    this.#producers = targets.map((target, i) => {
      const firstDueMs = now + (intervalMs === undefined ? 0 : (intervalMs * i) / targets.length);
      const gap = gapsOf(rate?.arrivals ?? 'constant', intervalMs ?? 0, randomFrom(firstProducer + i));
      const pace = { firstProducer, window, intervalMs, gap, firstDueMs, backlogMsMax: rate?.backlogMsMax };
      return new LoadProducer(i, target, source, this.#state, pace);
    });
    if (intervalMs !== undefined) this.#timer = setInterval(() => this.#pump(), 1);
    this.#pump();
  }

  get ledger(): Ledger {
    return this.#state.ledger;
  }

  get timeline(): Timeline {
    return this.#state.timeline;
  }

  get inFlight(): number {
    return this.#producers.reduce((sum, producer) => sum + producer.inFlight, 0);
  }

  get errors(): number {
    return this.#state.errors;
  }

  get firstError(): Error | undefined {
    return this.#state.firstError;
  }

  get firstAnswerAtMs(): number | undefined {
    return this.#state.firstAnswerAtMs;
  }

  /**
   * Resolves when throughput is steady: two consecutive samples of `ms / 2` differ by at most a quarter.
   * Waits at least `ms`, and gives up after three times `ms`. Both count from the first answer, so that a distant cluster's
   * connections are not set up during the measurement.
   */
  async warmUp(ms: number): Promise<void> {
    const answerBy = performance.now() + DRAIN_MS;
    while (this.#state.running && this.firstAnswerAtMs === undefined && performance.now() < answerBy) await delay(1);
    const latest = performance.now() + WARM_UP_TIMES * ms;
    const half = async () => {
      const [since, before] = [performance.now(), this.ledger.acknowledged];
      await delay(ms / 2);
      return (this.ledger.acknowledged - before) / (performance.now() - since);
    };
    let [before, after] = [await half(), await half()];
    while (Math.abs(after - before) > STEADY * Math.max(after, before) && performance.now() < latest) {
      [before, after] = [after, await half()];
    }
  }

  /** Measures the records that complete in about the next `ms`. */
  async measure(ms: number): Promise<Measured> {
    const state = this.#state;
    state.latency.reset();
    state.records = 0;
    state.measuring = true;
    const start = performance.now();
    await delay(ms);
    const end = performance.now();
    state.measuring = false;
    state.measuredUntil = end;
    const behindRecords = this.#producers.reduce((sum, producer) => sum + producer.behind(end), 0);
    return {
      seconds: (end - start) / 1000,
      records: state.records,
      latency: state.latency,
      behindRecords,
      timeline: state.timeline.between(start, end),
    };
  }

  /** Switches the load to an open loop at the given constant rate. */
  changeRate(perSecond: number): void {
    for (const producer of this.#producers) producer.pace((1000 * this.#producers.length) / perSecond);
    this.#timer ??= setInterval(() => this.#pump(), 1);
  }

  /** Resolves with the moment of the first acknowledgement of a record that is due after now. */
  nextAcknowledgement(): Promise<number> {
    return new Promise((reached) => {
      this.#state.mark = { ms: performance.now(), reached };
    });
  }

  /** Resolves once `count` records were acknowledged in all. */
  async acknowledged(count: number): Promise<void> {
    while (this.ledger.acknowledged < count) await this.nextAcknowledgement();
  }

  /** Stops sending and waits for outstanding replies; false if some are missing after `ms`. */
  async drain(ms: number): Promise<boolean> {
    this.#state.running = false;
    clearInterval(this.#timer);
    const now = performance.now();
    for (const producer of this.#producers) producer.giveUp(now);
    if (this.inFlight === 0) return true;
    return new Promise((resolve) => {
      const timer = setTimeout(() => resolve(this.inFlight === 0), ms);
      this.#state.onIdle = () => {
        if (this.inFlight > 0) return;
        clearTimeout(timer);
        resolve(true);
      };
    });
  }

  /** Stops sending and closes the targets, without waiting for replies. */
  async close(): Promise<void> {
    await this.drain(0);
    await Promise.all(this.#targets.map((target) => target.close()));
  }

  #pump(): void {
    for (const producer of this.#producers) producer.pump();
  }
}

/** @throws VarveError TIMEOUT if replies stay outstanding */
export async function drained(load: Pick<Load, 'drain' | 'inFlight'>): Promise<void> {
  if (await load.drain(DRAIN_MS)) return;
  throw new VarveError(
    'TIMEOUT',
    `${load.inFlight} records were not answered ${DRAIN_MS / 1000} s after the load stopped`,
  );
}
