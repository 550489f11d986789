/**
 * Faults of one node's disk. The other nodes have all data, so nothing acknowledged may be lost and the node must fully recover.
 */
import { execFile } from 'node:child_process';
import { rmSync } from 'node:fs';
import { statfs, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { promisify } from 'node:util';
import { Prng } from '../../harness/prng.js';
import { type BasicArena, crashed, faulted, type Nemesis } from './arena.js';
import { replaceDisk } from './operator.js';
import { restart } from './power-nemeses.js';
import { kill, start } from './process-nemeses.js';
import { slowSyncs } from './injection/tracer.js';
import { LOSS_OF_ONE_NODE } from './rot-nemeses.js';

const run = promisify(execFile);
const RECORDS_BETWEEN = 100;
/** The most free space that a filled disk is left with: less than the node keeps in reserve. */
const FREE_BYTES_MAX = 1024 * 1024;
const FILL_ATTEMPTS = 5;
/** The disk is refilled at this interval, to use up the space that the node has freed meanwhile. */
const REFILL_MS = 4000;

export const DISK_NEMESES = {
  'slow-disk': {
    level: 'disk',
    about: 'every fsync on a minority takes 20 to 300 ms longer',
    count: 'minority',
    forMs: [1000, 5000],
    needsTracer: true,
    strike: async ({ cluster, history, count, notApplied }, { nodes, forMs, seed }) => {
      const extraMs = 20 + new Prng(seed).below(281);
      await faulted(history, 'other', nodes, async () => {
        const slowed = await Promise.all(nodes.map((id) => slowSyncs(cluster.node(id), extraMs, forMs)));
        count('slow disks', slowed.filter(Boolean).length);
        if (slowed.includes(false)) notApplied('strace could not stay attached to the node');
      });
    },
  },
  wipe: {
    ...LOSS_OF_ONE_NODE,
    about: "a node's disk is replaced by an empty one",
    strike: async (arena, { nodes, forMs }) => {
      const { cluster, history, count } = arena;
      const [id] = nodes as [number];
      await kill(arena, nodes);
      await faulted(history, 'disk-lost', nodes, async () => {
        rmSync(cluster.dataFolder(id), { recursive: true });
      });
      await delay(forMs);
      start(arena, nodes);
      await cluster.answers(id);
      await replaceDisk(arena, id);
      await cluster.whole();
      count('lost disks');
    },
  },
  full: {
    level: 'disk',
    about: "a node's disk is full for a while",
    count: 'one',
    forMs: [1000, 4000],
    needsDisks: true,
    needsAllocation: true,
    needsOthers: true,
    strike: async ({ cluster, history, count, notApplied }: BasicArena, { nodes, forMs }) => {
      const disk = cluster.disk(nodes[0]!);
      const filler = join(disk.path, 'filler');
      await faulted(history, 'disk-full', nodes, async () => {
        if (await fill(disk.path, filler)) count('full disks');
        else notApplied(`space became free again each of ${FILL_ATTEMPTS} times that the disk was filled`);
        for (let leftMs = forMs; leftMs > 0; leftMs -= REFILL_MS) {
          if (leftMs < forMs) await fill(disk.path, filler);
          await delay(Math.min(leftMs, REFILL_MS));
        }
        rmSync(filler, { force: true });
        // btrfs frees space only on a sync. The first sync may report an error left by `failed-syncs`.
        await disk.sync().catch(() => disk.sync());
      });
    },
  },
  dies: {
    level: 'disk',
    about: 'every write and fsync on a node fails until its machine is rebooted',
    count: 'one',
    forMs: [500, 3000],
    needsDisks: true,
    strike: async (arena, { nodes, forMs }) => {
      const { cluster, count } = arena;
      await crashed(arena, 'power-cut', nodes, async () => {
        await cluster.disk(nodes[0]!).fail();
        await delay(forMs);
        await cluster.cutPower(nodes);
      });
      count('failed disks');
      await restart(arena, nodes);
    },
  },
  'failed-syncs': {
    level: 'disk',
    about: 'an fsync fails and later ones succeed without its data; the node is killed twice and loses its page cache',
    count: 'one',
    forMs: [200, 1500],
    needsDisks: true,
    needsThinDisks: true,
    strike: async (arena, { nodes, forMs }) => {
      const { cluster, history, workload, count, notApplied } = arena;
      const [id] = nodes as [number];
      const disk = cluster.disk(id);
      const { device } = disk;
      // ext4 aborts its journal if writing back its own metadata fails, so leave none pending.
      await disk.sync().catch(() => disk.sync());
      await faulted(history, 'other', nodes, async () => {
        await device.shrink();
        await delay(forMs);
        await device.grow();
        const hasFailed = Boolean((await cluster.status(id))?.diskFailure);
        count(hasFailed ? 'disks whose syncs failed' : 'devices that were full unnoticed');
        if (!hasFailed) notApplied('no fsync failed while the device was out of space');
        // Kill without a power cut: the failed writes' data stays in the page cache, where recovery may rely on it.
        await kill(arena, nodes);
        cluster.keptEnds(id).crashed(false);
        start(arena, nodes);
        await cluster.answers(id);
        await workload.more(RECORDS_BETWEEN);
        await kill(arena, nodes);
        await writeFile('/proc/sys/vm/drop_caches', '3').catch((error: Error) =>
          notApplied(`cannot drop the page cache: ${error.message}`),
        );
      });
      await restart(arena, nodes);
    },
  },
} satisfies Record<string, Nemesis>;

/**
 * Allocates all free space to `file`. A running node frees space meanwhile (its reserve, deleted segments), which is taken too.
 * @returns whether the disk is full
 */
async function fill(disk: string, file: string): Promise<boolean> {
  let end = 0;
  for (let attempt = 0; attempt < FILL_ATTEMPTS; attempt++) {
    const { blocks, bsize } = await statfs(disk);
    // If an allocation does not fit, ext4 allocates as much as it can, but other file systems allocate nothing.
    for (let length = blocks * bsize; length >= bsize; ) {
      try {
        await run('fallocate', ['--offset', `${end}`, '--length', `${length}`, file], {
          env: { ...process.env, LC_ALL: 'C' },
        });
        end += length;
      } catch (error) {
        if (!(error as Error).message.includes('No space left')) throw error;
        length = Math.floor(length / 2 / bsize) * bsize;
      }
    }
    if ((await statfs(disk)).bavail * bsize <= FREE_BYTES_MAX) return true;
  }
  return false;
}
