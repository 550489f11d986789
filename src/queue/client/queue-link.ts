/** Carries a client's calls (contract/client-calls.ts) to a node that can answer them, and repeats them through elections. */
import type { Queue } from '../contract/types.js';
import { within } from '../../concurrency/closing.js';
import { timeoutError } from '../../concurrency/retry.js';
import { AttemptLimit, attemptMsWithin } from '../../concurrency/backoff.js';
import { isNotServed } from '../../errors/channel-errors.js';
import { ClusterClient, type ClientRuntime } from '../../client/cluster-client.js';
import type { NodeLink } from '../../client/node-link.js';
import type { ClientOptions } from '../../client/options.js';
import { resolveClientOptions } from '../../client/resolved-options.js';
import { crcOf, responseOf } from '../../cluster/machine/call-replies.js';
import { supports } from '../../conventions/features.js';
import { pack } from '../../machine/values.js';
import { retry, VarveError } from '../../main.js';
import { FrameType } from '../../rpc/protocol.js';
import { CLIENT_CHANNEL, type ClientCalls } from '../contract/client-calls.js';
import { noJobIds } from '../contract/refusals.js';
import { isRecoverableElsewhere, Lifetime } from '../contract/waiting.js';

/** How long one node may take to answer, before the call goes to another. A frozen node keeps its connections open. */
export const ATTEMPT_MS = 5000;
const ROUTE_MS = 1000;
/** A request of this size can keep a slow link busy for longer than an attempt of the requests behind it. */
const UPLOAD_BYTES = 64 * 1024;
const WRITES: ReadonlySet<Name> = new Set(['declare', 'publish']);
const BY_JOB_ID: ReadonlySet<Name> = new Set(['findJob', 'removeJob', 'redriveJob']);
/** The key in `#routes` of the node that gets the calls which concern no known shard. */
const ANY_SHARD = -1;

type Name = keyof ClientCalls;
export type Call<N extends Name> = readonly [N, ...Parameters<ClientCalls[N]>];
export type Answer<N extends Name> = ReturnType<ClientCalls[N]>;

export interface CallOptions {
  /** The shard whose leader is to get the call. */
  readonly shard?: number | undefined;
  /** The limit of the attempts, which calls of one kind may share. Default: 5 s at first. */
  readonly limit?: AttemptLimit;
  /** Default: the client's `requestTimeoutMs`. */
  readonly timeoutMs?: number;
  /** Sees the error of each attempt. If it throws, the call ends with that. */
  readonly onFailure?: (error: VarveError) => void;
}

interface Route {
  readonly search: Promise<NodeLink>;
  /** The result of the search, once it has one. */
  link: NodeLink | undefined;
}

export class QueueLink {
  readonly lifetime: Lifetime;
  readonly #cluster: ClusterClient;
  readonly timeoutMs: number;
  readonly #routeLimit: AttemptLimit;
  /** For each shard, the link to its leader. Calls that fail on it look for the next together. */
  readonly #routes = new Map<number, Route>();
  /** The large requests in flight, with their links. */
  readonly #uploads = new Set<{ readonly link: NodeLink }>();
  #turn = 0;

  constructor(options: ClientOptions, runtime?: ClientRuntime) {
    const resolved = resolveClientOptions(options);
    this.#cluster = new ClusterClient(resolved, runtime);
    this.timeoutMs = resolved.requestTimeoutMs;
    this.#routeLimit = new AttemptLimit(this.#cluster.environment, ROUTE_MS);
    this.lifetime = new Lifetime(this.#cluster.environment);
  }

  /**
   * Makes a call that is safe to repeat.
   * @throws VarveError TIMEOUT, CLOSED, or the node's refusal. For a write that an attempt may have stored: OUTCOME_UNKNOWN
   */
  async call<N extends Name>(call: Call<N>, options: CallOptions = {}): Promise<Answer<N>> {
    const { environment } = this.lifetime;
    const {
      shard = ANY_SHARD,
      limit = new AttemptLimit(environment, ATTEMPT_MS),
      timeoutMs = this.timeoutMs,
    } = options;
    const bytes = pack(call, 'request');
    const deadline = environment.monotonic() + timeoutMs;
    let mayBeStored = false;
    const attempt = async (): Promise<Answer<N>> => {
      const route = this.#routeTo(shard);
      let link: NodeLink | undefined;
      try {
        const found = route.link ?? (await this.#whenFound(route, deadline - environment.monotonic()));
        requireFeature(found, call[0]);
        link = found;
        return (await limit.run((ms) => this.#send(found, bytes, ms), deadline - environment.monotonic())) as Answer<N>;
      } catch (error) {
        mayBeStored ||= link !== undefined && WRITES.has(call[0]) && mayHaveStored(link, error as VarveError);
        if (this.#routes.get(shard) === route && isRecoverableElsewhere(error)) this.#routes.delete(shard);
        this.lifetime.check();
        options.onFailure?.(error as VarveError);
        throw error;
      }
    };
    const when = (error: VarveError): boolean => !this.lifetime.isClosed && this.#mayPass(error, timeoutMs);
    const timedOut = (cause: VarveError): VarveError => timeoutError(call[0], timeoutMs, cause);
    try {
      return await retry(environment, { when, timeoutMs, timedOut }, attempt);
    } catch (cause) {
      const { code, message } = cause as VarveError;
      if (!mayBeStored || code === 'UNKNOWN_QUEUE') throw cause;
      throw new VarveError('OUTCOME_UNKNOWN', `the ${call[0]} may have taken effect: ${message}`, { cause });
    }
  }

  /**
   * Makes a call that can undo something. It is sent once, to a node that has just answered, and ends if this client gives it up.
   * @param callFor gets the queue that has the name now
   */
  async change<N extends 'purge' | 'delete' | 'redrive' | 'redriveJob' | 'removeJob'>(
    name: string,
    callFor: (queue: Queue) => Call<N>,
  ): Promise<Answer<N>> {
    const { monotonic } = this.lifetime.environment;
    const deadline = monotonic() + this.timeoutMs;
    const leftMs = (): number => attemptMsWithin(deadline - monotonic());
    // A node that is cut off still gives a route, but cannot find a queue once its lease has ended. This call therefore leaves it.
    const call = callFor(await this.call<'find'>(['find', name]));
    const header = [CLIENT_CHANNEL, 0, call];
    const [node] = await this.call<'route'>(['route'], { timeoutMs: leftMs() });
    const link = await this.#cluster.linkToAnswering(node);
    requireFeature(link, call[0]);
    return responseOf(await this.#cluster.changeOnce(link, FrameType.ChannelCall, header, leftMs())) as Answer<N>;
  }

  close(): void {
    this.lifetime.close();
    this.#cluster.close();
  }

  /**
   * Whether a repeat can help. A call without a time-out is owed to a worker's session, and counts for as long as that lives, so it also
   * waits for a disk to be freed or replaced.
   */
  #mayPass(error: VarveError, timeoutMs: number): boolean {
    if (!isRecoverableElsewhere(error) || error.code === 'SESSION_EXPIRED') return false;
    const isOnlyDisk = error.code === 'DISK_FAILED' && this.#cluster.nodes.size === 1;
    return timeoutMs === Infinity || !(error.code === 'DISK_FULL' || isOnlyDisk);
  }

  /** The search for a route is shared, and goes on if this call's time is up. */
  async #whenFound(route: Route, leftMs: number): Promise<NodeLink> {
    const limitMs = attemptMsWithin(Math.min(leftMs, this.timeoutMs));
    const link = await within(this.lifetime.environment, limitMs, route.search);
    if (link === undefined) throw new VarveError('TIMEOUT', 'no node has answered');
    return link;
  }

  async #send(link: NodeLink, bytes: Buffer, attemptMs: number): Promise<unknown> {
    if (!link.isOpen && !(await link.opensWithin(attemptMs)))
      throw new VarveError('CONNECTION_LOST', `${link.address} has not answered yet`);
    const { connection } = link;
    const { bytesIn } = connection ?? {};
    const upload = { link };
    if (bytes.length >= UPLOAD_BYTES) this.#uploads.add(upload);
    try {
      return responseOf(await link.request(FrameType.ChannelCall, [CLIENT_CHANNEL, crcOf(bytes)], attemptMs, [bytes]));
    } catch (error) {
      const { code } = error as VarveError;
      // Closing a silent connection tells its node to drop what it holds, and sends the other calls on it elsewhere too. But
      // another call's upload explains the silence, and would have to begin again.
      const isSilent = (code === 'TIMEOUT' || code === 'OUTCOME_UNKNOWN') && connection?.bytesIn === bytesIn;
      if (isSilent && ![...this.#uploads].some((other) => other !== upload && other.link === link))
        connection?.destroy(new VarveError('CONNECTION_LOST', `${link.address} has not answered`));
      if (!isNotServed(error as VarveError)) throw error;
      const advice = 'run it with "varve node", or give it queueMachines() and call openQueues(node)';
      throw new VarveError(code, `${link.address} serves no queues: ${advice}`, { cause: error });
    } finally {
      this.#uploads.delete(upload);
    }
  }

  #routeTo(shard: number): Route {
    this.lifetime.check();
    if (!this.#routes.has(shard)) {
      const route: Route = { search: this.#findRoute(shard), link: undefined };
      this.#routes.set(shard, route);
      route.search.then(
        (link) => (route.link = link),
        () => this.#routes.get(shard) === route && this.#routes.delete(shard),
      );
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
    const [node, leader] = (await this.#routeLimit
      .run((limitMs) => this.#send(asked, request, limitMs))
      .catch(async (error: VarveError) => {
        // Once all known nodes have been tried, the cluster may have others.
        if (this.#turn % nodes.length === 0 && isRecoverableElsewhere(error)) await cluster.lookFor(0);
        throw error;
      })) as Answer<'route'>;
    return leader === 0 || leader === node ? asked : cluster.linkToAnswering(leader);
  }
}

function requireFeature(link: NodeLink, name: Name): void {
  if (BY_JOB_ID.has(name) && !supports(link.featureLevel, 'job-queues')) throw noJobIds();
}

/** A node of level 12 passes on the error of one message, also if it has stored others of the batch. */
function mayHaveStored(link: NodeLink, error: VarveError): boolean {
  if (error.code === 'OUTCOME_UNKNOWN') return true;
  return (
    !supports(link.featureLevel, 'stated-refusals') && error.code !== 'CONNECTION_LOST' && isRecoverableElsewhere(error)
  );
}
