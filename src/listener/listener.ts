/**
 * A broker's port, for any protocol: accepts TCP or TLS connections, limits their number, enforces their deadlines, and reports
 * metrics. connection.ts frames the bytes and bounds memory, and admission.ts decides when a handshake begins.
 *
 * The port is closed while the node turns clients away (`Node.refusal`), so that clients and load balancers try another node. A port
 * that the nodes of a host share is also closed before the node has joined its cluster, and after it was removed.
 *
 * The first port of a protocol owns its named ones. They have the same `Protocol` and memory, and their own addresses, TLS and logins.
 */
import type { X509Certificate } from 'node:crypto';
import {
  type ActivitySource,
  type Address,
  type ClusterView,
  type InPlaceSocket,
  type Metric,
  type Node,
  type NodeEvent,
  type StreamServer,
  type TrafficActivity,
  VarveError,
} from '../main.js';
import { admission } from './admission.js';
import { Authenticator } from './authenticator.js';
import { BrokerConnection, type ConnectionHost, type Protocol } from './connection.js';
import { advertisedAddress, type ListenerOptions, listenersOf, resolveListenerOptions, settingOf } from './options.js';
import { FreezeWatch } from './request-origin.js';
import { type Resources, resourcesOf } from './resources.js';
import { type BoundAddress, listenTls, type SecureSocket } from './tls-server.js';
import { Unauthenticated } from './unauthenticated.js';

export type { ListenerOptions };

interface Client {
  readonly socket: InPlaceSocket;
  readonly acceptedAt: number;
  /** The start of the login timeout. It is Infinity while the TLS handshake waits for its turn, and that wait does not count afterwards. */
  timedFrom: number;
  /** The client's connection; undefined during the TLS handshake. */
  connection?: BrokerConnection;
}

const SWEEP_MS = 1000;
const KEEP_ALIVE_MS = 60_000;
/** Each kind of error is logged at most this often, so that clients cannot flood the log. */
const LOG_INTERVAL_MS = 1000;

export class BrokerListener {
  readonly #node: Node;
  readonly #host: ConnectionHost;
  /** Undefined while the port is closed. */
  #server: StreamServer | undefined;
  #port = 0;
  readonly #sharesPort: boolean;
  /** Undefined if the port is not shared, or cannot be for lack of the addon. */
  #sharedPort: Awaited<ReturnType<Node['reservePort']>>;
  /** Resolves when the connections of earlier servers have ended. */
  #drained: Promise<unknown> = Promise.resolve();
  #reopening: Promise<void> | undefined;
  #reopenError: string | undefined;
  /** The clients, oldest first, keyed by both ends' addresses, which is all that a TLS socket has in common with its TCP socket. */
  readonly #clients = new Map<string, Client>();
  /** Candidates for eviction. Some may have authenticated since the last sweep. */
  readonly #unauthenticated = new Unauthenticated<Client>();
  /** Connections that came before the node knew the cluster's users and ACLs. They are not read. */
  readonly #early = new Set<BrokerConnection>();
  readonly #cleanups: (() => void)[] = [];
  /** Error counts by error code. */
  readonly #errors = new Map<string, number>();
  /** For each kind of error, when it was last logged, and how many were left out since. */
  readonly #logged = new Map<string, { readonly at: number; omitted: number }>();
  /** Counters for the metrics. The byte totals cover closed connections only. */
  readonly #totals = { accepted: 0, handshakes: 0, failedLogins: 0, bytesIn: 0, bytesOut: 0 };
  #address!: Address;
  #closing: Promise<void> | undefined;
  #named: readonly BrokerListener[] = [];
  /** False until all ports of the protocol are open; connections are refused until then. */
  #isServing = false;
  /** All input that arrived before this time has been read, so a client's deadlines are compared with it, and not with the clock. */
  #readUpTo = Number.NEGATIVE_INFINITY;

  private constructor(
    node: Node,
    protocol: Protocol,
    name: string,
    given: ListenerOptions,
    resources: () => Resources,
  ) {
    const options = resolveListenerOptions(node.options, name, given);
    this.#node = node;
    this.#sharesPort = given.sharePort === true;
    this.#host = {
      protocol,
      name,
      options,
      environment: node.environment,
      freezes: new FreezeWatch(node.environment),
      security: node.security,
      authenticator: new Authenticator(node.security, given.users, options.allowTokens),
      ...resources(),
      counters: { steps: 0, peakTurnSteps: 0, refusals: 0, throttledMs: 0 },
      onAuthenticationFailed: ({ remote }, { message }) => {
        this.#totals.failedLogins++;
        this.#log('warn', 'login-failed', { client: remote.host, message });
      },
      onError: ({ remote, user }, error) => this.#report(remote.host, error, user),
    };
  }

  /**
   * Listens, and advertises the address under the protocol's name. The listener closes when the node stops.
   * @throws VarveError INVALID_CONFIG
   */
  static async open(node: Node, protocol: Protocol, options: ListenerOptions = {}): Promise<BrokerListener> {
    const given = [...listenersOf(protocol.name, options)];
    let shared: Resources | undefined;
    const resources = (): Resources => (shared ??= resourcesOf(node, options.maxTotalBytes));
    const all = given.map(([name, own]) => new BrokerListener(node, protocol, name, own, resources));
    const listener = all[0]!;
    listener.#named = all.slice(1);
    try {
      for (const [i, each] of all.entries()) await each.#listen(given[i]![1]);
      for (const each of all) each.#isServing = true;
    } catch (error) {
      await listener.close();
      throw error;
    }
    void node.stopped.then(() => listener.close());
    return listener;
  }

  /** The port in use, which matters when port 0 was asked for. */
  get port(): number {
    return this.#port;
  }

  get address(): Address {
    return this.#address;
  }

  /** Stops accepting, and resolves when every connection has sent its last bytes or has had a second to do so. Idempotent. */
  close(): Promise<void> {
    this.#closing ??= new Promise((resolve) => {
      for (const cleanup of this.#cleanups) cleanup();
      const named = this.#named.map((each) => each.close());
      this.#closePort();
      resolve(Promise.all([this.#drained, this.#reopening, ...named]).then(() => this.#sharedPort?.release()));
    });
    return this.#closing;
  }

  #stopAccepting(): void {
    this.#drained = Promise.all([this.#drained, this.#server?.close()]);
    this.#server = undefined;
  }

  #closePort(): void {
    this.#stopAccepting();
    for (const { socket, connection } of this.#clients.values()) {
      if (connection === undefined) socket.destroy();
      else connection.shutDown();
    }
  }

  /** Closes or reopens the port as the node demands. A port that another process has taken meanwhile is tried again at each sweep. */
  #followNode(): void {
    const { refusal } = this.#node;
    if (this.#closing !== undefined || this.#reopening !== undefined) return;
    if (refusal !== undefined) {
      if (this.#server !== undefined || this.#clients.size > 0) this.#closePort();
    } else if (this.#leavesClientsToOthers) {
      if (this.#server !== undefined) this.#stopAccepting();
    } else if (this.#server === undefined) {
      this.#reopening = this.#reopen().finally(() => (this.#reopening = undefined));
    }
  }

  async #reopen(): Promise<void> {
    try {
      await this.#openPort(this.#port);
    } catch (error) {
      const { message } = error as Error;
      if (message !== this.#reopenError) this.#log('error', 'listen-failed', { message });
      this.#reopenError = message;
      return;
    }
    this.#reopenError = undefined;
    if (this.#closing === undefined) return;
    this.#closePort();
    await this.#drained;
  }

  /** @throws VarveError INVALID_CONFIG */
  async #openPort(port: number): Promise<void> {
    const { protocol, options } = this.#host;
    const { host } = options.listen;
    const { security } = this.#node;
    const onError = ({ message }: Error): void => this.#report('', new VarveError('OVERLOADED', message));
    const bind = async (): Promise<BoundAddress> => ({ host, port, fd: await this.#sharedPort?.bind() });
    try {
      this.#server = await (options.tls === undefined
        ? this.#node.listen(await bind(), (socket) => this.#acceptPlain(socket), onError)
        : listenTls(
            bind,
            options.tls,
            security,
            {
              admit: (socket, begin) => this.#acceptTls(socket, begin),
              onSecured: (socket) => this.#onSecured(socket),
              onHandshakeFailed: (socket, code) =>
                this.#refuse(socket, 'PROTOCOL_ERROR', `TLS handshake failed (${code})`),
              onError,
            },
            protocol.alpn,
          ));
    } catch (cause) {
      throw this.#listenError(cause, port);
    }
    this.#port = this.#server.port;
  }

  #listenError(cause: unknown, port: number): VarveError {
    if (cause instanceof VarveError) return cause;
    const { name, options } = this.#host;
    const { code } = cause as NodeJS.ErrnoException;
    const sharing = this.#sharesPort
      ? `. Nodes share a port only if all were started with ${settingOf(name, 'sharePort')}, by one user, and with the native addon`
      : '';
    const advice =
      code === 'EADDRINUSE'
        ? `Stop the process that uses the port, or choose another${sharing}`
        : 'Choose another address';
    const message = `${name} listener: cannot listen on ${options.listen.host}:${port} (${code}). ${advice}`;
    return new VarveError('INVALID_CONFIG', message, { cause });
  }

  async #reservePort(): Promise<void> {
    const { name, options, security } = this.#host;
    // The port may open much later, but unusable TLS files must fail the start.
    if (options.tls !== undefined) security.watchCertificates(options.tls, () => {})();
    this.#port = options.listen.port;
    this.#sharedPort = await this.#node.reservePort(name, options.listen).catch((cause: unknown) => {
      throw this.#listenError(cause, this.#port);
    });
  }

  /**
   * Whether this node does not listen on a shared port for now. While it cannot serve clients, they would wait here, although other nodes
   * that share the port could serve them.
   */
  get #leavesClientsToOthers(): boolean {
    const { access, cluster } = this.#node;
    if (this.#sharedPort === undefined) return false;
    return !this.#sharedPort.canBind || !access.isCurrent || reachesNoReplica(cluster.view);
  }

  async #listen(given: ListenerOptions): Promise<void> {
    const { name, options } = this.#host;
    const { environment } = this.#node;
    const { host, port } = options.listen;
    if (this.#sharesPort) await this.#reservePort();
    if (!this.#leavesClientsToOthers) await this.#openPort(port);
    this.#address = advertisedAddress(this.#node.options, name, given, { host, port: this.port });
    this.#node.advertise(name, this.#address);
    const sweepMs = Math.min(SWEEP_MS, options.authenticationTimeoutMs / 2, options.frameTimeoutMs / 2);
    // The sweep is deferred by a turn, so that after a blocked event loop, clients' input is read before their timeouts are checked.
    // Its time is taken before that turn, in which the node may freeze too.
    const timer = environment.every(sweepMs, () => {
      const now = environment.monotonic();
      this.#host.freezes.expectTimer(sweepMs);
      environment.nextTurn(() => {
        this.#readUpTo = now;
        this.#sweep();
      });
    });
    this.#host.freezes.expectTimer(sweepMs);
    timer.unref();
    this.#cleanups.push(
      () => environment.cancel(timer),
      this.#node.access.watch(() => this.#sweep()),
      this.#node.addReadinessCheck(() => ({ reasons: this.#whyNotReady() })),
      this.#node.addMetrics(() => this.#metrics()),
      this.#node.addActivity(this.#activity()),
    );
  }

  #whyNotReady(): string[] {
    if (this.#reopenError !== undefined) return [this.#reopenError];
    // A node that refuses all clients (`Node.refusal`) already reports itself as not ready, so the listener adds no second reason.
    if (this.#sharedPort === undefined || this.#server !== undefined || this.#node.refusal !== undefined) return [];
    return [`the ${this.#host.name} listener takes no clients from its shared port until the node reaches its cluster`];
  }

  #acceptPlain(socket: InPlaceSocket): void {
    const client = this.#accept(socket);
    if (client !== undefined) this.#serve(client, socket);
  }

  #acceptTls(socket: InPlaceSocket, begin: () => void): void {
    const client = this.#accept(socket);
    if (client === undefined) return;
    const { monotonic } = this.#node.environment;
    let usedMs = 0;
    const onHello = (): void => {
      [usedMs, client.timedFrom] = [monotonic() - client.acceptedAt, Infinity];
    };
    admission.handshake(socket, onHello, () => {
      client.timedFrom = monotonic() - usedMs;
      this.#totals.handshakes++;
      begin();
    });
  }

  /** @returns undefined if the socket was refused */
  #accept(socket: InPlaceSocket): Client | undefined {
    socket.on('error', () => {});
    if (socket.remoteAddress === undefined || !this.#isServing || this.#node.refusal !== undefined)
      return void socket.destroy();
    const { maxConnections } = this.#host.options;
    if (this.#clients.size >= maxConnections && !this.#evictUnauthenticated()) {
      this.#refuse(socket, 'OVERLOADED', `too many connections (limit ${maxConnections})`);
      return undefined;
    }
    socket.setKeepAlive(true, KEEP_ALIVE_MS);
    const acceptedAt = this.#node.environment.monotonic();
    const client: Client = { socket, acceptedAt, timedFrom: acceptedAt };
    const key = keyOf(socket);
    this.#totals.accepted++;
    this.#clients.set(key, client);
    this.#unauthenticated.add(client, socket.remoteAddress);
    socket.once('close', () => {
      if (this.#clients.get(key) === client) this.#clients.delete(key);
      this.#unauthenticated.delete(client);
      this.#totals.bytesIn += socket.bytesRead;
      this.#totals.bytesOut += socket.bytesWritten;
    });
    return client;
  }

  /** Closes an unauthenticated connection, so that such clients cannot lock out others. @returns false if there is none */
  #evictUnauthenticated(): boolean {
    for (let client = this.#unauthenticated.take(); client !== undefined; client = this.#unauthenticated.take()) {
      if (client.connection?.isAuthenticated || client.socket.destroyed) continue;
      this.#refuse(client.socket, 'OVERLOADED', 'too many connections; closed one that had not authenticated');
      return true;
    }
    return false;
  }

  #onSecured(socket: SecureSocket): void {
    const client = this.#clients.get(keyOf(socket));
    if (client === undefined || this.#closing !== undefined) return void socket.destroy();
    const { options, authenticator } = this.#host;
    const certificate = socket.getPeerX509Certificate();
    if (certificate !== undefined && !socket.authorized) {
      this.#refuse(socket, 'AUTHENTICATION_FAILED', `invalid client certificate (${socket.authorizationError})`);
    } else if (certificate === undefined && !options.allowAnonymous && authenticator.mechanisms.length === 0) {
      this.#refuse(socket, 'AUTHENTICATION_FAILED', 'the client has no certificate, and this listener has no users');
    } else this.#serve(client, socket, certificate);
  }

  #serve(client: Client, socket: InPlaceSocket, certificate?: X509Certificate): void {
    client.connection = new BrokerConnection(socket, this.#host, client.timedFrom, certificate);
    if (this.#node.access.isCurrent) return;
    client.connection.pause();
    this.#early.add(client.connection);
  }

  #sweep(): void {
    this.#followNode();
    const now = this.#readUpTo;
    const { authenticationTimeoutMs } = this.#host.options;
    for (const client of this.#clients.values()) {
      const { socket, timedFrom, connection } = client;
      if (connection?.isAuthenticated) this.#unauthenticated.delete(client);
      const isLate = now - timedFrom > authenticationTimeoutMs;
      if (connection === undefined) {
        if (isLate) this.#refuse(socket, 'TIMEOUT', `no TLS handshake within ${authenticationTimeoutMs} ms`);
      } else if (!this.#early.has(connection)) connection.enforceDeadlines(now);
      else if (isLate && !this.#node.access.isCurrent)
        connection.abort(new VarveError('TIMEOUT', 'this node has had no quorum since its start, so it admits nobody'));
    }
    for (const connection of this.#early) {
      if (!connection.closed && !this.#node.access.isCurrent) continue;
      this.#early.delete(connection);
      connection.resume();
    }
  }

  #refuse(socket: InPlaceSocket, code: VarveError['code'], message: string): void {
    this.#report(socket.remoteAddress ?? '', new VarveError(code, message));
    socket.destroy();
  }

  #report(client: string, reason: unknown, user?: string): void {
    const error = typeof reason === 'string' ? new VarveError('PROTOCOL_ERROR', reason) : reason;
    const isExpected = error instanceof VarveError && error.code !== 'INVARIANT_BROKEN';
    const code = isExpected ? error.code : 'INVARIANT_BROKEN';
    const { message = String(error), stack } = error as Partial<Error>;
    this.#errors.set(code, (this.#errors.get(code) ?? 0) + 1);
    this.#log(isExpected ? 'warn' : 'error', 'client-disconnected', {
      client,
      ...(user !== undefined && { user }),
      code,
      message,
      ...(!isExpected && { stack }),
    });
  }

  #log(level: NodeEvent['level'], event: string, details: NodeEvent['details']): void {
    const [kind, now] = [`${event} ${details['code']}`, this.#node.environment.monotonic()];
    const last = this.#logged.get(kind);
    if (last !== undefined && now - last.at < LOG_INTERVAL_MS) {
      last.omitted++;
      return;
    }
    this.#logged.set(kind, { at: now, omitted: 0 });
    const omitted = last?.omitted ? { omitted: last.omitted } : {};
    this.#node.options.onEvent({ level, event, details: { listener: this.#host.name, ...details, ...omitted } });
  }

  #traffic(): TrafficActivity {
    let { bytesIn, bytesOut } = this.#totals;
    for (const { socket } of this.#clients.values()) {
      bytesIn += socket.bytesRead;
      bytesOut += socket.bytesWritten;
    }
    return { listener: this.#host.name, connections: this.#clients.size, bytesIn, bytesOut };
  }

  #activity(): ActivitySource {
    const { now, monotonic } = this.#node.environment;
    const served = (): Client[] => [...this.#clients.values()].filter(({ connection }) => connection?.closed === false);
    return {
      traffic: () => [this.#traffic()],
      connections: () =>
        served().map(({ connection, socket, acceptedAt }) => ({
          ...connection!.identity,
          vhost: connection!.vhost,
          connectedAt: Math.round(now() - (monotonic() - acceptedAt)),
          bytesIn: socket.bytesRead,
          bytesOut: socket.bytesWritten,
        })),
      disconnect: (listener, address) => {
        if (listener !== this.#host.protocol.name) return false;
        const client = served().find(({ connection }) => connection!.identity.address === address);
        client?.connection?.shutDown();
        return client !== undefined;
      },
    };
  }

  #metrics(): Metric[] {
    const { protocol, name: listener, input, preLoginInput, output, charged, retained, counters } = this.#host;
    const metric = (name: string, help: string, value: number): Metric => ({
      name: `varve_listener_${name}`,
      type: name.endsWith('_total') ? 'counter' : 'gauge',
      help,
      samples: [[value, { listener }]],
    });
    // A protocol's first port reports the memory of all its ports.
    const memory = (name: string, help: string, value: number): Metric => ({
      ...metric(name, help, value),
      ...(listener !== protocol.name && { samples: [] }),
    });
    const { bytesIn, bytesOut } = this.#traffic();
    return [
      metric('connections', "Open connections of a broker's clients", this.#clients.size),
      metric('accepted_connections_total', 'Connections accepted', this.#totals.accepted),
      metric('tls_handshakes_total', 'TLS handshakes begun', this.#totals.handshakes),
      metric('password_hashes_total', 'Passwords hashed for logins', this.#host.authenticator.hashes),
      metric(
        'failed_logins_total',
        'Logins with a wrong user name or password, or malformed',
        this.#totals.failedLogins,
      ),
      metric('received_bytes_total', 'Bytes received from clients', bytesIn),
      metric('sent_bytes_total', 'Bytes sent to clients', bytesOut),
      memory(
        'request_bytes',
        'Memory held by incomplete and unanswered requests',
        input.usedBytes + preLoginInput.usedBytes + charged.usedBytes,
      ),
      memory('retained_bytes', 'Memory that connections keep between requests', retained.usedBytes),
      memory('unsent_bytes', 'Output that clients have not read yet', output.usedBytes),
      memory(
        'peak_bytes',
        'The sum of the peaks of request, retained and unsent bytes',
        input.peakBytes + preLoginInput.peakBytes + charged.peakBytes + retained.peakBytes + output.peakBytes,
      ),
      metric('work_steps_total', 'Work done for clients, in steps of about a microsecond', Math.round(counters.steps)),
      metric('peak_turn_steps', 'The most work of one connection without yielding', Math.round(counters.peakTurnSteps)),
      metric('over_budget_requests_total', 'Requests refused for their memory or work', counters.refusals),
      metric('throttled_seconds_total', 'Waits that quotas have imposed on connections', counters.throttledMs / 1000),
      {
        ...metric('dropped_connections_total', 'Connections that the listener refused or closed, by error code', 0),
        samples: [...this.#errors].map(([code, count]) => [count, { listener, code }]),
      },
    ];
  }
}

/**
 * Whether some nodes are unreachable, and no reachable one has a replica. That is how a removed node sees its cluster: it may never learn
 * of the removal, but it has no replicas, and the members refuse it.
 */
function reachesNoReplica(view: ClusterView): boolean {
  const { nodes } = view;
  const reached = new Set(nodes.filter(({ isUp }) => isUp).map(({ id }) => id));
  if (reached.size === nodes.length) return false;
  return !view.topics.some(({ partitions }) =>
    partitions.some(({ replicas }) => replicas.some((id) => reached.has(id))),
  );
}

function keyOf({ remoteAddress, remotePort, localAddress }: InPlaceSocket): string {
  return `${remoteAddress} ${remotePort} ${localAddress}`;
}
