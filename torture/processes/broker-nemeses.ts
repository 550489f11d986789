/** Faults whose effects are checked by a broker's probe clients (load/probes.ts). */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { nodesBeside } from '../../harness/cluster/hosts.js';
import { Prng } from '../../harness/prng.js';
import { createBackup } from '../../src/backup/create-backup.js';
import { type Arena, faulted, type Nemesis } from './arena.js';
import { withRestoredNode } from './cluster/restored-node.js';
import { CLOCK_NOTICED_MS } from './injection/faked-clock.js';
import { PROCESS_NEMESES } from './process-nemeses.js';
import { checkUnchanged, persist } from './load/probes.js';
import { type BackupContents, checkRestored } from './load/restore-checker.js';
import { SESSION_TIMEOUT_MS } from './load/waits.js';

/** How long an outage lasts: long enough for sessions to expire, and for a client that waits for the node to exceed its limit. */
export const OUTAGE_MS = 12_000;
const HOUR_S = 3600;
/** After this long, a node restored from a backup has released the messages held by the original cluster's sessions. */
const QUIET_MS = SESSION_TIMEOUT_MS + 2000;

export const BROKER_NEMESES = {
  freeze: {
    level: 'broker',
    about: 'SIGSTOP of a leader for the time of --outage, while its client holds a message',
    count: 'one',
    forMs: [OUTAGE_MS, OUTAGE_MS],
    needsOthers: true,
    strike: async (arena, strike) => {
      const { cluster, count } = arena;
      const { probes, waits } = arena.prober!;
      const { holding } = probes;
      const { topic, partition } = new Prng(strike.seed).pick(cluster.busyPartitions);
      const id = (await cluster.leaderOf(topic, partition)) ?? strike.nodes[0]!;
      const [frozen, other] = [cluster.listeners[id - 1]!, cluster.listeners[id % cluster.listeners.length]!];
      if (holding) await persist(cluster, 'a message to hold', () => holding.hold(frozen));
      const host = nodesBeside(id, cluster.shape.nodesPerHost);
      await waits.during(host, async () => {
        const beganMs = performance.now();
        const paused = PROCESS_NEMESES.pause.strike({ ...arena, count: () => {} }, { ...strike, nodes: host });
        const taken = holding && persist(cluster, 'the message that a frozen node held', () => holding.take(other));
        const afterMs = taken?.then(() => performance.now() - beganMs);
        afterMs?.catch(() => {});
        await paused;
        await probes.disconnect(frozen);
        const ms = await afterMs;
        // Count the redelivery only if the freeze outlasted the session timeout, or the disconnect may have caused it.
        if (ms !== undefined && strike.forMs > SESSION_TIMEOUT_MS) waits.redelivered(ms);
      });
      count('frozen nodes', host.length);
    },
  },
  'clock-each': {
    level: 'broker',
    about: 'the wall clock of each node in turn jumps 1 to 12 hours ahead, as far behind, and back',
    count: 'all',
    forMs: [2 * CLOCK_NOTICED_MS, 3 * CLOCK_NOTICED_MS],
    needsOthers: true,
    needsClocks: true,
    strike: async ({ cluster, history, count, prober }, { nodes, forMs, seed }) => {
      const { probes } = prober!;
      let attempt = 0;
      const changes = await persist(cluster, 'long-lived messages to be stored', async () =>
        probes.plant?.(cluster.listeners[0]!, `planted-${seed}-${attempt++}`),
      );
      const seconds = HOUR_S + new Prng(seed).below(11 * HOUR_S);
      for (const id of nodes) {
        await faulted(history, 'clock', [id], async () => {
          for (const shift of [seconds, -seconds, 0]) {
            cluster.clock(id).shift(shift);
            await delay(forMs);
          }
        });
        count('jumps of clocks', 3);
      }
      if (changes) checkUnchanged(await persist(cluster, 'the long-lived messages', changes));
    },
  },
  restore: {
    level: 'broker',
    about: 'a backup is taken under load, restored as a new cluster and read',
    count: 'all',
    forMs: [0, 0],
    strike: async (arena, { seed }) => {
      const { cluster, count, prober } = arena;
      const folder = join(cluster.place.folder, `restored-${seed}`);
      const endBackup = await prober!.probes.beginBackup();
      await createBackup({ brokers: cluster.brokers, directory: join(folder, 'backup') });
      const contents = await endBackup();
      await withRestoredNode(cluster, folder, (listener) =>
        examine(arena, listener, contents).finally(() => prober!.probes.disconnect(listener)),
      );
      rmSync(folder, { recursive: true });
      count('restored backups');
      count('confirmed messages found in backups', contents.confirmed.length);
    },
  },
} satisfies Record<string, Nemesis>;

async function examine({ cluster, prober }: Arena, listener: string, contents: BackupContents): Promise<void> {
  const { probes } = prober!;
  await persist(cluster, 'a round trip through the restored cluster', () => probes.roundTrip(listener));
  const found: string[] = [];
  const missing = new Set(contents.confirmed);
  let lastMs = performance.now();
  const onFound = (identity: string): void => {
    found.push(identity);
    missing.delete(identity);
    lastMs = performance.now();
  };
  await persist(cluster, 'the restored cluster to be read', () => probes.read(listener, onFound));
  const isRead = async (): Promise<boolean> => missing.size === 0 && performance.now() - lastMs > QUIET_MS;
  // Messages still missing at the timeout count as lost.
  await cluster.until('the restored messages', isRead).finally(() => checkRestored(contents, found));
}
