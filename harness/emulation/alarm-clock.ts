/** Timers of less than a millisecond, which Node.js lacks, without polling: the kernel sends SIGALRM when the first one is due. */
import { addon } from '../../src/disk/addon.js';

export interface Clock {
  now(): number;
  /** Schedules a callback, which never runs synchronously. Callbacks for the same time keep their order. */
  at(timeMs: number, callback: () => void): void;
}

const WAKE_UP_STEP_MS = 0.002;
const WAKE_UP_MS_MAX = 0.25;

/** The emulation's clock. A process has at most one. */
export class AlarmClock implements Clock {
  readonly #timers: { readonly timeMs: number; readonly callback: () => void }[] = [];
  /** A signal listener does not keep the process alive. */
  readonly #keepAlive = setInterval(() => {}, 2 ** 30).unref();
  /** The median time that the signal takes to reach JavaScript. Alarms are set this much earlier. */
  #wakeUpMs = 0.05;
  #isRinging = false;

  constructor() {
    process.on('SIGALRM', () => this.#ring());
    process.on('exit', () => addon().setAlarm(0));
  }

  now(): number {
    return performance.now();
  }

  at(timeMs: number, callback: () => void): void {
    const place = this.#timers.findLastIndex((timer) => timer.timeMs <= timeMs) + 1;
    this.#timers.splice(place, 0, { timeMs, callback });
    if (place === 0 && !this.#isRinging) this.#arm();
  }

  #ring(): void {
    const step = WAKE_UP_STEP_MS * Math.sign(this.now() - (this.#timers[0]?.timeMs ?? Infinity));
    this.#wakeUpMs = Math.min(WAKE_UP_MS_MAX, Math.max(0, this.#wakeUpMs + step));
    const until = this.now() + this.#wakeUpMs;
    this.#isRinging = true;
    try {
      while ((this.#timers[0]?.timeMs ?? Infinity) <= until) this.#timers.shift()!.callback();
    } finally {
      this.#isRinging = false;
      this.#arm();
    }
  }

  #arm(): void {
    const [first] = this.#timers;
    if (first === undefined) return void this.#keepAlive.unref();
    this.#keepAlive.ref();
    addon().setAlarm(Math.max(1, Math.ceil(1000 * (first.timeMs - this.#wakeUpMs - this.now()))));
  }
}
