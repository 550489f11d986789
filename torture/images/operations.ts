/** The store operations that are tested with power cuts. */
import { type CampaignOptions, cutRecovery, cutRestart, cutWorkload, type Tally } from './campaign.js';
import { WORKLOADS, type Workload } from './workloads.js';

export interface Operation {
  readonly name: string;
  readonly workloads: readonly Workload[];
  readonly cut: (workload: Workload, options: CampaignOptions, tally: Tally) => Promise<unknown>;
}

export const OPERATIONS: readonly Operation[] = [
  ...WORKLOADS.map((workload) => ({ name: workload.name, workloads: [workload], cut: cutWorkload })),
  { name: 'recovery', workloads: WORKLOADS, cut: cutRecovery },
  { name: 'restart', workloads: WORKLOADS, cut: cutRestart },
];

/** Images per recording; more would be mostly duplicates. */
const PER_RECORDING = 150;
/** Stop after this many consecutive recordings without a new image. */
const IDLE_MAX = 20;

/** Checks about `images` images, from as many recordings as needed. @param seedOf the seed of each recording, from 0 */
export async function cutOperation(
  { name, workloads, cut }: Operation,
  { images, seedOf, ...options }: Omit<CampaignOptions, 'seed'> & { readonly seedOf: (recording: number) => number },
  tally: Tally,
): Promise<void> {
  const end = tally.of(name) + images;
  const repeats = new Map<number, number>();
  for (let recording = 0, idle = 0; tally.of(name) < end && idle < IDLE_MAX; recording++) {
    const before = tally.of(name);
    const share = workloads.length > 1 ? Math.ceil(images / workloads.length) : end - before;
    const workload = workloads[recording % workloads.length]!;
    const seed = seedOf(recording);
    const repeat = repeats.get(seed) ?? 0;
    repeats.set(seed, repeat + 1);
    await cut(workload, { ...options, seed, repeat, images: Math.min(share, PER_RECORDING) }, tally);
    idle = tally.of(name) === before ? idle + 1 : 0;
  }
}
