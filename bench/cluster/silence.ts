/** Waits for a cluster to come to rest. It watches the nodes' logs, since polling them would add load. */
import { statSync } from 'node:fs';
import { setTimeout as delay } from 'node:timers/promises';
import type { ServerProcess } from '../../harness/server-process.js';

const POLL_MS = 100;
/** Nodes count as settled after this long without a log line. It exceeds the checkpoint interval. */
const SETTLED_MS = 7000;

/** Resolves when no node has logged anything for a while, or after `maxMs`. */
export async function untilSilent(nodes: readonly ServerProcess[], maxMs = Number.POSITIVE_INFINITY): Promise<void> {
  const endMs = performance.now() + maxMs;
  let bytes = -1;
  let since = performance.now();
  while (performance.now() < Math.min(since + SETTLED_MS, endMs)) {
    const now = nodes.reduce((sum, { logFile }) => sum + statSync(logFile).size, 0);
    if (now !== bytes) since = performance.now();
    bytes = now;
    await delay(POLL_MS);
  }
}
