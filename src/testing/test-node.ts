/** One node of a test cluster with its listeners, through any number of kills and restarts. */
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { MAX_TIMER_MS } from '../concurrency/timer-limit.js';
import type { RunningListener } from '../listener/start-listener.js';
import { systemRuntime } from '../cluster/node/node-runtime.js';
import { Node, type NodeOptions, type PeerOptions, type Store } from '../main.js';
import type { ListenerName, LoadedListener } from './listeners.js';
import type { NodeHost } from './node-host.js';
import { LOOPBACK, type ResolvedOptions } from './options.js';

/** The nodes share a thread, so none is slower than the others, and short timeouts cause no needless elections. */
const QUICK_FAILOVER = { heartbeatMs: 50, electionMs: 300 };

export interface ClusterPlan {
  readonly options: ResolvedOptions;
  readonly loaded: ReadonlyMap<ListenerName, LoadedListener>;
  readonly machines: NonNullable<NodeOptions['machines']>;
  readonly peers: readonly PeerOptions[];
}

export class TestNode {
  readonly id: number;
  readonly host: NodeHost;
  /** `node` and the next two fields are replaced at each start. */
  node!: Node;
  store!: Store;
  readonly listeners = new Map<ListenerName, RunningListener>();
  /** Whether the node's listeners serve clients, which takes a majority of the nodes. */
  isReady = false;
  /** Why the listeners failed to become ready. */
  failure: unknown;

  constructor(id: number, host: NodeHost) {
    this.id = id;
    this.host = host;
  }

  /** Resolves when the ports are open. */
  async start(plan: ClusterPlan): Promise<void> {
    const { environment, transport } = this.host;
    const { storage } = systemRuntime;
    const openStore: typeof storage.openStore = async (...args) => (this.store = await storage.openStore(...args));
    const runtime = { ...systemRuntime, environment, transport, storage: { ...storage, openStore } };
    this.host.isDown = false;
    const node = await Node.start(this.#nodeOptions(plan), runtime);
    this.node = node;
    const opening: (() => unknown)[] = [() => node.cluster.sync({ timeoutMs: MAX_TIMER_MS })];
    for (const [name, options] of plan.options.listeners) {
      const loaded = plan.loaded.get(name)!;
      const { listen = { host: LOOPBACK, port: 0 } } = options;
      const port = this.listeners.get(name)?.port ?? (this.id > 1 && listen.port ? listen.port + this.id - 1 : 0);
      const listener = await loaded.listen(node, { ...options, listen: port === 0 ? listen : { ...listen, port } });
      this.listeners.set(name, listener);
      opening.push(() => listener.ready ?? loaded.whenReady?.(node));
    }
    const isCurrent = (): boolean => this.node === node && !this.host.isDown;
    Promise.all(opening.map((whenOpen) => whenOpen())).then(
      () => (this.isReady ||= isCurrent()),
      (error: unknown) => (this.failure ??= isCurrent() ? error : undefined),
    );
  }

  /**
   * Simulates a crash. The store is closed cleanly while the node is cut off, so it holds what a killed process would have left in the
   * page cache.
   */
  async kill(): Promise<void> {
    this.host.cutOff();
    this.isReady = false;
    this.failure = undefined;
    await this.node?.close();
  }

  async closeListeners(): Promise<void> {
    await Promise.all(Array.from(this.listeners.values(), (listener) => listener.close()));
  }

  #nodeOptions({ options, machines, peers }: ClusterPlan): NodeOptions {
    const { nodes, directory, isTemporary, onEvent } = options;
    return {
      nodeId: this.id,
      clusterId: 'varve',
      dataDirectory: nodes === 1 ? directory : join(directory, `node-${this.id}`),
      listen: { host: LOOPBACK, port: this.host.nodePort },
      formatIfMissing: true,
      objectStore: pathToFileURL(join(directory, 'objects')).href,
      machines,
      // Disable leader balancing, so that leaders stay where a test has moved them.
      balanceAfterMs: 0,
      store: isTemporary ? { temporary: true } : { disk: 'auto' },
      ...(nodes > 1 && { peers, ...QUICK_FAILOVER }),
      ...(onEvent && { onEvent: (event) => onEvent({ ...event, details: { node: this.id, ...event.details } }) }),
    };
  }
}
