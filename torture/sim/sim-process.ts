/**
 * One simulated process: its clock, timers, randomness and disk completions. While it is paused (SIGSTOP) its events wait. On
 * resuming, timers run before I/O, as in a real event loop.
 */
import type { Environment, Timer } from '../../src/system/environment.js';
import type { Prng } from '../../harness/prng.js';
import { EventKind, type EventLoop, type EventOwner, type SimEvent } from './event-loop.js';
import type { SimMachine } from './sim-machine.js';
import type { TwinCall, TwinScheduler } from '../twin/twin-process.js';

/** Simulated duration of one event-loop turn. */
const TURN_MS = 0.02;
const FAST_CALL_MS = 0.02;

export class SimProcess implements EventOwner {
  readonly number: number;
  readonly machine: SimMachine;
  readonly environment: Environment;
  readonly scheduler: TwinScheduler;
  readonly #loop: EventLoop;
  readonly #random: Prng;
  /** True time at which the last pending sync completes. */
  syncsUntil = 0;
  #isDead = false;
  #isPaused = false;
  #deferred: SimEvent[] = [];
  /** Callbacks that close the process's connections. */
  readonly onDeath: (() => void)[] = [];

  constructor(loop: EventLoop, machine: SimMachine, number: number, random: Prng) {
    this.#loop = loop;
    this.machine = machine;
    this.number = number;
    this.#random = random;
    this.environment = this.#makeEnvironment();
    this.scheduler = {
      now: () => loop.now,
      complete: (call, task) => void loop.schedule(this.#latencyOf(call), EventKind.Disk, this, task),
      after: (ms, task) => void loop.schedule(ms, EventKind.Disk, this, task),
    };
  }

  get isDead(): boolean {
    return this.#isDead;
  }

  get isPaused(): boolean {
    return this.#isPaused;
  }

  die(): void {
    this.#isDead = true;
    this.#isPaused = false;
    this.#deferred = [];
    for (const ends of this.onDeath.splice(0)) ends();
  }

  pause(): void {
    if (!this.#isDead) this.#isPaused = true;
  }

  resume(): void {
    if (!this.#isPaused) return;
    this.#isPaused = false;
    const deferred = this.#deferred;
    this.#deferred = [];
    const isTimer = (event: SimEvent): boolean => event.kind === EventKind.Timer;
    for (const event of [...deferred.filter(isTimer), ...deferred.filter((each) => !isTimer(each))]) {
      event.at = this.#loop.now;
      this.#loop.push(event);
    }
  }

  defer(event: SimEvent): void {
    this.#deferred.push(event);
  }

  #makeEnvironment(): Environment {
    const loop = this.#loop;
    const random = this.#random;
    const { machine } = this;
    const startedAt = loop.now;
    // Schedules a timer by the machine's clock. Timers of a killed process never fire.
    const schedule = (ms: number, task: () => void): SimEvent =>
      loop.schedule(Math.max(1, ms) / machine.clockRate + random.next(), EventKind.Timer, this, task);
    return {
      now: () => Math.floor(machine.wallClock()),
      monotonic: () => 1000 + (loop.now - startedAt) * machine.clockRate,
      after: (ms, task) => new SimTimer(schedule(ms, task)),
      every: (ms, task) => {
        const again = (): SimEvent =>
          schedule(ms, () => {
            timer.event = again();
            task();
          });
        const timer = new SimTimer(again());
        return timer;
      },
      cancel: (timer) => {
        if (timer !== undefined) (timer as SimTimer).event.isCancelled = true;
      },
      nextTurn: (task) => void loop.schedule(TURN_MS, EventKind.Turn, this, task),
      random: () => random.next(),
      randomBytes: (length) => {
        const bytes = Buffer.alloc(length);
        for (let i = 0; i < length; i++) bytes[i] = random.below(256);
        return bytes;
      },
    };
  }

  #latencyOf({ operation, bytes }: TwinCall): number {
    const { disk } = this.machine;
    switch (operation) {
      case 'sync':
      case 'sync-directory': {
        const ms =
          disk.syncMinMs +
          bytes / disk.bytesPerMs +
          this.#random.next() * disk.syncSpreadMs +
          (this.#random.chance(disk.stall) ? disk.stallMs : 0);
        this.syncsUntil = Math.max(this.syncsUntil, this.#loop.now + ms);
        return ms;
      }
      case 'write':
        return FAST_CALL_MS * (0.5 + this.#random.next()) + bytes / disk.bytesPerMs;
      default:
        return FAST_CALL_MS * (0.5 + this.#random.next());
    }
  }
}

class SimTimer implements Timer {
  event: SimEvent;

  constructor(event: SimEvent) {
    this.event = event;
  }

  ref(): void {}

  unref(): void {}
}
