/** One request, from its frame to the bytes of its response. */
import { type Node, VarveError } from '../../../main.js';
import { ApiVersions } from '../protocol/apis/cluster.js';
import { Errors, errorFieldsOf } from '../protocol/errors.js';
import { encodeResponse, readRequest, readRequestHeader } from '../protocol/frames.js';
import { type Api, parseFields, type RequestOf, type ResponseOf } from '../protocol/schema.js';
import type { KafkaBroker, Route } from './broker.js';
import type { AclOperation, ClientConnection, RequestContext, ResourceType } from './contract.js';

export interface PipelinedConnection extends ClientConnection {
  holdNext(until: Promise<unknown>): void;
}

/** Kafka's codes of the operations, which are their positions in a bit set. */
const OPERATION_CODES: Readonly<Record<AclOperation, number>> = {
  read: 3,
  write: 4,
  create: 5,
  delete: 6,
  alter: 7,
  describe: 8,
  clusterAction: 9,
  describeConfigs: 10,
  alterConfigs: 11,
  idempotentWrite: 12,
};

const OPERATIONS: Readonly<Record<ResourceType, readonly AclOperation[]>> = {
  topic: ['read', 'write', 'create', 'delete', 'alter', 'describe', 'describeConfigs', 'alterConfigs'],
  group: ['read', 'delete', 'describe', 'describeConfigs', 'alterConfigs'],
  cluster: ['create', 'alter', 'describe', 'clusterAction', 'describeConfigs', 'alterConfigs', 'idempotentWrite'],
  transactionalId: ['write', 'describe'],
};

class Context implements RequestContext {
  readonly broker: KafkaBroker;
  readonly node: Node;
  readonly connection: PipelinedConnection;
  readonly api: Api;
  readonly version: number;
  readonly clientId: string;

  constructor(broker: KafkaBroker, connection: PipelinedConnection, api: Api, version: number, clientId: string) {
    this.broker = broker;
    this.node = broker.node;
    this.connection = connection;
    this.api = api;
    this.version = version;
    this.clientId = clientId;
  }

  allowed(operation: AclOperation, resourceType: ResourceType, name = ''): boolean {
    return this.broker.hooks.allowed(this, operation, resourceType, name);
  }

  authorizedOperations(resourceType: ResourceType, name = ''): number {
    const allowed = OPERATIONS[resourceType].filter((operation) => this.allowed(operation, resourceType, name));
    return allowed.reduce((bits, operation) => bits | (1 << OPERATION_CODES[operation]), 0);
  }

  holdNext(until: Promise<unknown>): void {
    this.connection.holdNext(until);
  }
}

/**
 * Calls the handler before it first awaits.
 * @returns the response; empty if there is none. Rejects if the connection must be closed instead.
 */
export async function serveRequest(
  broker: KafkaBroker,
  connection: PipelinedConnection,
  frame: Buffer,
): Promise<Buffer[]> {
  const { header, reader } = readRequestHeader(frame);
  const { key, version, correlationId, clientId } = header;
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
    // KIP-511: the layout that every client can read, so that it can ask again.
    return encodeResponse(ApiVersions, 0, correlationId, {
      errorCode: Errors.UNSUPPORTED_VERSION,
      apiKeys: broker.apiKeys,
    });
  }
  const context = new Context(broker, connection, api, version, clientId ?? '');
  if (!broker.hooks.admits(context)) throw new VarveError('AUTHENTICATION_FAILED', `${api.name} before authentication`);
  const request = readRequest(api, version, reader);
  let response: ResponseOf<Api> | null;
  try {
    response = await route.handler(request, context);
  } catch (error) {
    response = failure(route, version, request, error);
  }
  return response === null ? [] : encodeResponse(api, version, correlationId, response);
}

function failure({ api, failed }: Route, version: number, request: RequestOf<Api>, error: unknown): ResponseOf<Api> {
  const fields = errorFieldsOf(error);
  if (failed !== undefined) return failed(request, fields.errorCode, fields.errorMessage);
  const versions = parseFields(api.response).find(({ name }) => name === 'errorCode')?.versions;
  if (versions === undefined || version < versions[0] || version > versions[1]) throw error;
  return fields as unknown as ResponseOf<Api>;
}
