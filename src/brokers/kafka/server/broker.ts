/** One node's Kafka listener: the table of handlers, and ApiVersions, which reports it. See contract.ts. */
import { setMaxListeners } from 'node:events';
import { REQUEST_KINDS } from './request-kinds.js';
import type { RequestKind } from '../../../concurrency/change-origin.js';
import type { Address, Node } from '../../../main.js';
import { ApiVersions } from '../protocol/apis/cluster.js';
import { Errors } from '../protocol/errors.js';
import type { Api, RequestOf, ResponseOf, VersionRange } from '../protocol/schema.js';
import type { Broker, Handler, HandlerOptions, Hooks } from './contract.js';
import type { ResolvedKafkaOptions } from './options.js';

export interface Route extends HandlerOptions<Api> {
  readonly api: Api;
  readonly versions: VersionRange;
  readonly handler: Handler<Api>;
  readonly kind: RequestKind;
}

/** What Kafka accepts as the name or version of a client's software (KIP-511). */
const SOFTWARE = /^[a-zA-Z0-9](?:[a-zA-Z0-9.-]*[a-zA-Z0-9])?$/;

export class KafkaBroker implements Broker {
  readonly node: Node;
  readonly options: ResolvedKafkaOptions;
  readonly hooks: Hooks = { admits: () => true, allowed: () => true, verifyBatch: () => undefined };
  /** The routes of requests, by API key. */
  readonly routes = new Map<number, Route>();
  readonly #features = new Map<string, number>();
  readonly #services = new Map<unknown, unknown>();
  readonly #closers: (() => void | Promise<void>)[] = [];
  readonly #closing = new AbortController();

  constructor(node: Node, options: ResolvedKafkaOptions) {
    this.node = node;
    this.options = options;
    setMaxListeners(0, this.#closing.signal);
    this.handle(ApiVersions, ApiVersions.versions, (request, { version }) => this.#apiVersions(request, version));
  }

  get closing(): AbortSignal {
    return this.#closing.signal;
  }

  handle<A extends Api>(api: A, versions: VersionRange, handler: Handler<A>, options: HandlerOptions<A> = {}): void {
    if (this.routes.has(api.key)) throw new TypeError(`${api.name} has a handler already`);
    if (versions[1] > api.versions[1]) throw new TypeError(`${api.name} has no version ${versions[1]}`);
    const kind = REQUEST_KINDS.get(api.name);
    if (kind === undefined) throw new TypeError(`${api.name} has no kind: add it to server/request-kinds.ts`);
    this.routes.set(api.key, { api, versions, handler, kind, ...options } as unknown as Route);
  }

  service<T>(create: (broker: Broker) => T): T {
    if (!this.#services.has(create)) this.#services.set(create, create(this));
    return this.#services.get(create) as T;
  }

  feature(name: string, level: number): void {
    this.#features.set(name, level);
  }

  onClose(close: () => void | Promise<void>): void {
    this.#closers.push(close);
  }

  addressOf(nodeId: number, listener: string): Address | undefined {
    return this.node.cluster.view.nodes.find(({ id, isUp }) => id === nodeId && isUp)?.advertised[listener];
  }

  event(level: 'info' | 'warn' | 'error', event: string, details: Record<string, unknown>): void {
    this.node.options.onEvent({ level, event, details });
  }

  /** Closes the API families in reverse order. */
  async close(): Promise<void> {
    this.#closing.abort();
    for (const close of this.#closers.splice(0).reverse()) await close();
  }

  /** The supported APIs and their versions, ordered by key. */
  get apiKeys(): { apiKey: number; minVersion: number; maxVersion: number }[] {
    return Array.from(this.routes, ([apiKey, { versions }]) => {
      return { apiKey, minVersion: versions[0], maxVersion: versions[1] };
    }).sort((a, b) => a.apiKey - b.apiKey);
  }

  #apiVersions(request: RequestOf<typeof ApiVersions>, version: number): ResponseOf<typeof ApiVersions> {
    const { clientSoftwareName, clientSoftwareVersion, clusterId, nodeId } = request;
    const isNamed = version < 3 || (SOFTWARE.test(clientSoftwareName) && SOFTWARE.test(clientSoftwareVersion));
    if (!isNamed || (clusterId === null) !== (nodeId === -1)) return { errorCode: Errors.INVALID_REQUEST };
    // KIP-1242: the client names the cluster and node that it means to reach.
    const self = this.node.options;
    if (clusterId !== null && (clusterId !== self.clusterId || nodeId !== self.nodeId)) {
      return { errorCode: Errors.REBOOTSTRAP_REQUIRED };
    }
    const { apiKeys } = this;
    if (this.#features.size === 0) return { apiKeys };
    const features = [...this.#features];
    return {
      apiKeys,
      supportedFeatures: features.map(([name, level]) => ({ name, minVersion: level, maxVersion: level })),
      finalizedFeaturesEpoch: 0,
      finalizedFeatures: features.map(([name, level]) => ({ name, minVersionLevel: level, maxVersionLevel: level })),
    };
  }
}
