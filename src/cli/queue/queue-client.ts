/** The connection of `varve queue` to a node that runs the queue engine. */
import { requireQueues } from '../../client/admin/queues.js';
import { describeCluster } from '../../client/admin/topics.js';
import { ClusterClient } from '../../client/cluster-client.js';
import type { NodeLink } from '../../client/node-link.js';
import type { ClientOptions } from '../../client/options.js';
import { resolveClientOptions } from '../../client/resolved-options.js';
import { responseOf } from '../../cluster/machine/call-replies.js';
import { VarveError } from '../../errors/errors.js';
import { ADMIN_CHANNEL, type AdminRequests } from '../../queue/operators/administration.js';
import { FrameType } from '../../rpc/protocol.js';

type Name = keyof AdminRequests;
type Response<N extends Name> = Promise<Awaited<ReturnType<AdminRequests[N]>>>;

/** The timeout of a change, which is longer than the queue engine waits for a leader. */
const CHANGE_TIMEOUT_MS = 60_000;
const PROBE_TIMEOUT_MS = 10_000;
const QUEUE_LISTENERS = ['amqp', 'openwire', 'stomp', 'mqtt'];

export class QueueClient {
  readonly #cluster: ClusterClient;

  constructor(options: ClientOptions) {
    this.#cluster = new ClusterClient(resolveClientOptions(options));
  }

  /** Fails fast if the cluster has no queue engine, since requests would otherwise be retried until the timeout. */
  async connect(isCreating: boolean): Promise<void> {
    await requireQueues(this.#cluster, isCreating);
    const nodes = (await describeCluster(this.#cluster)).nodes.filter(({ isUp }) => isUp);
    // A node with a queue listener may still be opening its engine, so wait for it.
    if (nodes.some(({ advertised }) => QUEUE_LISTENERS.some((name) => name in advertised))) return;
    if ((await Promise.all(nodes.map(({ id }) => this.#lacksEngine(id)))).includes(false)) return;
    const message =
      'this cluster has queues, but no running node serves them: start its nodes with --amqp-listen, --openwire-listen or --stomp-listen';
    throw new VarveError('UNKNOWN_QUEUE', message);
  }

  /** Asks a node whether it lacks the queue engine. Its listeners do not tell, since a program may run the engine without one. */
  async #lacksEngine(node: number): Promise<boolean> {
    let link: NodeLink | undefined;
    try {
      await this.#cluster.lookFor(node);
      link = this.#cluster.link(node);
      await link.request(FrameType.ChannelCall, headerOf('node', []), PROBE_TIMEOUT_MS);
      return false;
    } catch (error) {
      // A node answers a call to a channel that nothing serves with this code. The connection is then still open.
      return error instanceof VarveError && error.code === 'CONNECTION_LOST' && link?.isOpen === true;
    }
  }

  /** Sends a read-only request to any node, and retries on failure. */
  async read<N extends Name>(name: N, ...args: Parameters<AdminRequests[N]>): Response<N> {
    const reply = await this.#cluster.requestAny('the queue engine', FrameType.ChannelCall, headerOf(name, args));
    return responseOf(reply) as Awaited<Response<N>>;
  }

  /** Sends a request that changes something, and is therefore never retried. */
  async change<N extends Name>(name: N, ...args: Parameters<AdminRequests[N]>): Response<N> {
    const link = await this.#cluster.linkToAnswering(await this.read('node'));
    const reply = await this.#cluster.changeOnce(link, FrameType.ChannelCall, headerOf(name, args), CHANGE_TIMEOUT_MS);
    return responseOf(reply) as Awaited<Response<N>>;
  }

  close(): void {
    this.#cluster.close();
  }
}

function headerOf(name: Name, args: readonly unknown[]): unknown[] {
  return [ADMIN_CHANNEL, 0, [name, ...args]];
}
