/** Splits a payload file into events: a JSON array, indented JSON documents, CSV or lines, any of them compressed with gzip. */
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { packageRoot } from '../../harness/package-root.js';
import { VarveError } from '../../src/errors.js';
import { decodeText, readFileBytes } from '../../src/input/text-file.js';

const MAX_BYTES = 256 * 2 ** 20;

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
  if (/\.[ct]sv(\.gz)?$/i.test(path)) {
    return { events: csvRows(text, path).slice(1), format: 'CSV, one event per row after the header' };
  }
  const lines = text.split('\n').filter((line) => line.trim() !== '');
  const byLine = { events: lines, format: 'one event per line' };
  // Log lines may start with a bracket too, so only JSON's own punctuation counts.
  const looksLikeJson = /^\s*(?:\[\s*[[{"]|[[{][ \t]*\n)/.test(text);
  if (!/^\s*[[{]/.test(text) || (lines.length > 1 && jsonError(lines[0]!) === undefined)) return byLine;
  const error = jsonError(text);
  if (error === undefined && /^\s*\[/.test(text)) {
    return { events: jsonValues(text, 1), format: 'a JSON array, one event per element, without indentation' };
  }
  if (!looksLikeJson) return byLine;
  const documents = jsonValues(text, 0);
  const reason = documents.map(jsonError).find(Boolean);
  if (reason === undefined) return { events: documents, format: 'one event per JSON document, without indentation' };
  if (!/\.json(\.gz)?$/i.test(path) && lines[0]!.trim().length > 1) return byLine;
  throw invalid(`${path} is not valid JSON: ${documents.length === 1 ? error : reason}`);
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
  for (const [token] of text.matchAll(/"[^"\\]*(?:\\.[^"\\]*)*"|[^\s"[\]{},]+|\S/g)) {
    if (token === ']' || token === '}') level -= 1;
    if (level > depth || (level === depth && token !== ',')) tokens.push(token);
    if (token === '[' || token === '{') level += 1;
    if (level === depth && tokens.length > 0) values.push(tokens.splice(0).join(''));
  }
  return tokens.length === 0 ? values : [...values, tokens.join('')];
}

/** Splits CSV text into verbatim rows. A quote opens a field only at its start (RFC 4180), after a comma, semicolon or tab. */
function csvRows(text: string, path: string): string[] {
  const rows: string[] = [];
  let start = 0;
  for (const { 0: token, 1: closing, index } of text.matchAll(/(?<=^|[,;\t\n])"[^"]*(?:""[^"]*)*("?)|\n/g)) {
    if (closing === '')
      throw invalid(`${path}:${text.slice(0, index).split('\n').length}: a quoted field is not closed`);
    if (token !== '\n') continue;
    rows.push(text.slice(start, index));
    start = index + 1;
  }
  return [...rows, text.slice(start)].filter((row) => row.trim() !== '');
}

function invalid(message: string): VarveError {
  return new VarveError('INVALID_CONFIG', message);
}
