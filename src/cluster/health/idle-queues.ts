/**
 * Notices that queues without a consumer, such as those of offline MQTT sessions, are using up the memory or the disk. Nothing deletes
 * them by default, and once either is nearly full, the publishers of every protocol are blocked. Pure.
 */
import { type DiskSpace, roomOn } from '../../controller/balance/room.js';
import type { QueueFigures } from '../activity.js';
import { type Finding, found } from '../finding.js';
import { ALARM, type MemoryUsage } from '../status.js';

/** The memory of a queue with its entries in the topology, and of a waiting message: docs/guides/sizing.md. */
const MEMORY_BYTES = { queue: 5000, message: 15 };
/**
 * The queues are reported once they hold this share of the room that is left. A node counts only those that it leads, which are a third of
 * those that it stores, so the report comes before they have taken half of the room that they found.
 */
const SHARE_OF_ROOM = 1 / 4;
/** Queues that hold less than this share of the whole are not the cause of a shortage. */
const SHARE_OF_TOTAL = 1 / 100;
const MIB = 2 ** 20;

interface Resource {
  readonly name: string;
  readonly totalBytes: number;
  /** What can still be used before publishers are blocked. */
  readonly roomBytes: number;
  bytesOf(queue: QueueFigures): number;
}

/**
 * @param idle the queues without a consumer that this node leads
 * @param disk null if the node cannot tell its free space
 */
export function idleQueueFindings(
  idle: readonly QueueFigures[],
  memory: Pick<MemoryUsage, 'usedBytes' | 'limitBytes'>,
  disk: DiskSpace | null,
): Finding[] {
  const resources: Resource[] = [
    {
      name: 'memory',
      totalBytes: memory.limitBytes,
      roomBytes: ALARM.from * memory.limitBytes - memory.usedBytes,
      bytesOf: ({ gauges }) => MEMORY_BYTES.queue + MEMORY_BYTES.message * (gauges.ready + gauges.delayed),
    },
  ];
  if (disk !== null) {
    const { totalBytes } = disk;
    resources.push({ name: 'disk', totalBytes, roomBytes: roomOn(disk), bytesOf: ({ gauges }) => gauges.readyBytes });
  }
  for (const { name, totalBytes, roomBytes, bytesOf } of resources) {
    const heldBytes = idle.reduce((sum, queue) => sum + bytesOf(queue), 0);
    if (heldBytes <= Math.max(SHARE_OF_ROOM * roomBytes, SHARE_OF_TOTAL * totalBytes)) continue;
    const names = idle.toSorted((a, b) => bytesOf(b) - bytesOf(a)).map((queue) => queue.name);
    return found('idle-queues', names, { detail: `${Math.ceil(heldBytes / MIB)} MiB of ${name}` });
  }
  return [];
}
