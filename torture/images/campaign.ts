/**
 * Records a workload, builds the disk images that a power cut could leave at each point of its trace, and checks each.
 * Does the same for recovery from such an image, and for recovery after kill -9, when unsynced data is only in the page
 * cache.
 *
 * Thread timing varies, so a replay builds the same kinds of image from a new, slightly different recording.
 */
import { createHash } from 'node:crypto';
import { Trace, type TraceEvent } from '../../src/disk/trace.js';
import type { VarveError } from '../../src/errors/errors.js';
import { failureOf } from '../outcome/blame.js';
import { RunError } from '../outcome/outcome.js';
import { DiskModel } from './disk-model.js';
import { History, type Note } from './history.js';
import { IMAGE_KINDS, type Image, type ImageKind, makeImage } from './image-kinds.js';
import { type Random, seeded } from './random.js';
import type { Scratch } from './scratch.js';
import { verify } from './verifier.js';
import { Workbench } from './workbench.js';
import type { Workload } from './workloads.js';

const FIRST_BOOT = 'first boot';
const SECOND_BOOT = 'second boot';
/** Images that are checked at the same time. */
const PARALLEL = 4;

export interface ImageFailure {
  readonly operation: string;
  readonly seed: number;
  readonly event: number;
  readonly kind: ImageKind;
  readonly problems: readonly string[];
  /** The last trace events before the power cut. */
  readonly context: readonly string[];
}

export interface CampaignOptions {
  readonly scratch: Scratch;
  readonly seed: number;
  /** How many earlier recordings had this seed. Each repeat chooses other cut points and images. Default: 0. */
  readonly repeat?: number;
  /** Approximate number of images. */
  readonly images: number;
  readonly kinds?: readonly ImageKind[] | undefined;
}

/** Counts by operation and kind of image. */
export class Tally {
  readonly counts = new Map<string, Map<ImageKind, number>>();
  readonly failures: ImageFailure[] = [];

  count(operation: string, kind: ImageKind): void {
    const kinds = this.counts.get(operation) ?? new Map<ImageKind, number>();
    kinds.set(kind, (kinds.get(kind) ?? 0) + 1);
    this.counts.set(operation, kinds);
  }

  of(operation: string): number {
    return [...(this.counts.get(operation)?.values() ?? [])].reduce((sum, count) => sum + count, 0);
  }

  get total(): number {
    return [...this.counts.keys()].reduce((sum, operation) => sum + this.of(operation), 0);
  }
}

/** Cuts power during the workload. `alter` changes the trace, to test the checker itself. */
export async function cutWorkload(
  workload: Workload,
  options: CampaignOptions,
  tally: Tally,
  alter: (events: readonly TraceEvent[]) => readonly TraceEvent[] = (events) => events,
): Promise<void> {
  const events = alter(await record(workload, options.scratch, options.seed));
  const run = new Run(workload, workload.name, options, tally);
  await run.cut(new DiskModel(new Map()), events, new History(), FIRST_BOOT);
}

/** Cuts power during the recovery from an earlier power cut in the workload. */
export async function cutRecovery(workload: Workload, options: CampaignOptions, tally: Tally): Promise<void> {
  const { scratch, seed } = options;
  const random = seeded(seed, workload.name, 'recovery');
  const events = await record(workload, scratch, seed);
  const { model, history } = replayed(events, somewhere(events, random));
  const kind = IMAGE_KINDS[random.below(IMAGE_KINDS.length)]!;
  const image = makeImage(model, kind, random) ?? makeImage(model, 'all', random)!;
  const run = new Run(workload, 'recovery', options, tally);
  const recovery = await run.recover(image, history, SECOND_BOOT);
  await run.cut(new DiskModel(image), recovery, history, SECOND_BOOT);
}

/** Cuts power during recovery from kill -9, when unsynced data can still be lost. */
export async function cutRestart(workload: Workload, options: CampaignOptions, tally: Tally): Promise<void> {
  const { scratch, seed } = options;
  const random = seeded(seed, workload.name, 'restart');
  const events = await record(workload, scratch, seed);
  const { model, history } = replayed(events, somewhere(events, random));
  const run = new Run(workload, 'restart', options, tally);
  const recovery = await run.recover(cacheOf(model), history, FIRST_BOOT);
  model.nextTrace();
  await run.cut(model, recovery, history, FIRST_BOOT);
}

export async function record(workload: Workload, scratch: Scratch, seed: number): Promise<TraceEvent[]> {
  const directory = scratch.directory();
  const bench = new Workbench(directory, FIRST_BOOT);
  await workload.run(bench, seeded(seed, workload.name));
  const error = bench.errors.find((each) => !workload.fills || (each as VarveError).code !== 'DISK_FULL');
  if (error !== undefined) {
    const message = `workload ${workload.name} failed without an injected fault: ${failureOf(error).message}`;
    throw new RunError('crash', message, { cause: error });
  }
  const events = bench.trace.take();
  await bench.close();
  scratch.remove(directory);
  return events;
}

/** The state after the first `count` events. */
export function replayed(events: readonly TraceEvent[], count: number): { model: DiskModel; history: History } {
  const model = new DiskModel(new Map());
  const history = new History();
  for (const event of events.slice(0, count)) step(model, history, event);
  return { model, history };
}

export function step(model: DiskModel, history: History, event: TraceEvent): void {
  if (event.kind === 'note') history.add(JSON.parse(event.text) as Note);
  else model.apply(event);
}

/** The page cache's view of the files: all writes, synced or not. */
export function cacheOf(model: DiskModel): Image {
  return makeImage(model, 'all', { below: () => 0 })!;
}

function somewhere(events: readonly TraceEvent[], random: Random): number {
  return 1 + random.below(events.length);
}

class Run {
  readonly #workload: Workload;
  readonly #operation: string;
  readonly #options: CampaignOptions;
  readonly #tally: Tally;
  readonly #seen = new Set<string>();
  readonly #running = new Set<Promise<void>>();

  constructor(workload: Workload, operation: string, options: CampaignOptions, tally: Tally) {
    this.#workload = workload;
    this.#operation = operation;
    this.#options = options;
    this.#tally = tally;
  }

  /** Opens an image and traces its recovery. */
  async recover(image: Image, history: History, bootId: string): Promise<TraceEvent[]> {
    const { scratch } = this.#options;
    const directory = scratch.directory(image);
    const trace = new Trace();
    const problems = await verify({ ...this.#case(directory, history, bootId), trace });
    if (problems.length > 0) this.#fail(0, 'all', problems, []);
    scratch.remove(directory);
    return trace.take();
  }

  /** Builds crash images at points spread over the events, and checks each. */
  async cut(model: DiskModel, events: readonly TraceEvent[], history: History, bootId: string): Promise<void> {
    const { images, seed, repeat = 0, kinds = IMAGE_KINDS } = this.#options;
    // Each power cut is followed by a new boot id.
    const nextBoot = bootId === FIRST_BOOT ? SECOND_BOOT : 'third boot';
    const places = events.filter(isPlace).length;
    let left = images;
    let placesLeft = places;
    for (const [index, event] of events.entries()) {
      step(model, history, event);
      if (!isPlace(event)) continue;
      const random = seeded(seed, this.#workload.name, this.#operation, repeat * events.length + index);
      // Spread the images evenly over the remaining cut points, rounding at random.
      const share = left / placesLeft--;
      const count = Math.floor(share) + (random.below(1000) < (share % 1) * 1000 ? 1 : 0);
      for (let i = 0; i < count; i++) {
        const kind = kinds[random.below(kinds.length)]!;
        const image = makeImage(model, kind, random);
        if (image === undefined || !this.#isNew(image, history)) continue;
        left--;
        const context = events.slice(Math.max(0, index - 5), index + 1).map(shortly);
        await this.#start(image, kind, history.copy(), nextBoot, index, context);
      }
    }
    await Promise.all(this.#running);
  }

  async #start(
    image: Image,
    kind: ImageKind,
    history: History,
    bootId: string,
    event: number,
    context: readonly string[],
  ): Promise<void> {
    const { scratch } = this.#options;
    const directory = scratch.directory(image);
    const checked = verify(this.#case(directory, history, bootId)).then((problems) => {
      scratch.remove(directory);
      this.#tally.count(this.#operation, kind);
      if (problems.length > 0) this.#fail(event, kind, problems, context);
      this.#running.delete(checked);
    });
    this.#running.add(checked);
    if (this.#running.size >= PARALLEL) await Promise.race(this.#running);
  }

  #case(directory: string, history: History, bootId: string) {
    const { logs, options } = this.#workload;
    return { directory, logs, options, history, bootId };
  }

  #fail(event: number, kind: ImageKind, problems: readonly string[], context: readonly string[]): void {
    const { seed } = this.#options;
    this.#tally.failures.push({
      operation: `${this.#operation}:${this.#workload.name}`,
      seed,
      event,
      kind,
      problems,
      context,
    });
  }

  /** Identical images with identical expectations are checked once. */
  #isNew(image: Image, history: History): boolean {
    const hash = createHash('sha1').update(String(history.version));
    for (const [path, bytes] of image) hash.update(path).update(String(bytes.length)).update(bytes);
    const key = hash.digest('base64');
    if (this.#seen.has(key)) return false;
    this.#seen.add(key);
    return true;
  }
}

/** Whether to try a power cut at this event: it changes the disk or what must be recovered. */
function isPlace({ kind }: TraceEvent): boolean {
  return kind !== 'open' && kind !== 'write-back' && kind !== 'sync-begin';
}

export function shortly({ kind, path, position, length, text, error }: TraceEvent): string {
  const where = length > 0 ? ` [${position}, ${position + length})` : '';
  return [kind, path, where, text.slice(0, 160), error ?? ''].filter((part) => part !== '').join(' ');
}
