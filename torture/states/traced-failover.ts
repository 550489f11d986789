/** Plays a generated schedule (torture/failover) on nodes that run under strace. Each node's starts continue one traced disk. */
import { setTimeout as delay } from 'node:timers/promises';
import { signalProcess } from '../../harness/process-family.js';
import type { TargetCluster } from '../../harness/target/target-cluster.js';
import { type LoadObserver, TargetLoad } from '../../harness/target/target-load.js';
import { VarveError } from '../../src/errors/errors.js';
import { Player } from '../failover/player.js';
import type { Round } from '../failover/schedule.js';
import { RunError } from '../outcome/outcome.js';
import { writeImage } from '../trace/data-directory.js';
import type { TracedDisk } from '../trace/traced-disk.js';
import type { Tracer } from '../trace/tracer.js';
import { type Ledger, replyMs } from './ledger.js';
import type { Recording } from './subject.js';

/** Records per second before the schedule begins. */
const RECORDS = 30;
/** The time in which strace stops a program, and writes out the calls that it has finished. */
const DRAIN_MS = 30;

export interface TracedNodes {
  readonly cluster: TargetCluster;
  readonly disks: readonly TracedDisk[];
  /** Starts a node under a new tracer. */
  start(id: number): Tracer;
  kill(ids: readonly number[]): Promise<void>;
}

function observerOf(ledger: Ledger): LoadObserver {
  const { entries } = ledger;
  return {
    sending: (identity) => void ledger.add(identity, Date.now()),
    sent({ value, outcome, offset }) {
      const entry = entries.get(value)!;
      if (outcome === 'ok') Object.assign(entry, { acknowledgedMs: replyMs(), offset: offset ?? entry.offset });
    },
    read({ records }) {
      for (const [offset, identity] of records) ledger.read(identity, offset);
    },
    delivered: ({ identity }) => ledger.served(identity),
    acking(identity) {
      const entry = entries.get(identity);
      if (entry) entry.settlingMs = Math.min(entry.settlingMs, Date.now());
    },
    acked(identity) {
      const entry = entries.get(identity);
      if (entry) entry.settledMs = Math.min(entry.settledMs, replyMs());
    },
  };
}

export async function traceFailover(
  nodes: TracedNodes,
  ledger: Ledger,
  schedule: readonly Round[],
  aloneMs: number,
): Promise<Omit<Recording, 'script'>> {
  const { cluster, disks } = nodes;
  const tracers = new Map<number, Tracer>();
  const warnings = new Set<string>();
  let whyIncomplete: string | undefined;
  let error: RunError | undefined;
  let readyMs = Infinity;

  const start = (ids: readonly number[]): void => {
    for (const id of ids) tracers.set(id, nodes.start(id));
  };
  const collect = async (ids: readonly number[]): Promise<void> => {
    for (const id of ids) {
      const tracer = tracers.get(id)!;
      tracers.delete(id);
      const disk = await tracer.finish(disks[id - 1]!);
      whyIncomplete ??= disk.whyIncomplete;
      // Rewrite the node's files from the trace. A call that the kill interrupted may have taken effect without being traced, and the next
      // start must find what the trace says. The kill could have left that state just as well.
      if (whyIncomplete === undefined && disk.mapped.size === 0)
        writeImage(cluster.contexts[id - 1]!.node.data, disk.image());
    }
  };
  // Pauses all of a node's processes except strace, which must keep running for the program's threads to stop.
  const pause = async (id: number): Promise<void> => {
    const { pid, pids, isRunning } = cluster.node(id);
    for (const other of isRunning ? pids : []) if (other !== pid) signalProcess(other, 'SIGSTOP');
    await delay(DRAIN_MS);
  };
  const kill = async (ids: readonly number[]): Promise<void> => {
    await Promise.all(ids.map(pause));
    await nodes.kill(ids);
    await collect(ids);
  };

  start(cluster.nodeIds);
  const load = new TargetLoad(cluster, RECORDS, observerOf(ledger));
  const player = new Player(
    cluster,
    load,
    {
      start,
      kill,
      pause,
      async stop(ids) {
        for (const warning of await Promise.all(ids.map((id) => cluster.stop(id)))) if (warning) warnings.add(warning);
        await nodes.kill(ids);
        await collect(ids);
      },
      onPhase: (id, name) => disks[id - 1]!.phases.push({ name, fromMs: Date.now() }),
    },
    aloneMs,
  );
  try {
    await load.expose(0);
    readyMs = Date.now();
    await player.play(schedule);
  } catch (cause) {
    if (!(cause instanceof VarveError) || !['TIMEOUT', 'CLOSED'].includes(cause.code)) throw cause;
    error = new RunError(cause.code === 'TIMEOUT' ? 'liveness' : 'crash', cause.message);
  } finally {
    await load.stop();
  }
  const endMs = Date.now();
  await kill([...tracers.keys()]);
  return { disks, ledger, readyMs, endMs, error, whyIncomplete, hits: 0, played: player, slowStops: [...warnings] };
}
