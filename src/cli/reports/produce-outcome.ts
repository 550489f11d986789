/**
 * Tracks the outcome of each line of `varve produce`. Records are in flight to several partitions at once, so when a
 * node fails, lines after the first failed one may have been written, and the outcome of others may be unknown.
 */
import type { SendCallback } from '../../client/options.js';
import { VarveError } from '../../errors/errors.js';
import { plural } from './plural.js';

type Range = [first: number, last: number];

export class ProduceOutcome {
  written = 0;
  onFailure: () => void = () => {};
  #lastWritten = 0;
  /** The errors of failed lines, by line number. Reading stops at the first failure, so the producer's buffer bounds its size. */
  readonly #errors = new Map<number, unknown>();

  get hasFailed(): boolean {
    return this.#errors.size > 0;
  }

  callbackFor(line: number): SendCallback {
    return (error) => {
      if (error !== null) return this.fail(line, error);
      this.written++;
      this.#lastWritten = Math.max(this.#lastWritten, line);
    };
  }

  fail(line: number, error: unknown): void {
    this.#errors.set(line, error);
    this.onFailure();
  }

  /** The first failed line's error, extended with the outcome of the other lines. Call it after every callback has run. */
  failure(verb: string, explain: (error: VarveError) => VarveError): unknown {
    const failed = [...this.#errors.keys()].sort((a, b) => a - b);
    const cause = this.#errors.get(failed[0]!);
    if (!(cause instanceof VarveError)) return cause;
    const written = [0, ...failed]
      .map((line, i): Range => [line + 1, Math.min((failed[i] ?? Number.POSITIVE_INFINITY) - 1, this.#lastWritten)])
      .filter(([first, last]) => first <= last);
    const unknown = rangesOf(
      failed.filter((line) => (this.#errors.get(line) as VarveError).code === 'OUTCOME_UNKNOWN'),
    );
    const fates = [
      this.written === 0 ? `No records ${verb}` : `${plural(this.written, 'record')} ${verb}: ${linesText(written)}`,
      ...(unknown.length > 0 ? [`May or may not have been written: ${linesText(unknown)}`] : []),
    ];
    const reason = explain(cause).message.replace(/[^.?]$/, '$&.');
    return new VarveError(cause.code, `line ${failed[0]}: ${reason} ${fates.join('. ')}`, { cause });
  }
}

function rangesOf(lines: readonly number[]): Range[] {
  const ranges: Range[] = [];
  for (const line of lines) {
    const range = ranges.at(-1);
    if (range?.[1] === line - 1) range[1] = line;
    else ranges.push([line, line]);
  }
  return ranges;
}

function linesText(ranges: readonly Range[]): string {
  const text = ranges.map(([first, last]) => (first === last ? first : `${first}-${last}`)).join(', ');
  return `${/^\d+$/.test(text) ? 'line' : 'lines'} ${text}`;
}
