/** `varve torture images`: flags, output and exit code. */
import { Command, InvalidArgumentError } from 'commander';
import { Cleanup } from '../harness/cleanup.js';
import { memoryFolder } from '../harness/data-folder.js';
import { duration, whole } from '../harness/report/format.js';
import { about, EXIT_HELP, exitCodeOf, versionLine } from './outcome/exit.js';
import { PASSED } from './outcome/outcome.js';
import { listOf, number, oneOf, positiveTimeOf, rangeOf, type SeedFlags, seedOf, seedsFrom } from './flags.js';
import { IMAGE_KINDS, type ImageKind } from './images/image-kinds.js';
import { OPERATIONS, type Operation } from './images/operations.js';
import { type ImagesPlan, type ImagesPlayed, playImages } from './images/play.js';
import { imageFailureText, imagesFailure, tallyTable } from './images-report.js';
import { ProgressLine } from '../src/cli/reports/progress-line.js';

/** The default number of crash images per operation and seed. */
const IMAGES = 150;
const FAILURES_SHOWN = 5;
/** Space for the recorded store and the images checked concurrently. */
const ROOM_BYTES = 512 * 1024 * 1024;

interface ImagesFlags extends SeedFlags {
  readonly images: number;
  readonly only?: readonly Operation[];
  readonly kind?: ImageKind;
  readonly json?: boolean;
}

export function imagesCommand(): Command {
  return new Command('images')
    .description("crash images: open and check the states that a power cut could leave in a store's files")
    .option('--seed <n>', 'seed of the workloads, decimal or 0x… (default: random)', seedOf)
    .option('--seeds <a..b>', 'range of seeds', rangeOf)
    .option('--budget <time>', 'start new operations for this long: 90s, 10m, 2h', positiveTimeOf)
    .option('--images <n>', 'images per operation and seed', number(1, 1_000_000), IMAGES)
    .option('--only <list>', 'comma-separated operations to check', operationsFrom)
    .option('--kind <kind>', 'only images of this kind', oneOf(IMAGE_KINDS))
    .option('--json', 'print the result as JSON')
    .addHelpText(
      'after',
      `
Operations: ${OPERATIONS.map(({ name }) => name).join(', ')}
Kinds: ${IMAGE_KINDS.join(', ')}
${EXIT_HELP}`,
    )
    .action(images);
}

async function images({ images, only = OPERATIONS, kind, json = false, ...flags }: ImagesFlags): Promise<void> {
  const status = new ProgressLine(process.stderr, 30_000);
  const played = await playInMemory({
    ...seedsFrom(flags),
    images,
    operations: only,
    ...(kind !== undefined && { kinds: [kind] }),
    onProgress: (tally, seed) => status.show(`images, seed ${seed}: ${whole(tally.total)}`),
  });
  status.end();
  process.stdout.write(json ? `${JSON.stringify(asJson(played))}\n` : `${asText(played, only)}\n`);
  const failure = imagesFailure(played, 0);
  if (failure !== undefined) process.exitCode = exitCodeOf([failure]);
}

/** Runs in a memory-backed folder, where syncs are fast. Crash images do not depend on real syncs. */
export async function playInMemory(plan: Omit<ImagesPlan, 'folder'>): Promise<ImagesPlayed> {
  const cleanup = new Cleanup();
  try {
    return await playImages({ ...plan, folder: cleanup.folder(memoryFolder(ROOM_BYTES)) });
  } finally {
    await cleanup.finish();
  }
}

function asJson({ tally, seeds, tookMs, aborted }: ImagesPlayed): object {
  const counts = Object.fromEntries([...tally.counts].map(([name, kinds]) => [name, Object.fromEntries(kinds)]));
  return {
    ...about(),
    seeds,
    tookMs,
    counts,
    images: tally.total,
    failures: tally.failures.map(imageFailureText),
    aborted,
  };
}

function asText(played: ImagesPlayed, operations: readonly Operation[]): string {
  const { tally, tookMs } = played;
  const failure = imagesFailure(played, FAILURES_SHOWN);
  const left = operations.filter(({ name }) => !tally.counts.has(name)).map(({ name }) => name);
  const counted = `${whole(tally.total)} crash images`;
  return [
    ...(failure === undefined ? [] : [`${failure.text}\n`]),
    tallyTable(tally),
    '',
    ...(left.length === 0 ? [] : [`not reached: ${left.join(', ')}`]),
    failure === undefined
      ? `${PASSED}; ${counted} in ${duration(tookMs / 1000)}`
      : `${tally.failures.length === 0 ? 'aborted after' : `FAILED: ${whole(tally.failures.length)} of`} ${counted} (${versionLine()})`,
  ].join('\n');
}

/** Parses a list of operations. A name such as `recovery:truncate` means the recovery from that workload. */
function operationsFrom(text: string): Operation[] {
  return listOf(text).map((one) => {
    const [name, workload] = one.split(':');
    const operation = OPERATIONS.find((each) => each.name === name);
    const workloads = operation?.workloads.filter((each) => workload === undefined || each.name === workload) ?? [];
    if (operation === undefined || workloads.length === 0) {
      throw new InvalidArgumentError(
        `unknown operation "${one}"; expected one of ${OPERATIONS.map((each) => each.name).join(', ')}.`,
      );
    }
    return { ...operation, workloads };
  });
}
