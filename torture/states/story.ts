/** Tells how a crash state came about: where the power was cut, which line wrote what was lost, and which sync should have saved it. */
import { dirname } from 'node:path';
import type { Change, Operation, Sync } from '../trace/traced-disk.js';
import { type CrashState, keptBy, type Loss, undoneBy } from './crash-state.js';
import { lineOf } from './ledger.js';
import type { Recording } from './subject.js';

const LOSSES_MAX = 5;
const AROUND = { before: 6, after: 3 };
/** A sync's stack needs only its own line and its caller. */
const SYNC_FRAMES = 2;
const PROMISE_LENGTH_MAX = 60;

/** An operation or an acknowledgement, and what the cut made of it. */
export interface Step {
  readonly text: string;
  /** The file, or `acknowledged`. */
  readonly lane: string;
  readonly fate: 'kept' | 'lost' | 'torn' | 'sync' | 'promise';
  readonly isAfterCut: boolean;
  readonly stack: readonly string[];
}

export const labelled = (label: string, lines: readonly string[]): string[] =>
  lines.map((line, i) => (i === 0 ? label : '').padEnd(9) + line);

export const stackLines = ({ call }: Operation, framesMax?: number): string[] =>
  labelled('', call?.stack.slice(0, framesMax).map((frame) => `at ${frame}`) ?? []);

export function lastChangeOf({ disks }: Recording, cutMs: number): Change | undefined {
  return disks
    .flatMap(({ changes }) => changes.findLast(({ atMs }) => atMs <= cutMs) ?? [])
    .sort((a, b) => b.atMs - a.atMs)[0];
}

/** The sync that failed on a change, or else the one that made it durable. */
function syncOf({ disk, failedMs, durableMs }: Change): Sync | undefined {
  return disk.syncs.find(({ atMs }) => atMs < Infinity && atMs === Math.min(failedMs, durableMs));
}

/** The operations whose stacks `describeState` prints. */
export function suspectsOf(recording: Recording, { cutMs, losses }: CrashState): Operation[] {
  const suspects = losses.slice(0, LOSSES_MAX).flatMap(({ from }) => [from, syncOf(from)]);
  return (losses.length > 0 ? suspects : [lastChangeOf(recording, cutMs)]).filter((one) => one !== undefined);
}

export function describeState(recording: Recording, { cutMs, losses }: CrashState): string[] {
  const { disks } = recording;
  const nameOf = ({ text, disk }: Change): string => `the ${text}${disks.length > 1 ? ` on node ${disk.node}` : ''}`;
  const last = lastChangeOf(recording, cutMs);
  const cut = `cut      ${last ? `after ${nameOf(last)}` : 'before the first write to a file'}`;
  if (losses.length === 0) {
    const lost = disks.some(({ mapped }) => mapped.size > 0)
      ? 'at most the latest stores through mmap: no sync of their file had returned since'
      : 'nothing that was written to a file, so a kill at this moment has the same effect';
    return [cut, ...(last ? stackLines(last) : []), `lost     ${lost}`];
  }
  const more = losses.length > LOSSES_MAX ? [`and ${losses.length - LOSSES_MAX} more`] : [];
  return [
    cut,
    ...losses.slice(0, LOSSES_MAX).flatMap((loss) => describeLoss(loss, nameOf(loss.from), cutMs)),
    ...labelled('', more),
  ];
}

function describeLoss(loss: Loss, name: string, cutMs: number): string[] {
  const { from, range } = loss;
  const part = range
    ? `bytes ${range[0]} ${range[1] === Infinity ? 'and later' : `to ${range[1] - 1}`} of the file, torn from `
    : '';
  const later = undoneBy(loss, cutMs).length - 1;
  const sync = syncOf(from);
  return [
    `lost     ${part}${name}${later > 0 ? ` (and ${later} after it)` : ''}: ${whyExposed(from, cutMs)}`,
    ...stackLines(from),
    `sync     ${describeSync(from, cutMs)}`,
    ...(sync ? stackLines(sync, SYNC_FRAMES) : []),
  ];
}

function whyExposed(change: Change, cutMs: number): string {
  if (change.failedMs <= cutMs) return 'its fsync had failed';
  const { call } = syncOf(change) ?? {};
  if (call && call === change.call) return 'the synchronous write had not returned';
  const sync = `fsync of the ${change.entries ? 'directory' : 'file'}`;
  return call && call.beginMs <= cutMs ? `the ${sync} had not returned` : `no ${sync} had begun since`;
}

function describeSync(change: Change, cutMs: number): string {
  const sync = syncOf(change);
  if (sync === undefined) {
    const path = change.entries ? dirname(change.path) : change.path;
    return `missing: no fsync of ${path === '.' ? 'the data directory' : path} follows`;
  }
  if (change.failedMs <= cutMs) return `failed: the ${sync.text}`;
  return sync.call.beginMs <= cutMs ? `running: the ${sync.text}` : `after the cut: the ${sync.text}`;
}

/** All steps of a recording, in their order. */
export function stepsOf({ disks, ledger, isStore }: Recording, state: CrashState): Step[] {
  const { cutMs, losses } = state;
  const undone = new Set(losses.flatMap((loss) => undoneBy(loss, cutMs)));
  const operations = disks.flatMap((disk) => {
    const kept = keptBy(state, disk);
    const fateOf = (change: Change): Step['fate'] =>
      !undone.has(change) ? 'kept' : kept.has(change) ? 'torn' : 'lost';
    const node = disks.length > 1 ? `node ${disk.node}: ` : '';
    return disk.operations.map((operation) => ({
      atMs: operation.atMs,
      text: `${node}${operation.text}${(operation.call?.result ?? 0) < 0 ? ', which fails' : ''}`,
      lane: node + operation.path,
      fate: 'disk' in operation ? fateOf(operation) : ('sync' as const),
      stack: operation.call?.stack ?? [],
    }));
  });
  const promises = ledger.acknowledged.map(([identity, { acknowledgedMs }]) => ({
    atMs: acknowledgedMs,
    text: isStore ? `promise of ${lineOf(identity).slice(0, PROMISE_LENGTH_MAX)}` : `acknowledgement of ${identity}`,
    lane: 'acknowledged',
    fate: 'promise' as const,
    stack: [],
  }));
  return [...operations, ...promises]
    .sort((a, b) => a.atMs - b.atMs)
    .map(({ atMs, ...step }) => ({ ...step, isAfterCut: atMs > cutMs }));
}

export function around(steps: readonly Step[], { before, after } = AROUND): Step[] {
  const cut = steps.findLastIndex(({ isAfterCut }) => !isAfterCut) + 1;
  return steps.slice(Math.max(0, cut - before), cut + after);
}

/** A line for each step, and one for the cut. */
export function listSteps(steps: readonly Step[], framesMax = 0): string[] {
  const lines = steps.map(({ text, fate, stack }) =>
    [fate === 'lost' || fate === 'torn' ? `${text} (${fate})` : text, ...stack.slice(0, framesMax)].join('\n    at '),
  );
  return lines.toSpliced(steps.findLastIndex(({ isAfterCut }) => !isAfterCut) + 1, 0, '-- cut --');
}
