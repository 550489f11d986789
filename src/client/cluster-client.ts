/**
 * The core of Producer, Consumer and Admin: one link per node, the metadata, and the loop that finds a leader and asks it until
 * an answer comes or the deadline passes. Each of them owns one; they do not share connections, so a long poll never blocks a
 * produce request.
 *
 * Metadata is asked of one node at a time, of the next one as soon as that fails or is slow. Refreshes are single-flight:
 * concurrent callers share one request.
 */
import { setMaxListeners } from 'node:events';
import { REPEATED_BY_CLIENT } from '../concurrency/repeated-errors.js';
import { timeoutError } from '../concurrency/retry.js';
import { AttemptLimit, type Backoff, backoffMs } from '../concurrency/backoff.js';
import { type Environment, sleep, systemEnvironment, type Timer } from '../system/environment.js';
import { VarveError } from '../errors/errors.js';
import { inParallel } from '../concurrency/in-parallel.js';
import { isWildcard } from '../input/address.js';
import type { Reply } from '../rpc/connection.js';
import type { Handshake } from '../rpc/handshake.js';
import { CHANGES, FrameType, type MetadataHeader } from '../rpc/protocol.js';
import type { Transport } from '../rpc/transport.js';
import { ChangeSender, type Send } from './change-sender.js';
import { LeaderWatch } from './leader-watch.js';
import { transportTo } from './local-transport.js';
import {
  type ClusterMetadata,
  MetadataCache,
  parseMetadata,
  type TopicMetadata,
  wholeMetadata,
} from './metadata-cache.js';
import { isRefusedDial, NodeLink, type NodeLinkOptions } from './node-link.js';
import type { TopicPartition } from './options.js';
import type { BrokerAddress, ResolvedClientOptions } from './resolved-options.js';

/** The hedge delay: after this long without a metadata response, the next node is asked as well. */
const HEDGE_MS = 500;
/** The shorter hedge delay for a node that was unreachable last time and may be starting. */
const DOUBTFUL_HEDGE_MS = 50;
/** How many retries (about three seconds) poll for a new leader. A longer outage is not an election, so polling would not help. */
const WATCHED_ATTEMPTS = 20;
const METADATA_TIMEOUT_MS = 5000;
/** The timeout of a request that any node can answer. It is short, since another node may answer sooner. */
const ANY_NODE_TIMEOUT_MS = 5000;
/** How long to retry an unknown topic or partition, since a new one is not known everywhere at once. */
const UNKNOWN_TOPIC_MS = 2000;
const UNKNOWN_TOPIC_PAUSE_MS = 50;
const DIAL_TIMEOUT_MS = 5000;

const NOT_HEARD_OF: ReadonlySet<string> = new Set(['UNKNOWN_TOPIC', 'UNKNOWN_PARTITION']);

/** The key in `#refreshes` for all topics in use. No topic has this name. */
const TOPICS_IN_USE = '';
/** Bounds per-topic refreshes, since a node limits a connection's requests in flight. */
const PARALLEL_REFRESHES = 64;
/** A client with more topics than this refreshes only the topic that needs it, unless several do at once, as after a node failure. */
const FEW_TOPICS = 100;
const LONE_REFRESHES = 4;

/** The simulator's replacements for the clock, timers, randomness and sockets. Not part of the public API. */
export interface ClientRuntime {
  readonly environment: Environment;
  readonly transport: Pick<Transport, 'connect'>;
}

export class ClusterClient {
  readonly environment: Environment;
  readonly #transport: ClientRuntime['transport'] | undefined;
  readonly #options: ResolvedClientOptions;
  readonly #handshake: Handshake;
  readonly #metadata = new MetadataCache();
  /** Topics that this client uses and has metadata for. */
  readonly #topics = new Set<string>();
  readonly #links = new Map<number, NodeLink>();
  readonly #bootstrapLinks: NodeLink[];
  readonly #closing = new AbortController();
  /** Refreshes that are running, by topic or for TOPICS_IN_USE. */
  readonly #refreshes = new Map<string, Promise<void>>();
  readonly #leaders: LeaderWatch;
  readonly #changes: ChangeSender;
  /** For each partition, the leader epoch that was known when its last `recover` call ended. */
  readonly #recoveredEpochs = new Map<string, number>();
  #firstAsked = 0;
  #lastError: VarveError | undefined;

  constructor(options: ResolvedClientOptions, runtime?: ClientRuntime) {
    this.environment = runtime?.environment ?? systemEnvironment;
    this.#transport = runtime?.transport;
    this.#leaders = new LeaderWatch(this.environment, {
      epochOf: (topic, partition) => this.#metadata.epochOf(topic, partition),
      refresh: () => this.#refresh(TOPICS_IN_USE),
    });
    this.#changes = new ChangeSender(this.environment);
    this.#options = options;
    // Each request in back-off adds a listener, and Node.js warns of a leak above ten.
    setMaxListeners(0, this.#closing.signal);
    this.#handshake = {
      kind: 'client',
      channel: 'client',
      clusterId: options.clusterId || (options.node?.options.clusterId ?? ''),
      nodeId: 0,
      directoryId: '',
      incarnation: this.environment.randomBytes(16).toString('hex'),
    };
    const { brokers, node } = options;
    this.#bootstrapLinks = brokers.map((address) => this.#newLink(address));
    if (node !== undefined)
      this.#bootstrapLinks.unshift(
        this.#newLink({ host: node.options.listen.host, port: node.port }, node.options.nodeId),
      );
  }

  get closed(): boolean {
    return this.#closing.signal.aborted;
  }

  /** The nodes seen in metadata so far, by id. */
  get nodes(): ReadonlyMap<number, BrokerAddress> {
    return this.#metadata.nodes;
  }

  /** The partition's cached leader; 0 if unknown. */
  leaderOf(topic: string, partition: number): number {
    return this.#metadata.leaderOf(topic, partition);
  }

  /** Explains why a partition has no known leader, as far as the nodes have reported, and what the operator can do. */
  whyNoLeader(topic: string, partition: number): string {
    const name = `${topic}-${partition}`;
    const describe = `"varve partition describe ${name}"`;
    switch (this.#metadata.topic(topic)?.partitions[partition]?.offline) {
      case 'no-quorum':
        return `${name} is offline because a majority of its replicas is unreachable: ${describe} lists the nodes to start`;
      case 'forgetful':
        return `${name} is offline because replicas may have lost unflushed data in a crash: see "varve partition recover ${name}"`;
      case 'damaged':
        return `${name} is offline because replicas have a corrupted log that is not repaired yet: see ${describe}`;
      case 'disk-failed':
        return `${name} is offline because the disk of its only replica has failed: repair or replace the disk, and restart the node`;
      default:
        return `${name} has no leader: run ${describe} for the cause`;
    }
  }

  /** Call it after a refresh: no repeat helps a write whose only replica has lost its disk. @throws VarveError DISK_FAILED */
  requireDisk(topic: string, partition: number): void {
    if (this.#metadata.topic(topic)?.partitions[partition]?.offline !== 'disk-failed') return;
    throw new VarveError('DISK_FAILED', this.whyNoLeader(topic, partition));
  }

  topicIdOf(name: string): string | undefined {
    return this.#metadata.topic(name)?.topicId;
  }

  maxBatchBytesOf(name: string): number | undefined {
    return this.#metadata.topic(name)?.maxBatchBytes;
  }

  /**
   * Returns the topic's metadata, fetching it if necessary.
   * @param partition a partition that the topic must have
   * @throws VarveError UNKNOWN_TOPIC, UNKNOWN_PARTITION when no node has known it for two seconds; TIMEOUT after
   *   requestTimeoutMs, with the last failure as its cause; CLOSED
   */
  async topic(name: string, partition = 0): Promise<TopicMetadata> {
    const known = this.#metadata.topic(name);
    if (known !== undefined && partition < known.partitions.length) return known;
    const { requestTimeoutMs } = this.#options;
    const deadlineMs = this.environment.monotonic() + Math.min(UNKNOWN_TOPIC_MS, requestTimeoutMs);
    for (;;) {
      try {
        await this.#untilDeadline(`metadata of topic "${name}"`, requestTimeoutMs, () => this.refresh(name));
        this.requirePartition(name, partition);
        return this.#requireTopic(name);
      } catch (error) {
        const isNew =
          error instanceof VarveError && NOT_HEARD_OF.has(error.code) && this.environment.monotonic() < deadlineMs;
        if (!isNew) throw error;
      }
      await this.pause(UNKNOWN_TOPIC_PAUSE_MS);
    }
  }

  /** The topic's id, bypassing the cache. @throws VarveError as `topic` */
  async currentTopicId(name: string): Promise<string> {
    if (this.#metadata.topic(name) !== undefined) {
      const { requestTimeoutMs } = this.#options;
      await this.#untilDeadline(`metadata of topic "${name}"`, requestTimeoutMs, () => this.refresh(name));
    }
    return (await this.topic(name)).topicId;
  }

  /** Refreshes the topics in use. A new topic is requested alone, since one unknown topic fails the whole request. */
  refresh(topic: string): Promise<void> {
    const isOneOfMany = this.#topics.size > FEW_TOPICS && this.#refreshes.size < LONE_REFRESHES;
    return this.#refresh(this.#topics.has(topic) && !isOneOfMany ? TOPICS_IN_USE : topic);
  }

  /** Metadata of the whole cluster, as the first node that answers knows it. */
  fetchMetadata(): Promise<ClusterMetadata> {
    return this.#askAnyNode(null);
  }

  /** Refreshes the node list if this node is unknown. */
  async lookFor(node: number): Promise<void> {
    if (!this.#metadata.nodes.has(node)) this.#metadata.update(await this.fetchMetadata(), []);
  }

  /** The link to a node whose address is known. @throws VarveError CONNECTION_LOST */
  link(node: number): NodeLink {
    this.#requireOpen();
    const address = this.#metadata.nodes.get(node);
    if (address === undefined) {
      throw new VarveError('CONNECTION_LOST', `the address of node ${node} is unknown`);
    }
    let link = this.#links.get(node);
    // Nodes may report different addresses for the same node. Keep a working connection regardless.
    if (link === undefined || !(link.isAt(address) || link.isOpen)) {
      link?.close();
      link = this.#newLink(address, node);
      this.#links.set(node, link);
    }
    return link;
  }

  /** The link to a node that has just answered. That may be a bootstrap link, which works even if the advertised address does not. */
  async linkToAnswering(node: number): Promise<NodeLink> {
    const open = this.#bootstrapLinks.find((link) => link.isOpen && link.peer.id === node);
    if (open !== undefined) return open;
    await this.lookFor(node);
    return this.link(node);
  }

  /** Creates a link to an address that need not belong to a cluster member yet. The caller closes it. */
  linkTo(address: BrokerAddress): NodeLink {
    this.#requireOpen();
    return this.#newLink(address);
  }

  /**
   * Prepares a retry: waits for a new leader, or backs off and refreshes the metadata. Resolves even if no node
   * answered.
   * @throws VarveError if not retriable: UNKNOWN_TOPIC, UNKNOWN_PARTITION, WRONG_CLUSTER, CLOSED …
   */
  async recover(topic: string, partition: number, attempt: number): Promise<void> {
    const name = `${topic}-${partition}`;
    const triedEpoch = this.#recoveredEpochs.get(name) ?? -1;
    const hasNewLeader = await this.#backOff(
      topic,
      partition,
      triedEpoch,
      attempt,
      pauseMs(attempt, this.environment.random),
    );
    try {
      if (!hasNewLeader) await this.refresh(topic);
      this.#lastError = undefined;
    } catch (error) {
      if (!(error instanceof VarveError) || !REPEATED_BY_CLIENT.has(error.code)) throw error;
      this.#lastError = error;
      return;
    } finally {
      this.#recoveredEpochs.set(name, this.#metadata.epochOf(topic, partition));
    }
    this.requirePartition(topic, partition);
  }

  /** The cause to report in a timeout: why the latest attempt failed, or else which node has not been reached. */
  get lastError(): VarveError | undefined {
    if (this.#lastError !== undefined) return this.#lastError;
    for (const link of this.#links.values()) if (link.dialError !== undefined) return link.dialError;
    return undefined;
  }

  /** Whether the cached metadata has the partition. */
  hasPartition(topic: string, partition: number): boolean {
    return partition < (this.#metadata.topic(topic)?.partitions.length ?? 0);
  }

  /** Throws unless the cached metadata has the partition. @throws VarveError UNKNOWN_TOPIC, UNKNOWN_PARTITION */
  requirePartition(topic: string, partition: number): void {
    const { partitions } = this.#requireTopic(topic);
    if (partition >= partitions.length) {
      throw new VarveError(
        'UNKNOWN_PARTITION',
        `partition ${partition} does not exist: topic "${topic}" has ${partitions.length} partitions (0 to ${partitions.length - 1})`,
      );
    }
  }

  /**
   * Sends a request to the partition's current leader, retrying until it answers.
   * @param header may be a function that builds it for each attempt from the current topic id
   * @param isChange whether it is an administrative change. Any other request must be safe to repeat.
   * @throws VarveError TIMEOUT with the last failure as its cause, CLOSED, or the leader's error
   */
  requestLeader(
    topic: string,
    partition: number,
    type: number,
    header: readonly unknown[] | ((topicId: string) => readonly unknown[]),
    isChange = CHANGES.has(type),
  ): Promise<Reply> {
    return this.#attempting(type, isChange, (send) =>
      this.withLeader(topic, partition, this.#options.requestTimeoutMs, (link, topicId, leftMs) =>
        send(link, typeof header === 'function' ? header(topicId) : header, leftMs),
      ),
    );
  }

  /** Sends an administrative change to one node, and does not repeat it. */
  changeOnce(link: NodeLink, type: number, header: readonly unknown[], timeoutMs: number): Promise<Reply> {
    return this.#changes.run(type, (send) => send(link, header, timeoutMs));
  }

  #attempting(type: number, isChange: boolean, attempts: (send: Send) => Promise<Reply>): Promise<Reply> {
    if (isChange) return this.#changes.run(type, attempts);
    return attempts((link, header, timeoutMs) => link.request(type, header, timeoutMs));
  }

  /**
   * Like `requestLeader`, for a caller that sends the request itself.
   * @param isWrite a write fails at once if the partition's only disk has failed, and a read waits for the node's restart
   */
  withLeader<T>(
    topic: string,
    partition: number,
    timeoutMs: number,
    ask: (link: NodeLink, topicId: string, leftMs: number) => Promise<T>,
    isWrite = false,
  ): Promise<T> {
    const deadlineMs = this.environment.monotonic() + timeoutMs;
    let triedEpoch = -1;
    let hasNewLeader = false;
    const backOff = async (waitMs: number, attempt: number): Promise<void> => {
      // Every attempt but the first has refreshed the metadata.
      if (isWrite && attempt > 0) this.requireDisk(topic, partition);
      hasNewLeader = await this.#backOff(topic, partition, triedEpoch, attempt, waitMs);
    };
    const askLeader = async (attempt: number): Promise<T> => {
      triedEpoch = this.#metadata.epochOf(topic, partition);
      if (triedEpoch < 0 || (attempt > 0 && !hasNewLeader)) await this.refresh(topic);
      if (!this.hasPartition(topic, partition)) await this.topic(topic, partition);
      triedEpoch = this.#metadata.epochOf(topic, partition);
      const leader = this.leaderOf(topic, partition);
      if (leader === 0) {
        throw new VarveError('NOT_LEADER', this.whyNoLeader(topic, partition));
      }
      // Errors that `ask` throws synchronously are passed on unchanged.
      const link = this.link(leader);
      const leftMs = Math.max(1, deadlineMs - this.environment.monotonic());
      const answer = ask(link, this.#requireTopic(topic).topicId, leftMs);
      const awaited = [{ topic, partition }];
      link.awaited.add(awaited);
      try {
        return await answer;
      } catch (error) {
        if (link.hasRefused(error)) throw await this.judgeRefusal(leader, link, error, awaited);
        // No retry follows, and a short timeout ends before the link notices a stall. The next call must not ask the same node.
        if (this.environment.monotonic() >= deadlineMs) this.refresh(topic).catch(() => {});
        // The node may have just started and not know the partition yet. The next attempt asks all nodes.
        if (!(error instanceof VarveError) || !NOT_HEARD_OF.has(error.code)) throw error;
        throw new VarveError('NOT_LEADER', error.message, { cause: error });
      } finally {
        link.awaited.delete(awaited);
      }
    };
    return this.#untilDeadline(`leader of ${topic}-${partition}`, timeoutMs, askLeader, backOff);
  }

  /**
   * Checks a node's refused handshake against fresh metadata, since the cached leader or address may be out of date.
   * @param led the partitions that the node was dialled for, as their leader
   * @returns the refusal if it stands, or else a retriable error
   */
  async judgeRefusal(
    node: number,
    link: NodeLink,
    refusal: VarveError,
    led: readonly TopicPartition[] = [],
  ): Promise<VarveError> {
    // If no node answers, the cache stays as it is and the refusal stands.
    await this.#refresh(TOPICS_IN_USE).catch(() => {});
    const hasMoved = !link.isAt(this.#metadata.nodes.get(node)!);
    const isDeposed = led.some(({ topic, partition }) => this.leaderOf(topic, partition) !== node);
    return hasMoved || isDeposed ? new VarveError('CONNECTION_LOST', refusal.message, { cause: refusal }) : refusal;
  }

  /** Allocates a unique producer id. An id whose response is lost stays unused. @throws VarveError TIMEOUT, CLOSED */
  async initProducerId(): Promise<number> {
    const { header } = await this.requestAny('producer id', FrameType.InitProducerId, []);
    const [id] = header;
    if (Number.isSafeInteger(id) && (id as number) >= 0) return id as number;
    throw new VarveError('PROTOCOL_ERROR', 'the response has no producer id');
  }

  /**
   * Asks one node after the other until one answers.
   * @param what describes the request in error messages
   * @param isChange as for `requestLeader`
   * @throws VarveError as `requestLeader`
   */
  requestAny(what: string, type: number, header: readonly unknown[], isChange = CHANGES.has(type)): Promise<Reply> {
    return this.#attempting(type, isChange, (send) => this.#askInTurn(what, header, send));
  }

  #askInTurn(what: string, header: readonly unknown[], send: Send): Promise<Reply> {
    const { requestTimeoutMs } = this.#options;
    const first = this.#firstAsked++;
    const deadlineMs = this.environment.monotonic() + requestTimeoutMs;
    const limit = new AttemptLimit(this.environment, Math.min(ANY_NODE_TIMEOUT_MS, requestTimeoutMs));
    return this.#untilDeadline(what, requestTimeoutMs, async (attempt) => {
      const links = this.#linksToAsk(first);
      const link = links[attempt % links.length]!;
      try {
        // Try the next node if the handshake is slow, since a frozen node's port still accepts connections.
        if (!link.isOpen && attempt + 1 < links.length && !(await link.opensWithin(HEDGE_MS)))
          throw new VarveError('CONNECTION_LOST', `${link.address} has not answered yet`);
        return await limit.run((limitMs) => send(link, header, limitMs), deadlineMs - this.environment.monotonic());
      } catch (error) {
        // If this node refused the handshake, try the next one, which may accept it.
        const hasNext = attempt + 1 < links.length || (link.hasRefused(error) && this.#mayBeAccepted(links));
        if (!isRefusedDial(error) || !hasNext) throw error;
        throw new VarveError('CONNECTION_LOST', error.message, { cause: error });
      }
    });
  }

  /** Asks one node by its id. @throws VarveError as `requestLeader` */
  requestNode(node: number, type: number, header: readonly unknown[]): Promise<Reply> {
    const { requestTimeoutMs } = this.#options;
    return this.#untilDeadline(`node ${node}`, requestTimeoutMs, async (attempt) => {
      // The node may have moved. A later attempt uses the answer.
      if (attempt > 0) this.#refresh(TOPICS_IN_USE).catch(() => {});
      await this.lookFor(node);
      if (!this.#metadata.nodes.has(node)) {
        const known = [...this.#metadata.nodes.keys()].join(', ');
        throw new VarveError('INVALID_ARGUMENT', `node ${node} is not in the cluster; its nodes are ${known}`);
      }
      const link = this.link(node);
      return link.request(type, header, requestTimeoutMs).catch(async (error: unknown) => {
        throw link.hasRefused(error) ? await this.judgeRefusal(node, link, error) : error;
      });
    });
  }

  close(): void {
    this.#closing.abort(new VarveError('CLOSED', 'the client is closed'));
    this.#leaders.wakeAll();
    for (const link of this.#links.values()) link.close();
    for (const link of this.#bootstrapLinks) link.close();
  }

  /** Whether any node has ever accepted this client. The first one to do so has a bootstrap link. */
  get #wasAccepted(): boolean {
    return this.#bootstrapLinks.some(({ peer }) => peer.id !== 0);
  }

  /** Whether one of these nodes may yet accept this client. An unreachable one counts only if the cluster has done so before. */
  #mayBeAccepted(links: readonly NodeLink[]): boolean {
    return links.some((link) => !isRefusedDial(link.dialError) && (link.isDialing || this.#wasAccepted));
  }

  #requireTopic(name: string): TopicMetadata {
    const topic = this.#metadata.topic(name);
    if (topic === undefined) {
      throw new VarveError(
        'UNKNOWN_TOPIC',
        `topic "${name}" does not exist: create it with "varve topic create ${name}"`,
      );
    }
    return topic;
  }

  #newLink(address: BrokerAddress, nodeId?: number): NodeLink {
    const { node, tls } = this.#options;
    // A client that was given a `node` but no `tls` connects to the other nodes with that node's certificate.
    const remote = tls === undefined && node?.options.tls !== undefined ? node.peerTransport : this.#transport;
    return new NodeLink({
      ...address,
      transport: node !== undefined && node.options.nodeId === nodeId ? transportTo(node) : remote,
      environment: this.environment,
      handshake: this.#handshake,
      tls,
      dialTimeoutMs: Math.min(DIAL_TIMEOUT_MS, this.#options.requestTimeoutMs),
      ...(nodeId === undefined ? {} : this.#watch(nodeId)),
    });
  }

  /** The callbacks of a node's link. Under acks 0, a lost connection is the only sign that a leader has stepped down. */
  #watch(nodeId: number): Pick<NodeLinkOptions, 'nodeId' | 'onStalled' | 'onLost'> {
    return {
      nodeId,
      onStalled: () => void this.#checkStalled(nodeId),
      onLost: () => this.#metadata.forgetLeader(nodeId),
    };
  }

  #refresh(what: string): Promise<void> {
    const running = this.#refreshes.get(what);
    if (running !== undefined) return running;
    const topics = what === TOPICS_IN_USE ? [...this.#topics] : [what];
    const asked = this.#metadata.nodes.size === 0 ? this.#askFirstTime(topics) : this.#askAnyNode(topics);
    const refreshed = asked.then(
      (metadata) => {
        this.#metadata.update(metadata, topics);
        for (const { name } of metadata.topics) this.#topics.add(name);
      },
      async (error: unknown) => {
        if (!isUnknownTopic(error)) throw error;
        if (what !== TOPICS_IN_USE) {
          this.#topics.delete(what);
          this.#metadata.update({ clusterId: '', nodes: [], topics: [] }, [what]);
          throw error;
        }
        // One deleted topic fails the whole request, so refresh each topic separately.
        const failures: unknown[] = [];
        await inParallel(topics, PARALLEL_REFRESHES, (name) =>
          this.#refresh(name).catch((failure: unknown) => void failures.push(failure)),
        );
        if (failures.length === topics.length) throw failures[0];
      },
    );
    this.#refreshes.set(what, refreshed);
    const done = (): void => {
      this.#refreshes.delete(what);
    };
    refreshed.then(done, done);
    return refreshed;
  }

  /**
   * Handles a silent node with requests in flight. If the others have elected a new leader, the node is partitioned or frozen:
   * its requests fail now, and later ones go to the new leader.
   */
  async #checkStalled(node: number): Promise<void> {
    const led = this.#ledBy(node);
    try {
      await this.#refresh(TOPICS_IN_USE);
    } catch {
      // No newer metadata is available: keep waiting.
      return;
    }
    const link = this.#links.get(node);
    // Include the partitions of pending requests: after an earlier refresh, the metadata may no longer name this node as their
    // leader.
    const lost = [led, ...(link?.awaited ?? [])]
      .flat()
      .find(({ topic, partition }) => ![0, node].includes(this.leaderOf(topic, partition)));
    if (lost === undefined) return;
    const reason = `node ${node} is not responding, and ${lost.topic}-${lost.partition} has a new leader`;
    link?.reset(new VarveError('CONNECTION_LOST', reason));
  }

  #ledBy(node: number): TopicPartition[] {
    const led: TopicPartition[] = [];
    for (const topic of this.#topics) {
      this.#metadata.topic(topic)?.partitions.forEach(({ leader }, partition) => {
        if (leader === node) led.push({ topic, partition });
      });
    }
    return led;
  }

  /** The bootstrap nodes may not have applied a topic's creation yet. If they deny it, finds the other nodes and asks them too. */
  async #askFirstTime(topics: readonly string[]): Promise<ClusterMetadata> {
    try {
      return await this.#askAnyNode(topics);
    } catch (error) {
      if (!isUnknownTopic(error)) throw error;
      this.#metadata.update(await this.#askAnyNode([]), []);
      return this.#askAnyNode(topics);
    }
  }

  /**
   * Asks the nodes for metadata in turn, hedging when one is slow; the first answer wins. A refused handshake is
   * reported only if no node answers, and an unknown topic only if no node knows it, since a rolling restart may be
   * adding topics.
   */
  async #askAnyNode(topics: readonly string[] | null): Promise<ClusterMetadata> {
    this.#requireOpen();
    const links = this.#linksToAsk();
    return new Promise((resolve, reject) => {
      let next = 0;
      let running = 0;
      let unknownTopic: VarveError | undefined;
      let deniers = 0;
      let isAnswered = false;
      let refusal: VarveError | undefined;
      let isSomebodyAway = false;
      let timer: Timer | undefined;
      const askNext = (): void => {
        this.environment.cancel(timer);
        const link = links[next++];
        if (link === undefined) return;
        running++;
        const askPage = (request: MetadataHeader): Promise<Reply> => {
          // The hedge timer restarts for each page.
          this.environment.cancel(timer);
          if (!isAnswered)
            timer = this.environment.after(link.dialError === undefined ? HEDGE_MS : DOUBTFUL_HEDGE_MS, askNext);
          return link.request(FrameType.Metadata, request, METADATA_TIMEOUT_MS);
        };
        wholeMetadata(topics, askPage).then(
          (header) => {
            isAnswered = true;
            this.environment.cancel(timer);
            settle(() => resolve(this.#withUsableAddresses(parseMetadata(header), link)));
          },
          (error: VarveError) => {
            running--;
            if (error.code === 'UNKNOWN_TOPIC') {
              unknownTopic = error;
              deniers++;
            } else if (!REPEATED_BY_CLIENT.has(error.code)) refusal = error;
            else isSomebodyAway = true;
            if (next < links.length) {
              askNext();
            } else if (running === 0) {
              this.environment.cancel(timer);
              // While some node is unreachable, two errors are retried: an unknown topic that is in the cache, unless a majority reports it
              // unknown, and a refused handshake, if this cluster has answered before.
              const isMissed = topics?.length === 1 && this.#metadata.topic(topics[0]!) !== undefined;
              const mayBeThere = isSomebodyAway && isMissed && 2 * deniers <= links.length;
              const mayBeAnother = isSomebodyAway && isRefusedDial(refusal) && this.#wasAccepted;
              const final = (mayBeThere ? undefined : unknownTopic) ?? (mayBeAnother ? undefined : refusal);
              if (final !== undefined) {
                reject(final);
                return;
              }
              const asked = links.map(({ address }) => address).join(', ');
              const cause = refusal ?? error;
              reject(
                new VarveError('CONNECTION_LOST', `no node responded (tried ${asked}): ${cause.message}`, { cause }),
              );
            }
          },
        );
      };
      const settle = (action: () => void): void => {
        try {
          action();
        } catch (error) {
          reject(error);
        }
      };
      askNext();
    });
  }

  /** A node that listens on all interfaces and advertises nothing is reached at the address where it has answered. */
  #withUsableAddresses(metadata: ClusterMetadata, answered: NodeLink): ClusterMetadata {
    const reached = [answered, ...this.#bootstrapLinks].map(({ peer }) => peer);
    const nodes = metadata.nodes.map(
      (node) => (isWildcard(node.host) && reached.find(({ id }) => id === node.id)) || node,
    );
    return { ...metadata, nodes };
  }

  /** The links to try: all known nodes, then the other bootstrap addresses. The starting node rotates. */
  #linksToAsk(turn = this.#firstAsked++): NodeLink[] {
    const { nodes, latestNodes } = this.#metadata;
    const present = latestNodes.map((node) => this.link(node));
    // Nodes that may have left the cluster go last, since they would keep a request waiting.
    const others = [...nodes.keys()].filter((node) => !latestNodes.includes(node)).map((node) => this.link(node));
    const known = [...present, ...others];
    const rest = this.#bootstrapLinks.filter(({ address }) => !known.some((link) => link.address === address));
    const first = turn % Math.max(1, present.length);
    return [...present.slice(first), ...present.slice(0, first), ...rest, ...others];
  }

  /** Repeats `attempt` with back-off until it succeeds, fails with a non-retriable error, or times out. */
  async #untilDeadline<T>(
    what: string,
    timeoutMs: number,
    attempt: (number: number) => Promise<T>,
    pause = (waitMs: number, _number: number): Promise<void> => this.pause(waitMs),
  ): Promise<T> {
    const deadlineMs = this.environment.monotonic() + timeoutMs;
    let cause: VarveError | undefined;
    for (let number = 0; ; number++) {
      this.#requireOpen();
      try {
        const result = await attempt(number);
        this.#lastError = undefined;
        return result;
      } catch (error) {
        this.#requireOpen();
        if (!(error instanceof VarveError) || !REPEATED_BY_CLIENT.has(error.code)) throw error;
        // The last attempt gets only the time that is left, so its timeout says less than a node's answer before it.
        const isCutShort = error.code === 'TIMEOUT' && cause?.code === 'OBJECT_STORE_UNAVAILABLE';
        // Likewise, one node's refusal says more than another's silence.
        const isSilence = error.code === 'CONNECTION_LOST' && isRefusedDial(cause?.cause);
        if (cause === undefined || !(isCutShort || isSilence)) cause = error;
        this.#lastError = cause;
        const waitMs = pauseMs(number, this.environment.random);
        if (this.environment.monotonic() + waitMs >= deadlineMs) throw timeoutError(what, timeoutMs, cause);
        await pause(waitMs, number);
      }
    }
  }

  /** @returns true if the back-off ended early, because the partition has a newer leader than the one that was tried */
  async #backOff(
    topic: string,
    partition: number,
    triedEpoch: number,
    attempt: number,
    waitMs: number,
  ): Promise<boolean> {
    this.#requireOpen();
    if (attempt === 0 || attempt > WATCHED_ATTEMPTS) return this.pause(waitMs).then(() => false);
    const hasNewLeader = await this.#leaders.wait(topic, partition, triedEpoch, waitMs);
    this.#requireOpen();
    return hasNewLeader;
  }

  #requireOpen(): void {
    if (this.closed) throw new VarveError('CLOSED', 'the client is closed');
  }

  /** Sleeps, unless the client is closed first. @throws VarveError CLOSED */
  pause(waitMs: number): Promise<void> {
    return sleep(this.environment, waitMs, this.#closing.signal);
  }
}

function isUnknownTopic(error: unknown): boolean {
  return error instanceof VarveError && error.code === 'UNKNOWN_TOPIC';
}

const BACKOFF: Backoff = { minMs: 20, maxMs: 250 };

/**
 * Milliseconds to wait before retry number `attempt` (from 0). The first retry is immediate, since the usual cause is
 * stale metadata. Later delays double up to a limit, with jitter over their upper half, so that the clients of a failed
 * node do not all retry at once. `random` is uniform in [0, 1).
 */
function pauseMs(attempt: number, random: () => number): number {
  if (attempt === 0) return 0;
  return (backoffMs(BACKOFF, attempt - 1) / 2) * (1 + random());
}
