/**
 * Serves one request, from its frame to the bytes of its response. The rules that protect other clients are applied
 * here, to every API: duplicates are merged, the rest is charged to the request's budget, text that could not be sent
 * back is refused, and a long response is written over several turns of the event loop.
 */
import { VarveError } from '../../../main.js';
import { MAX_REQUEST_BYTES, type RequestBudget } from '../../../listener/request-budget.js';
import { ApiVersions } from '../protocol/apis/cluster.js';
import { Errors, errorFieldsOf, KafkaError } from '../protocol/errors.js';
import {
  encodeResponse,
  encodeResponseInSlices,
  finishFrame,
  readRequest,
  readRequestHeader,
} from '../protocol/frames.js';
import { SaslAuthenticate, SaslHandshake } from '../protocol/apis/security.js';
import { MAX_STRING_BYTES, type Reader } from '../protocol/reader.js';
import { mergeRepeats } from '../protocol/repeats.js';
import { type Api, parseFields, type RequestOf, type ResponseOf } from '../protocol/schema.js';
import { TOO_MANY_STEPS, Writer } from '../protocol/writer.js';
import type { KafkaBroker, Route } from './broker.js';
import { Context, type PipelinedConnection } from './context.js';

/** Memory per array element of a request, including the handler's work and its part of the response. */
const ELEMENT_BYTES = 640;
/** A request that needs less memory than this is not charged, so it never waits for memory that other requests hold. */
const FREE_BYTES = 1024 * 1024;
/** A response that takes more work steps than this is encoded in slices. */
const RESPONSE_STEPS = 20_000;
/** Memory reserved for a response that is encoded in slices, which limits how many are written at a time. */
const SLICED_RESPONSE_BYTES = 16 * 1024 * 1024;
/** The response size limit, since clients accept no larger response by default. */
const MAX_RESPONSE_BYTES = 100 * 1024 * 1024;
const MAX_THROTTLE_MS = 0x7fff_ffff;

/**
 * Serves one request. It calls the handler before its first await, or else holds the connection's next request back until it has.
 * @returns the response; empty if there is none. Rejects if the connection must be closed instead.
 */
export async function serveRequest(
  broker: KafkaBroker,
  connection: PipelinedConnection,
  frame: Buffer,
  budget: RequestBudget,
): Promise<Buffer[]> {
  const { header, reader } = readRequestHeader(frame);
  const { key, version, correlationId } = header;
  connection.transport.name = header.clientId ?? '';
  const route = broker.routes.get(key);
  if (route === undefined) throw new VarveError('PROTOCOL_ERROR', `unsupported Kafka API key ${key}`);
  const { api, versions } = route;
  if (version < versions[0] || version > versions[1]) {
    if (api !== ApiVersions) {
      throw new VarveError(
        'PROTOCOL_ERROR',
        `unsupported ${api.name} version ${version}: use ${versions.join(' to ')}`,
      );
    }
    // KIP-511: answer in version 0, which every client can read, so that it can retry with a supported version.
    return encodeResponse(ApiVersions, 0, correlationId, {
      errorCode: Errors.UNSUPPORTED_VERSION,
      apiKeys: broker.apiKeys,
    });
  }
  const context = new Context(broker, connection, budget, route, header);
  if (!broker.hooks.admits(context)) throw new VarveError('AUTHENTICATION_FAILED', `${api.name} before authentication`);
  const { quota } = connection.transport;
  // Until its first request other than ApiVersions or SASL, a client may still log in as another user.
  if (api !== ApiVersions && api !== SaslHandshake && api !== SaslAuthenticate) quota.admit();
  if (route.quota === 'produce') quota.count('produce', frame.length);
  const response = await dispatch(route, context, frame, reader);
  if (response === null) return [];
  if (route.quota !== undefined && quota.isActive)
    Object.assign(response, { throttleTimeMs: Math.min(quota.waitMs(route.quota), MAX_THROTTLE_MS) });
  const writer = new Writer(RESPONSE_STEPS);
  try {
    return encodeResponse(api, version, correlationId, response, writer);
  } catch (error) {
    if (error !== TOO_MANY_STEPS) throw error;
  } finally {
    void connection.transport.pace(Math.min(writer.steps, RESPONSE_STEPS));
  }
  return encodeInSlices(context, correlationId, response);
}

async function dispatch(
  route: Route,
  context: Context,
  frame: Buffer,
  reader: Reader,
): Promise<ResponseOf<Api> | null> {
  const { api, version, budget, connection } = context;
  let { request, bytes } = decode(context, reader);
  try {
    if (reader.overlongField !== undefined && route.takesOverlongText !== true) throw overlong(reader.overlongField);
    if (bytes > FREE_BYTES) {
      const reserving = budget.reserve(bytes, `the ${api.name} request`);
      // Drop the decoded request while waiting for its memory.
      if (reserving !== undefined) request = {};
      let onBegun!: () => void;
      connection.holdNext(new Promise<void>((resolve) => (onBegun = resolve)));
      if (reserving !== undefined) {
        await reserving;
        await budget.pace(0);
        ({ request, bytes } = decode(context, readRequestHeader(frame).reader));
      }
      await budget.pace(bytes / ELEMENT_BYTES);
      onBegun();
      // Skip the handler if the client has gone, unless it is pipelined: an acks=0 producer may disconnect early.
      if (connection.closed.aborted && route.pipelined !== true) return null;
    }
    return await route.handler(request, context);
  } catch (error) {
    return failure(route, version, request, error);
  }
}

/** @returns the request, and the memory that serving it takes */
function decode({ api, version, connection }: Context, reader: Reader): { request: RequestOf<Api>; bytes: number } {
  let request: RequestOf<Api>;
  try {
    request = readRequest(api, version, reader);
  } finally {
    void connection.transport.pace(Math.ceil(reader.elements / 2));
  }
  const elements = api.keepsRepeats ? reader.elements : mergeRepeats(api.request, request);
  return { request, bytes: elements * ELEMENT_BYTES + 2 * reader.copiedBytes };
}

function overlong(field: string): KafkaError {
  return new KafkaError(
    field === 'groupId' ? 'INVALID_GROUP_ID' : 'INVALID_REQUEST',
    `${field} is not UTF-8, and exceeds ${MAX_STRING_BYTES} bytes with replacement characters: send valid UTF-8`,
  );
}

async function encodeInSlices(context: Context, correlationId: number, response: ResponseOf<Api>): Promise<Buffer[]> {
  const { api, version, budget, connection } = context;
  budget.release(MAX_REQUEST_BYTES);
  await budget.reserve(SLICED_RESPONSE_BYTES, `the ${api.name} response`);
  await connection.transport.whenWritable();
  const writer = new Writer();
  let counted = 0;
  for (const _ of encodeResponseInSlices(api, version, correlationId, response, writer)) {
    await budget.pace(writer.steps - counted);
    counted = writer.steps;
    if (connection.closed.aborted) return [];
    if (writer.copiedBytes > MAX_RESPONSE_BYTES)
      throw new VarveError('FRAME_TOO_LARGE', `the ${api.name} response exceeds 100 MiB: ask for less at once`);
  }
  return finishFrame(writer);
}

function failure({ api, failed }: Route, version: number, request: RequestOf<Api>, error: unknown): ResponseOf<Api> {
  const fields = errorFieldsOf(error);
  if (failed !== undefined) return failed(request, fields.errorCode, fields.errorMessage);
  const versions = parseFields(api.response).find(({ name }) => name === 'errorCode')?.versions;
  if (versions === undefined || version < versions[0] || version > versions[1]) throw error;
  return fields as unknown as ResponseOf<Api>;
}
