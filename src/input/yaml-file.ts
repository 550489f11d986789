/** Parses YAML files, and reports errors with file and line. */
import type { Document, Node, Scalar, YAMLError, YAMLMap, YAMLSeq } from 'yaml';
import { type ErrorCode, VarveError } from '../errors/errors.js';
import { requireNative } from '../system/package-files.js';
import { readTextFile } from './text-file.js';
import { resolveAliases } from './yaml-aliases.js';

/** Creates an error for a position in the file, or for the whole file. */
export type WrongYaml = (position: number | undefined, message: string, code?: ErrorCode) => VarveError;

export interface YamlFile {
  /** The document's root node; null for an empty file. */
  readonly contents: Node | null;
  readonly wrong: WrongYaml;
}

const MAX_BYTES = 16 * 2 ** 20;

/** Maps the parser's "CODE message" to an explanation that quotes nothing from the file. The first match is used. */
const CAUSES: readonly (readonly [report: RegExp, cause: string])[] = [
  [/^TAB_AS_INDENT/, 'indent with spaces, not tabs'],
  [/^DUPLICATE_KEY/, 'this key is given twice'],
  [/^MULTIPLE_DOCS/, 'the file must have only one document'],
  [/^\w+ Missing closing/, 'a quote is not closed'],
  [/^\w+ Flow (?:map|sequence)/, 'a bracket is not closed, on this line or an earlier one'],
  [/^\w+ (?:Missing|Unexpected) ,/, 'items in brackets need one comma between them'],
  [/^\w+ Comments must/, 'put a space before the # of a comment'],
  [/^BAD_DQ_ESCAPE/, 'a backslash in double quotes begins an escape: double it, or use single quotes'],
  [
    /^(?:ALIAS|BAD_ALIAS|BAD_SCALAR_START|TAG_RESOLVE_FAILED|\w+ Block scalar header)/,
    'put a value that begins with one of * & ! @ % ` | > in quotes',
  ],
  [/^BLOCK_AS_IMPLICIT_KEY/, 'put a value that contains ": " in quotes, or check the indentation of the next line'],
  [/^(?:MULTILINE_IMPLICIT_KEY|\w+ Implicit map keys)/, 'a key needs a colon and a space after it'],
  [/^(?:BAD_INDENT|\w+ Sequence item without)/, 'check the indentation'],
];
const OTHER_CAUSE = 'unexpected text: put values with special characters in quotes';

let library: typeof import('yaml') | undefined;

/** Loads the YAML package on first use: its 72 files take a tenth of a node's start-up, and most programs read no YAML. */
function yaml(): typeof import('yaml') {
  library ??= requireNative('yaml') as typeof import('yaml');
  return library;
}

export const isMap = <K, V>(node: unknown): node is YAMLMap<K, V> => yaml().isMap(node);
export const isScalar = (node: unknown): node is Scalar => yaml().isScalar(node);
export const isSeq = <T>(node: unknown): node is YAMLSeq<T> => yaml().isSeq(node);

/** Reads a YAML file's text, for `parseYaml`. @throws VarveError INVALID_CONFIG */
export function readYamlText(path: string): string {
  return readTextFile(path, { maxBytes: MAX_BYTES, allowInvalid: true });
}

/** @param path the file's path, for error messages @throws VarveError INVALID_CONFIG with file and line */
export function parseYaml(text: string, path: string, { isSecret = false } = {}): YamlFile {
  const { LineCounter, parseDocument, visit } = yaml();
  const lines = new LineCounter();
  const document = parseDocument(text, { lineCounter: lines, prettyErrors: false, uniqueKeys: true });
  const wrong: WrongYaml = (position, message, code = 'INVALID_CONFIG') => {
    const line = position === undefined ? '' : `:${lines.linePos(position).line}`;
    return new VarveError(code, `${path}${line}: ${message}`);
  };
  // Hide the parser's messages for secret files, since they can quote text, such as an unquoted "!word" read as a tag.
  const shown = (message: string, code: string): string =>
    isSecret
      ? `invalid YAML; ${CAUSES.find(([report]) => report.test(`${code} ${message}`))?.[1] ?? OTHER_CAUSE}`
      : message;
  const [error] = [...document.errors, ...(isSecret ? document.warnings : [])];
  if (error !== undefined)
    throw wrong(startOf(error, document), `${shown(error.message, error.code)}${pasteHint(text)}`);
  visit(document, {
    Scalar: (_key, { range }) => {
      if (range && text.slice(range[0], range[1]).includes('\ufffd')) {
        throw wrong(range[0], 'not UTF-8; save the file as UTF-8');
      }
    },
  });
  resolveAliases(yaml(), document, (position, message, alias) =>
    wrong(position, alias === undefined ? message : shown(`*${alias}: ${message}`, 'ALIAS')),
  );
  return { contents: isEmpty(document.contents) ? null : (document.contents as Node), wrong };
}

/**
 * Parses a text that `parseYaml` has accepted, for editing. Comments are kept, and scalars stay as they were typed. Aliases are
 * written out, so that a change of one entry cannot affect another.
 */
export function editableYaml(text: string): Document {
  const document: Document = yaml().parseDocument(text, { schema: 'failsafe' });
  resolveAliases(yaml(), document, (_position, message) => new VarveError('INVALID_CONFIG', message));
  return document;
}

/** The position of an error. For an unclosed quote, this is the opening quote; the parser reports the string's end. */
function startOf({ message, pos: [reported] }: YAMLError, document: Document): number {
  let start = reported;
  if (!message.startsWith('Missing closing')) return start;
  yaml().visit(document, {
    Scalar: (_key, { range }) => {
      if (range?.[1] === reported) start = Math.min(start, range[0]);
    },
  });
  return start;
}

/** A hint about causes of errors that are hard to see in text pasted from a web page or a chat. */
function pasteHint(text: string): string {
  if (/^```/m.test(text)) return '; remove the ``` lines';
  const line = text.split('\n').findIndex((each) => each.split('#')[0]!.includes('\u00a0')) + 1;
  return line === 0 ? '' : `; line ${line} has a non-breaking space, which YAML does not count as a space`;
}

/** True for a key without a value, `~` and `null`. */
export function isEmpty(node: unknown): boolean {
  return node === null || (isScalar(node) && node.value === null);
}

/** A name or path exactly as typed. YAML itself would read `0042` as 42, `2024.10` as 2024.1 and `1e3` as 1000. */
export function nameOf(scalar: Scalar): string {
  return scalar.source ?? String(scalar.value);
}

/** A scalar other than a name or path, as text for the parsers of values.ts. YAML's number forms count: `0x10` is "16", `1e6` is "1000000". */
export function valueText(scalar: Scalar): string {
  return String(scalar.value ?? '');
}
