/** The calls of one connection: checks each one's signature, decodes its requests, runs its method, and encodes the answers. */
import { createHmac, timingSafeEqual } from 'node:crypto';
import type { Origin, RequestKind } from '../../../concurrency/change-origin.js';
import type { BrokerConnection } from '../../../listener/connection.js';
import type { RequestBudget } from '../../../listener/request-budget.js';
import { LARGE_BODY_BYTES } from '../protocol/message.js';
import { Gate } from '../server/gate.js';
import { type Call, type CallContext, Caller, type Reply } from './call.js';
import { receive } from './receiving.js';
import { assignment, route } from './routes.js';
import { decode, encode, encodeBeforeBody, type Name, type Wire } from './schema.js';
import { endTransaction, send } from './sending.js';
import type { Service } from './service.js';
import { acknowledge, changeInvisibleTime, forwardToDeadLetters } from './settling.js';
import { CallError, Code, OK, statusOf } from './status.js';
import { heartbeat, type Peer, telemetry, terminate } from './telemetry.js';

/**
 * A gRPC method. Its result is the last response to the request, with the status OK unless it has another.
 * @throws any error that `statusOf` maps
 */
export type Method<Request extends Name, Response extends Name> = (
  session: Session,
  request: Wire<Request>,
  context: CallContext<Response>,
) => Promise<Wire<Response>>;

export type Headers = Readonly<Record<string, string | string[] | undefined>>;

interface Entry {
  readonly request: Name;
  readonly response: Name;
  readonly run: Method<Name, Name>;
  readonly kindOf: (request: Wire<Name>) => RequestKind;
}

const method = <Request extends Name, Response extends Name>(
  request: Request,
  response: Response,
  run: Method<Request, Response>,
  kindOf: (request: Wire<Request>) => RequestKind,
): Entry => ({
  request,
  response,
  run: run as Method<Name, Name>,
  kindOf: kindOf as Entry['kindOf'],
});

/** Receipt handles and the transactions' tickets order the other methods' changes. */
const adds = (): RequestKind => 'adds';
/** Unlike a classic send, an ordered one says so: it has a message group. */
const kindOfSend = ({ messages }: Wire<'SendRequest'>): RequestKind =>
  messages?.some((message) => Boolean(message.system?.messageGroup)) ? 'ordered' : 'adds';

export const METHODS = new Map([
  ['QueryRoute', method('RouteRequest', 'RouteResponse', route, adds)],
  ['QueryAssignment', method('AssignmentRequest', 'AssignmentResponse', assignment, adds)],
  ['Telemetry', method('Command', 'Command', telemetry, adds)],
  ['Heartbeat', method('Empty', 'Response', heartbeat, adds)],
  ['NotifyClientTermination', method('Empty', 'Response', terminate, adds)],
  ['SendMessage', method('SendRequest', 'SendResponse', send, kindOfSend)],
  ['EndTransaction', method('EndRequest', 'Response', endTransaction, adds)],
  ['ReceiveMessage', method('ReceiveRequest', 'ReceiveResponse', receive, adds)],
  ['AckMessage', method('AckRequest', 'AckResponse', acknowledge, adds)],
  ['ChangeInvisibleDuration', method('InvisibleRequest', 'InvisibleResponse', changeInvisibleTime, adds)],
  ['ForwardMessageToDeadLetterQueue', method('DeadLetterRequest', 'Response', forwardToDeadLetters, adds)],
]);

const MAX_CLIENT_ID_LENGTH = 255;
const TIMEOUT_UNIT_MS: Readonly<Record<string, number>> = { H: 3_600_000, M: 60_000, S: 1000, m: 1, u: 1e-3, n: 1e-6 };
const CONCURRENT_READS = 8;
/** A connection acquires no more messages while this many bytes of its responses are unsent. */
const HIGH_WATER_BYTES = 2 * 2 ** 20;

export class Session {
  readonly service: Service;
  readonly transport: BrokerConnection;
  /** The clients that have a telemetry stream on this connection, by id. */
  readonly peers = new Map<string, Peer>();
  readonly reads = new Gate(CONCURRENT_READS);
  /** The caller of calls without credentials, if the listener admits those. */
  readonly #anonymous: Caller | undefined;
  /** Maps each call to a function that makes it end soon. */
  readonly #calls = new Map<Call, () => void>();
  #lastUser: Caller | undefined;
  #unsentBytes = 0;
  #waiters: (() => void)[] = [];

  constructor(service: Service, transport: BrokerConnection) {
    this.service = service;
    this.transport = transport;
    this.#anonymous = transport.isAuthenticated ? new Caller(transport, transport.access) : undefined;
  }

  /** @returns undefined if there is no such method */
  open(name: string, headers: Headers, reply: Reply): Call | undefined {
    const found = METHODS.get(name);
    if (found === undefined) return undefined;
    const { transport } = this;
    const isStream = name === 'Telemetry';
    const stop = new AbortController();
    const deadline = transport.environment.monotonic() + timeoutMsOf(headers);
    const write = (response: Wire<Name>): void => {
      const { message } = response as Wire<'ReceiveResponse'>;
      if ((message?.body?.length ?? 0) >= LARGE_BODY_BYTES) reply.write(encodeBeforeBody(message!), message!.body);
      else reply.write(encode(found.response, response));
    };
    let known: Pick<CallContext, 'caller' | 'clientId'>;
    let login: Promise<void> | undefined;
    // A gRPC client that times out cancels the call, and keeps its connection.
    const client: Origin = {
      get isAbandoned(): boolean {
        return stop.signal.aborted || transport.isAbandoned;
      },
    };
    let hasRequest = false;
    let onLost: (() => void) | undefined;
    const ifLost = (undo: () => void): void => {
      onLost = undo;
    };

    const end = (): void => {
      reply.end();
      call.cancel();
    };
    const answer = async (message: Buffer, budget: RequestBudget): Promise<void> => {
      if (login !== undefined) await login;
      if (!this.#calls.has(call)) return;
      const context = { ...known, budget, deadline, signal: stop.signal, write, ifLost };
      const request = decode(found.request, message, budget);
      const origin = transport.originOfRequest(found.kindOf(request), client);
      if (origin.isHeldUp) await transport.requireAwaited(origin);
      write({ status: OK, ...(await found.run(this, request, context)) });
      if (!isStream) end();
    };
    const call: Call = {
      onMessage: (message) => {
        if (!this.#calls.has(call) || (hasRequest && !isStream)) return;
        hasRequest = true;
        transport.serve(message.length, (budget) => answer(message, budget).catch(call.fail));
      },
      onEnd: () => {
        if (isStream) end();
        else if (!hasRequest) call.fail(new CallError(Code.BadRequest, 'the call has no complete request'));
      },
      fail: (error) => {
        try {
          write({ status: statusOf(error) });
          end();
        } catch (fault) {
          transport.close(fault);
        }
      },
      cancel: () => {
        // Abort with an explicit reason, so that no exception object is built.
        if (this.#calls.delete(call)) stop.abort(null);
      },
      onLost: () => onLost?.(),
    };
    if (transport.closed) return call;
    this.#calls.set(call, isStream ? end : () => stop.abort(null));
    this.service.calls.set(name, (this.service.calls.get(name) ?? 0) + 1);
    const admit = (caller: Caller): void => {
      known = { caller, clientId: clientIdOf(headers) };
      transport.name = known.clientId;
      try {
        transport.quota.admit();
      } catch (error) {
        transport.reportRefusal(error);
        throw error;
      }
    };
    try {
      // Clients never send their secret key, so a token takes the place of the optional session token.
      const token = headers['x-mq-session-token']?.toString();
      const hasToken = transport.isToken(token);
      login = (hasToken ? transport.loginWithToken(token) : undefined)
        ?.then(() => admit(this.#user))
        .catch((error: unknown) => (this.#calls.has(call) ? call.fail(error) : undefined));
      if (login === undefined) admit(hasToken ? this.#user : this.#authenticate(headers));
    } catch (error) {
      call.fail(error);
    }
    return call;
  }

  /** Ends the telemetry streams and the long polls. */
  windUp(): void {
    for (const hurry of this.#calls.values()) hurry();
  }

  close(): void {
    for (const call of this.#calls.keys()) call.cancel();
    this.service.leases.abandon(this);
    this.#wake();
  }

  /**
   * Counts a response that HTTP/2's flow control may hold back.
   * @param bodyBytes bytes that are already charged in `LargeBodies`
   * @throws VarveError if there is no memory
   */
  addUnsent(bytes: number, bodyBytes = 0): void {
    this.transport.retained.charge(bytes, 'responses that the client has not read');
    this.#unsentBytes += bytes + bodyBytes;
  }

  removeUnsent(bytes: number, bodyBytes = 0): void {
    this.transport.retained.release(bytes);
    this.#unsentBytes -= bytes + bodyBytes;
    if (this.#unsentBytes < HIGH_WATER_BYTES) this.#wake();
  }

  get closed(): boolean {
    return this.transport.closed;
  }

  get writable(): boolean {
    return !this.#isHeldBack && this.transport.writable;
  }

  get #isHeldBack(): boolean {
    return this.#unsentBytes >= HIGH_WATER_BYTES && !this.closed;
  }

  /** Resolves when the connection takes more output, or closes. */
  async whenWritable(): Promise<void> {
    while (this.#isHeldBack) await new Promise<void>((resolve) => this.#waiters.push(resolve));
    await this.transport.whenWritable();
  }

  #wake(): void {
    for (const resolve of this.#waiters.splice(0)) resolve();
  }

  /** Verifies a call's signature, which is the HMAC-SHA1 of its date header. @throws VarveError AUTHENTICATION_FAILED */
  #authenticate({ authorization, 'x-mq-date-time': date = '' }: Headers): Caller {
    const { transport } = this;
    if (this.#anonymous !== undefined && (authorization === undefined || transport.mechanisms.length === 0))
      return this.#anonymous;
    // The C++ client adds "/region/service" to the access key.
    const [, user = '', signature = ''] =
      /^MQv2-HMAC-SHA1 Credential=([^,/]*)(?:\/[^,]*)?,.*Signature=(\w+)$/.exec(`${authorization}`) ?? [];
    transport.loginWithSecret(user, (secret) => {
      const expected = createHmac('sha1', secret).update(`${date}`).digest();
      const given = Buffer.from(signature, 'hex');
      return given.length === expected.length && timingSafeEqual(given, expected);
    });
    return this.#user;
  }

  /** The `Caller` for the identity that has just authenticated on this connection. */
  get #user(): Caller {
    const { transport } = this;
    if (this.#lastUser?.access !== transport.access) this.#lastUser = new Caller(transport, transport.access);
    return this.#lastUser;
  }
}

function clientIdOf({ 'x-mq-client-id': id }: Headers): string {
  if (typeof id === 'string' && id !== '' && id.length <= MAX_CLIENT_ID_LENGTH) return id;
  throw new CallError(Code.ClientIdRequired, `the header x-mq-client-id needs 1 to ${MAX_CLIENT_ID_LENGTH} characters`);
}

function timeoutMsOf({ 'grpc-timeout': timeout }: Headers): number {
  const [, count, unit] = /^(\d{1,9})([HMSmun])$/.exec(`${timeout}`) ?? [];
  return unit === undefined ? Number.POSITIVE_INFINITY : Number(count) * TIMEOUT_UNIT_MS[unit]!;
}
