/** Checks crash images of each operation, seed by seed, until the seeds or the time run out or an image fails. */
import { causedBy, type Failure, failureOf, whyOutOfSpace } from '../outcome/blame.js';
import { Tally } from './campaign.js';
import type { ImageKind } from './image-kinds.js';
import { cutOperation, type Operation } from './operations.js';
import { Scratch } from './scratch.js';

export interface ImagesPlan {
  readonly first: number;
  readonly last: number;
  /** Images per operation and seed. */
  readonly images: number;
  readonly operations: readonly Operation[];
  /** The kinds of image to build. Default: all. */
  readonly kinds?: readonly ImageKind[];
  /** No operation starts after this much time. */
  readonly budgetMs: number;
  /** An empty directory: stores are opened there. */
  readonly folder: string;
  /** Called after each operation. */
  readonly onProgress: (tally: Tally, seed: number) => void;
}

export interface ImagesPlayed {
  readonly tally: Tally;
  /** The number of completed seeds. */
  readonly seeds: number;
  readonly tookMs: number;
  /** The failure that ended the run early, other than a wrongly recovered image. */
  readonly aborted?: Failure & { readonly operation: string; readonly seed: number };
}

export async function playImages(plan: ImagesPlan): Promise<ImagesPlayed> {
  const { first, last, images, operations, kinds, budgetMs, folder, onProgress } = plan;
  const beganMs = performance.now();
  const tally = new Tally();
  const scratch = new Scratch(folder);
  const played = (seeds: number): ImagesPlayed => ({ tally, seeds, tookMs: performance.now() - beganMs });
  for (let seed = first; seed <= last; seed++) {
    for (const operation of operations) {
      if (performance.now() - beganMs >= budgetMs || tally.failures.length > 0) return played(seed - first);
      const thrown = await cutOperation(operation, { scratch, images, seedOf: () => seed, kinds }, tally).catch(
        failureOf,
      );
      const [refuted] = tally.failures;
      const failure = thrown ?? (refuted && { kind: 'correctness' as const, message: refuted.problems.join('; ') });
      const noSpace = failure && /DISK_FULL|ENOSPC/.test(failure.message) ? whyOutOfSpace(folder) : undefined;
      if (failure && (thrown || noSpace)) {
        if (noSpace !== undefined) tally.failures.length = 0;
        return { ...played(seed - first), aborted: { ...causedBy(noSpace, failure), operation: operation.name, seed } };
      }
      onProgress(tally, seed);
    }
  }
  return played(last - first + 1);
}
