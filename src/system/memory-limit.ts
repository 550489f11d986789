/** Derives the default limit of `node.memory` from the heap limit and the container's memory limit. */
import { totalmem } from 'node:os';
import { type MemoryLimits, memoryLimitsOf } from './control-groups.js';
import { builtin } from './package-files.js';

const MIB = 2 ** 20;
/** The heap of an idle node with all listeners. */
const IDLE_BYTES = 32 * MIB;
const MIN_BYTES = 4 * MIB;

/**
 * Computes the memory limit. Half of the free heap is left for requests, replicas and the garbage collector. Three quarters of the
 * container's memory are left for the same, plus the listeners' buffers, encoded snapshots and the page cache.
 */
export function memoryLimitFor(oldSpaceBytes: number, containerBytes: number): number {
  return Math.floor(Math.max(MIN_BYTES, Math.min((oldSpaceBytes - IDLE_BYTES) / 2, containerBytes / 4)));
}

/**
 * The default memory limit, which all nodes of this process share.
 * @param nodesOnHost the nodes that divide the machine's memory
 */
export function defaultMemoryLimitBytes(nodesOnHost = 1): number {
  const shareBytes = memoryShareFor(totalmem(), memoryLimitsOf('self'), nodesOnHost);
  return memoryLimitFor(oldSpaceLimitBytes(), Math.min(process.constrainedMemory() || Infinity, shareBytes));
}

/**
 * One node's part of the memory. A limit above the node's own group, such as a slice's, is divided like the machine's memory, unless
 * the operator has given the node a limit of its own.
 */
export function memoryShareFor(machineBytes: number, limits: MemoryLimits | undefined, nodesOnHost: number): number {
  const { ownBytes = Infinity, sharedBytes = Infinity } = limits ?? {};
  const sharers = ownBytes <= sharedBytes ? 1 : nodesOnHost;
  return Math.min(machineBytes / nodesOnHost, ownBytes, sharedBytes / sharers);
}

/** V8's `heap_size_limit` includes the young generation, which holds nothing for long, and may be most of a small heap. */
export function oldSpaceLimitBytes(): number {
  const flags = [process.env.NODE_OPTIONS, ...process.execArgv].join(' ');
  const flag = [...flags.matchAll(/--max[-_]old[-_]space[-_]size=(\d+)/g)].at(-1)?.[1];
  const givenMib = Number(flag) || builtin('worker_threads').resourceLimits.maxOldGenerationSizeMb || Infinity;
  return Math.min(givenMib * MIB, builtin('v8').getHeapStatistics().heap_size_limit);
}
