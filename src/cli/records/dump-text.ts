/**
 * A table's dump, in JSON Lines. Keys and values are written as those of `varve consume --json`.
 *
 *   {"dump":"varve-table","version":1,"revision":42}
 *   {"key":"a","value":{"base64":"/w=="},"expiresAt":1798761600000}
 *   {"keys":1}
 *
 * The first line promises the last, so a dump that was cut short is noticed. Keys without the two are valid too, for other programs' sake.
 */
import type { VarveError } from '../../errors/errors.js';
import { type Line, LineError, parseJsonLine, readLines } from '../../input/lines.js';
import { printable, quoted } from '../../input/terminal-text.js';
import { ValueWriter } from '../../machine/values.js';
import { MAX_BATCH, MAX_KEY_BYTES } from '../../table-state/table-calls.js';
import type { KeyEntry, Page } from '../../table/transfer/entries.js';
import { bytesOf, jsonBytes } from './record-text.js';

const HEAD = { dump: 'varve-table', version: 1 };
const FIELDS = ['key', 'value', 'expiresAt'];
/** Larger text is written in base64 too. JSON's escapes could make it six times as long, and too long for a string. */
const TEXT_BYTES_MAX = 16 * 2 ** 20;
const LINE_BYTES_MAX = 1.5 * MAX_BATCH.bytes;
/** An earlier time, before March 1973, was surely meant in seconds. */
const EXPIRY_MIN = 1e11;
const CHUNK_BYTES = 256 * 1024;
const BEFORE_KEY = Buffer.from('{"key":');
const BEFORE_VALUE = Buffer.from(',"value":');
const LINE_END = Buffer.from('}\n');
const ASCII = { first: 0x20, last: 0x7e, quote: 0x22, backslash: 0x5c };

type Fields = Readonly<Record<string, unknown>>;

export function entryLine(entry: KeyEntry): Buffer {
  const writer = new ValueWriter();
  writeEntry(writer, entry);
  return writer.take();
}

export function jsonLine(fields: Fields): string {
  return `${printable(JSON.stringify(fields))}\n`;
}

/** Yields the dump in chunks of whole lines. @param pages at least one */
export async function* dumpChunks(pages: AsyncIterable<Page>): AsyncGenerator<Buffer> {
  const writer = new ValueWriter(4 * CHUNK_BYTES);
  let keys: number | undefined;
  for await (const { revision, entries } of pages) {
    if (keys === undefined) yield Buffer.from(jsonLine({ ...HEAD, revision }));
    keys = (keys ?? 0) + entries.length;
    for (const entry of entries) {
      writeEntry(writer, entry);
      if (writer.length >= CHUNK_BYTES) yield writer.take();
    }
    yield writer.take();
  }
  yield Buffer.from(jsonLine({ keys }));
}

function writeEntry(writer: ValueWriter, { key, value, expiresAt }: KeyEntry): void {
  writer.bytes(BEFORE_KEY);
  writeField(writer, key);
  writer.bytes(BEFORE_VALUE);
  writeField(writer, value);
  writer.bytes(expiresAt === 0 ? LINE_END : Buffer.from(`,"expiresAt":${expiresAt}}\n`));
}

function writeField(writer: ValueWriter, bytes: Buffer): void {
  const isTooLong = bytes.length > TEXT_BYTES_MAX;
  if (!isTooLong && writeAscii(writer, bytes)) return;
  const shown = isTooLong ? { base64: bytes.toString('base64') } : jsonBytes(bytes);
  writer.bytes(Buffer.from(printable(JSON.stringify(shown))));
}

/** Writes printable ASCII as a JSON string, without decoding it. @returns false for any other bytes, and then writes nothing */
function writeAscii(writer: ValueWriter, bytes: Buffer): boolean {
  const { length } = writer;
  writer.byte(ASCII.quote);
  for (let i = 0; i < bytes.length; i++) {
    const byte = bytes[i]!;
    if (byte < ASCII.first || byte > ASCII.last) {
      writer.truncate(length);
      return false;
    }
    if (byte === ASCII.quote || byte === ASCII.backslash) writer.byte(ASCII.backslash);
    writer.byte(byte);
  }
  writer.byte(ASCII.quote);
  return true;
}

/** Reads one dump, or several that were joined. @throws LineError */
export async function* readDump(input: AsyncIterable<Uint8Array>): AsyncGenerator<KeyEntry> {
  /** The keys since the first line of the current dump; undefined outside a dump. */
  let keys: number | undefined;
  let lastLine = 0;
  const cutShort = (): LineError =>
    new LineError(
      lastLine,
      'the dump ends here without its last line, {"keys":…}. To load a part of a dump, remove its first line',
    );
  for await (const line of readLines(input, { maxBytes: LINE_BYTES_MAX })) {
    const fields = fieldsOf(line);
    if (fields === undefined) continue;
    if ('dump' in fields) {
      if (keys !== undefined) throw cutShort();
      checkHead(fields, line);
      keys = 0;
    } else if (Object.keys(fields).join() === 'keys') {
      if (keys !== undefined && fields['keys'] !== keys) {
        const counts = `the dump has ${keys} keys, but this line counts ${JSON.stringify(fields['keys'])}`;
        throw new LineError(line.number, `${counts}. If you have edited the dump, remove its first line`);
      }
      keys = undefined;
    } else {
      yield entryOf(fields, line);
      if (keys !== undefined) keys++;
    }
    lastLine = line.number;
  }
  if (keys !== undefined) throw cutShort();
  if (lastLine === 0) throw new LineError(1, 'there is no dump: even that of an empty table has two lines');
}

function fieldsOf(line: Line): Fields | undefined {
  if (line.number === 1 && line.bytes.toString('hex', 0, 2) === '1f8b')
    throw new LineError(1, 'the dump is compressed: pipe it through gunzip');
  const fields = parseJsonLine(line);
  if (fields === undefined || fields?.constructor === Object) return fields as Fields | undefined;
  throw new LineError(line.number, 'expected one JSON object per line, such as {"key":"a","value":"1"}');
}

function checkHead({ dump, version }: Fields, { number }: Line): void {
  if (dump !== HEAD.dump) throw new LineError(number, 'this is not the dump of a table');
  if (version !== HEAD.version)
    throw new LineError(
      number,
      `the dump has version ${JSON.stringify(version)}, and this build reads version ${HEAD.version}`,
    );
}

function entryOf(fields: Fields, { number }: Line): KeyEntry {
  const unknown = Object.keys(fields).find((name) => !FIELDS.includes(name));
  if (unknown !== undefined)
    throw new LineError(number, `unknown field ${quoted(unknown)}: expected ${FIELDS.join(', ')}`);
  const key = bytesField(fields, 'key', MAX_KEY_BYTES, number);
  const value = bytesField(fields, 'value', MAX_BATCH.bytes - key.length, number);
  const expiresAt = (fields['expiresAt'] ?? 0) as number;
  if (expiresAt === 0 || (Number.isSafeInteger(expiresAt) && expiresAt >= EXPIRY_MIN)) return { key, value, expiresAt };
  throw new LineError(number, '"expiresAt" must be an integer: milliseconds since 1970, and not seconds');
}

function bytesField(fields: Fields, name: string, maxBytes: number, line: number): Buffer {
  const field = fields[name];
  if (typeof field !== 'string' && Object.keys(field ?? {}).join() !== 'base64')
    throw new LineError(
      line,
      `the ${name} must be a string or {"base64":"…"}. To store JSON, put its text into a string`,
    );
  try {
    const given = bytesOf(name, field)!;
    const bytes = typeof given === 'string' ? Buffer.from(given) : given;
    if (bytes.length <= maxBytes) return bytes;
  } catch (error) {
    throw new LineError(
      line,
      typeof field === 'string' ? (error as VarveError).message : `the ${name} is not valid base64`,
    );
  }
  throw new LineError(line, `the ${name} exceeds the limit of ${maxBytes} bytes`);
}
