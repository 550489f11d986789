/**
 * The machine under one node of a test cluster: its timers, ports and sockets, and the faults that they can have.
 *
 * A host keeps its ports while its node is down, so that no other process can take them before the restart. It resets the
 * connections that arrive meanwhile, and tells the other hosts ECONNREFUSED, by which nodes know that a peer has crashed.
 */
import { Socket } from 'node:net';
import type { Address } from '../cluster/node-options.js';
import type { Environment, TestClock, Timer } from '../system/environment.js';
import { type ListenOptions, type StreamServer, type Transport, tcpTransport } from '../rpc/transport.js';
import { realTime } from './real-time.js';

interface Port {
  readonly server: StreamServer;
  /** The handler of the node that currently listens here. */
  accept: ((socket: Socket) => void) | undefined;
}

export class NodeHost {
  readonly environment: Environment;
  readonly transport: Transport;
  /** The port for the other nodes and Varve's own clients. */
  nodePort = 0;
  isDown = false;
  #isIsolated = false;
  readonly #hosts: readonly NodeHost[];
  readonly #ports = new Map<number, Port>();
  /** All open sockets. An outgoing socket maps to the host that it connected to. */
  readonly #sockets = new Map<Socket, NodeHost | undefined>();
  /** While the node is frozen, the callbacks to run afterwards. */
  #deferred: Set<() => void> | undefined;
  readonly #cancelled = new WeakSet<Timer>();

  /** @param hosts all hosts of the cluster */
  constructor(clock: TestClock, hosts: readonly NodeHost[]) {
    this.#hosts = hosts;
    this.environment = Object.freeze({
      ...realTime,
      testClock: clock,
      now: () => realTime.now() + clock.advancedMs,
      after: (ms: number, task: () => void) => this.#timer(realTime.after, ms, task),
      every: (ms: number, task: () => void) => this.#timer(realTime.every, ms, task),
      cancel: (timer: Timer | undefined) => {
        if (timer !== undefined && this.isFrozen) this.#cancelled.add(timer);
        realTime.cancel(timer);
      },
      nextTurn: (task: () => void) => realTime.nextTurn(() => this.#run(task)),
    });
    this.transport = {
      connect: (host, port, onConnect) => this.#connect({ host, port }, onConnect),
      listen: (options) => this.#listen(options),
    };
  }

  get isFrozen(): boolean {
    return this.#deferred !== undefined;
  }

  get isHealthy(): boolean {
    return !this.isDown && !this.isFrozen && !this.#isIsolated;
  }

  /** Takes a port before the node listens on it. @returns the port in use @throws an error with the `code` of the system call */
  async bind(address: Address): Promise<number> {
    if (this.#ports.has(address.port)) return address.port;
    const onStream = (stream: unknown): void => {
      const socket = this.#track(stream as Socket, undefined);
      if (port.accept === undefined) reset(socket);
      else port.accept(socket);
      if (this.isFrozen) this.#hold(socket);
    };
    const server = await tcpTransport.listen({ ...address, onStream, onRefused: () => {}, onError: () => {} });
    const port: Port = { server, accept: undefined };
    this.#ports.set(server.port, port);
    return server.port;
  }

  /** Takes the node off the network: resets its sockets and stops accepting connections. */
  cutOff(): void {
    this.isDown = true;
    for (const port of this.#ports.values()) port.accept = undefined;
    for (const socket of this.#sockets.keys()) reset(socket);
    this.#thaw();
  }

  freeze(): void {
    if (this.isFrozen || this.isDown) return;
    this.#deferred = new Set();
    for (const socket of this.#sockets.keys()) this.#hold(socket);
  }

  isolate(): void {
    this.#isIsolated = true;
    for (const host of this.#hosts) {
      for (const [socket, peer] of host.#sockets) if (peer !== undefined && host.#isApartFrom(peer)) socket.destroy();
    }
  }

  heal(): void {
    this.#isIsolated = false;
    this.#thaw();
  }

  dropClients(): void {
    const peerPorts = new Set<number | undefined>();
    for (const host of this.#hosts) {
      for (const [socket, peer] of host.#sockets) if (peer === this) peerPorts.add(socket.localPort);
    }
    for (const [socket, peer] of this.#sockets) {
      const isPeer = peer !== undefined || (socket.localPort === this.nodePort && peerPorts.has(socket.remotePort));
      if (!isPeer) reset(socket);
    }
  }

  async close(): Promise<void> {
    this.cutOff();
    await Promise.all(Array.from(this.#ports.values(), ({ server }) => server.close()));
  }

  async #listen({ host, port: wanted, onStream }: ListenOptions): Promise<StreamServer> {
    const number = await this.bind({ host, port: wanted });
    const port = this.#ports.get(number)!;
    if (port.accept !== undefined) throw Object.assign(new Error(`port ${number} is in use`), { code: 'EADDRINUSE' });
    const open = new Set<Promise<unknown>>();
    const accept = (socket: Socket): void => {
      const closed: Promise<unknown> = new Promise((resolve) => socket.once('close', resolve)).then(() =>
        open.delete(closed),
      );
      open.add(closed);
      onStream(socket);
    };
    port.accept = accept;
    return {
      port: number,
      async close() {
        if (port.accept === accept) port.accept = undefined;
        await Promise.all(open);
      },
    };
  }

  #connect({ host, port }: Address, onConnect: () => void): Socket {
    const peer = this.#hosts.find(({ nodePort }) => nodePort === port);
    const isUnreachable = this.isDown || (peer !== undefined && this.#isApartFrom(peer));
    if (isUnreachable || peer?.isDown) {
      const code = isUnreachable ? 'EHOSTUNREACH' : 'ECONNREFUSED';
      const socket = new Socket();
      realTime.nextTurn(() => socket.destroy(Object.assign(new Error(`connect ${code} ${host}:${port}`), { code })));
      return socket;
    }
    const socket = tcpTransport.connect(host, port, () => this.#run(() => socket.destroyed || onConnect())) as Socket;
    return this.#track(socket, peer);
  }

  #isApartFrom(other: NodeHost): boolean {
    return other !== this && (this.#isIsolated || other.#isIsolated);
  }

  #track(socket: Socket, peer: NodeHost | undefined): Socket {
    this.#sockets.set(socket, peer);
    return socket.on('error', () => {}).once('close', () => this.#sockets.delete(socket));
  }

  /** Pauses a socket during a freeze. Its owner's `pause` and `resume` calls are deferred, and the last one applies. */
  #hold(socket: Socket): void {
    const { pause, resume } = socket;
    let isFlowing = socket.readableFlowing === true;
    const wish = (flows: boolean) => (): Socket => {
      isFlowing = flows;
      return socket;
    };
    Object.assign(socket.pause(), { pause: wish(false), resume: wish(true) });
    this.#deferred!.add(() => {
      Object.assign(socket, { pause, resume });
      if (isFlowing) socket.resume();
    });
  }

  #timer(set: Environment['after'], ms: number, task: () => void): Timer {
    const fire = (): unknown => this.#cancelled.has(timer) || task();
    const timer = set(ms, () => this.#run(fire));
    return timer;
  }

  #run(task: () => unknown): void {
    if (this.#deferred === undefined) task();
    else this.#deferred.add(task);
  }

  #thaw(): void {
    // Clear `#deferred` only after the tasks have run, so that one of them can still cancel another's timer.
    for (const task of this.#deferred ?? []) task();
    this.#deferred = undefined;
  }
}

function reset(socket: Socket): void {
  if (socket.connecting || socket.destroyed || socket.writableEnded) socket.destroy();
  else socket.resetAndDestroy();
}
