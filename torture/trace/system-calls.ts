/**
 * Parses the output of `straceCommand`. Every string and path in it is hexadecimal, so none contains punctuation.
 *
 *   812 1798630040.463694 fsync(18<\x2f\x64> <unfinished ...>
 *   812 1798630040.580773 <... fsync resumed>) = 0 (DELAYED) <0.117079>
 *
 * strace takes a call's times while the thread is stopped, so they are earlier than anything that the thread does next.
 */
import { withBreaks } from './breaks.js';

export interface SystemCall {
  readonly thread: number;
  /** The call's name; `exit` for the end of a thread. */
  readonly name: string;
  /** The arguments, split at every comma, including those inside arrays and structures. */
  args: readonly string[];
  /** Milliseconds since 1970. No two times of a trace are equal. */
  readonly beginMs: number;
  /** Infinity if the call never returned. */
  endMs: number;
  /** Where in the trace the call begins and ends. strace writes the one before the call runs, and the other afterwards. */
  readonly beginAt: number;
  endAt: number;
  /** Negative for an error; NaN if the call never returned. */
  result: number;
  /** What follows the equals sign. */
  resultText: string;
  /** Innermost frame first; empty if unknown. */
  stack: readonly string[];
}

/** The least distance between two times of a trace. A double still tells its quarters apart. */
export const TICK_MS = 0.004;
const UNFINISHED = ' <unfinished ...>';

/** The calls in the order in which they began. The trace may end in the middle of a line. */
export async function parseCalls(trace: Buffer): Promise<SystemCall[]> {
  const calls: SystemCall[] = [];
  const latest = new Map<number, SystemCall>();
  let nowMs = 0;
  let position = 0;
  let call: SystemCall | undefined;
  const advance = (ms: number): number => {
    nowMs = Math.max(ms, nowMs + TICK_MS);
    return nowMs;
  };
  for await (const line of withBreaks(linesOf(trace))) {
    const beginAt = position;
    position += line.length + 1;
    const head = /^(\d+) +(\d+\.\d+) (?:(\w+)\(|<\.\.\. (\w+) resumed>|\+\+\+ )/.exec(line);
    if (head === null) {
      // With -k, a stack follows the line of a call, or that of a signal.
      if (!line.startsWith(' > ')) call = undefined;
      else if (call) call.stack = [...call.stack, line.slice(3)];
      continue;
    }
    const [{ length }, id, seconds, name = 'exit', resumed] = head;
    const thread = Number(id);
    const lineMs = advance(Number(seconds) * 1000);
    if (resumed === undefined) {
      calls.push({
        thread,
        name,
        args: [],
        beginMs: lineMs,
        endMs: Infinity,
        beginAt,
        endAt: Infinity,
        result: Number.NaN,
        resultText: '',
        stack: [],
      });
      latest.set(thread, calls.at(-1)!);
    }
    call = latest.get(thread);
    if (call === undefined) continue;
    const equals = line.endsWith(UNFINISHED) ? -1 : line.lastIndexOf(' = ');
    const text = line.slice(length, equals < 0 ? undefined : line.lastIndexOf(')', equals)).replace(UNFINISHED, '');
    call.args = (call.args.join(', ') + text).split(', ');
    const tail = equals < 0 ? null : /^((-?\w+|\? E).*) <(\d+\.\d+)>$/.exec(line.slice(equals + 3));
    if (tail === null) continue;
    call.endAt = position;
    call.resultText = tail[1]!;
    // "? ERESTARTSYS" is a call that a signal interrupted.
    call.result = tail[2] === '? E' ? -1 : Number(tail[2]);
    call.endMs = resumed === undefined ? advance(lineMs + Number(tail[3]) * 1000) : lineMs;
  }
  return calls;
}

function* linesOf(trace: Buffer): Generator<string> {
  for (let start = 0; start < trace.length; ) {
    const end = trace.indexOf(10, start);
    yield trace.toString('latin1', start, end < 0 ? trace.length : end);
    start = end < 0 ? trace.length : end + 1;
  }
}

function decode(escaped: string): Buffer {
  const bytes = Buffer.allocUnsafe(escaped.length >> 2);
  const digit = (at: number): number => (escaped.charCodeAt(at) & 15) + 9 * (escaped.charCodeAt(at) >> 6);
  for (let i = 0; i < bytes.length; i++) bytes[i] = 16 * digit(4 * i + 2) + digit(4 * i + 3);
  return bytes;
}

/** The bytes of all strings in the arguments. */
export function bytesOf(args: readonly string[]): Buffer {
  return Buffer.concat(args.map((arg) => decode(arg.split('"')[1] ?? '')));
}

/** The path that strace prints after a descriptor, or '' if there is none. */
export function pathOf(descriptor: string = ''): string {
  return decode(/^\w+<([\\x\da-f]+)/.exec(descriptor)?.[1] ?? '').toString();
}

/** The number with which an argument begins, such as a descriptor. */
export const numberOf = (arg = ''): number => Number(/^\[?(-?\w+)/.exec(arg)?.[1]);
