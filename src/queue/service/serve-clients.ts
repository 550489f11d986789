/**
 * Answers queue clients on a node: see contract/client-calls.ts. A node whose program has opened the engine serves them at once. A node of
 * `varve node` without a listener opens it when the cluster has queues, or when a client declares the first.
 */
import { unknownQueue } from '../contract/refusals.js';
import { isNotServed } from '../../errors/channel-errors.js';
import { invalid } from '../../errors/arguments.js';
import { type Node, VarveError } from '../../main.js';
import { pinQueue } from '../operators/administration.js';
import { CLIENT_CHANNEL, type QueueCalls, type SessionName, type WorkerCalls } from '../contract/client-calls.js';
import type { Queue } from '../contract/types.js';
import type { Engine } from '../engine/engine.js';
import { SHARD_TOPIC } from '../sessions/shard-reader.js';
import { type ChannelClient, HeldBytes, QueueCaller } from './queue-caller.js';
import { checkClientsDeclaration, QueueService } from './queue-calls.js';
import { WorkerService } from './worker-calls.js';

/** How long a request waits for this node's engine. The client then asks another node. */
const WAIT_MS = 3000;
/** The same for a current topology. It is below the shortest attempt of a client, which thus learns that nothing was stored. */
const CURRENT_MS = 500;

/** Each call's kind: see docs/internals/stalls.md. A worker's calls concern only its own session. */
const QUEUE_CALLS = {
  declare: 'adds',
  find: 'adds',
  stats: 'adds',
  peek: 'adds',
  findJob: 'adds',
  isTarget: 'adds',
  publish: 'ordered',
  purge: 'undoes',
  delete: 'undoes',
  redrive: 'undoes',
  redriveJob: 'undoes',
  removeJob: 'undoes',
} as const satisfies Record<Exclude<keyof QueueCalls, 'route' | 'start'>, string>;
const WORKER_CALLS: readonly unknown[] = [
  ...(['open', 'consume', 'poll', 'read', 'settle', 'reject', 'extend', 'drain', 'cancel', 'end'] as const),
] satisfies (keyof WorkerCalls)[];

const services = new WeakMap<Node, ClientService>();

/** @param open opens the node's engine, or returns the one that is open */
export function serveClients(node: Node, open: () => Promise<unknown>): ClientService {
  if (!services.has(node)) services.set(node, new ClientService(node, open));
  return services.get(node)!;
}

/** Whether a node has the queues' machines only so that it can serve clients, and none has declared a queue yet. */
export function awaitsFirstQueue(node: Node): boolean {
  return services.get(node)?.isOnDemand === true && node.cluster.view.topic(SHARD_TOPIC) === undefined;
}

class ClientService {
  engine: Engine | undefined;
  isOnDemand = false;
  readonly #node: Node;
  readonly #open: () => Promise<unknown>;
  readonly #held = new HeldBytes();

  constructor(node: Node, open: () => Promise<unknown>) {
    this.#node = node;
    this.#open = open;
    const queueOf = (name: string): Queue | undefined => this.engine?.topology.queue(name);
    const answer = (request: unknown, _from: number, client?: object): unknown =>
      // A node asks only whether this one serves clients.
      client === undefined
        ? null
        : this.#answer(request, new QueueCaller(node, this.#held, queueOf, client as ChannelClient));
    node.channel(CLIENT_CHANNEL).serve(answer, { admins: true, everyone: true });
  }

  /** Opens the engine as soon as the cluster has queues, since this node may then have to lead a shard. */
  openOnDemand(): void {
    const { cluster, options } = this.#node;
    this.isOnDemand = true;
    const look = (): void => {
      if (cluster.view.topic(SHARD_TOPIC) === undefined) return;
      unwatch();
      this.#open().catch(({ code, message }: VarveError) => {
        if (code !== 'CLOSED') options.onEvent({ level: 'warn', event: 'queue-work-failed', details: { message } });
      });
    };
    const unwatch = cluster.watch(look);
    look();
  }

  async #answer(request: unknown, caller: QueueCaller): Promise<unknown> {
    const node = this.#node;
    const [name, ...given] = Array.isArray(request) ? request : [];
    this.#requireServing();
    if (name === 'route') return [node.options.nodeId, this.engine?.shards.all[given[0]]?.handle.leader ?? 0];
    if (name === 'start') {
      if (!caller.access.allows('admin')) throw new VarveError('NOT_AUTHORIZED', 'admin on the cluster is denied');
      return this.#start(() => {}).then(() => null);
    }
    if (WORKER_CALLS.includes(name)) return this.#answerWorker(name, given, caller);
    if (!Object.hasOwn(QUEUE_CALLS, name)) throw invalid('request', name, 'a known one');
    const queue = typeof given[0] === 'string' ? given[0] : given[0]?.[0];
    const requireCreator = (): void => {
      caller.require('any', queue);
      if (name !== 'declare') throw unknownQueue(queue);
      checkClientsDeclaration(queue, given[1]);
      caller.requireByName('admin', queue);
    };
    const engine = this.engine ?? (await this.#start(requireCreator));
    const requireSame = pinQueue(engine.topology, queue);
    if (!engine.topology.isCurrent) await engine.topology.whenCurrent({}, CURRENT_MS);
    if (QUEUE_CALLS[name as keyof typeof QUEUE_CALLS] === 'undoes') requireSame();
    try {
      return await (new QueueService(node, engine, caller)[name as 'find'] as (...given: unknown[]) => unknown)(
        ...given,
      );
    } catch (error) {
      // The session that has ended is this node's, and its next one can take the call. A client would give up on a session of its own.
      if ((error as VarveError).code !== 'SESSION_EXPIRED') throw error;
      throw new VarveError('NOT_LEADER', (error as VarveError).message, { cause: error });
    }
  }

  async #answerWorker(name: keyof WorkerCalls, given: unknown[], caller: QueueCaller): Promise<unknown> {
    const { engine } = this;
    if (engine === undefined) throw new VarveError('NOT_LEADER', 'this node has not opened its queues yet');
    const service = new WorkerService(this.#node, engine, engine.lifetime, caller);
    try {
      return await (service[name] as (...given: unknown[]) => unknown)(...given);
    } catch (error) {
      // A deposed leader may lack a new session or queue, so only a leader that is confirmed may say that one is gone.
      if (error instanceof VarveError && ['SESSION_EXPIRED', 'UNKNOWN_QUEUE'].includes(error.code))
        await service.leaderOf(given[0] as SessionName).query(() => {});
      throw error;
    }
  }

  /** The client asks another node after either refusal. If all nodes refuse, its time-out quotes the last message. */
  #requireServing(): void {
    const { access, cluster, options } = this.#node;
    if (cluster.hasDiskFailed) {
      const advice = 'repair or replace the disk, and restart the node';
      throw new VarveError('DISK_FAILED', `the disk of node ${options.nodeId} has failed: ${advice}`);
    }
    if (!access.isCurrent) {
      const needs = 'which needs a majority of its nodes, and all of them at its first start';
      throw new VarveError('NOT_LEADER', `node ${options.nodeId} has not caught up with the cluster, ${needs}`);
    }
  }

  /** Opens the engine for a request. @param requireCreator throws unless the request may create the cluster's first shards */
  async #start(requireCreator: () => void): Promise<Engine> {
    const { cluster, environment } = this.#node;
    await cluster.sync({ timeoutMs: WAIT_MS });
    if (awaitsFirstQueue(this.#node)) {
      requireCreator();
      await this.#requireMachinesEverywhere();
    }
    await new Promise((resolve, reject) => {
      const timer = environment.after(WAIT_MS, () =>
        reject(new VarveError('NOT_LEADER', 'this node is opening its queues')),
      );
      this.#open()
        .then(resolve, reject)
        .finally(() => environment.cancel(timer));
    });
    return this.engine!;
  }

  /** A shard's replica on a node without the machines would never run, so the first shards wait until every node is known to have them. */
  async #requireMachinesEverywhere(): Promise<void> {
    const node = this.#node;
    const ask = async ({ id, isUp }: { readonly id: number; readonly isUp: boolean }): Promise<void> => {
      const why = `the cluster has no queues yet, and node ${id}`;
      if (!isUp)
        throw new VarveError('NOT_ENOUGH_NODES', `${why} is down: start it, or remove it, to create the first one`);
      await node
        .channel(CLIENT_CHANNEL)
        .request(id, null)
        .catch((cause: VarveError) => {
          if (!isNotServed(cause)) throw cause;
          const advice = 'run it with "varve node", or give it queueMachines() and call openQueues(node)';
          throw new VarveError('INVALID_CONFIG', `${why} cannot hold any: ${advice}`, { cause });
        });
    };
    await Promise.all(node.cluster.view.nodes.map(ask));
  }
}
