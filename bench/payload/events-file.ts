/**
 * Splits a payload file into events: a JSON array, an export that wraps one, indented JSON documents, CSV or lines, any of them
 * compressed with gzip. Titles and comments are not events. The result names the format, so that a wrong guess is visible.
 */
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { CsvError, parse } from 'csv-parse/sync';
import { packageRoot } from '../../harness/package-root.js';
import { VarveError } from '../../src/errors/errors.js';
import { quoted } from '../../src/input/terminal-text.js';
import { decodeText, readFileBytes } from '../../src/input/text-file.js';

const MAX_BYTES = 256 * 2 ** 20;
const COMMENT = /^\s*(?:#|\/\/|```)/;
/** A title has at most this many lines. */
const TITLE_LINES = 10;
/** The layout of a file is inferred from this many rows. */
const PROBED_ROWS = 200;
/** How deep an export may nest its array. Elasticsearch's is at hits.hits. */
const EXPORT_DEPTH = 4;
const CSV_DIALECT = {
  delimiter: [',', ';', '\t'],
  record_delimiter: '\n',
  relax_quotes: true,
  relax_column_count: true,
};

export interface Events {
  readonly events: string[];
  /** The detected file format. */
  readonly format: string;
}

/** @param path default: the events that ship with the package @throws VarveError INVALID_CONFIG */
export function readEvents(path = join(packageRoot(), 'bench', 'payload', 'earthquakes.ndjson.gz')): Events {
  const bytes = readFileBytes(path);
  const isGzip = bytes[0] === 0x1f && bytes[1] === 0x8b;
  const { events, format } = split(decodeText(isGzip ? gunzip(bytes, path) : bytes, path), path);
  if (events.length === 0) throw invalid(`the payload file ${path} has no events`);
  return { events, format: isGzip ? `gzip, ${format}` : format };
}

function gunzip(bytes: Buffer, path: string): Buffer {
  try {
    return gunzipSync(bytes, { maxOutputLength: MAX_BYTES });
  } catch (error) {
    if (error instanceof RangeError) throw invalid(`${path} unpacks to over 256 MiB: give a sample of it`);
    throw invalid(`${path} is not a complete gzip file: ${(error as Error).message}`);
  }
}

function split(text: string, path: string): Events {
  if (/\.[ct]sv(\.gz)?$/i.test(path)) return csvEvents(csvRows(text, path));
  const all = text.split('\n').filter((line) => line.trim() !== '');
  const uncommented = all.filter((line) => !COMMENT.test(line));
  // If every line starts like a comment, that is how these events start.
  const lines = uncommented.length === 0 ? all : uncommented.slice(titleLines(uncommented));
  return withSkipped(splitLines(lines, path), all.length - lines.length);
}

function withSkipped({ events, format }: Events, rows: number): Events {
  return { events, format: rows === 0 ? format : `${format} (title or comment rows skipped: ${rows})` };
}

/** Counts the lines of text above a file's JSON. Above other lines, a title cannot be told from an event. */
function titleLines(lines: readonly string[]): number {
  const start = lines.slice(0, TITLE_LINES + 1).findIndex((line) => /^\s*[[{]/.test(line));
  if (start <= 0) return 0;
  const rest = lines.slice(start);
  return rest.slice(0, PROBED_ROWS).every((line) => !jsonError(line)) || !jsonError(rest.join('\n')) ? start : 0;
}

function splitLines(lines: string[], path: string): Events {
  const text = lines.join('\n');
  const byLine = { events: lines, format: 'one event per line' };
  if (!/^\s*[[{]/.test(text)) return byLine;
  if (lines.length > 1 && jsonError(lines[0]!) === undefined) return exported(lines) ?? byLine;
  const error = jsonError(text);
  if (error === undefined && /^\s*\[/.test(text)) {
    return { events: jsonValues(text, 1), format: 'a JSON array, one event per element, without indentation' };
  }
  // Log lines may start with a bracket too, so only JSON's own punctuation counts.
  if (!/^\s*(?:\[\s*[[{"]|[[{][ \t]*\n|\{\s*")/.test(text)) return byLine;
  const documents = jsonValues(text, 0);
  const reason = documents.map(jsonError).find(Boolean);
  if (reason === undefined) {
    const byDocument = { events: documents, format: 'one event per JSON document, without indentation' };
    return exported(documents) ?? (documents.length === lines.length ? byLine : byDocument);
  }
  if (!/\.json(\.gz)?$/i.test(path) && lines[0]!.trim().length > 1) return byLine;
  throw invalid(`${path} is not valid JSON: ${documents.length === 1 ? error : reason}`);
}

/**
 * The events of an export: one document that consists mostly of an array of objects. Several documents are events themselves, such
 * as orders with their items, unless each starts as CloudTrail's and Kinesis's files do.
 */
function exported(documents: readonly string[]): Events | undefined {
  if (documents.length > 1 && !documents.every((document) => /^\s*\{\s*"Records"\s*:/.test(document))) return undefined;
  const arrays = documents.map(mainArray);
  if (!arrays.every((array) => array !== undefined)) return undefined;
  return {
    events: arrays.flatMap(({ array }) => jsonValues(array, 1)),
    format: `a JSON export, one event per element of ${quoted(arrays[0]!.name)}`,
  };
}

function mainArray(document: string): { name: string; array: string } | undefined {
  const names: string[] = [];
  for (let value = document.trim(); value.startsWith('{') && names.length < EXPORT_DEPTH; ) {
    const members = jsonValues(value, 1).filter((token) => token !== ':');
    const length = members.reduce((sum, member, i) => sum + (i % 2) * member.length, 0);
    const at = members.findIndex((member, i) => i % 2 === 1 && 2 * member.length > length);
    if (at < 0) break;
    names.push(members[at - 1]!.slice(1, -1));
    value = members[at]!;
    if (/^\[[[\]{"]/.test(value)) return { name: names.join('.'), array: value };
  }
  return undefined;
}

function jsonError(text: string): string | undefined {
  try {
    return void JSON.parse(text);
  } catch (error) {
    return (error as Error).message;
  }
}

/** Extracts the JSON values at one nesting depth verbatim, except for whitespace. Parsing and printing them would round 64-bit ids. */
function jsonValues(text: string, depth: 0 | 1): string[] {
  const values: string[] = [];
  const tokens: string[] = [];
  let level = 0;
  for (const [token] of text.matchAll(/"[^"\\]*(?:\\.[^"\\]*)*"|[^\s"[\]{},:]+|\S/g)) {
    if (token === ']' || token === '}') level -= 1;
    if (level > depth || (level === depth && token !== ',')) tokens.push(token);
    if (token === '[' || token === '{') level += 1;
    if (level === depth && tokens.length > 0) values.push(tokens.splice(0).join(''));
  }
  return tokens.length === 0 ? values : [...values, tokens.join('')];
}

/** The rows below the header. A spreadsheet pads titles and empty rows with separators, so the header is found by its filled fields. */
function csvEvents(all: readonly string[]): Events {
  const rows = all.filter((row) => /[^\s,;"]/.test(row));
  const fieldsOf = (row: string, separator: string): string[] =>
    row.replaceAll(/"[^"]*"/g, (field) => (field === '""' ? '' : 'x')).split(separator);
  const layouts = [',', ';', '\t', '|'].map((separator) => {
    const widths = rows.slice(-PROBED_ROWS).map((row) => fieldsOf(row, separator).length);
    return { separator, width: widths.sort((a, b) => a - b)[widths.length >> 1] ?? 1 };
  });
  const { separator, width } = layouts.reduce((best, layout) => (layout.width > best.width ? layout : best));
  const isFilled = (row: string): boolean => {
    const fields = fieldsOf(row, separator);
    return fields.length >= width - 1 && 2 * fields.filter((field) => field.trim() !== '').length > width;
  };
  // A full row may start with a value such as #1001.
  const table = rows.filter((row) => !COMMENT.test(row) || (isFilled(row) && !/^\S{1,2} /.test(row)));
  const header = Math.max(0, table.slice(0, TITLE_LINES + 1).findIndex(isFilled));
  const events = table.slice(header + 1).filter((row) => row !== table[header]);
  return withSkipped({ events, format: 'CSV, one event per row after the header' }, rows.length - events.length - 1);
}

/** Splits CSV text into verbatim rows. A quote opens a field only at its start (RFC 4180), after a comma, semicolon or tab. */
function csvRows(text: string, path: string): string[] {
  const rows: string[] = [];
  const keep = (row: unknown): null => {
    rows.push((row as { raw: string }).raw);
    return null;
  };
  try {
    parse(text, { ...CSV_DIALECT, raw: true, on_record: keep });
  } catch (error) {
    if (!(error instanceof CsvError) || error.code !== 'CSV_QUOTE_NOT_CLOSED') throw error;
    // The library names the last line of the file. The row that is not closed follows those that were read.
    throw invalid(`${path}:${rows.join('').split('\n').length}: a quoted field is not closed`);
  }
  return rows.map((row) => row.replace(/\n$/, '')).filter((row) => row.trim() !== '');
}

function invalid(message: string): VarveError {
  return new VarveError('INVALID_CONFIG', message);
}
