/** The report of `varve torture images`. */
import Table from 'cli-table3';
import { whole } from '../harness/report/format.js';
import { PLAIN } from '../harness/report/table.js';
import type { ImageFailure, Tally } from './images/campaign.js';
import { IMAGE_KINDS } from './images/image-kinds.js';
import { OPERATIONS } from './images/operations.js';
import type { ImagesPlayed } from './images/play.js';
import { type FailureKind, headline } from './outcome/outcome.js';

const PROBLEMS_MAX = 5;

/** The replay command. It asks for many images of the failed kind, since thread timing varies between recordings. */
function imageReplayLine({ operation, seed, kind }: ImageFailure): string {
  // Test-only operations are not available on the command line, so replay them with vitest.
  if (!OPERATIONS.some(({ name }) => name === operation.split(':')[0]))
    return `IMAGES=2000 IMAGES_OPERATION=${operation} IMAGES_SEED=${seed} IMAGES_KIND=${kind} npx vitest run test/torture/images/images.test.ts`;
  return `npx varve torture images --seed ${seed} --only ${operation} --kind ${kind} --images 2000`;
}

export function imageFailureText(failure: ImageFailure): string {
  const { operation, seed, event, kind, problems, context } = failure;
  return [
    `FAILED (correctness): a power cut during ${operation}, seed ${seed}, event ${event}, image kind ${kind}`,
    `replay   ${imageReplayLine(failure)}`,
    '',
    ...problems.slice(0, PROBLEMS_MAX).map((problem) => `  ${problem}`),
    ...context.map((line) => `    after: ${line}`),
  ].join('\n');
}

/** The failure report, with up to `shown` images; undefined if the run passed. */
export function imagesFailure(
  { tally, aborted }: ImagesPlayed,
  shown: number,
): { kind: FailureKind; text: string } | undefined {
  if (tally.failures.length > 0) {
    return { kind: 'correctness', text: tally.failures.slice(0, shown).map(imageFailureText).join('\n\n') };
  }
  if (aborted === undefined) return undefined;
  const { kind, operation, seed, message } = aborted;
  const replay = `replay   npx varve torture images --seed ${seed} --only ${operation}`;
  return { kind, text: `${headline(kind)}: images of ${operation}, seed ${seed}\n${replay}\n\n${message}` };
}

/** A table of image counts and failures, by operation and kind of image. */
export function tallyTable(tally: Tally): string {
  const table = new Table({
    head: ['operation', ...IMAGE_KINDS, 'images', 'failed'],
    colAligns: ['left', ...IMAGE_KINDS.map(() => 'right' as const), 'right', 'right'],
    ...PLAIN,
  });
  const failed = (name: string): number =>
    tally.failures.filter(({ operation }) => operation.split(':')[0] === name).length;
  for (const [name, kinds] of tally.counts) {
    const counts = IMAGE_KINDS.map((kind) => whole(kinds.get(kind) ?? 0));
    table.push([name, ...counts, whole(tally.of(name)), whole(failed(name))]);
  }
  table.push(['all', ...IMAGE_KINDS.map(() => ''), whole(tally.total), whole(tally.failures.length)]);
  return table.toString();
}
