/** File corruption on one node. The others have all data, so it must be detected and fully repaired. */
import { Prng } from '../../harness/prng.js';
import { type Arena, faulted, type Nemesis } from './arena.js';
import { type Damage, damageFile, damageSealedFile, keepOldFile } from './injection/file-damage.js';
import { restart } from './power-nemeses.js';

const DAMAGE_MAX = 4;
/** How many files are tried at most, since a picked file may be empty. */
const PICKS_MAX = 10;
const RECORDS_BETWEEN = 100;

export const LOSS_OF_ONE_NODE = {
  level: 'disk',
  count: 'one',
  forMs: [0, 500],
  needsOthers: true,
  takesRecords: true,
} as const;

export const ROT_NEMESES = {
  rot: {
    ...LOSS_OF_ONE_NODE,
    about: 'segments and indexes of a stopped node are corrupted: flipped bits, misplaced pages, truncation',
    strike: async (arena, { nodes, seed }) => {
      const [id] = nodes as [number];
      const folder = arena.cluster.dataFolder(id);
      await whileDown(
        arena,
        id,
        times(new Prng(seed), (random) => damageFile(folder, random)),
      );
    },
  },
  'rot-running': {
    ...LOSS_OF_ONE_NODE,
    about: 'bits flip in sealed segments of a running node; its scrubber must find them',
    strike: async (arena, { nodes, seed }) => {
      const { cluster } = arena;
      const [id] = nodes as [number];
      const folder = cluster.dataFolder(id);
      await damaged(
        arena,
        id,
        times(new Prng(seed), (random) => ofRunning(() => damageSealedFile(folder, random))),
      );
      // Wait for two scrub passes: the current one may already be past the corruption.
      await cluster.scrubbed(id, 2);
    },
  },
  'old-file': {
    ...LOSS_OF_ONE_NODE,
    about: 'one file of a stopped node is replaced by an older version',
    strike: async (arena, { nodes, seed }) => {
      const [id] = nodes as [number];
      const putBack = ofRunning(() => keepOldFile(arena.cluster.dataFolder(id), new Prng(seed)));
      await arena.workload.more(RECORDS_BETWEEN);
      await whileDown(arena, id, () => [putBack()]);
    },
  },
} satisfies Record<string, Nemesis>;

type Damaging = () => (Damage | undefined)[];

function times(random: Prng, act: (random: Prng) => Damage | undefined): Damaging {
  const count = 1 + random.below(DAMAGE_MAX);
  const attempt = (left: number): Damage | undefined => act(random) ?? (left > 1 ? attempt(left - 1) : undefined);
  return () => Array.from({ length: count }, () => attempt(PICKS_MAX));
}

/** Runs `act` with retries, since retention or compaction may remove the chosen file before it is opened. */
function ofRunning<T>(act: () => T, tries = 5): T {
  try {
    return act();
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT' || tries === 1) throw error;
    return ofRunning(act, tries - 1);
  }
}

/** Damages a node's files while it is down. It is stopped cleanly: after a kill, a corrupted tail would be truncated as a torn write. */
async function whileDown(arena: Arena, id: number, act: Damaging): Promise<void> {
  const { cluster } = arena;
  await cluster.stop(id);
  await damaged(arena, id, act);
  await restart(arena, [id]);
  // A restarted node first ends the pass that it had begun.
  await cluster.scrubbed(id, 2);
}

async function damaged({ history, count, notApplied }: Arena, node: number, act: Damaging): Promise<void> {
  await faulted(history, 'other', [node], async () => {
    const done = act().filter((damage) => damage !== undefined);
    for (const damage of done) count(damage);
    if (done.length === 0) notApplied('no suitable file was found');
  });
}
