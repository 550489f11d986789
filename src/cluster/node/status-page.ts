/**
 * Pages a node's status, since thousands of partitions would exceed one reply and block the event loop. Partitions are ordered by
 * topic and number, and each page says where to continue.
 */
import type { StatusPlace, StatusReplyHeader } from '../../rpc/protocol.js';
import { isInternalTopic } from '../../conventions/topic-name.js';
import type { Replica } from '../replica/replica.js';
import type { NodeStatus, PartitionStatus } from '../status.js';

/** The size limit of a status page: half of the frame header limit. It is measured as JSON, which overestimates it. */
const PAGE_BYTES = 512 * 1024;
/** The most partition directories of unknown topics that a status lists. The event `unknown-topics` names them all. */
const MAX_UNKNOWN = 1000;

type Described = Pick<Replica, 'status'> & { readonly log: Pick<Replica['log'], 'topic' | 'partition'> };

/** Sorts the replicas of user topics, which were opened in any order. */
export function inOrder<R extends Described>(replicas: readonly R[]): R[] {
  return replicas
    .filter(({ log }) => !isInternalTopic(log.topic))
    .sort(({ log: a }, { log: b }) => compare(a.topic, a.partition, b.topic, b.partition));
}

/** @param from where the page begins; undefined for the first partition */
export function statusPage(
  own: Omit<NodeStatus, 'partitions'>,
  replicas: readonly Described[],
  from: StatusPlace = ['', 0],
): StatusReplyHeader {
  const partitions: PartitionStatus[] = [];
  let bytes = 0;
  let next: StatusPlace | null = null;
  for (const replica of inOrder(replicas)) {
    const { topic, partition } = replica.log;
    if (compare(topic, partition, ...from) < 0) continue;
    if (bytes >= PAGE_BYTES) {
      next = [topic, partition];
      break;
    }
    const status = replica.status();
    bytes += JSON.stringify(status).length;
    partitions.push(status);
  }
  return [{ ...own, unknownPartitions: own.unknownPartitions.slice(0, MAX_UNKNOWN), partitions }, next];
}

function compare(topic: string, partition: number, otherTopic: string, otherPartition: number): number {
  return topic === otherTopic ? partition - otherPartition : topic < otherTopic ? -1 : 1;
}
