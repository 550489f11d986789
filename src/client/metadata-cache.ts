/**
 * A client's cache of nodes, topics and leaders. A stale response never lowers a topic's leader epochs or its partition count.
 */
import { VarveError } from '../errors/errors.js';
import type { Reply } from '../rpc/connection.js';
import { allTopicPages } from '../rpc/pages.js';
import type { MetadataHeader, MetadataReplyHeader } from '../rpc/protocol.js';
import type { BrokerAddress } from './resolved-options.js';

/** A partition's leader and replicas. */
export interface PartitionMetadata {
  /** The leader's node id; 0 if it is unknown at present. */
  readonly leader: number;
  /** Leader epoch: grows with every election. */
  readonly epoch: number;
  readonly replicas: readonly number[];
  /**
   * Why the partition has no leader, if a replica can tell: 'no-quorum', 'forgetful' (replicas may have lost unflushed data) or
   * 'damaged'. Later versions may add more.
   */
  readonly offline?: string;
}

/** A topic and its partitions. */
export interface TopicMetadata {
  readonly name: string;
  /** The topic's id, as 32 hex digits. A recreated topic gets a new id. */
  readonly topicId: string;
  /** When an append counts as stored: 'sync', 'async' or 'none' (docs/reference/durability.md). */
  readonly flush: string;
  readonly partitions: readonly PartitionMetadata[];
  /** The largest record batch that the topic accepts. */
  readonly maxBatchBytes: number | undefined;
}

/** Nodes and topics of a cluster, as one of its nodes knows them. */
export interface ClusterMetadata {
  readonly clusterId: string;
  readonly nodes: readonly { readonly id: number; readonly host: string; readonly port: number }[];
  readonly topics: readonly TopicMetadata[];
}

/** Fetches all metadata pages from one node and joins them. @throws VarveError PROTOCOL_ERROR; what `ask` throws */
export async function wholeMetadata(
  names: readonly string[] | null,
  ask: (request: MetadataHeader) => Promise<Reply>,
): Promise<unknown[]> {
  let last: readonly unknown[] = [];
  const topics = await allTopicPages(names, async (...request) => {
    last = (await ask(request)).header;
    if (!Array.isArray(last[2])) throw new VarveError('PROTOCOL_ERROR', 'malformed metadata response');
    return [last[2], last[3]];
  });
  return [last[0], last[1], topics];
}

/** @throws VarveError PROTOCOL_ERROR */
export function parseMetadata(header: readonly unknown[]): ClusterMetadata {
  const [clusterId, nodes, topics] = header as MetadataReplyHeader;
  try {
    check(typeof clusterId === 'string');
    return {
      clusterId,
      nodes: nodes.map(([id, host, port]) => {
        check(isCount(id) && id > 0 && typeof host === 'string' && isCount(port));
        return { id, host, port };
      }),
      topics: topics.map(([name, topicId, flush, partitions, maxBatchBytes]) => {
        check(typeof name === 'string' && typeof topicId === 'string' && typeof flush === 'string');
        check(maxBatchBytes === undefined || (isCount(maxBatchBytes) && maxBatchBytes > 0));
        return {
          name,
          topicId,
          flush,
          partitions: partitions.map(([leader, epoch, replicas, offline]) => {
            check(isCount(leader) && Number.isSafeInteger(epoch) && replicas.every(isCount));
            return { leader, epoch, replicas, ...(typeof offline === 'string' && { offline }) };
          }),
          maxBatchBytes,
        };
      }),
    };
  } catch (cause) {
    throw new VarveError('PROTOCOL_ERROR', 'malformed metadata response', { cause });
  }
}

export class MetadataCache {
  readonly #nodes = new Map<number, BrokerAddress>();
  readonly #topics = new Map<string, TopicMetadata>();
  #latest: readonly number[] = [];

  /** The nodes in the latest response. Others may have left the cluster, or be unknown to the node that answered. */
  get latestNodes(): readonly number[] {
    return this.#latest;
  }

  get nodes(): ReadonlyMap<number, BrokerAddress> {
    return this.#nodes;
  }

  topic(name: string): TopicMetadata | undefined {
    return this.#topics.get(name);
  }

  /** The leader's node id; 0 if unknown. */
  leaderOf(topic: string, partition: number): number {
    return this.#topics.get(topic)?.partitions[partition]?.leader ?? 0;
  }

  /** The leader's epoch; −1 when no leader is known. */
  epochOf(topic: string, partition: number): number {
    const known = this.#topics.get(topic)?.partitions[partition];
    return known === undefined || known.leader === 0 ? -1 : known.epoch;
  }

  /** Marks the leader as unknown for every partition that `node` led. */
  forgetLeader(node: number): void {
    for (const [name, topic] of this.#topics) {
      if (!topic.partitions.some(({ leader }) => leader === node)) continue;
      const partitions = topic.partitions.map((partition) =>
        partition.leader === node ? { ...partition, leader: 0 } : partition,
      );
      this.#topics.set(name, { ...topic, partitions });
    }
  }

  /** Merges a metadata response into the cache, and drops the `asked` topics that it lacks. */
  update({ nodes, topics }: ClusterMetadata, asked: Iterable<string>): void {
    for (const { id, host, port } of nodes) this.#nodes.set(id, { host, port });
    if (nodes.length > 0) this.#latest = nodes.map(({ id }) => id);
    const found = new Map(topics.map((topic) => [topic.name, topic]));
    for (const name of asked) if (!found.has(name)) this.#topics.delete(name);
    for (const topic of topics) this.#topics.set(topic.name, newerOf(this.#topics.get(topic.name), topic));
  }
}

function newerOf(known: TopicMetadata | undefined, told: TopicMetadata): TopicMetadata {
  if (known === undefined || known.topicId !== told.topicId) return told;
  const partitions = told.partitions.map((partition, i) => {
    const before = known.partitions[i];
    const newer = before !== undefined && before.epoch > partition.epoch ? before : partition;
    // Only some nodes know why a partition is offline, so keep a reason that was reported earlier.
    const offline = partition.offline ?? before?.offline;
    return newer.leader === 0 && offline !== undefined ? { ...newer, offline } : newer;
  });
  return { ...told, partitions: [...partitions, ...known.partitions.slice(partitions.length)] };
}

function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0;
}

function check(condition: boolean): asserts condition {
  if (!condition) throw new TypeError('unexpected value');
}
