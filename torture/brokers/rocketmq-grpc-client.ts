/**
 * RocketMQ's gRPC service without HTTP/2, which cannot be simulated, and a model client for it. Calls travel in plain frames:
 *
 *   u32 length of the frame | u32 call | u8 index of the method, or 255 for the end of the call | protobuf
 */
import type { Call } from '../../src/brokers/rocketmq/grpc/call.js';
import { decode, encode, type Name, type Wire } from '../../src/brokers/rocketmq/grpc/schema.js';
import { Service } from '../../src/brokers/rocketmq/grpc/service.js';
import { METHODS, Session } from '../../src/brokers/rocketmq/grpc/session.js';
import { Code } from '../../src/brokers/rocketmq/grpc/status.js';
import { Broker } from '../../src/brokers/rocketmq/server/broker.js';
import { type RocketmqOptions, resolveRocketmqOptions } from '../../src/brokers/rocketmq/server/options.js';
import { EMPTY } from '../../src/listener/bytes.js';
import type { BrokerConnection, FrameHandler } from '../../src/listener/connection.js';
import { startListener } from '../../src/listener/start-listener.js';
import type { Node } from '../../src/main.js';
import { RunError } from '../outcome/outcome.js';
import type { ModelClient, ModelConnection } from './model-client.js';

const NAMES = [...METHODS.keys()];
const END = 255;
const HEAD_BYTES = 9;
const TELEMETRY_CALL = 0;
/** The real listener's idle timeout. It stops invisibility renewals for a client that silently vanished. */
const IDLE_MS = 120_000;
/** The default request timeout of the real clients. */
const TIMEOUT_MS = 3000;

const frameBytes = (head: Buffer): number => (head.length < 4 ? 0 : head.readUInt32BE(0));

function frame(id: number, method: number, message: Buffer): Buffer {
  const bytes = Buffer.concat([Buffer.alloc(HEAD_BYTES), message]);
  bytes.writeUInt8(method, bytes.writeUInt32BE(id, bytes.writeUInt32BE(bytes.length)));
  return bytes;
}

export async function listenWithoutHttp2(node: Node, options: RocketmqOptions): Promise<Service> {
  const { settings, listener } = resolveRocketmqOptions(options);
  const { opened } = await startListener<Service>(node, listener, {
    protocol: {
      name: 'rocketmq',
      maxFrameBytes: 2 ** 20,
      idleMs: IDLE_MS,
      accept: (transport): FrameHandler => serve(opened, transport),
    },
    needs: {},
    open: async (address) => new Service(await Broker.open(node, settings, address)),
    finish: (service) => service?.then((each) => Promise.all([each.broker.close(), each.close()])).catch(() => {}),
  });
  return opened;
}

function serve(opened: Promise<Service>, transport: BrokerConnection): FrameHandler {
  let session: Session | undefined;
  transport.pause();
  opened.then(
    (service) => {
      session = new Session(service, transport);
      transport.resume();
    },
    (error: unknown) => transport.close(error),
  );
  const open = (id: number, method: number): Call =>
    session!.open(
      NAMES[method]!,
      { 'x-mq-client-id': transport.remote.host },
      {
        write: (message) => transport.write(frame(id, method, message)),
        end: () => transport.write(frame(id, END, EMPTY)),
      },
    )!;
  return {
    frameBytes,
    onFrame: (bytes) => open(bytes.readUInt32BE(4), bytes[8]!).onMessage(bytes.subarray(HEAD_BYTES)),
    onClose: () => session?.close(),
  };
}

/** A model client with one call in flight. It drops its connection at any outage. */
export class GrpcClient {
  readonly model: ModelClient;
  /** Commands received on the telemetry stream. */
  readonly commands: Wire<'Command'>[] = [];
  readonly #nodeIds: readonly number[];
  readonly #settings: Wire<'Settings'> | undefined;
  #connection: ModelConnection | undefined;
  #calls = TELEMETRY_CALL;

  constructor(model: ModelClient, nodeIds: readonly number[], settings?: Wire<'Settings'>) {
    this.model = model;
    this.#nodeIds = nodeIds;
    this.#settings = settings;
  }

  /** Drops the connection, so that the next call goes to any node. */
  disconnect(): void {
    this.#connection?.close();
  }

  /** @param expected codes besides OK @throws Outage, or RunError for a code that no fault explains */
  async call<Request extends Name, Response extends Name>(
    [method, requestName, responseName]: readonly [string, Request, Response],
    request: Wire<Request>,
    { expected = [], waitMs = 0 }: { readonly expected?: readonly number[]; readonly waitMs?: number } = {},
  ): Promise<Wire<Response>[]> {
    const connection = await this.#connect();
    connection.write(frame(++this.#calls, NAMES.indexOf(method), encode(requestName, request)));
    const responses: Wire<Response>[] = [];
    for (;;) {
      const bytes = await connection.next(TIMEOUT_MS + waitMs);
      const message = bytes.subarray(HEAD_BYTES);
      if (bytes.readUInt32BE(4) === TELEMETRY_CALL) this.commands.push(decode('Command', message));
      else if (bytes[8] === END) break;
      else responses.push(decode(responseName, message));
    }
    const { code = 0, message } = (responses[0] as Wire<'Response'>).status!;
    if (code === Code.Ok || expected.includes(code)) return responses;
    const what = `${method} got status ${code} ${message}`;
    if (code === Code.InternalError || code === Code.TooManyRequests) throw connection.close(what);
    throw new RunError('correctness', `node ${connection.nodeId}: ${what}`);
  }

  async #connect(): Promise<ModelConnection> {
    if (this.#connection !== undefined && this.#connection.ended === undefined) return this.#connection;
    this.#connection = await this.model.connect(this.model.random.pick(this.#nodeIds), frameBytes);
    const settings = this.#settings;
    if (settings !== undefined)
      this.#connection.write(frame(TELEMETRY_CALL, NAMES.indexOf('Telemetry'), encode('Command', { settings })));
    return this.#connection;
  }
}
