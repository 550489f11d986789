/**
 * One run on real processes: a cluster under load, a plan of faults, and the final checks.
 *
 *   start ── load ── strike, strike … ── everything healed ── all partitions written to ── all answered ── all replicas equal
 *     ── all consumers at the end ── read once more ── stopped ── the files of every node compared ── the checker's verdict on the history
 */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { setTimeout as delay } from 'node:timers/promises';
import type { Cleanup } from '../../harness/cleanup.js';
import { inTime } from '../../harness/failure.js';
import { Prng } from '../../harness/prng.js';
import type { Permitted } from '../checker/anomaly.js';
import { checkHistoryFile } from '../checker/history-file.js';
import { causedBy, type Failure, failureOf, whyOutOfSpace } from '../outcome/blame.js';
import { versionLine } from '../outcome/exit.js';
import { PASSED, RunError } from '../outcome/outcome.js';
import { Timeline } from '../outcome/timeline.js';
import { writeTimeline } from '../outcome/timeline-page.js';
import { type Arena, allOf, excused, recordOpenings } from './arena.js';
import { brokerOf } from './brokers.js';
import { PATIENCE_MS, ProcessCluster } from './cluster/process-cluster.js';
import { partitionOf } from './cluster/topics.js';
import { HistoryRecorder } from './load/history-recorder.js';
import { type Load, Tally } from './load/load.js';
import { Prober } from './load/prober.js';
import type { WaitReport, Waits } from './load/waits.js';
import { NEMESES, type NemesisName, unhealthyIn } from './nemeses.js';
import { Observer } from './observer.js';
import {
  BROKER_DEFAULTS,
  beginningOf,
  describeStrike,
  isProbed,
  needsOf,
  type Plan,
  type Step,
  type Strike,
} from './plan.js';
import { recordReplicas } from './replica-files.js';
import { attackFailureText, attackReplayLine } from './report.js';
import { untilOrphansAreGone } from './tier-nemeses.js';
import { Workload } from './workload.js';

/** Minimum records acknowledged between steps: faults on an idle cluster prove nothing. */
const RECORDS_BETWEEN = 50;
const MIB = 1024 * 1024;
/** Disks that get filled are small. The others are sparse and large enough for a long run. */
const DISK_BYTES = { disk: 256 * MIB, power: 2048 * MIB };

export interface AttackContext {
  /** Where data, logs and the history go. */
  readonly folder: string;
  readonly cleanup: Cleanup;
  /** Keep the nodes' data even if the run passes. */
  readonly keep?: boolean;
  /** The program that the nodes run. Default: this package's. */
  readonly program?: string;
  /** No further fault starts after this much time under load; the first one always runs. Default: no limit. */
  readonly strikesMs?: number;
  readonly onProgress: (text: string) => void;
}

export interface NotApplied {
  readonly fault: NemesisName;
  readonly reason: string;
}

export interface AttackReport {
  /** The plan, cut to the steps that ran, plus any more that are needed to get the same node setup in a replay. */
  readonly plan: Plan;
  readonly tally: Tally;
  /** Event counts. */
  readonly happened: Readonly<Record<string, number>>;
  readonly notApplied: readonly NotApplied[];
  /** The kinds of fault that struck as planned at least once. */
  readonly applied?: readonly string[];
  readonly permitted: readonly Permitted[];
  readonly waits?: WaitReport;
  readonly tookMs: number;
  /** The folder with the run's history, logs and data, if they were kept. */
  readonly folder?: string;
  readonly failure?: Failure;
}

export type FailedAttack = AttackReport & { readonly failure: Failure };

export function isFailed(report: AttackReport): report is FailedAttack {
  return report.failure !== undefined;
}

export async function attack(plan: Plan, context: AttackContext): Promise<AttackReport> {
  const run = new Attack(plan, context);
  return run.run();
}

class Attack {
  readonly #plan: Plan;
  readonly #context: AttackContext;
  readonly #timeline = new Timeline(() => performance.now());
  readonly #history: HistoryRecorder;
  readonly #happened: Record<string, number> = {};
  readonly #notApplied: NotApplied[] = [];
  readonly #applied = new Set<string>();
  readonly #beganMs = performance.now();
  #tally = new Tally();
  #permitted: readonly Permitted[] = [];
  #waits: Waits | undefined;
  /** The number of steps started. */
  #steps = 0;
  /** Set when the file system of the run's folder was full as the run failed. */
  #outOfSpace: string | undefined;

  constructor(plan: Plan, context: AttackContext) {
    this.#plan = plan;
    this.#context = context;
    mkdirSync(context.folder, { recursive: true });
    const { patienceMs = PATIENCE_MS } = plan.options;
    this.#history = new HistoryRecorder(join(context.folder, 'history.jsonl'), patienceMs, (operation) =>
      this.#timeline.take(operation),
    );
  }

  async run(): Promise<AttackReport> {
    const stalls = monitorEventLoopDelay({ resolution: 100 });
    stalls.enable();
    let failure = await this.#play().then(() => undefined, failureOf);
    stalls.disable();
    this.#history.close();
    if (failure !== undefined) failure = causedBy(this.#whyMachineFailed(failure, stalls.max / 1e6), failure);
    const report = {
      plan: beginningOf(this.#plan, this.#steps),
      tally: this.#tally,
      happened: this.#happened,
      notApplied: this.#notApplied,
      applied: [...this.#applied],
      permitted: this.#permitted,
      ...(this.#waits !== undefined && { waits: this.#waits.report }),
      tookMs: performance.now() - this.#beganMs,
      ...(failure !== undefined && { failure }),
    };
    try {
      this.#draw(report);
    } catch (error) {
      return { ...report, failure: failure ?? failureOf(error) };
    }
    return report;
  }

  /** Why the machine, not the engine, is to blame, if it is. It never excuses a correctness failure: a full disk must not lose data. */
  #whyMachineFailed({ kind }: Failure, longestStallMs: number): string | undefined {
    if (kind === 'correctness') return undefined;
    const { patienceMs = PATIENCE_MS } = this.#plan.options;
    if (kind !== 'liveness' || longestStallMs < patienceMs / 2) return this.#outOfSpace;
    const stall = `${(longestStallMs / 1000).toFixed(1)} s`;
    return `this process did not run for ${stall}: the machine was suspended or overloaded. Raise --patience`;
  }

  #draw(report: AttackReport): void {
    const { plan } = report;
    const story = {
      title: `varve torture ${plan.options.level}, seed ${plan.seed}`,
      isFailed: isFailed(report),
      text: isFailed(report) ? attackFailureText(report, versionLine()) : `${attackReplayLine(plan)}\n${PASSED}`,
    };
    writeTimeline(this.#context.folder, story, report, this.#timeline.data);
  }

  async #play(): Promise<void> {
    const { seed, options, nodes, partitions, steps } = this.#plan;
    const { folder, cleanup, program, keep = false, onProgress } = this.#context;
    const { hasDisks, ...needs } = needsOf(steps);
    const cluster = await ProcessCluster.start(
      {
        nodes,
        nodesPerHost: options.nodesPerHost,
        partitions,
        broker: brokerOf(options.level),
        isTiered: options.level === 'tier',
      },
      {
        folder,
        cleanup,
        random: new Prng(seed),
        ...(options.patienceMs !== undefined && { patienceMs: options.patienceMs }),
        ...(program !== undefined && { program }),
        ...(hasDisks && { diskBytes: options.level === 'disk' ? DISK_BYTES.disk : DISK_BYTES.power }),
        ...(options.fileSystem !== undefined && { fileSystem: options.fileSystem }),
        ...(options.dropsPackets !== undefined && { dropsPackets: options.dropsPackets }),
        ...needs,
      },
    );
    const broken = new Promise<never>((_, reject) => {
      cluster.onBroken = reject;
    });
    broken.catch(() => {});
    let observer: Observer | undefined;
    const attacked = this.#declarePartitions(cluster).then(() => {
      observer = new Observer(cluster, this.#history, this.#timeline);
      return this.#attack(cluster, options.records, onProgress);
    });
    try {
      await Promise.race([broken, attacked]);
      await this.#judge();
      this.#waits?.check(options.maxWaitMs ?? BROKER_DEFAULTS.maxWaitMs);
    } catch (error) {
      // Prefer a node's exit as the cause, since the code that was using the node may fail first.
      const cause = failureOf(error).kind === 'tool' ? (cluster.nodeFailure ?? error) : error;
      this.#outOfSpace = whyOutOfSpace(folder);
      // Abort any fault in progress, which would otherwise leak nodes and mounts.
      cluster.isGivenUp = true;
      await attacked.catch(() => {});
      await observer?.stop();
      // A failure to clean up must not replace the run's own.
      await cluster.close(true).catch(() => {});
      throw cause;
    }
    await observer?.stop();
    await cluster.close(keep);
  }

  /** A history must begin with the settings of its partitions. */
  async #declarePartitions(cluster: ProcessCluster): Promise<void> {
    if (cluster.shape.nodesPerHost !== undefined) await cluster.createTopics();
    for (const { topic, partition } of cluster.partitions) {
      this.#history.write(partitionOf(topic, partition, cluster.replicasOf(topic, partition)));
    }
  }

  async #attack(cluster: ProcessCluster, records: number, onProgress: (text: string) => void): Promise<void> {
    const history = this.#history;
    await cluster.serves();
    const count = (what: string, times = 1): void => {
      if (times === 0) return;
      this.#happened[what] = (this.#happened[what] ?? 0) + times;
    };
    const random = new Prng(this.#plan.seed);
    const startClients = await brokerOf(this.#plan.options.level)?.loadClients();
    const workload: Load =
      startClients?.({ cluster, history, random, recordsPerSecond: records, count }) ??
      new Workload(cluster, history, random, records);
    workload.onBroken = cluster.onBroken;
    this.#tally = workload.tally;
    const { steps, options } = this.#plan;
    const prober = workload.probes && needsOf(steps).hasProbes ? new Prober(cluster, workload.probes) : undefined;
    this.#waits = prober?.waits;
    try {
      const endMs = performance.now() + (this.#context.strikesMs ?? Number.POSITIVE_INFINITY);
      for (const [i, step] of steps.entries()) {
        if (i > 0 && performance.now() >= endMs) break;
        onProgress(`${i + 1}: ${textOf(step)}`);
        await workload.more(RECORDS_BETWEEN);
        if (isProbed(step)) await prober?.allHealthy();
        await delay(step.restMs);
        this.#steps++;
        if (prober) prober.waits.fault = `${i + 1}, ${textOf(step)}`;
        await allOf(
          step.strikes.map(async (strike) => {
            let isApplied = true;
            const notApplied = (reason: string): void => {
              isApplied = false;
              this.#notApplied.push({ fault: strike.nemesis, reason });
            };
            await carryOut({ cluster, history, workload, prober, count, notApplied }, strike);
            if (isApplied) this.#applied.add(strike.nemesis);
          }),
        );
      }
      onProgress('all faults have ended: waiting for responses and for replicas to catch up');
      await Promise.all(cluster.nodeIds.map((id) => cluster.answers(id)));
      await cluster.serves();
      recordOpenings(cluster, history, cluster.nodeIds);
      history.add({ op: 'heal' });
      await workload.reachesAll();
      await prober?.allHealthy();
      const lacking = (options.messages ?? 0) - workload.tally.acknowledged;
      if (lacking > 0) await workload.more(lacking);
      if (prober) await withinPatience(cluster, prober.stop(), 'the probes to end');
      await withinPatience(cluster, workload.stop(), 'the last responses');
      await cluster.settled();
      await workload.readAll();
      if (cluster.shape.isTiered) await untilOrphansAreGone(cluster);
    } finally {
      // Errors are ignored: a hanging client was already awaited above, or the run has already failed.
      prober?.stop().catch(() => {});
      await withinPatience(cluster, workload.close(), 'all clients to end').catch(() => {});
    }
    await recordReplicas(cluster, history);
  }

  async #judge(): Promise<void> {
    this.#history.close();
    if (this.#history.writeError !== undefined) throw this.#history.writeError;
    this.#context.onProgress('checking the history');
    const { anomalies, permitted } = await checkHistoryFile(this.#history.path, { keep: 10 });
    this.#permitted = permitted;
    if (anomalies.length === 0) return;
    const lines = anomalies.map(
      ({ anomaly, partition, message, lines }) =>
        `${anomaly}: ${partition === undefined ? '' : `${partition}: `}${message} (lines ${lines.join(', ')})`,
    );
    const isStuck = anomalies.every(({ anomaly }) => anomaly === 'stuck');
    throw new RunError(isStuck ? 'liveness' : 'correctness', lines.join('\n'));
  }
}

function carryOut(arena: Arena, strike: Strike): Promise<void> {
  const nemesis = NEMESES[strike.nemesis];
  const run = (): Promise<void> =>
    excused(arena, nemesis.takesRecords ? strike.nodes : [], () => nemesis.strike(arena, strike));
  return arena.prober?.waits.during(unhealthyIn(strike.nemesis, strike.nodes, arena.cluster.nodeIds), run) ?? run();
}

function textOf({ strikes }: Step): string {
  return strikes.map(describeStrike).join(' + ');
}

function withinPatience<T>({ patienceMs }: ProcessCluster, promise: Promise<T>, what: string): Promise<T> {
  return inTime(promise, patienceMs, what, (message) => new RunError('liveness', message));
}
