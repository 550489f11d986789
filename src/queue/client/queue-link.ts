/** Carries a client's calls (contract/client-calls.ts) to a node that can answer them, and repeats them through elections. */
import { isNotServed } from '../../errors/channel-errors.js';
import { ClusterClient, type ClientRuntime } from '../../client/cluster-client.js';
import type { NodeLink } from '../../client/node-link.js';
import type { ClientOptions } from '../../client/options.js';
import { resolveClientOptions } from '../../client/resolved-options.js';
import { crcOf, responseOf } from '../../cluster/machine/call-replies.js';
import { FEATURES, supports } from '../../conventions/features.js';
import { pack } from '../../machine/values.js';
import { retry, VarveError } from '../../main.js';
import { FrameType } from '../../rpc/protocol.js';
import { CLIENT_CHANNEL, type ClientCalls, type QueueTarget } from '../contract/client-calls.js';
import { isRecoverableElsewhere, Lifetime } from '../contract/waiting.js';

/** How long one node may take to answer, before the call goes to another. A frozen node keeps its connections open. */
const ATTEMPT_MS = 5000;
const ROUTE_MS = 1000;
/** The key in `#routes` of the node that gets the calls which concern no known shard. */
const ANY_SHARD = -1;

type Name = keyof ClientCalls;
export type Call<N extends Name> = readonly [N, ...Parameters<ClientCalls[N]>];
export type Answer<N extends Name> = ReturnType<ClientCalls[N]>;

export interface CallOptions {
  /** The shard whose leader is to get the call. */
  readonly shard?: number | undefined;
  readonly attemptMs?: number;
  /** Default: the client's `requestTimeoutMs`. */
  readonly timeoutMs?: number;
  /** Sees the error of each attempt. If it throws, the call ends with that. */
  readonly onFailure?: (error: VarveError) => void;
}

export class QueueLink {
  readonly lifetime: Lifetime;
  readonly #cluster: ClusterClient;
  readonly #timeoutMs: number;
  /** For each shard, the link to its leader. Calls that fail on it look for the next together. */
  readonly #routes = new Map<number, Promise<NodeLink>>();
  #turn = 0;

  constructor(options: ClientOptions, runtime?: ClientRuntime) {
    const resolved = resolveClientOptions(options);
    this.#cluster = new ClusterClient(resolved, runtime);
    this.#timeoutMs = resolved.requestTimeoutMs;
    this.lifetime = new Lifetime(this.#cluster.environment);
  }

  /** Makes a call that is safe to repeat. @throws VarveError TIMEOUT, CLOSED, or the node's refusal */
  call<N extends Name>(call: Call<N>, options: CallOptions = {}): Promise<Answer<N>> {
    const { shard = ANY_SHARD, attemptMs = ATTEMPT_MS, timeoutMs = this.#timeoutMs, onFailure } = options;
    const bytes = pack(call, 'request');
    const timedOut = (cause: VarveError): VarveError =>
      new VarveError('TIMEOUT', `${call[0]}: timed out after ${timeoutMs} ms; last error: ${cause.message}`, { cause });
    const when = (error: VarveError): boolean => isRetried(error) && !this.lifetime.isClosed;
    return retry(this.lifetime.environment, { when, timeoutMs, timedOut }, async () => {
      const route = this.#routeTo(shard);
      try {
        return (await this.#send(await route, bytes, attemptMs)) as Answer<N>;
      } catch (error) {
        if (this.#routes.get(shard) === route && isRetried(error)) this.#routes.delete(shard);
        this.lifetime.check();
        onFailure?.(error as VarveError);
        throw error;
      }
    });
  }

  /** Makes a call that can undo something. It is sent once, to a node that has just answered, and ends if this client gives it up. */
  async change<N extends 'purge' | 'delete' | 'redrive'>(call: Call<N>): Promise<Answer<N>> {
    // A node that is cut off still gives a route, but cannot find a queue once its lease has ended. This call therefore leaves it.
    const [queue] = call[1] as QueueTarget;
    await this.call<'find'>(['find', queue]);
    const [node] = await this.call<'route'>(['route']);
    const link = await this.#cluster.linkToAnswering(node);
    const header = [CLIENT_CHANNEL, 0, call];
    return responseOf(
      await this.#cluster.changeOnce(link, FrameType.ChannelCall, header, this.#timeoutMs),
    ) as Answer<N>;
  }

  close(): void {
    this.lifetime.close();
    this.#cluster.close();
  }

  async #send(link: NodeLink, bytes: Buffer, attemptMs: number): Promise<unknown> {
    if (!link.isOpen && !(await link.opensWithin(attemptMs)))
      throw new VarveError('CONNECTION_LOST', `${link.address} has not answered yet`);
    if (!supports(link.featureLevel, 'queue-clients')) {
      const needs = `queue clients need feature level ${FEATURES['queue-clients']}`;
      throw new VarveError(
        'UNSUPPORTED_VERSION',
        `${needs}, and ${link.address} is at ${link.featureLevel}: finish the upgrade of all nodes`,
      );
    }
    const { connection } = link;
    const { bytesIn } = connection ?? {};
    try {
      return responseOf(await link.request(FrameType.ChannelCall, [CLIENT_CHANNEL, crcOf(bytes)], attemptMs, [bytes]));
    } catch (error) {
      const { code } = error as VarveError;
      // Closing a silent connection tells its node to drop what it holds, and sends the other calls on it elsewhere too.
      if ((code === 'TIMEOUT' || code === 'OUTCOME_UNKNOWN') && connection?.bytesIn === bytesIn)
        connection?.destroy(new VarveError('CONNECTION_LOST', `${link.address} has not answered`));
      if (!isNotServed(error as VarveError)) throw error;
      const advice = 'run it with "varve node", or give it queueMachines() and call openQueues(node)';
      throw new VarveError(code, `${link.address} serves no queues: ${advice}`, { cause: error });
    }
  }

  #routeTo(shard: number): Promise<NodeLink> {
    this.lifetime.check();
    if (!this.#routes.has(shard)) {
      const route = this.#findRoute(shard);
      this.#routes.set(shard, route);
      route.catch(() => this.#routes.get(shard) === route && this.#routes.delete(shard));
    }
    return this.#routes.get(shard)!;
  }

  /** Asks the next node for a shard's leader. If it knows none, that node itself gets the call, and refuses what needs the leader. */
  async #findRoute(shard: number): Promise<NodeLink> {
    const cluster = this.#cluster;
    if (cluster.nodes.size === 0) await cluster.lookFor(0);
    const nodes = [...cluster.nodes.keys()];
    const asked = await cluster.linkToAnswering(nodes[this.#turn++ % nodes.length]!);
    const request = pack(shard === ANY_SHARD ? ['route'] : ['route', shard]);
    const [node, leader] = (await this.#send(asked, request, ROUTE_MS).catch(async (error: VarveError) => {
      // Once all known nodes have been tried, the cluster may have others.
      if (this.#turn % nodes.length === 0 && isRetried(error)) await cluster.lookFor(0);
      throw error;
    })) as Answer<'route'>;
    return leader === 0 || leader === node ? asked : cluster.linkToAnswering(leader);
  }
}

/** A full disk does not pass soon, and an ended session never does. */
function isRetried(error: unknown): boolean {
  return isRecoverableElsewhere(error) && error.code !== 'DISK_FULL' && error.code !== 'SESSION_EXPIRED';
}
