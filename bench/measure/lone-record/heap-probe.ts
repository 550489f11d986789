/**
 * Preloaded into a node: counts the bytes allocated on the JavaScript heap, as the heap's growth plus what collections freed.
 * It does nothing until its first report, so the node's CPU time can be measured before that.
 */
import { GCProfiler, getHeapStatistics } from 'node:v8';
import { reportOnSignal } from './counts.js';

let profiler: GCProfiler | undefined;
let allocatedBytes = 0;
let startBytes = 0;

reportOnSignal(() => {
  if (profiler !== undefined) {
    allocatedBytes += getHeapStatistics().used_heap_size - startBytes;
    for (const { beforeGC, afterGC } of profiler.stop().statistics) {
      allocatedBytes += beforeGC.heapStatistics.usedHeapSize - afterGC.heapStatistics.usedHeapSize;
    }
  }
  profiler = new GCProfiler();
  profiler.start();
  startBytes = getHeapStatistics().used_heap_size;
  return { 'heap bytes': allocatedBytes };
});
