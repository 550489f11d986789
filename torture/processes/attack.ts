/**
 * One run on real processes: a cluster under load, the strikes of a plan, and then the question whether every promise was kept.
 *
 *   start ── load ── strike, strike … ── everything mended ── all partitions written to ── all answered ── all replicas equal
 *     ── all consumers at the end ── read once more ── stopped ── the files of every node compared ── the checker's verdict on the history
 */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import type { Cleanup } from '../../bench/cleanup.js';
import { checkHistoryFile } from '../../src/checker/history-file.js';
import type { Permitted } from '../../src/checker/anomaly.js';
import { VarveError } from '../../src/errors.js';
import { Prng } from '../prng.js';
import { versionLine } from '../exit.js';
import { type FailureKind, RunError } from '../sim/outcome.js';
import { writeTimeline } from '../timeline-page.js';
import { Timeline } from '../timeline.js';
import { type Arena, allOf, excused, recordOpenings } from './arena.js';
import { HistoryRecorder } from './history-recorder.js';
import { NEMESES } from './nemeses.js';
import { beginningOf, describeStrike, needsOf, type Plan, type Step, type Strike } from './plan.js';
import { PATIENCE_MS, ProcessCluster } from './process-cluster.js';
import { recordReplicas } from './replica-files.js';
import { Observer } from './observer.js';
import { attackFailureText, attackReplayLine } from './report.js';
import { partitionOf } from './topics.js';
import { type Tally, Workload } from './workload.js';

/** Between two steps so much is acknowledged at least: a cluster that serves nobody is not tortured. */
const RECORDS_BETWEEN = 50;
const MIB = 1024 * 1024;
/** Those that are to be filled are small. The others have room for all that a long run writes, and take it as it is written. */
const DISK_BYTES = { disk: 256 * MIB, power: 2048 * MIB };

export interface AttackGround {
  /** Where data, logs and the history go. */
  readonly folder: string;
  readonly cleanup: Cleanup;
  /** The data of all nodes is left in the folder, and not only when the run has failed. */
  readonly keep?: boolean;
  /** The program that the nodes run. Default: this package's. */
  readonly program?: string;
  /** But for the first, no fault begins later than this after clients began to send. Default: all of them are made. */
  readonly strikesMs?: number;
  /** Told what happens. */
  readonly onProgress: (text: string) => void;
}

export interface AttackFailure {
  readonly kind: FailureKind;
  readonly message: string;
}

export interface AttackReport {
  /** As far as it was carried out, or a little further. */
  readonly plan: Plan;
  readonly tally: Tally;
  /** What was done, and how often. */
  readonly happened: Readonly<Record<string, number>>;
  readonly permitted: readonly Permitted[];
  readonly tookMs: number;
  /** Where its history, logs and data are, if they were kept. */
  readonly folder?: string;
  readonly failure?: AttackFailure;
}

export type FailedAttack = AttackReport & { readonly failure: AttackFailure };

export function isFailed(report: AttackReport): report is FailedAttack {
  return report.failure !== undefined;
}

export async function attack(plan: Plan, ground: AttackGround): Promise<AttackReport> {
  const run = new Attack(plan, ground);
  return run.run();
}

class Attack {
  readonly #plan: Plan;
  readonly #ground: AttackGround;
  readonly #timeline = new Timeline(() => performance.now());
  readonly #history: HistoryRecorder;
  readonly #happened: Record<string, number> = {};
  readonly #beganMs = performance.now();
  #tally: Tally = { acknowledged: 0, unknown: 0, failed: 0, read: 0 };
  #permitted: readonly Permitted[] = [];
  /** Those that were begun. */
  #steps = 0;

  constructor(plan: Plan, ground: AttackGround) {
    this.#plan = plan;
    this.#ground = ground;
    mkdirSync(ground.folder, { recursive: true });
    const { patienceMs = PATIENCE_MS } = plan.options;
    this.#history = new HistoryRecorder(join(ground.folder, 'history.jsonl'), patienceMs, (operation) =>
      this.#timeline.take(operation),
    );
  }

  async run(): Promise<AttackReport> {
    let failure: AttackFailure | undefined;
    try {
      await this.#play();
    } catch (error) {
      failure = failureOf(error);
    } finally {
      this.#history.close();
    }
    const report = {
      plan: beginningOf(this.#plan, this.#steps),
      tally: this.#tally,
      happened: this.#happened,
      permitted: this.#permitted,
      tookMs: performance.now() - this.#beganMs,
      ...(failure !== undefined && { failure }),
    };
    this.#draw(report);
    return report;
  }

  #draw(report: AttackReport): void {
    const { plan } = report;
    const story = {
      title: `varve torture ${plan.options.level}, seed ${plan.seed}`,
      isFailed: isFailed(report),
      text: isFailed(report)
        ? attackFailureText(report, versionLine())
        : `${attackReplayLine(plan)}\nevery promise was kept`,
    };
    writeTimeline(this.#ground.folder, story, report, this.#timeline.data);
  }

  async #play(): Promise<void> {
    const { seed, options, nodes, partitions, steps } = this.#plan;
    const { folder, cleanup, program, keep = false, onProgress } = this.#ground;
    const { hasDisks, ...needs } = needsOf(steps);
    const cluster = await ProcessCluster.start(
      { nodes, partitions },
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
    const observer = new Observer(cluster, this.#history, this.#timeline);
    const attacked = this.#attack(cluster, options.records, onProgress);
    let keepsData = keep;
    try {
      await Promise.race([broken, attacked]);
      await this.#judge();
    } catch (error) {
      keepsData = true;
      // A strike that is under way would start nodes and mount disks that nobody ends any more.
      cluster.isGivenUp = true;
      await attacked.catch(() => {});
      throw error;
    } finally {
      await observer.stop();
      await cluster.close(keepsData);
    }
  }

  async #attack(cluster: ProcessCluster, records: number, onProgress: (text: string) => void): Promise<void> {
    const history = this.#history;
    for (const { topic, partition } of cluster.partitions) {
      history.write(partitionOf(topic, partition, cluster.nodeIds));
    }
    await cluster.serves();
    const workload = new Workload(cluster, history, new Prng(this.#plan.seed), records);
    workload.onBroken = cluster.onBroken;
    this.#tally = workload.tally;
    const count = (what: string, times = 1): void => {
      if (times === 0) return;
      this.#happened[what] = (this.#happened[what] ?? 0) + times;
    };
    try {
      const { steps } = this.#plan;
      const endMs = performance.now() + (this.#ground.strikesMs ?? Number.POSITIVE_INFINITY);
      for (const [i, step] of steps.entries()) {
        if (i > 0 && performance.now() >= endMs) break;
        onProgress(`${i + 1}: ${textOf(step)}`);
        await workload.more(RECORDS_BETWEEN);
        await delay(step.restMs);
        this.#steps++;
        await allOf(step.strikes.map((strike) => carryOut({ cluster, history, workload, count }, strike)));
      }
      onProgress('everything is mended: waiting until all is answered and all replicas are equal');
      await Promise.all(cluster.nodeIds.map((id) => cluster.answers(id)));
      await cluster.serves();
      recordOpenings(cluster, history, cluster.nodeIds);
      history.add({ op: 'heal' });
      await workload.reachesAll();
      await inTime(cluster, workload.stop(), 'the last answers');
      await cluster.settled();
      await workload.readAll();
    } finally {
      // Whoever does not end has been waited for above, or something else has failed before.
      await inTime(cluster, workload.close(), 'all clients to end').catch(() => {});
    }
    await recordReplicas(cluster, history);
  }

  async #judge(): Promise<void> {
    this.#history.close();
    this.#ground.onProgress('the history is judged');
    const { anomalies, permitted } = await checkHistoryFile(this.#history.path, { keep: 10 });
    this.#permitted = permitted;
    if (anomalies.length === 0) return;
    const lines = anomalies.map(
      ({ anomaly, partition, message, lines }) =>
        `${anomaly}: ${partition === undefined ? '' : `${partition}: `}${message} (lines ${lines.join(', ')})`,
    );
    throw new RunError('correctness', lines.join('\n'));
  }
}

function carryOut(arena: Arena, strike: Strike): Promise<void> {
  const nemesis = NEMESES[strike.nemesis];
  return excused(arena, nemesis.takesRecords ? strike.nodes : [], () => nemesis.strike(arena, strike));
}

function textOf({ strikes }: Step): string {
  return strikes.map(describeStrike).join(' + ');
}

async function inTime<T>({ patienceMs }: ProcessCluster, promise: Promise<T>, what: string): Promise<T> {
  const timer = new AbortController();
  const late = delay(patienceMs, undefined, { signal: timer.signal }).then(() => {
    throw new RunError('liveness', `waited ${patienceMs / 1000} s in vain for ${what}`);
  });
  late.catch(() => {});
  try {
    return await Promise.race([promise, late]);
  } finally {
    timer.abort();
  }
}

function failureOf(error: unknown): AttackFailure {
  if (error instanceof RunError) return { kind: error.kind, message: error.message };
  // A node that ended by itself says so with an error of ours; anything else is a mistake of this program.
  if (error instanceof VarveError) return { kind: 'crash', message: `${error.code}: ${error.message}` };
  throw error;
}
