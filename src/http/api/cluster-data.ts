/** The cluster as the routes see it: sampled tables, and this node's queue engine. Nothing here checks rights. */
import { setMaxListeners } from 'node:events';
import { awaitsFirstQueue } from '../../queue/service/serve-clients.js';
import { routerOf } from '../../exchange/open.js';
import type { Router } from '../../exchange/routing/router.js';
import type { Node } from '../../cluster/node/node.js';
import { VarveError } from '../../errors/errors.js';
import type { Engine } from '../../queue/engine/engine.js';
import { Pacer } from '../../concurrency/scheduler.js';
import { type ConnectionTable, type ConsumerTable, measureConnections, measureConsumers } from './client-tables.js';
import type { Fault, NodeRow } from './contract.js';
import { type GroupTable, measureGroups } from './group-table.js';
import { measureNodes, type NodeTable } from './node-table.js';
import { QueueCatalog } from './queue-catalog.js';
import { measureQueues, type QueueTable } from './queue-table.js';
import { type Earlier, Sampler } from './sampler.js';
import { within } from './survey.js';
import { type LogEndTable, measureLogEnds, measureTopics, type TopicTable } from './topic-table.js';
import { queueMachines } from '../../queue/main.js';

const ENGINE_WAIT_MS = 5000;

/** Controls the node processes of `varve dev`. */
export interface NodeProcesses {
  control(action: Fault, node: number): Promise<void>;
  nodes(): Promise<readonly { readonly id: number; readonly state: NonNullable<NodeRow['process']> }[]>;
}

export interface OpenQueues {
  readonly engine: Engine;
  readonly router: Router;
  readonly catalog: QueueCatalog;
}

export class ClusterData {
  readonly node: Node;
  /** Aborted when the listener closes. */
  readonly closing: AbortSignal;
  readonly processes: NodeProcesses | undefined;
  readonly nodes: Sampler<NodeTable>;
  readonly topics: Sampler<TopicTable>;
  readonly logEnds: Sampler<LogEndTable>;
  readonly groups: Sampler<GroupTable>;
  /** Samples the queues; empty on a node without the queue engine. */
  readonly queues: Sampler<QueueTable>;
  readonly connections: Sampler<ConnectionTable>;
  readonly consumers: Sampler<ConsumerTable>;
  #opened: Promise<OpenQueues> | undefined;
  readonly #scans: Pacer;

  constructor(node: Node, closing: AbortSignal, processes: NodeProcesses | undefined) {
    this.node = node;
    this.#scans = new Pacer(node.environment);
    this.closing = closing;
    this.processes = processes;
    setMaxListeners(0, closing);
    const sampler = <Table extends { size: number }>(measure: (earlier?: Earlier<Table>) => Promise<Table>) =>
      new Sampler(node.environment, measure);
    this.nodes = sampler((earlier) => measureNodes(node, earlier));
    this.topics = sampler((earlier) => measureTopics(node, earlier));
    this.logEnds = sampler(() => measureLogEnds(node));
    this.groups = sampler((earlier) => measureGroups(node, this.topics.get(), earlier?.value));
    this.queues = sampler(async (earlier) =>
      measureQueues(
        node,
        this.hasQueues ? (await this.openQueues()).catalog.queues : [],
        () => this.topics.get(),
        earlier,
      ),
    );
    this.connections = sampler((earlier) => measureConnections(node, earlier));
    this.consumers = sampler(() => measureConsumers(node));
    const unwatch = node.cluster.watch(() => {
      this.nodes.invalidate();
      this.topics.invalidate();
    });
    closing.addEventListener('abort', unwatch);
  }

  get hasQueues(): boolean {
    const hasMachines = Object.keys(queueMachines()).every((kind) => kind in this.node.options.machines);
    return hasMachines && !awaitsFirstQueue(this.node);
  }

  /** @throws VarveError UNKNOWN_QUEUE unless `hasQueues`; TIMEOUT if the node has never had a quorum */
  async openQueues(): Promise<OpenQueues> {
    if (!this.hasQueues) {
      throw new VarveError(
        'UNKNOWN_QUEUE',
        'this node has no queues: declare one with "varve queue create", or start it with a listener such as --amqp-listen',
      );
    }
    this.#opened ??= routerOf(this.node).then(
      (router) => {
        const catalog = new QueueCatalog(this.node, router, this.closing, () => this.queues.invalidate());
        return { engine: router.engine as Engine, router, catalog };
      },
      (error: unknown) => {
        this.#opened = undefined;
        throw error;
      },
    );
    return within(this.node, ENGINE_WAIT_MS, 'the queue engine', this.#opened);
  }

  /** A new `Pacer`, which yields to the event loop during one pass over a long list. */
  paced(): Pacer {
    return new Pacer(this.node.environment);
  }

  /** Drops the cached samples after a change, so that the caller who made the change sees it. */
  invalidate(): void {
    const { nodes, topics, logEnds, groups, queues, connections, consumers } = this;
    for (const sampler of [nodes, topics, logEnds, groups, queues, connections, consumers]) sampler.invalidate();
  }

  /**
   * Waits for a time slice; await it before every few milliseconds of decoding. Only one scan gets a slice in each turn of the event
   * loop.
   * @throws VarveError CLOSED if the client has gone
   */
  async slice(signal: AbortSignal): Promise<void> {
    await this.#scans.pace(Pacer.SLICE_STEPS);
    if (signal.aborted || this.closing.aborted) throw new VarveError('CLOSED', 'the request was cancelled');
  }
}
