/**
 * Requests and responses with their headers.
 *
 *   request    int32 length | int16 API key | int16 version | int32 correlation id | string? client id | [tags] | body
 *   response   int32 length | int32 correlation id | [tags] | body
 *
 * The tags are there in flexible versions, except in a response to ApiVersions, which a client must be able to read before it
 * knows any version. The client id is never compact.
 */
import { type Codec, codecOf } from './codec.js';
import { Reader } from './reader.js';
import type { Api, Decoded, Encodable, RequestOf, ResponseOf } from './schema.js';
import { Writer } from './writer.js';

export const LENGTH_BYTES = 4;
const API_VERSIONS_KEY = 18;

const REQUEST_HEADER = { key: 'int16', version: 'int16', correlationId: 'int32', clientId: 'string? =null' } as const;
const HEADER = codecOf(REQUEST_HEADER, 0, false);
const TAGS = codecOf({}, 0, true);

export type RequestHeader = Decoded<typeof REQUEST_HEADER>;

/**
 * @param frame a request frame including its length prefix
 * @returns the header, and a reader for `readRequest`
 * @throws VarveError PROTOCOL_ERROR
 */
export function readRequestHeader(frame: Buffer): { header: RequestHeader; reader: Reader } {
  const reader = new Reader(frame, LENGTH_BYTES);
  const header = HEADER.read(reader);
  // Allow an overlong client id: it is never used as a key, so truncating it in responses is harmless.
  reader.overlongField = undefined;
  return { header, reader };
}

/** Bytes after the body are ignored, as Kafka does. @throws VarveError PROTOCOL_ERROR */
export function readRequest<A extends Api>(api: A, version: number, reader: Reader): RequestOf<A> {
  const flexible = version >= api.flexible;
  if (flexible) TAGS.read(reader);
  return codecOf<A['request']>(api.request, version, flexible).read(reader);
}

export function encodeResponse<A extends Api>(
  api: A,
  version: number,
  correlationId: number,
  body: ResponseOf<A>,
  writer: Writer = new Writer(),
): Buffer[] {
  beginResponse(api, version, correlationId, writer).write(writer, body);
  return finishFrame(writer);
}

/** Like `encodeResponse`, but yields between slices. `finishFrame` gives the result. */
export function* encodeResponseInSlices<A extends Api>(
  api: A,
  version: number,
  correlationId: number,
  body: ResponseOf<A>,
  writer: Writer,
): Iterable<void> {
  const codec = beginResponse(api, version, correlationId, writer);
  if (codec.writeInSlices === undefined) codec.write(writer, body);
  else yield* codec.writeInSlices(writer, body);
}

/** @returns the codec of the body */
function beginResponse<A extends Api>(
  api: A,
  version: number,
  correlationId: number,
  writer: Writer,
): Codec<unknown, ResponseOf<A>> {
  const flexible = version >= api.flexible;
  writer.int32(0);
  writer.int32(correlationId);
  if (flexible && api.key !== API_VERSIONS_KEY) TAGS.write(writer, {});
  return codecOf<A['response']>(api.response, version, flexible);
}

/** Encodes a request. Only clients use this. */
export function encodeRequest<A extends Api>(
  api: A,
  header: Omit<RequestHeader, 'key'>,
  body: Encodable<A['request']>,
): Buffer[] {
  const flexible = header.version >= api.flexible;
  return framed((writer) => {
    HEADER.write(writer, { ...header, key: api.key });
    if (flexible) TAGS.write(writer, {});
    codecOf<A['request']>(api.request, header.version, flexible).write(writer, body);
  });
}

/** Decodes a response. Only clients use this. @param frame a response frame including its length prefix @throws VarveError PROTOCOL_ERROR */
export function decodeResponse<A extends Api>(api: A, version: number, frame: Buffer): Decoded<A['response']> {
  const flexible = version >= api.flexible;
  const reader = new Reader(frame, LENGTH_BYTES + 4, false);
  if (flexible && api.key !== API_VERSIONS_KEY) TAGS.read(reader);
  return codecOf<A['response']>(api.response, version, flexible).read(reader);
}

/** Returns the output of `write`, prefixed with its length. */
export function framed(write: (writer: Writer) => void): Buffer[] {
  const writer = new Writer();
  writer.int32(0);
  write(writer);
  return finishFrame(writer);
}

/** Writes the frame's length into the first four bytes, which were reserved for it. */
export function finishFrame(writer: Writer): Buffer[] {
  const { length } = writer;
  const parts = writer.takeParts();
  parts[0]!.writeInt32BE(length - LENGTH_BYTES);
  return parts;
}
