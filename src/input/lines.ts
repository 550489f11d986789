/**
 * Splits bytes into lines the way editors and shells save them: LF or CRLF, UTF-8 or UTF-16, with or without a byte order
 * mark. Memory is bounded by one line. Nothing is ever replaced with U+FFFD.
 */
import { isUtf8 } from 'node:buffer';
import { type ErrorCode, VarveError } from '../errors/errors.js';

export interface Line {
  /** The line number, counted from 1 and including blank lines. */
  readonly number: number;
  /** The line's bytes, without the line ending. UTF-16 is converted to UTF-8; other bytes are unchanged and not yet validated. */
  readonly bytes: Buffer;
  /** False for a last line without a line ending. */
  readonly isTerminated: boolean;
}

export interface LineOptions {
  readonly maxBytes: number;
  /** The lines may be binary, so only a byte order mark announces UTF-16, and zero bytes do not. */
  readonly mayBeBinary?: boolean;
}

/** A line that cannot be read. The message has no line number, so that each caller can name the place in its own format. */
export class LineError extends VarveError {
  readonly line: number;

  constructor(line: number, message: string, code: ErrorCode = 'INVALID_ARGUMENT') {
    super(code, message);
    this.line = line;
  }
}

export type Encoding = 'utf-8' | 'utf-16le' | 'utf-16be';

const LINE_FEEDS = { 'utf-8': Buffer.of(0x0a), 'utf-16le': Buffer.of(0x0a, 0), 'utf-16be': Buffer.of(0, 0x0a) };
const CARRIAGE_RETURN = 0x0d;
const EMPTY: Buffer = Buffer.alloc(0);
const DETECTION_BYTES = 4;

/**
 * Detects the encoding by the byte order mark, or else by a zero byte in the first character, as YAML 1.2 §5.2 does.
 * @throws LineError for UTF-32
 */
export function detectEncoding(head: Buffer, mayBeBinary = false): { encoding: Encoding; bomBytes: number } {
  const hex = head.toString('hex', 0, DETECTION_BYTES);
  if (!mayBeBinary && (hex === 'fffe0000' || hex === '0000feff')) {
    throw new LineError(1, 'UTF-32 is not supported; save the file as UTF-8');
  }
  if (hex.startsWith('efbbbf')) return { encoding: 'utf-8', bomBytes: 3 };
  if (hex.startsWith('fffe')) return { encoding: 'utf-16le', bomBytes: 2 };
  if (hex.startsWith('feff')) return { encoding: 'utf-16be', bomBytes: 2 };
  const isWide = !mayBeBinary && head.length >= 2 && (head[0] === 0) !== (head[1] === 0);
  return { encoding: !isWide ? 'utf-8' : head[0] === 0 ? 'utf-16be' : 'utf-16le', bomBytes: 0 };
}

/** @throws LineError BATCH_TOO_LARGE for a line of more than `maxBytes`, INVALID_ARGUMENT for invalid UTF-16 */
export async function* readLines(input: AsyncIterable<Uint8Array>, options: LineOptions): AsyncGenerator<Line, void> {
  for await (const lines of readLineChunks(input, options)) for (const line of lines) yield line;
}

/** Like `readLines`, without a promise for each line. Take all lines of a chunk before the next chunk. */
export async function* readLineChunks(
  input: AsyncIterable<Uint8Array>,
  options: LineOptions,
): AsyncGenerator<Iterable<Line>, void> {
  const splitter = new LineSplitter(options);
  for await (const chunk of input) yield splitter.push(Buffer.from(chunk.buffer, chunk.byteOffset, chunk.byteLength));
  yield splitter.push(EMPTY, true);
}

/** Like `readLines`, for bytes that are in memory. */
export function splitLines(bytes: Buffer): Iterable<Line> {
  return new LineSplitter({ maxBytes: Number.POSITIVE_INFINITY }).push(bytes, true);
}

/** @throws LineError unless the line is valid UTF-8 */
export function lineText({ number, bytes }: Line): string {
  if (!isUtf8(bytes)) throw new LineError(number, 'not UTF-8; save the file as UTF-8, or convert it with iconv');
  return bytes.toString();
}

/**
 * One line of JSON Lines; undefined if it is blank. A byte order mark is skipped on any line, because files get concatenated.
 * @throws LineError
 */
export function parseJsonLine(line: Line): unknown {
  const text = lineText(line).trim();
  if (text === '') return undefined;
  try {
    return JSON.parse(text);
  } catch (error) {
    const advice = text.includes('\r') ? 'lines must end with LF or CRLF, not CR' : 'expected one JSON object per line';
    throw new LineError(line.number, `invalid JSON (${(error as Error).message}); ${advice}`);
  }
}

class LineSplitter {
  readonly #options: LineOptions;
  #encoding: Encoding | undefined;
  /** Bytes held over for the next chunk: too few to detect the encoding, or half of a UTF-16 code unit. */
  #carry = EMPTY;
  /** The start of the current line. */
  #parts: Buffer[] = [];
  #partBytes = 0;
  #number = 1;

  constructor(options: LineOptions) {
    this.#options = options;
  }

  *push(data: Buffer, isLast = false): Generator<Line, void> {
    let chunk = this.#carry.length === 0 ? data : Buffer.concat([this.#carry, data]);
    if (this.#encoding === undefined) {
      this.#carry = chunk;
      // Detect the encoding at the first line feed, so that a short line typed at a terminal is not delayed.
      if (!isLast && chunk.length < (chunk.includes(0x0a) ? 2 : DETECTION_BYTES)) return;
      const { encoding, bomBytes } = detectEncoding(chunk, this.#options.mayBeBinary);
      this.#encoding = encoding;
      chunk = chunk.subarray(bomBytes);
    }
    const lineFeed = LINE_FEEDS[this.#encoding];
    const end = isLast ? chunk.length : chunk.length - (chunk.length % lineFeed.length);
    this.#carry = chunk.subarray(end);
    let from = 0;
    for (let at = chunk.indexOf(lineFeed); at >= 0; at = chunk.indexOf(lineFeed, at + 1)) {
      // In UTF-16, the two bytes of a line feed can also straddle two other code units.
      if (at % lineFeed.length !== 0) continue;
      this.#add(chunk.subarray(from, at));
      yield this.#takeLine(true);
      from = at + lineFeed.length;
    }
    if (from < end) this.#add(chunk.subarray(from, end));
    if (isLast && this.#parts.length > 0) yield this.#takeLine(false);
  }

  #add(part: Buffer): void {
    this.#parts.push(part);
    this.#partBytes += part.length;
    const { maxBytes } = this.#options;
    if (this.#partBytes <= maxBytes) return;
    throw new LineError(this.#number, `the line is longer than the limit of ${maxBytes} bytes`, 'BATCH_TOO_LARGE');
  }

  #takeLine(isTerminated: boolean): Line {
    let bytes = this.#parts.length === 1 ? this.#parts[0]! : Buffer.concat(this.#parts);
    this.#parts = [];
    this.#partBytes = 0;
    if (this.#encoding !== 'utf-8') bytes = this.#toUtf8(bytes);
    if (bytes.at(-1) === CARRIAGE_RETURN) bytes = bytes.subarray(0, -1);
    return { number: this.#number++, bytes, isTerminated };
  }

  #toUtf8(bytes: Buffer): Buffer {
    try {
      return Buffer.from(new TextDecoder(this.#encoding, { fatal: true }).decode(bytes));
    } catch {
      throw new LineError(this.#number, 'the input starts as UTF-16, but this line is not valid UTF-16');
    }
  }
}
