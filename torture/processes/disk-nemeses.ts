/** What befalls the disk of one node. The others have everything, so nothing acknowledged may be lost, and all of it must come back. */
import { execFile } from 'node:child_process';
import { rmSync, writeFileSync } from 'node:fs';
import { statfs } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { promisify } from 'node:util';
import { Prng } from '../prng.js';
import { crashed, faulted, type Nemesis } from './arena.js';
import { replaceDisk } from './operator.js';
import { restart } from './power-nemeses.js';
import { kill, start } from './process-nemeses.js';
import { slowSyncs } from './tracer.js';

const run = promisify(execFile);
const RECORDS_BETWEEN = 100;
/** Less than the node keeps in reserve. */
const FREE_BYTES_MAX = 1024 * 1024;

export const DISK_NEMESES = {
  'slow-disk': {
    level: 'disk',
    about: 'every sync of a minority takes 20 to 300 ms more',
    count: 'minority',
    forMs: [1000, 5000],
    pairs: false,
    needsDisks: false,
    needsTracer: true,
    strike: async ({ cluster, history, count }, { nodes, forMs, seed }) => {
      const extraMs = 20 + new Prng(seed).below(281);
      await faulted(history, 'other', nodes, async () => {
        const slowed = await Promise.all(nodes.map((id) => slowSyncs(cluster.node(id), extraMs, forMs)));
        count('slow disks', slowed.filter(Boolean).length);
      });
    },
  },
  wipe: {
    level: 'disk',
    about: 'the disk of a node is lost, and replaced by an empty one',
    count: 'one',
    forMs: [0, 500],
    pairs: false,
    needsDisks: false,
    needsOthers: true,
    takesRecords: true,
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
    about: 'the disk of a node is full for a while',
    count: 'one',
    forMs: [1000, 4000],
    pairs: false,
    needsDisks: true,
    needsAllocation: true,
    needsOthers: true,
    strike: async ({ cluster, history, count }, { nodes, forMs }) => {
      const disk = cluster.disk(nodes[0]!);
      const filler = join(disk.path, 'filler');
      await faulted(history, 'disk-full', nodes, async () => {
        await fill(disk.path, filler);
        await delay(forMs);
        rmSync(filler);
        // btrfs gives nothing back before that. The first one may report, once, what `failed-syncs` did to this disk.
        await disk.sync().catch(() => disk.sync());
      });
      count('full disks');
    },
  },
  dies: {
    level: 'disk',
    about: 'every write and sync of a node fails from one moment on; then its machine is started anew',
    count: 'one',
    forMs: [500, 3000],
    pairs: false,
    needsDisks: true,
    strike: async (arena, { nodes, forMs }) => {
      const { cluster, count } = arena;
      await crashed(arena, 'power-cut', nodes, async () => {
        await cluster.failDisk(nodes[0]!);
        await delay(forMs);
        await cluster.cutPower(nodes);
      });
      count('failed disks');
      await restart(arena, nodes);
    },
  },
  'failed-syncs': {
    level: 'disk',
    about:
      'syncs of a node fail and succeed again, without what they had lost; it is killed twice, and reads what its disk has',
    count: 'one',
    forMs: [200, 1500],
    pairs: false,
    needsDisks: true,
    needsThinDisks: true,
    strike: async (arena, { nodes, forMs }) => {
      const { cluster, history, workload, count } = arena;
      const [id] = nodes as [number];
      const { device } = cluster.disk(id);
      await faulted(history, 'other', nodes, async () => {
        await device.shrink();
        await delay(forMs);
        await device.grow();
        const hasFailed = Boolean((await cluster.status(id))?.diskFailure);
        count(hasFailed ? 'disks whose syncs failed' : 'devices that were full unnoticed');
        // What was lost is still in the page cache: the node finds it there, and may rely on it.
        await kill(arena, nodes);
        cluster.keptEnds(id).crashed(false);
        start(arena, nodes);
        await cluster.answers(id);
        await workload.more(RECORDS_BETWEEN);
        await kill(arena, nodes);
        writeFileSync('/proc/sys/vm/drop_caches', '3');
      });
      await restart(arena, nodes);
    },
  },
} satisfies Record<string, Nemesis>;

/** Up to the last block, though others write meanwhile. What does not fit is refused: by ext4 the rest, by others all of it. */
async function fill(disk: string, file: string): Promise<void> {
  const { blocks, bsize } = await statfs(disk);
  let end = 0;
  for (let length = blocks * bsize; length >= bsize; ) {
    try {
      await run('fallocate', ['--offset', `${end}`, '--length', `${length}`, file]);
      end += length;
    } catch (error) {
      if (!(error as Error).message.includes('No space left')) throw error;
      length = Math.floor(length / 2 / bsize) * bsize;
    }
  }
  const { bavail } = await statfs(disk);
  if (bavail * bsize > FREE_BYTES_MAX) throw new Error(`${disk} has ${bavail * bsize} bytes free after it was filled`);
}
