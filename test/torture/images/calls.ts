/**
 * Runs a workload repeatedly, failing the store's Nth file-changing call in run N, until the workload has no Nth call.
 * Each run is checked: errors are typed, no sync follows a failed one, nothing acknowledged is lost, and data that a
 * failed sync may have lost is rewritten before it is trusted.
 */
import { Trace, type TraceEvent, type TraceFault } from '../../../src/disk/trace.js';
import { VarveError } from '../../../src/errors/errors.js';
import { replayed, step } from '../../../torture/images/campaign.js';
import { History, type Note } from '../../../torture/images/history.js';
import { makeImage } from '../../../torture/images/image-kinds.js';
import { seeded } from '../../../torture/images/random.js';
import { imageOf, type Scratch } from '../../../torture/images/scratch.js';
import { verify } from '../../../torture/images/verifier.js';
import { Workbench } from '../../../torture/images/workbench.js';
import type { Workload } from '../../../torture/images/workloads.js';

export const CALL_ERRORS = ['EIO', 'ENOSPC', 'EINTR', 'short write'] as const satisfies readonly TraceFault['error'][];
export type CallError = (typeof CALL_ERRORS)[number];

const BOOT = 'first boot';
const NEXT_BOOT = 'second boot';
/** A store that makes no progress for this long is taken to be waiting for space. */
const STANDSTILL_MS = 150;
const SEED = 1;

/** Calls that may run out of space without failing the store. */
const HARMLESS_WHEN_FULL = new Set(['create', 'open', 'mkdir', 'rename', 'allocate']);

export type Outcome = 'unharmed' | 'full' | 'latched' | 'not opened';

export interface CallRun {
  readonly outcome: Outcome;
  /** The call that failed first, or undefined if the workload has no Nth call. */
  readonly failed: string | undefined;
  readonly problems: readonly string[];
}

export async function runWithFault(
  workload: Workload,
  fault: { readonly error: CallError; readonly call: number; readonly repeat: boolean },
  scratch: Scratch,
): Promise<CallRun> {
  const directory = scratch.directory();
  const bench = new Workbench(directory, BOOT);
  bench.trace.fail(fault);
  await untilDone(bench, workload.run(bench, seeded(SEED, workload.name)));
  bench.trace.heal();
  const killed = imageOf(directory);
  const before = bench.trace.take();
  await bench.close();
  const events = [...before, ...bench.trace.take()];
  const first = events.find(({ kind }) => kind === 'fault');
  const problems = [...judgeErrors(bench, fault, first), ...judgeSyncs(events)];
  if (first !== undefined) {
    const history = new History();
    for (const { kind, text } of events) if (kind === 'note') history.add(JSON.parse(text) as Note);
    const { logs, options } = workload;
    problems.push(...(await verify({ directory, logs, options, history, bootId: BOOT })));
    problems.push(...(await judgeRewriting(workload, before, killed, scratch)));
  }
  scratch.remove(directory);
  return { outcome: outcomeOf(bench, events), failed: first && `${first.text} ${first.path}`, problems };
}

/** Waits for the workload, and ends the fault if the store stalls waiting for journal space. */
async function untilDone(bench: Workbench, running: Promise<void>): Promise<void> {
  let [injected, seq] = [-1, -1];
  const timer = setInterval(() => {
    const stands = bench.seq === seq && bench.trace.injected > 0;
    if (stands && bench.trace.injected === injected) return;
    if (stands) bench.trace.heal();
    [injected, seq] = [bench.trace.injected, bench.seq];
  }, STANDSTILL_MS);
  try {
    await running;
  } finally {
    clearInterval(timer);
  }
}

function judgeErrors(
  bench: Workbench,
  fault: { readonly error: CallError; readonly repeat: boolean },
  first: TraceEvent | undefined,
): string[] {
  const problems: string[] = [];
  const { errors, closeErrors } = bench;
  for (const error of errors) {
    const code = error instanceof VarveError ? error.code : 'no VarveError';
    if (code !== 'DISK_FULL' && code !== 'DISK_FAILED' && code !== 'CLOSED') problems.push(`${code}: ${error.message}`);
  }
  const find = (code: string) => {
    return errors.find((error) => error instanceof VarveError && error.code === code && !closeErrors.includes(error));
  };
  if ((fault.error === 'EINTR' || fault.error === 'short write') && errors.length > 0) {
    problems.push(`${fault.error} did harm: ${errors[0]!.message}`);
  }
  if (fault.error === 'EIO' && find('DISK_FULL')) problems.push('EIO was taken for a full disk');
  // The journal's first file is created when opening can no longer be refused, so the store reports a failure instead.
  const isFirstFile = first?.path.endsWith('/00000000000000000001.wal');
  const isHarmless = !fault.repeat && HARMLESS_WHEN_FULL.has(first?.text ?? '') && !isFirstFile;
  const harm = fault.error === 'ENOSPC' && isHarmless ? find('DISK_FAILED') : undefined;
  if (harm !== undefined)
    problems.push(`no space for ${first!.text} of ${first!.path} is not harmless: ${harm.message}`);
  return problems;
}

/**
 * A failed sync fails the store permanently. It is never retried, and no other sync begins, except in threads that had just
 * passed the failure check. An unused journal file that runs out of space is dropped without failing the store.
 */
function judgeSyncs(events: readonly TraceEvent[]): string[] {
  const failed = events.findIndex(({ kind, error, path, file }, index) => {
    const used = events.slice(0, index).some((event) => event.file === file && event.bytes !== undefined);
    const givenUp = error === 'ENOSPC' && path.endsWith('.wal') && !used;
    return kind === 'sync-end' && error !== undefined && error !== 'EINTR' && !givenUp;
  });
  if (failed < 0) return [];
  const { path } = events[failed]!;
  const latch = events.findIndex(({ kind }) => kind === 'latch');
  if (latch < 0) return [`the sync of '${path}' failed, and the store did not latch`];
  const wrong = events.filter((event, index) => {
    if (event.kind !== 'sync-begin') return false;
    return (index > failed && event.path === path) || (index > latch && !event.asked);
  });
  return wrong.map((event) => `sync of '${event.path}' after the sync of '${path}' had failed`);
}

/**
 * Kills the process, restarts it, and then cuts the power. Data from the failed call is in the page cache but not on disk, so the
 * restarted store must have rewritten and synced everything that it served.
 */
async function judgeRewriting(
  workload: Workload,
  events: readonly TraceEvent[],
  killed: ReadonlyMap<string, Buffer>,
  scratch: Scratch,
): Promise<string[]> {
  const { logs, options } = workload;
  const { model, history } = replayed(events, events.length);
  const directory = scratch.directory(killed);
  const trace = new Trace();
  const problems = await verify({ directory, logs, options, history, bootId: BOOT, trace });
  scratch.remove(directory);
  if (problems.length > 0) return problems.map((problem) => `killed and restarted: ${problem}`);
  model.nextTrace(killed);
  const recovery = trace.take();
  const shown = recovery.findLastIndex(({ kind }) => kind === 'note');
  for (const event of recovery.slice(0, shown + 1)) step(model, history, event);
  const image = makeImage(model, 'none', { below: () => 0 })!;
  const cut = scratch.directory(image);
  const lost = await verify({ directory: cut, logs, options, history, bootId: NEXT_BOOT });
  scratch.remove(cut);
  return lost.map((problem) => `killed, restarted, and the power went: ${problem}`);
}

function outcomeOf(bench: Workbench, events: readonly TraceEvent[]): Outcome {
  const codes = new Set(bench.errors.map((error) => (error as VarveError).code));
  if (!events.some(({ kind, text }) => kind === 'note' && text.includes('"submit"')) && codes.size > 0)
    return 'not opened';
  if (codes.has('DISK_FAILED')) return 'latched';
  return codes.has('DISK_FULL') ? 'full' : 'unharmed';
}
