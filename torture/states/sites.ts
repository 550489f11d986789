/**
 * The call site of each operation: the place in the program that made it. A load repeats a few sites thousands of times, and bugs
 * hide at the rare ones, so states and errors are chosen by site.
 *
 * A site is known by its stack. Without one, the operation before it stands in: in a program with threads that on the same file, since
 * the order among files differs from run to run.
 */
import { basename } from 'node:path';
import type { Change, Operation, Sync, TracedDisk } from '../trace/traced-disk.js';

/** A helper that writes and its caller tell sites apart. Further frames would mostly split one site by the request that led there. */
const FRAMES = 2;

export interface Site {
  /** Equal for the operations of one site, in all recordings of a run. */
  readonly id: string;
  /** The end of a finding's name. It has no line numbers, so that it survives edits. */
  readonly name: string;
}

/** A path without the numbers that differ between runs. */
export const shapeOf = (path: string): string => path.replace(/[\da-f]*\d[\da-f]*/gi, 'N').replace(/[^\w./-]+/g, '_');

/** The kind of an operation and its file, such as `rename-keyN`. */
export const labelOf = ({ text, path }: Operation): string =>
  `${text.split(' ')[0]}-${path === '.' ? 'directory' : shapeOf(path)}`;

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
    // The names that mkstemp and its like choose have random letters, too.
    const label = labelOf(operation).replace(/tmp[\w.]+/, 'tmp');
    const strand = disk.hasThreads ? fileOf(operation) : operation.call?.thread;
    // A new process, such as a command of a script, continues from whatever came last.
    const last = latest.get(strand) ?? { label: disk.hasThreads ? 'start' : previous, before: previous };
    // The operations of a loop share their site.
    const before = last.label === label ? last.before : last.label;
    latest.set(strand, { label, before });
    previous = label;
    const frames = operation.call?.stack.slice(0, FRAMES) ?? [];
    const name = frames.length > 0 ? frames.map(functionOf).join(':') : `after-${before}`;
    const isAppend = 'disk' in operation && operation.isAppend;
    sites.set(operation, { name, id: [label, ...(frames.length > 0 ? frames : [before, isAppend])].join() });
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

/** Which sites allow each kind of fault, and which of them have had it. */
export class SiteCoverage {
  readonly #isStruck = new Map<Effect, Map<string, boolean>>();

  allow(effect: Effect, site: Site): void {
    this.#of(effect).set(site.id, this.has(effect, site));
  }

  strike(effect: Effect, site: Site): void {
    this.#of(effect).set(site.id, true);
  }

  has(effect: Effect, site: Site): boolean {
    return this.#isStruck.get(effect)?.get(site.id) ?? false;
  }

  get counts(): Partial<Record<Effect, { covered: number; total: number }>> {
    const countOf = (sites: Map<string, boolean>) => ({
      covered: [...sites.values()].filter(Boolean).length,
      total: sites.size,
    });
    return Object.fromEntries([...this.#isStruck].map(([effect, sites]) => [effect, countOf(sites)]));
  }

  #of(effect: Effect): Map<string, boolean> {
    if (!this.#isStruck.has(effect)) this.#isStruck.set(effect, new Map());
    return this.#isStruck.get(effect)!;
  }
}
