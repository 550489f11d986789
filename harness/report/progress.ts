/** Progress of a run of known steps, with the time left: one live line on a terminal, else a plain line per step or per phase. */
import { ProgressLine, type ProgressOutput } from '../../src/cli/reports/progress-line.js';
import { duration } from './format.js';

const BAR_WIDTH = 24;

/** A group of steps that each take about the same time. */
export interface StepKind {
  readonly count: number;
  /** The estimate used until a step of this kind has finished. */
  readonly expectedSeconds: number;
}

export type StepKinds = Readonly<Record<string, StepKind>>;

export class Progress {
  readonly #output: ProgressOutput;
  readonly #line: ProgressLine;
  readonly #kinds: StepKinds;
  readonly #seen = new Map<string, { count: number; seconds: number }>();
  #beganMs = performance.now();
  #hasPhases = false;

  constructor(output: ProgressOutput, kinds: StepKinds) {
    this.#output = output;
    this.#line = new ProgressLine(output);
    this.#kinds = kinds;
  }

  get secondsLeft(): number {
    return Object.entries(this.#kinds).reduce((sum, [kind, { count, expectedSeconds }]) => {
      const seen = this.#seen.get(kind);
      const each = seen === undefined ? expectedSeconds : seen.seconds / seen.count;
      return sum + Math.max(0, count - (seen?.count ?? 0)) * each;
    }, 0);
  }

  /** Prints a permanent line. */
  say(text: string): void {
    this.#line.end();
    this.#output.write(`${text}\n`);
  }

  /** Prints a permanent line for a part of the run. From then on, steps and notes show only in a terminal's live line. */
  phase(text: string): void {
    this.#hasPhases = true;
    this.say(`[${duration(this.secondsLeft)} left] ${text}`);
  }

  begin(what: string): void {
    this.#beganMs = performance.now();
    if (this.#output.isTTY) this.#draw(what);
  }

  /** Says what a step is doing. On a terminal, that replaces the live line. */
  note(text: string): void {
    if (this.#output.isTTY) this.#draw(text);
    else if (!this.#hasPhases) this.say(text);
  }

  #draw(what: string): void {
    const filled = Math.round((BAR_WIDTH * this.#done) / this.#total);
    const bar = '█'.repeat(filled) + '░'.repeat(BAR_WIDTH - filled);
    this.#line.end();
    this.#line.show(`${bar} ${this.#done}/${this.#total}  ${duration(this.secondsLeft)} left  ${what}`);
  }

  end(kind: string, what: string, outcome: string): void {
    const seen = this.#seen.get(kind) ?? { count: 0, seconds: 0 };
    seen.count += 1;
    seen.seconds += (performance.now() - this.#beganMs) / 1000;
    this.#seen.set(kind, seen);
    if (this.#output.isTTY || this.#hasPhases) return;
    this.#output.write(`[${this.#done}/${this.#total}, ${duration(this.secondsLeft)} left] ${what}: ${outcome}\n`);
  }

  close(): void {
    this.#line.end();
  }

  get #done(): number {
    return [...this.#seen.values()].reduce((sum, { count }) => sum + count, 0);
  }

  get #total(): number {
    const planned = Object.values(this.#kinds).reduce((sum, { count }) => sum + count, 0);
    // A run may add steps that it had not planned.
    return Math.max(planned, this.#done);
  }
}
