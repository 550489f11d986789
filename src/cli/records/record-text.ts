/**
 * Records as lines of text: what `varve produce` reads and `varve consume` writes. Two forms: plain, the value alone or after its
 * key; and JSON, which keeps everything (null and empty, line breaks, binary data, headers, the timestamp), so that what one
 * command writes the other can read.
 */
import { isUtf8 } from 'node:buffer';
import { VarveError } from '../../errors/errors.js';
import { type Line, parseJsonLine } from '../../input/lines.js';
import { quoted } from '../../input/terminal-text.js';
import type { Header, RecordInput } from '../../record/types.js';
import type { ConsumerRecord } from '../../client/options.js';

const LINE_FEED = 0x0a;

/** A JSON line may also name a partition. */
export type LineRecord = RecordInput & { readonly partition?: number };

/**
 * Resolves a key separator as typed. Shells pass '\t' on as two characters, which mean a tab unless the line contains them literally.
 * Undefined while the line contains neither.
 */
export function typedSeparator(typed: string, line: Buffer): string | undefined {
  return [typed, typed.replaceAll('\\t', '\t')].find((separator) => line.includes(separator));
}

/** Parses a plain line. The text up to the first separator is the key; a line without one is a record without a key. */
export function fromPlain(line: Buffer, separator: string | undefined): RecordInput {
  const at = separator === undefined ? -1 : line.indexOf(separator);
  if (at < 0) return { value: line };
  return { key: line.subarray(0, at), value: line.subarray(at + Buffer.byteLength(separator!)) };
}

export function toPlain({ key, value }: ConsumerRecord, separator: string | undefined): Buffer {
  const head = separator === undefined || key === null ? [] : [key, Buffer.from(separator)];
  return Buffer.concat([...head, value ?? Buffer.alloc(0), Buffer.of(LINE_FEED)]);
}

/** Text as a string, binary data as {"base64": "…"}. */
type JsonBytes = string | { readonly base64: string } | null;

export function toJson({ topic, partition, offset, epoch, timestamp, key, value, headers }: ConsumerRecord): Buffer {
  const fields = {
    ...{ topic, partition, offset, epoch, timestamp, key: jsonBytes(key), value: jsonBytes(value) },
    ...(headers.length > 0 && { headers: headers.map((each) => ({ key: each.key, value: jsonBytes(each.value) })) }),
  };
  return Buffer.from(`${JSON.stringify(fields)}\n`);
}

export function jsonBytes(bytes: Uint8Array | null): JsonBytes {
  if (bytes === null) return null;
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  return isUtf8(buffer) ? buffer.toString() : { base64: buffer.toString('base64') };
}

/** The fields of `varve consume --json` that say where a record was stored. */
const PLACE = ['topic', 'partition', 'offset', 'epoch'];
const FIELDS = ['key', 'value', 'headers', 'timestamp'];

/** Parses a JSON line; undefined for a blank one. @throws VarveError INVALID_ARGUMENT with what is wrong */
export function fromJson(line: Line): LineRecord | undefined {
  const fields = parseJsonLine(line) as Record<string, unknown> | null | undefined;
  if (fields === undefined) return undefined;
  if (typeof fields !== 'object' || fields === null || Array.isArray(fields)) throw invalid('expected a JSON object');
  for (const name of Object.keys(fields)) {
    if (!FIELDS.includes(name) && !PLACE.includes(name)) {
      throw invalid(
        `unknown field ${quoted(name)}: a record has ${FIELDS.join(', ')}. To write the line itself, omit --from-json`,
      );
    }
  }
  const { key, value, headers, timestamp, partition } = fields;
  if (timestamp !== undefined && !Number.isSafeInteger(timestamp)) {
    throw invalid('"timestamp" must be an integer: milliseconds since 1970');
  }
  return {
    key: bytesOf('key', key),
    value: bytesOf('value', value),
    ...(headers !== undefined && { headers: headersOf(headers) }),
    ...(timestamp !== undefined && { timestamp: timestamp as number }),
    ...(Number.isSafeInteger(partition) && (partition as number) >= 0 && { partition: partition as number }),
  };
}

function headersOf(value: unknown): Header[] {
  if (!Array.isArray(value)) throw invalid('"headers" must be a list of {"key": …, "value": …}');
  return value.map((header: { readonly key?: unknown; readonly value?: unknown } | null) => {
    if (typeof header?.key !== 'string') throw invalid('the "key" of a header must be a string');
    const bytes = bytesOf('value of a header', header.value);
    return {
      key: wellFormed('key of a header', header.key),
      value: typeof bytes === 'string' ? Buffer.from(bytes) : bytes,
    };
  });
}

export function bytesOf(name: string, value: unknown): Buffer | string | null {
  if (value === undefined || value === null) return null;
  if (typeof value === 'string') return wellFormed(name, value);
  const base64 = typeof value === 'object' && 'base64' in value ? value.base64 : undefined;
  if (typeof base64 === 'string') {
    const bytes = Buffer.from(base64, 'base64');
    // Node.js silently skips invalid base64, so check the round trip.
    if (bytes.toString('base64') === base64) return bytes;
  }
  throw invalid(`the ${name} must be a string, null, or {"base64": "…"}`);
}

/** Refuses an unpaired surrogate, which JSON can express but UTF-8 encoding would turn into U+FFFD. */
function wellFormed(name: string, text: string): string {
  if (/\p{Surrogate}/u.test(text)) throw invalid(`the ${name} has an unpaired surrogate, which UTF-8 cannot encode`);
  return text;
}

function invalid(message: string): VarveError {
  return new VarveError('INVALID_ARGUMENT', message);
}
