/**
 * A client's connection to one address. It dials on first use and after a disconnect, and serves callers in order, so
 * requests are sent in order.
 *
 * A failed dial fails all waiting callers, with CONNECTION_LOST (nothing was sent) or with a permanent error
 * (WRONG_CLUSTER, AUTHENTICATION_FAILED, UNSUPPORTED_VERSION). Retrying is left to callers, which know their deadlines.
 */
import { type Environment, systemEnvironment, type Timer } from '../system/environment.js';
import { VarveError } from '../errors/errors.js';
import { formatAddress } from '../input/address.js';
import type { Connection, Reply } from '../rpc/connection.js';
import { checkPeer, dial } from '../rpc/dial.js';
import { checkNodeBuild } from '../rpc/minimum-level.js';
import type { Handshake } from '../rpc/handshake.js';
import type { ReplyCallback } from '../rpc/pending-requests.js';
import { FrameType } from '../rpc/protocol.js';
import { clientTransport } from '../rpc/tls-transport.js';
import type { TlsOptions } from '../rpc/tls-credentials.js';
import type { Transport } from '../rpc/transport.js';
import type { TopicPartition } from './options.js';
import type { BrokerAddress } from './resolved-options.js';

export type LinkUser = (error: VarveError | undefined, connection: Connection | undefined) => void;

export interface NodeLinkOptions extends BrokerAddress {
  /** The handshake that all links of a client send. If `clusterId` is empty, the first node that answers sets it. */
  readonly handshake: Handshake & { clusterId: string };
  readonly environment: Environment;
  readonly tls: TlsOptions | undefined;
  /** The expected node; another one at this address is refused. Undefined accepts any node, as for a bootstrap address. */
  readonly nodeId?: number;
  readonly dialTimeoutMs: number;
  /** The transport that dials. Default: TCP, with TLS if there are certificates. */
  readonly transport?: Pick<Transport, 'connect'> | undefined;
  /** Called when requests or a dial have waited for a while and nothing came from the node, which may be stopped or partitioned. */
  readonly onStalled?: () => void;
  /** Called when an open connection has ended. */
  readonly onLost?: () => void;
}

/** Connection errors that a retry cannot fix. */
const FINAL: ReadonlySet<string> = new Set(['WRONG_CLUSTER', 'AUTHENTICATION_FAILED', 'UNSUPPORTED_VERSION']);

/** Whether the node rejected this client, or the client rejected the node. */
export function isRefusedDial(error: unknown): error is VarveError {
  return error instanceof VarveError && FINAL.has(error.code);
}

/** Limit on requests in flight. A node refuses more than 1,024 per connection. */
const UNANSWERED_MAX = 1000;

/** How long a node may be silent while requests wait, before other nodes are asked who leads. */
const STALL_MS = 1000;
/** After this many consecutive stalls, the peer is suspected of having vanished without a TCP reset. */
const STALLS_MAX = 10;

export class NodeLink {
  readonly environment: Environment;
  /** The partitions of each unanswered request that was sent to this node as their leader. */
  readonly awaited = new Set<readonly TopicPartition[]>();
  readonly #options: NodeLinkOptions;
  #dialing: AbortController | undefined;
  #connection: Connection | undefined;
  #peerId = 0;
  #featureLevel = 0;
  #waiting: LinkUser[] = [];
  #unanswered = 0;
  /** Requests that wait, in order, because too many are in flight. */
  readonly #queued: (() => void)[] = [];
  #watch: Timer | undefined;
  /** How many consecutive periods of STALL_MS the connection has been silent. */
  #stalls = 0;
  #closed = false;
  /** Why the node is not connected. Set from the start of a dial until a dial succeeds. */
  dialError: VarveError | undefined;

  constructor(options: NodeLinkOptions) {
    this.#options = options;
    this.environment = options.environment;
  }

  get address(): string {
    return formatAddress(this.#options);
  }

  /** The id and address of the node that answered last; the id is 0 before that. */
  get peer(): BrokerAddress & { readonly id: number } {
    return { id: this.#peerId, host: this.#options.host, port: this.#options.port };
  }

  /** Feature level of the node that answered last. */
  get featureLevel(): number {
    return this.#featureLevel;
  }

  isAt({ host, port }: BrokerAddress): boolean {
    return this.#options.host === host && this.#options.port === port;
  }

  get isOpen(): boolean {
    return this.#connection?.isOpen === true;
  }

  get connection(): Connection | undefined {
    return this.#connection;
  }

  get isDialing(): boolean {
    return this.#dialing !== undefined;
  }

  /** Whether this error is the refusal of the latest handshake. A node's answer to a request can have the same codes. */
  hasRefused(error: unknown): error is VarveError {
    return error === this.dialError && isRefusedDial(error);
  }

  /** Calls back with an open connection: at once if there is one and no earlier caller waits, otherwise after dialling. */
  use(user: LinkUser): void {
    if (this.#closed) {
      user(new VarveError('CONNECTION_LOST', `the connection to ${this.address} was closed`), undefined);
    } else if (this.#waiting.length === 0 && this.#connection?.isOpen) {
      user(undefined, this.#connection);
    } else {
      this.#waiting.push(user);
      if (!this.#dialing) void this.#dial();
    }
  }

  /** Sends a request. Time spent in the queue counts towards the timeout. */
  async request(type: number, header: readonly unknown[], timeoutMs: number, body?: readonly Buffer[]): Promise<Reply> {
    // Metadata requests skip the queue: they are few, and other requests may depend on them.
    if (type === FrameType.Metadata) return this.#send(type, header, timeoutMs);
    const sinceMs = this.environment.monotonic();
    if (this.#unanswered < UNANSWERED_MAX) this.#unanswered++;
    else await new Promise<void>((resolve) => this.#queued.push(resolve));
    try {
      return await this.#send(type, header, Math.max(1, timeoutMs - (this.environment.monotonic() - sinceMs)), body);
    } finally {
      const next = this.#queued.shift();
      if (next === undefined) this.#unanswered--;
      else next();
    }
  }

  /** Dials if need be. @returns false if the dial has neither succeeded nor failed in time; @throws VarveError as `use` */
  opensWithin(ms: number): Promise<boolean> {
    return new Promise((resolve, reject) => {
      const timer = this.environment.after(ms, () => resolve(false));
      this.use((error) => {
        this.environment.cancel(timer);
        if (error === undefined) resolve(true);
        else reject(error);
      });
    });
  }

  /** Ends the current connection or dial. Waiting callers fail, and later ones dial again. */
  reset(reason: VarveError): void {
    this.#dialing?.abort();
    this.#connection?.destroy(reason);
  }

  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#dialing?.abort();
    this.#connection?.close();
  }

  #send(type: number, header: readonly unknown[], timeoutMs: number, body?: readonly Buffer[]): Promise<Reply> {
    return new Promise((resolve, reject) => {
      this.use((error, connection) => {
        if (connection === undefined) return reject(error);
        const done: ReplyCallback = (failure, replyHeader, replyBody) => {
          if (failure === undefined) return resolve({ header: replyHeader, body: replyBody });
          reject(failure);
          // Keep a silent connection while other requests are in flight, since they may be long polls.
          const isDead = this.#stalls >= STALLS_MAX && connection.inFlight === 0;
          if (isDead && (failure.code === 'TIMEOUT' || failure.code === 'OUTCOME_UNKNOWN')) connection.destroy(failure);
        };
        try {
          connection.requestWith(type, header, body, timeoutMs, done);
        } catch (tooLarge) {
          reject(tooLarge);
        }
      });
    });
  }

  async #dial(): Promise<void> {
    const { host, port, handshake, tls, nodeId, dialTimeoutMs, environment } = this.#options;
    this.#dialing = new AbortController();
    this.#watchFor(() => this.awaited.size > 0);
    if (nodeId !== undefined) {
      this.dialError ??= atAdvertisedAddress(nodeId, new VarveError('TIMEOUT', `${this.address} has not answered yet`));
    }
    let failure: VarveError | undefined;
    try {
      const { connection } = await dial({
        host,
        port,
        handshake,
        transport: this.#options.transport ?? clientTransport(tls),
        // Omit the default environment, so that all connections of the process share one write scheduler.
        connection: environment === systemEnvironment ? {} : { environment },
        timeoutMs: dialTimeoutMs,
        signal: this.#dialing.signal,
        onOpen: ({ peer }) => {
          // Another link may have pinned the cluster id since this handshake was sent.
          checkPeer(this.address, peer, handshake.clusterId);
          checkNodeBuild(this.address, peer);
          handshake.clusterId = peer.clusterId;
          this.#peerId = peer.nodeId;
          this.#featureLevel = peer.featureLevel ?? 0;
        },
        ...(nodeId === undefined ? {} : { expectNodeId: nodeId }),
      });
      this.#adopt(connection);
    } catch (error) {
      this.environment.cancel(this.#watch);
      failure = dialFailure(error);
      if (nodeId !== undefined && !this.#closed) failure = atAdvertisedAddress(nodeId, failure);
    }
    this.#dialing = undefined;
    this.dialError = failure;
    for (const user of this.#waiting.splice(0)) user(failure, failure === undefined ? this.#connection : undefined);
  }

  #adopt(connection: Connection): void {
    this.#connection = connection;
    connection.onClose = () => {
      if (this.#connection === connection) this.#connection = undefined;
      if (this.#connection === undefined && this.#dialing === undefined) this.environment.cancel(this.#watch);
      if (!this.#closed) this.#options.onLost?.();
    };
    let bytesIn = connection.bytesIn;
    this.#stalls = 0;
    this.#watchFor(() => {
      const isStalled = connection.inFlight > 0 && connection.bytesIn === bytesIn;
      this.#stalls = connection.bytesIn === bytesIn ? this.#stalls + Number(isStalled) : 0;
      bytesIn = connection.bytesIn;
      return isStalled;
    });
  }

  #watchFor(isStalled: () => boolean): void {
    this.environment.cancel(this.#watch);
    this.#watch = this.environment.every(STALL_MS, () => isStalled() && this.#options.onStalled?.());
    this.#watch.unref();
  }
}

function atAdvertisedAddress(nodeId: number, cause: VarveError): VarveError {
  const message = `node ${nodeId} is not reachable at its advertised address (--advertise): ${cause.message}`;
  return new VarveError(cause.code, message, { cause });
}

function dialFailure(error: unknown): VarveError {
  if (!(error instanceof VarveError)) {
    return new VarveError('CONNECTION_LOST', `cannot connect: ${error instanceof Error ? error.message : error}`, {
      cause: error,
    });
  }
  if (FINAL.has(error.code) || error.code === 'CONNECTION_LOST') return error;
  return new VarveError('CONNECTION_LOST', error.message, { cause: error });
}
