/**
 * The call site of each operation: the place in the program that made it. A load repeats a few sites thousands of times, and bugs
 * hide at the rare ones, so states and errors are chosen by site.
 *
 * A site is known by its stack. Without one, the operation before it stands in: in a program with threads that on the same file, since
 * the order among files differs from run to run. What a node does to recover, catch up or truncate in a failover counts apart from its
 * ordinary work, since other code may make the same calls there.
 */
import { basename, dirname, join } from 'node:path';
import { isWrapper, SITE_FRAMES } from '../../harness/target/call-marks.js';
import type { Change, Operation, Sync, TracedDisk } from '../trace/traced-disk.js';

export interface Site {
  /** Equal for the operations of one site, in all recordings of a run. */
  readonly id: string;
  /** The end of a finding's name. It has no line numbers, so that it survives edits. */
  readonly name: string;
  /** The site as a report lists it. */
  readonly text: string;
}

const withoutNumbers = (path: string): string => path.replace(/[\da-f]*\d[\da-f]*/gi, 'N').replace(/[^\w./-]+/g, '_');

/** A path without what differs between runs: numbers, UUIDs, and the random letters in the default names of temporary files. */
export function shapeOf(path: string): string {
  return withoutNumbers(
    path
      .replace(/[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}/gi, '0-0-0-0-0')
      .replace(/(?<![a-z\d])tmp(?!\d+\b)([a-z\d_]{8}|\.[A-Za-z\d]{10}|[A-Za-z\d]{6})(?![A-Za-z\d])/g, 'tmp'),
  );
}

const stableName = (disk: TracedDisk, path: string): string =>
  shapeOf(disk.temporaries.has(path) ? join(dirname(path), 'tmp') : path);

/** Frames of libraries that wrap node:fs are skipped, unless the stack has no others, as in such a library's own callback. */
const ownFrames = (stack: readonly string[]): readonly string[] =>
  stack.every(isWrapper) ? stack : stack.filter((frame) => !isWrapper(frame));

/** The kind of an operation and its file, such as `rename-keyN`. */
export const labelOf = (disk: TracedDisk, { text, path }: Operation): string =>
  `${text.split(' ')[0]}-${path === '.' ? 'directory' : stableName(disk, path)}`;

/** The function of a frame, or the file of an anonymous one. */
function functionOf(frame: string): string {
  const name = /^(?:new )?(?:\S*\.)?#?([\w$]+) .*\)$/.exec(frame)?.[1];
  return (name ?? basename(frame).replace(/:\d+\)?$/, '')).replace(/[^\w.-]+/g, '_');
}

function findSites(disk: TracedDisk): Map<Operation, Site> {
  const sites = new Map<Operation, Site>();
  const latest = new Map<unknown, { readonly label: string; readonly before: string }>();
  let previous = 'start';
  for (const operation of disk.operations) {
    const label = labelOf(disk, operation).replace(/tmp[\w.]+/, 'tmp');
    const strand = disk.hasThreads ? fileOf(operation) : operation.call?.thread;
    // A new process, such as a command of a script, continues from whatever came last.
    const last = latest.get(strand) ?? { label: disk.hasThreads ? 'start' : previous, before: previous };
    // The operations of a loop share their site.
    const before = last.label === label ? last.before : last.label;
    latest.set(strand, { label, before });
    previous = label;
    const frames = ownFrames(operation.call?.stack ?? []).slice(0, SITE_FRAMES);
    const name = frames.length > 0 ? frames.map(functionOf).join(':') : `after-${before}`;
    const isAppend = 'disk' in operation && operation.isAppend;
    const phase = disk.phases.findLast(({ fromMs }) => fromMs <= operation.atMs)?.name;
    sites.set(operation, {
      name,
      id: [label, phase, ...(frames.length > 0 ? frames : [before, isAppend])].join(),
      text: `${label} ${frames.length > 0 ? `at ${frames[0]}` : `after ${before}`}${phase ? ` in a ${phase}` : ''}`,
    });
  }
  return sites;
}

const fileOf = (operation: Change | Sync): unknown =>
  'disk' in operation ? (operation.named ?? operation.removed ?? operation.inodes[0]) : operation.inode;

const found = new WeakMap<TracedDisk, Map<Operation, Site>>();

/** @param disk a disk whose trace has ended */
export function siteOf(disk: TracedDisk, operation: Operation): Site {
  if (!found.has(disk)) found.set(disk, findSites(disk));
  return found.get(disk)!.get(operation)!;
}

export type Effect = 'lost' | 'torn' | 'shortened' | 'failed';

/**
 * What is known about losing a call site's data in a failover. A promise is the acknowledgement or the read of a record.
 * `unreached`: no promise depended on the site's node while the data was needed.
 * `synced`: the data was durable at each such promise.
 * `exposed`: the data was not yet durable at such a promise.
 * `tried`: a crash state has lost the data at such a promise.
 */
export type Stake = 'unreached' | 'synced' | 'exposed' | 'tried';

/** Which sites allow each kind of fault, and which of them have had it. */
export class SiteCoverage {
  readonly #isStruck = new Map<Effect, Map<string, boolean>>();
  readonly #texts = new Map<string, string>();
  /** For each class of crash state at a site, whether it was tried. */
  readonly #classes = new Map<string, boolean>();
  /**
   * The `Stake` of each call site of a failover, by site id. In a failover, the loss of a site's data counts as tried only if an
   * acknowledged or read record depended on that data (stakes.ts).
   */
  readonly #stakes = new Map<string, Stake>();

  setStake(site: Site, stake: Stake): void {
    this.allow('lost', site);
    this.#stakes.set(site.id, stake);
  }

  /** The call sites of a failover on whose data no acknowledged or read record has depended. */
  get unreached(): string[] {
    return this.#textsOf([...this.#stakes.keys()].filter((id) => this.#stakes.get(id) === 'unreached'));
  }

  allow(effect: Effect, site: Site): void {
    this.#texts.set(site.id, site.text);
    this.#of(effect).set(site.id, this.has(effect, site));
  }

  strike(effect: Effect, site: Site): void {
    this.#of(effect).set(site.id, true);
  }

  has(effect: Effect, site: Site): boolean {
    return this.#isStruck.get(effect)?.get(site.id) ?? false;
  }

  allowClass(name: string): void {
    this.#classes.set(name, this.hasClass(name));
  }

  allowsClass(name: string): boolean {
    return this.#classes.has(name);
  }

  strikeClass(name: string): void {
    this.#classes.set(name, true);
  }

  hasClass(name: string): boolean {
    return this.#classes.get(name) ?? false;
  }

  get untriedClasses(): number {
    return [...this.#classes.values()].filter((isTried) => !isTried).length;
  }

  /** The call sites at which this kind of fault is possible, but has not been injected. */
  spared(effect: Effect): string[] {
    const isListedApart = (id: string): boolean => effect === 'lost' && this.#stakes.get(id) === 'unreached';
    return this.#textsOf(this.#uncovered(effect).filter((id) => !isListedApart(id)));
  }

  get counts(): Partial<Record<Effect, { covered: number; total: number }>> {
    return Object.fromEntries(
      [...this.#isStruck].map(([effect, { size }]) => [
        effect,
        { covered: size - this.#uncovered(effect).length, total: size },
      ]),
    );
  }

  #uncovered(effect: Effect): string[] {
    return [...(this.#isStruck.get(effect) ?? [])].flatMap(([id, isStruck]) => {
      const stake = effect === 'lost' ? this.#stakes.get(id) : undefined;
      const isCovered = stake === undefined ? isStruck : stake === 'synced' || stake === 'tried';
      return isCovered ? [] : id;
    });
  }

  #textsOf(ids: readonly string[]): string[] {
    return [...new Set(ids.map((id) => this.#texts.get(id)!))];
  }

  #of(effect: Effect): Map<string, boolean> {
    if (!this.#isStruck.has(effect)) this.#isStruck.set(effect, new Map());
    return this.#isStruck.get(effect)!;
  }
}
