/**
 * What this node's RocketMQ clients have sent and received, by topic and group, over the periods that RocketMQ's tools show. The tools ask
 * every broker and add the figures up. Counts are kept in memory, and sampled every ten seconds.
 */
import type { Environment, Timer } from '../../../main.js';

const TICK_MS = 10_000;
const DAY_MS = 86_400_000;
/** The length of each period, and the distance between its samples, in ticks. A period thus covers up to one distance less than its length. */
const PERIODS = {
  tenSeconds: { ticks: 1, step: 1 },
  minute: { ticks: 6, step: 1 },
  tenMinutes: { ticks: 60, step: 6 },
  hour: { ticks: 360, step: 30 },
  day: { ticks: 8640, step: 360 },
} as const;
/** A topic or subscription beyond this many has no figures, until another has been idle for a day. */
const MAX_METERS = 8192;

export type Period = keyof typeof PERIODS;
/** `bytes` are those of the bodies, and `pulls` counts pull requests. */
export type Figure = 'messages' | 'bytes' | 'pulls' | 'sentBack';
type Counts = Record<Figure, number>;

interface Sample extends Readonly<Counts> {
  readonly tick: number;
  readonly atMs: number;
}

export class Meter {
  readonly total: Counts = { messages: 0, bytes: 0, pulls: 0, sentBack: 0 };
  /** The messages until the last midnight in UTC, and until the one before. */
  mornings = { today: 0, yesterday: 0 };
  /** The samples of each period, oldest first. None is empty. */
  readonly #samples: Record<Period, Sample[]>;
  #latest: Sample;

  constructor(tick: number, atMs: number) {
    const first = { ...this.total, tick, atMs };
    this.#latest = first;
    this.#samples = { tenSeconds: [first], minute: [first], tenMinutes: [first], hour: [first], day: [first] };
  }

  /** Whether nothing has been counted for a day. */
  get isIdle(): boolean {
    const { messages, sentBack } = this.#samples.day[0]!;
    return messages === this.total.messages && sentBack === this.total.sentBack;
  }

  add(messages: number, bytes: number): void {
    this.total.messages += messages;
    this.total.bytes += bytes;
  }

  sample(tick: number, atMs: number): void {
    this.#latest = { ...this.total, tick, atMs };
    for (const [period, { ticks, step }] of Object.entries(PERIODS)) {
      const samples = this.#samples[period as Period];
      if (tick % step === 0) samples.push(this.#latest);
      while (samples[0]!.tick < tick - ticks) samples.shift();
    }
  }

  /** The count in a period that ends at the latest sample, and its rate in a second. */
  over(period: Period, figure: Figure): { readonly sum: number; readonly tps: number } {
    const first = this.#samples[period][0]!;
    const sum = this.#latest[figure] - first[figure];
    return { sum, tps: sum === 0 ? 0 : (1000 * sum) / (this.#latest.atMs - first.atMs) };
  }
}

export class Traffic {
  readonly startedAt: number;
  readonly sent: Meter;
  readonly received: Meter;
  /** Sends by `topic`, and deliveries by `topic@group`. Neither name can contain "@". */
  readonly #meters = new Map<string, Meter>();
  readonly #environment: Environment;
  readonly #timer: Timer;
  #tick = 0;
  #tickAtMs: number;
  #day: number;

  constructor(environment: Environment) {
    this.#environment = environment;
    this.startedAt = environment.now();
    this.#day = Math.floor(this.startedAt / DAY_MS);
    this.#tickAtMs = environment.monotonic();
    this.sent = new Meter(0, this.#tickAtMs);
    this.received = new Meter(0, this.#tickAtMs);
    this.#timer = environment.every(TICK_MS, () => this.#sample());
    this.#timer.unref();
  }

  countSent(topic: string, messages: number, bytes: number): void {
    this.sent.add(messages, bytes);
    this.#meterOf(topic)?.add(messages, bytes);
  }

  countReceived(topic: string, group: string, messages: number, bytes: number): void {
    this.received.add(messages, bytes);
    this.#meterOf(`${topic}@${group}`)?.add(messages, bytes);
  }

  countSentBack(topic: string, group: string): void {
    const meter = this.#meterOf(`${topic}@${group}`);
    if (meter !== undefined) meter.total.sentBack++;
  }

  find(topic: string, group?: string): Meter | undefined {
    return this.#meters.get(group === undefined ? topic : `${topic}@${group}`);
  }

  close(): void {
    this.#environment.cancel(this.#timer);
  }

  #meterOf(key: string): Meter | undefined {
    let meter = this.#meters.get(key);
    if (meter === undefined && this.#meters.size < MAX_METERS) {
      meter = new Meter(this.#tick, this.#tickAtMs);
      this.#meters.set(key, meter);
    }
    return meter;
  }

  #sample(): void {
    this.#tick++;
    this.#tickAtMs = this.#environment.monotonic();
    const day = Math.floor(this.#environment.now() / DAY_MS);
    for (const meter of [this.sent, this.received]) {
      meter.sample(this.#tick, this.#tickAtMs);
      if (day !== this.#day) meter.mornings = { today: meter.total.messages, yesterday: meter.mornings.today };
    }
    this.#day = day;
    for (const [key, meter] of this.#meters) {
      meter.sample(this.#tick, this.#tickAtMs);
      if (meter.isIdle) this.#meters.delete(key);
    }
  }
}
