/** The bytes of messages as JSON, and searching them. */
import { isUtf8 } from 'node:buffer';
import type { Payload, Search, ShownPayload } from './contract.js';
import { type Fields, oneOf, optional, text } from './parsers.js';

/** How much of a message a response shows. */
export interface Extent {
  readonly bodyBytes: number;
  readonly headers: number;
  readonly headerBytes: number;
}

export const PREVIEW: Extent = { bodyBytes: 4096, headers: 64, headerBytes: 512 };
export const WHOLE: Extent = { bodyBytes: Infinity, headers: Infinity, headerBytes: Infinity };

/** The time limit, and the default and largest result count, of one step of a scan. */
export const STEP = { ms: 200, defaultLimit: 50, maxLimit: 500 };

export const SEARCH_FIELDS: Fields<Search> = {
  search: optional(text(1024)),
  in: optional(oneOf('key', 'body', 'headers')),
};

export function bytesOf({ encoding, data }: Payload): Buffer {
  return Buffer.from(data, encoding);
}

export function shownPayload(given: Uint8Array, maxBytes: number): ShownPayload {
  const bytes = asBuffer(given);
  const isTruncated = bytes.length > maxBytes;
  const cut = Math.min(bytes.length, maxBytes);
  // Truncate text at a character boundary.
  let end = cut;
  while (isTruncated && end > cut - 3 && (bytes[end]! & 0xc0) === 0x80) end--;
  const encoding = isUtf8(bytes.subarray(0, end)) ? 'utf8' : 'base64';
  return {
    encoding,
    data: bytes.toString(encoding, 0, encoding === 'utf8' ? end : cut),
    bytes: bytes.length,
    isTruncated,
  };
}

type Part = Uint8Array | string | null | undefined;

/** Accessors for the searchable parts of one kind of message. */
export type Parts<Message> = Readonly<Record<NonNullable<Search['in']>, (message: Message) => readonly Part[]>>;

/** Builds the predicate for a search; undefined if there is nothing to search for. */
export function matcherOf<Message>(
  request: Search,
  parts: Parts<Message>,
): ((message: Message) => boolean) | undefined {
  const wanted = request.search?.toLowerCase() ?? '';
  if (wanted === '') return undefined;
  // If the search text is ASCII, decoding as Latin-1 finds the same matches faster.
  const encoding = Buffer.byteLength(wanted) === wanted.length ? 'latin1' : 'utf8';
  const holds = (part: Part): boolean =>
    !!part && (typeof part === 'string' ? part : asBuffer(part).toString(encoding)).toLowerCase().includes(wanted);
  const searched = request.in === undefined ? [parts.body, parts.key, parts.headers] : [parts[request.in]];
  return (message) => searched.some((partsOf) => partsOf(message).some(holds));
}

function asBuffer(bytes: Uint8Array): Buffer {
  return Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}
