/**
 * Verifies a row's claimed durability with strace while single records are sent. A node counts for a record if a sync (fsync,
 * fdatasync, msync) began after the send and ended before the acknowledgement. Periodic syncs match a few records by chance, but
 * never all.
 */
import { once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Cleanup } from '../../harness/cleanup.js';
import type { RecordSource } from '../payload/record-source.js';
import type { AckClass, Contender, EmptyLog, Span } from './peer.js';
import { findProgram } from '../../harness/programs.js';

const RECORDS = 8;
const ATTACH_MS = 20_000;
const SYSTEM_CALLS = 'fsync,fdatasync,msync,sync_file_range';

export interface SyncCheck {
  /** The smallest number of nodes that had fsynced a record when it was acknowledged. */
  readonly nodes: number;
  /** The number of traced nodes. */
  readonly of: number;
  /** The minimum number of synced nodes that the guarantee requires. */
  readonly expected: number;
}

export function nodesThatSync(ack: AckClass): number {
  return { 'majority-disk': 2, 'majority-memory': 0, 'one-disk': 1, 'library-disk': 1, 'one-memory': 0 }[ack];
}

export function canCheck(): boolean {
  return findProgram('strace') !== undefined;
}

/** Checks how many nodes fsync before an acknowledgement. Undefined if the servers are external or cannot be traced. */
export async function checkSyncs(
  contender: Contender,
  log: EmptyLog,
  source: RecordSource,
  folder: string,
  cleanup: Cleanup,
): Promise<SyncCheck | undefined> {
  const processes = contender.processes();
  if (processes.length === 0 || !canCheck()) return undefined;
  const files = processes.map((_, i) => join(folder, `syncs-${i}`));
  const observers = processes.map((pids, i) => {
    const which = pids.flatMap((pid) => ['-p', `${pid}`]);
    const args = ['-f', '-ttt', '-T', '-e', `trace=${SYSTEM_CALLS}`, '-o', files[i] as string, ...which];
    return cleanup.spawn(findProgram('strace') as string, args, { stdio: ['ignore', 'ignore', 'pipe'] });
  });
  try {
    const attached = await Promise.all(observers.map((observer, i) => isAttached(observer, processes[i]!.length)));
    if (attached.includes(false)) return undefined;
    const waits = await log.probe(RECORDS, source);
    await detach(observers);
    const syncs = files.map((file) => (existsSync(file) ? syncsOf(readFileSync(file, 'utf8')) : []));
    return { nodes: fewestNodes(waits, syncs), of: syncs.length, expected: nodesThatSync(contender.ack) };
  } finally {
    await detach(observers);
  }
}

/** The minimum, over all `waits`, of the number of nodes that started and finished an fsync within the wait. */
export function fewestNodes(waits: readonly Span[], syncs: readonly (readonly Span[])[]): number {
  const nodesIn = (wait: Span) =>
    syncs.filter((node) => node.some((sync) => sync.start >= wait.start && sync.end <= wait.end)).length;
  return Math.min(...waits.map(nodesIn));
}

/**
 * Parses the sync calls from the output of `strace -f -ttt -T`. A call interrupted by another thread takes two lines:
 *
 *   17 1700000000.100000 fdatasync(9) = 0 <0.000150>
 *   18 1700000000.200000 fdatasync(9 <unfinished ...>
 *   18 1700000000.200400 <... fdatasync resumed>) = 0 <0.000400>
 */
export function syncsOf(trace: string): Span[] {
  const syncs: Span[] = [];
  for (const line of trace.split('\n')) {
    const match = /^\d+ +(\d+\.\d+) (<\.\.\. )?.*= 0 <(\d+\.\d+)>$/.exec(line);
    if (match === null) continue;
    const [at, lastedMs] = [Number(match[1]) * 1000, Number(match[3]) * 1000];
    syncs.push(match[2] === undefined ? { start: at, end: at + lastedMs } : { start: at - lastedMs, end: at });
  }
  return syncs;
}

type Observer = ReturnType<Cleanup['spawn']>;

/** Waits for strace's attach message for each process. False if it attached to none. */
function isAttached(observer: Observer, processes: number): Promise<boolean> {
  return new Promise((resolve) => {
    let said = '';
    const timer = setTimeout(() => resolve(false), ATTACH_MS);
    const settle = (attached: boolean) => {
      clearTimeout(timer);
      resolve(attached);
    };
    observer.once('error', () => settle(false));
    observer.once('exit', () => settle(false));
    observer.stderr?.setEncoding('utf8').on('data', (text: string) => {
      said += text;
      const attached = said.match(/ attached\b/g)?.length ?? 0;
      const refused = said.match(/ attach: /g)?.length ?? 0;
      if (attached > 0 && attached + refused >= processes) settle(true);
    });
  });
}

/** Stops strace with SIGINT, which makes it detach and leave the traced processes running. */
async function detach(observers: readonly Observer[]): Promise<void> {
  await Promise.all(
    observers.map(async (observer) => {
      if (observer.pid === undefined || observer.exitCode !== null || observer.signalCode !== null) return;
      const ended = once(observer, 'exit');
      observer.kill('SIGINT');
      await ended;
    }),
  );
}
