/**
 * STOMP's frames, versions 1.0 to 1.2. Lines end with LF or CR LF; empty lines between frames are heart-beats.
 *
 *   COMMAND | (name:value)* | an empty line | body | NUL
 *
 * The body of a SEND has `content-length` bytes if that header is there. Any other body ends at the first NUL.
 */
import { VarveError } from '../../../main.js';
import { MAX_BODY_BYTES } from '../../../queue/main.js';
import { UNTIL_NUL } from '../../../listener/connection.js';

/** The supported STOMP versions, in ascending order. */
export const VERSIONS = ['1.0', '1.1', '1.2'] as const;
export type Version = (typeof VERSIONS)[number];

/**
 * The size limit of a frame's command and headers. It is also how far a connection looks for the end of a frame before it reserves memory
 * for it.
 */
const MAX_HEAD_BYTES = 64 * 1024;
export const MAX_FRAME_BYTES = MAX_HEAD_BYTES + MAX_BODY_BYTES + 1;
/** The limits on the number and length of headers are ActiveMQ's, so every header fits into an OpenWire string. */
const MAX_HEADERS = 1000;
const MAX_LINE_BYTES = 10 * 1024;
const [NUL, LF, CR] = [0, 10, 13];
/** From this size, a body is sent without being copied. */
const COPY_BYTES = 8 * 1024;
/** The end of a frame. As in ActiveMQ, a line feed follows the NUL, since clients that read lines rely on it. */
const END = Buffer.of(NUL, LF);
export const HEART_BEAT = Buffer.of(LF);
const NO_BODY = Buffer.alloc(0);
const UNESCAPED: Readonly<Record<string, string>> = { '\\n': '\n', '\\r': '\r', '\\c': ':', '\\\\': '\\' };
const ESCAPED: Readonly<Record<string, string>> = {
  '\n': '\\n',
  '\r': '\\r',
  ':': '\\c',
  '\\': '\\\\',
  '\0': '\ufffd',
};
/** The characters to escape. STOMP 1.0 has no escapes, but another protocol's LF or NUL must not break the framing. */
const SPECIAL = { '1.0': escapes('\n\0'), '1.1': escapes('\n:\\\0'), '1.2': escapes('\n\r:\\\0') };
const SPECIAL_IN_NAMES_1_0 = escapes('\n:\0');

/**
 * Headers in which `\c` is unescaped even in STOMP 1.0. They echo the broker's ids and names, whose colons go-stomp escapes in every
 * version, and ActiveMQ accepts that.
 */
const ECHOED: ReadonlySet<string> = new Set(['message-id', 'destination', 'reply-to']);

export type Headers = Map<string, string>;

export interface Frame {
  readonly command: string;
  /** A repeated header keeps its first value. */
  readonly headers: Headers;
  readonly body: Buffer;
}

/** Call `frameBytes` with more and more of a frame until it knows the length, and then `decode`. Each line is read once. */
export class FrameDecoder {
  /** The STOMP version; undefined until the handshake, whose headers have no escapes. */
  version: Version | undefined;
  #command: string | undefined;
  #headers: Headers = new Map();
  #lines = 0;
  /** The start of the next line, or of the body once that is reached. */
  #at = 0;
  #isInBody = false;

  /** Implements `FrameHandler.frameBytes`. @throws VarveError PROTOCOL_ERROR */
  frameBytes(head: Buffer): number {
    if (head[0] === LF || head[0] === CR) {
      const end = head.findIndex((byte) => byte !== LF && byte !== CR);
      return end < 0 ? head.length : end;
    }
    while (!this.#isInBody) {
      const end = head.indexOf(LF, this.#at);
      if ((end < 0 ? head.length : end) >= MAX_HEAD_BYTES)
        throw malformed(`the headers exceed ${MAX_HEAD_BYTES} bytes`);
      if (end < 0 ? head.includes(NUL, this.#at) : head.subarray(this.#at, end).includes(NUL)) {
        throw malformed('it ends before the empty line after its headers');
      }
      if ((end < 0 ? head.length : end) - this.#at > MAX_LINE_BYTES)
        throw malformed(`a header exceeds ${MAX_LINE_BYTES} bytes`);
      if (end < 0) return 0;
      const hasCr = head[end - 1] === CR && this.version !== '1.1';
      this.#addLine(head.toString('utf8', this.#at, hasCr ? end - 1 : end));
      this.#at = end + 1;
    }
    const length = this.#command === 'SEND' ? this.#headers.get('content-length')?.trim() : undefined;
    if (length !== undefined) {
      if (/^\d{1,15}$/.test(length)) return this.#at + Number(length) + 1;
      throw malformed(`invalid content-length ${JSON.stringify(length.slice(0, 40))}`);
    }
    return head.indexOf(NUL, this.#at) + 1 || (head.length > MAX_HEAD_BYTES ? UNTIL_NUL : 0);
  }

  /** @returns undefined for heart-beats; @throws VarveError PROTOCOL_ERROR */
  decode(bytes: Buffer): Frame | undefined {
    if (this.#command === undefined) return undefined;
    if (bytes.at(-1) !== NUL) throw malformed('there is no NUL after content-length bytes');
    const frame = { command: this.#command, headers: this.#headers, body: bytes.subarray(this.#at, -1) };
    this.#command = undefined;
    this.#headers = new Map();
    this.#lines = 0;
    this.#at = 0;
    this.#isInBody = false;
    return frame;
  }

  #addLine(line: string): void {
    if (this.#command === undefined) {
      this.#command = line.trim();
      if (!/^[A-Z]{1,16}$/.test(this.#command)) throw malformed(`${JSON.stringify(line.slice(0, 40))} is no command`);
    } else if (line === '' || line === '\r') {
      this.#isInBody = true;
    } else {
      if (++this.#lines > MAX_HEADERS) throw malformed(`it has more than ${MAX_HEADERS} headers`);
      const colon = line.indexOf(':');
      const name = this.#unescape(colon < 0 ? line : line.slice(0, colon));
      const value = colon < 0 ? '' : this.#unescape(line.slice(colon + 1));
      if (this.#headers.has(name)) return;
      if ((this.version ?? '1.0') !== '1.0') this.#headers.set(name, value);
      else this.#headers.set(name, (ECHOED.has(name) ? value.replaceAll('\\c', ':') : value).trim());
    }
  }

  /** Unescapes header text. As in ActiveMQ, the backslash of an unknown escape sequence is kept. */
  #unescape(text: string): string {
    if ((this.version ?? '1.0') === '1.0' || !text.includes('\\')) return text;
    return text.replace(/\\[nrc\\]/g, (pair) => UNESCAPED[pair]!);
  }
}

export function encodeFrame(
  command: string,
  headers: Iterable<readonly [name: string, value: string]>,
  version: Version,
  body: Buffer = NO_BODY,
): Buffer | Buffer[] {
  const special = SPECIAL[version];
  let text = `${command}\n`;
  for (const [name, value] of headers) {
    text += `${escaped(name, version === '1.0' ? SPECIAL_IN_NAMES_1_0 : special)}:${escaped(value, special)}\n`;
  }
  const parts = [Buffer.from(`${text}\n`), body, END];
  return body.length < COPY_BYTES ? Buffer.concat(parts) : parts;
}

/** Escapes header text. A loop is several times faster than `replace` with a callback. */
function escaped(text: string, special: ReadonlyArray<string | undefined>): string {
  let result = '';
  let from = 0;
  for (let at = 0; at < text.length; at++) {
    const code = text.charCodeAt(at);
    const replacement = code < special.length ? special[code] : undefined;
    if (replacement === undefined) continue;
    result += text.slice(from, at) + replacement;
    from = at + 1;
  }
  return from === 0 ? text : result + text.slice(from);
}

/** The replacements of these characters, by character code. */
function escapes(characters: string): Array<string | undefined> {
  const all = Array.from({ length: 128 }, (_, code) => String.fromCharCode(code));
  return all.map((character) => (characters.includes(character) ? ESCAPED[character] : undefined));
}

function malformed(problem: string): VarveError {
  return new VarveError('PROTOCOL_ERROR', `malformed STOMP frame: ${problem}`);
}
