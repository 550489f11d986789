/** Answers the activity channel (cluster/activity.ts) from the brokers' sources, and with what the node knows itself. */
import { nodesOnDisk } from '../../controller/colocation.js';
import { checkCallback, invalid } from '../../errors/arguments.js';
import type { Environment } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import { pack } from '../../machine/values.js';
import type { Connection } from '../../rpc/connection.js';
import type { PeerCertificate } from '../../rpc/peer-certificate.js';
import { NATIVE_LISTENER } from '../../rpc/protocol.js';
import { shown } from '../../errors/shown.js';
import type { Activity, ActivityPage, ActivitySource, ConnectionActivity, LeaderActivity } from '../activity.js';
import type { ResolvedNodeOptions } from '../node-options.js';
import type { Cluster } from '../partition/cluster.js';
import type { Replica } from '../replica/replica.js';
import { recordCountOf } from '../replica/record-count.js';
import { type CommittedOffset, type NodeFigures, nodeFigures, type ReportedNode } from './node-report.js';

/** The size of a page, which stays below the limit of a channel's response. */
const PAGE_BYTES = 3 * 1024 * 1024;
const BROKER_KINDS: readonly (keyof Activity)[] = [
  'connections',
  'traffic',
  'consumers',
  'members',
  'transactions',
  'exchanges',
  'bindings',
  'queues',
];

export interface LoadActivity {
  readonly figures: Omit<NodeFigures, 'refusedConnections' | 'refusedRequests' | 'latencies'>;
  readonly incarnation: string;
  readonly uptimeMs: number;
  readonly cpuMs: number;
  readonly eventLoopUtilization?: number | undefined;
  readonly memoryBytes: number;
  readonly disk: { readonly freeBytes: number; readonly totalBytes: number } | null;
  /** The nodes on that disk, including this one. */
  readonly nodesOnDisk?: readonly number[];
}

/** The kinds of activity that the node reports itself, without a broker. */
export interface OwnActivity {
  load: LoadActivity;
  leaders: LeaderActivity;
  replicas: readonly [topic: string, partition: number, logEnd: number];
  offsets: CommittedOffset;
}

interface ActiveNode {
  readonly options: ResolvedNodeOptions;
  readonly environment: Environment;
  readonly incarnation: string;
  readonly cluster: Cluster;
  readonly replicas: readonly Replica[];
  committedOffsets(): CommittedOffset[];
}

export class NodeActivity {
  readonly #node: ActiveNode;
  readonly #reported: () => ReportedNode;
  readonly #sources = new Set<ActivitySource>();
  /** Clients of the native protocol. */
  readonly #clients = new Map<Connection, Pick<ConnectionActivity, 'user' | 'connectedAt'>>();
  readonly #closed = { bytesIn: 0, bytesOut: 0 };

  constructor(node: ActiveNode, reported: () => ReportedNode) {
    this.#node = node;
    this.#reported = reported;
    this.add(this.#nativeClients());
  }

  add(source: ActivitySource): () => void {
    if (Object(source) !== source) throw invalid('activity source', source, 'an object');
    for (const name of [...BROKER_KINDS, 'disconnect'] as const) {
      if (source[name] != null) checkCallback(`activity source's ${name}`, source[name]);
    }
    this.#sources.add(source);
    return () => void this.#sources.delete(source);
  }

  /** Lists a client's connection. Call it once the session has set `onClose`. Clients in the node's own process are not listed. */
  addClient(connection: Connection, certificate: PeerCertificate | undefined): void {
    if (!/:\d+$/.test(connection.remote)) return;
    const user = certificate?.names.join(', ') || null;
    this.#clients.set(connection, { user, connectedAt: this.#node.environment.now() });
    const { onClose } = connection;
    connection.onClose = (error) => {
      this.#clients.delete(connection);
      this.#closed.bytesIn += connection.bytesIn;
      this.#closed.bytesOut += connection.bytesOut;
      onClose?.(error);
    };
  }

  async answer(request: unknown): Promise<ActivityPage<unknown> | boolean> {
    const [type, name, argument] = Array.isArray(request) ? request : [];
    if (type === 'list' && Number.isSafeInteger(argument)) return pageOf((await this.list(name)).slice(argument));
    if (type !== 'disconnect') throw new VarveError('INVALID_ARGUMENT', `unknown activity request ${shown(type)}`);
    const isClosed = [...this.#sources].some((source) => source.disconnect?.(name, argument));
    const details = { listener: name, client: argument };
    if (isClosed) this.#node.options.onEvent({ level: 'info', event: 'client-closed-by-operator', details });
    return isClosed;
  }

  async list(kind: keyof Activity | keyof OwnActivity): Promise<unknown[]> {
    const node = this.#node;
    if (kind === 'load') return [await this.#load()];
    if (kind === 'leaders') return this.#leaders();
    if (kind === 'replicas') return node.replicas.map(({ log }) => [log.topic, log.partition, log.end]);
    if (kind === 'offsets') return node.committedOffsets();
    if (!BROKER_KINDS.includes(kind)) throw new VarveError('INVALID_ARGUMENT', `unknown activity ${shown(kind)}`);
    const lists = await Promise.all(Array.from(this.#sources, (source) => source[kind]?.() ?? []));
    return lists.flatMap((list): unknown[] => [...list]);
  }

  #leaders(): LeaderActivity[] {
    const node = this.#node;
    const leaders: LeaderActivity[] = [];
    for (const { log, isLeader, firstOffset } of node.replicas) {
      const topic = isLeader ? node.cluster.view.topicById(log.topicId) : undefined;
      if (topic?.partitions[log.partition] === undefined) continue;
      const { start, highWatermark, sizeBytes } = node.cluster.localPartition(topic.name, log.partition);
      const remoteOnly = Math.max(0, log.hidden.toDense(log.start) - firstOffset);
      leaders.push([topic.name, log.partition, start, highWatermark, sizeBytes, remoteOnly + recordCountOf(log)]);
    }
    return leaders;
  }

  async #load(): Promise<LoadActivity> {
    const reported = this.#reported();
    const space = await reported.store.freeSpace().catch(() => null);
    const { refusedConnections, refusedRequests, latencies, ...figures } = nodeFigures(reported);
    const { cpu, memory, eventLoopUtilization } = reported.load.take();
    return {
      figures,
      incarnation: this.#node.incarnation,
      uptimeMs: reported.uptimeMs,
      cpuMs: cpu.userMs + cpu.systemMs,
      eventLoopUtilization,
      memoryBytes: memory.rss,
      disk: space && { freeBytes: space.freeBytes, totalBytes: space.totalBytes },
      nodesOnDisk: nodesOnDisk(reported.plane.controller.state.nodes, reported.options.nodeId),
    };
  }

  #nativeClients(): ActivitySource {
    const listener = NATIVE_LISTENER;
    const clients = this.#clients;
    return {
      connections: () =>
        Array.from(clients, ([{ remote: address, bytesIn, bytesOut }, known]) => {
          return { listener, address, name: '', vhost: null, bytesIn, bytesOut, ...known };
        }),
      traffic: () => {
        let { bytesIn, bytesOut } = this.#closed;
        for (const connection of clients.keys()) {
          bytesIn += connection.bytesIn;
          bytesOut += connection.bytesOut;
        }
        return [{ listener, connections: clients.size, bytesIn, bytesOut }];
      },
      disconnect: (name, address) => {
        const connection = name === listener ? [...clients.keys()].find(({ remote }) => remote === address) : undefined;
        connection?.close(new VarveError('CONNECTION_LOST', 'an operator has closed this connection'));
        return connection !== undefined;
      },
    };
  }
}

/** A page with as many of the first items as fit, and at least one. */
function pageOf(all: unknown[]): ActivityPage<unknown> {
  let items = all;
  for (let bytes = pack(items).length; bytes > PAGE_BYTES && items.length > 1; bytes = pack(items).length) {
    items = items.slice(0, Math.max(1, Math.floor((0.9 * items.length * PAGE_BYTES) / bytes)));
  }
  return { items, isLast: items.length === all.length };
}
