/**
 * Strikes a running target under load, and judges it by its promises. Before each fault there is something to lose.
 * After it every node must answer, and the records are counted, so that a loss is tied to its fault.
 */
import { appendFileSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import type { LostRecord } from '../../harness/target/losses.js';
import { OutOfReach, Striker, WINDOW_MS_MAX } from '../../harness/target/striker.js';
import type { TargetCluster } from '../../harness/target/target-cluster.js';
import { type Sent, TargetLoad } from '../../harness/target/target-load.js';
import { VarveError } from '../../src/errors/errors.js';
import type { Permitted } from '../checker/anomaly.js';
import { checkHistoryFile, checkHistoryStream } from '../checker/history-file.js';
import type { Operation } from '../checker/operation.js';
import { lastLogLines, type Played, stepLines } from '../failover/player.js';
import { generateSchedule } from '../failover/schedule.js';
import { eventsOf, type StoryEvent, storyLines } from '../failover/story.js';
import { causedBy, type Failure, failureOf, whyOutOfSpace } from '../outcome/blame.js';
import { Concessions } from '../outcome/concessions.js';
import { Timeline } from '../outcome/timeline.js';
import { HistoryRecorder } from '../processes/load/history-recorder.js';
import { describeStrike } from '../processes/plan.js';
import { anomalyLines, withLosses } from './anomalies.js';
import { isFailover, type LiveFault, TARGET_NEMESES, type TargetArena, type TargetStrike } from './faults.js';
import type { TargetReport } from './options.js';
import { QueueVerdict } from './queue-verdict.js';

const partition = 'log';
/** The number of copies of a record that the checker allows under `once: false`. */
const ATTEMPTS = 1000;
/** The most timeline marks per kind of anomaly. */
const MARKS_MAX = 10_000;
/** Reading a log after each fault takes quadratic time, so it gets this much and a share of the run. */
const AUDIT = { ms: 15_000, share: 0.25 } as const;
/** A server that has not stopped after this long may be waiting for its clients to leave. */
const DRAIN_MS = 2000;

export interface TrialResult extends Omit<TargetReport, 'setting' | 'seed' | 'replay'> {
  /** How many of the faults began. */
  readonly struck: number;
  /** The names of the findings that make up the failure. */
  readonly names: readonly string[];
  /** What the last fault played, if it was a failover. */
  readonly played: Played | undefined;
  /** The longest wait for the broker that has ended in time. */
  readonly longestWaitMs: number;
}

export class Trial {
  readonly timeline = new Timeline(() => performance.now());
  readonly #cluster: TargetCluster;
  readonly #folder: string;
  readonly #onProgress: (text: string) => void;
  readonly #history: HistoryRecorder;
  readonly #load: TargetLoad;
  readonly #queue: QueueVerdict;
  /** The time of each line of the history. */
  readonly #lineTimes: number[] = [];
  readonly #sendLines = new Map<string, number>();
  readonly #happened: Record<string, number> = {};
  /** Each strike names its fault before anything is noted. */
  readonly #concessions = new Concessions<LiveFault>('kill');
  readonly #striker: Striker;
  /** The faults that have begun. */
  readonly #struck: (TargetStrike & { readonly atMs: number })[] = [];
  readonly #names = new Set<string>();
  #permitted: readonly Permitted[] = [];
  #lost: number | undefined;
  #auditMs = 0;
  #played: Played | undefined;
  /** The history lines that show the first anomaly. */
  #cited: readonly number[] = [];
  #isCutShort = false;

  /** Starts the load. The history is written to `folder`. */
  constructor(cluster: TargetCluster, folder: string, recordsPerSecond: number, onProgress: (text: string) => void) {
    const { promises, nodeIds: replicas, patienceMs } = cluster;
    this.#cluster = cluster;
    this.#folder = folder;
    this.#onProgress = onProgress;
    this.#history = new HistoryRecorder(join(folder, 'history.jsonl'), patienceMs, (operation) =>
      this.#note(operation),
    );
    const { flush = 'sync', flushMs, killMs } = promises;
    const windows = { ...(flushMs !== undefined && { flushMs }), ...(killMs !== undefined && { killMs }) };
    this.#history.write({ op: 'partition', partition, replicas, flush, ...windows });
    this.#queue = new QueueVerdict(promises, replicas.length, this.timeline.data.beganMs);
    this.#load = new TargetLoad(cluster, recordsPerSecond, {
      sending: (value) => this.#load.isQueue && this.#queue.sending(value),
      sent: (send) => this.#record(send),
      read: (read) => this.#history.add({ op: 'poll', partition, ...read }),
      delivered: (delivery) => this.#queue.delivered(delivery, this.#load.losses),
      acking: (identity) => this.#queue.acking(identity),
      acked: (identity, begin) => this.#queue.acked(identity, begin),
    });
    this.#striker = new Striker(cluster, this.#load, (reason) => this.#doubt(reason));
  }

  /** Leaves the nodes killed. @throws VarveError INVALID_CONFIG */
  async run(strikes: readonly TargetStrike[]): Promise<TrialResult> {
    const error = await this.#attack(strikes).catch((error: unknown) => error);
    // Ends the calls in flight, so that every send is in the history.
    this.#cluster.module.failure.fail(new Error('the run is over'));
    await this.#load.stop();
    await this.#cluster.kill(this.#cluster.nodeIds);
    this.#history.close();
    if (error instanceof VarveError && error.code === 'INVALID_CONFIG') throw error;
    this.#onProgress('checking the history');
    const failures = [await this.#judge(), this.#blame(error)].filter((failure) => failure !== undefined);
    for (const { kind } of failures)
      if (kind !== 'correctness' || this.#names.size === 0) this.#names.add(`${this.#lastFault}:${kind}`);
    const message = [...failures.map((failure) => failure.message), ...this.#story()].join('\n');
    if ((this.#isCutShort || this.#struck.length < strikes.length) && error === undefined && failures.length === 0) {
      this.#concessions.note(
        'returned-records',
        'acknowledged records were missing after it, and returned later: a longer --patience may help',
      );
    }
    for (const what of this.#load.isQueue ? this.#queue.notTried : []) this.#concessions.note('weaker-fault', what);
    for (const warning of this.#striker.warnings) this.#concessions.note('unproven-files', warning);
    return {
      ...this.#concessions.report,
      tookMs: this.timeline.data.endMs,
      acknowledged: this.#load.acknowledged.size,
      ...(this.#lost !== undefined && { lost: this.#lost }),
      happened: this.#happened,
      struck: this.#struck.length,
      names: [...this.#names],
      played: this.#played,
      longestWaitMs: this.#cluster.longestWaitMs,
      permitted: this.#permitted,
      ...(failures[0] && { failure: { kind: failures[0].kind, message } }),
    };
  }

  /** The faults so far, and the steps of the last one if it was a failover. */
  #story(): string[] {
    const faults = this.#struck.map(
      (one) => `${this.#at(one.atMs).padStart(9)}  ${describeStrike({ ...one, nemesis: one.fault })}`,
    );
    if (this.#played === undefined) return ['', 'faults', ...faults];
    const steps = ['', `schedule of ${this.#lastFault}`, ...storyLines(this.#played.steps, this.#recordEvents())];
    return faults.length > 1 ? ['', 'faults', ...faults, ...steps] : steps;
  }

  /** The events of one record: the first whose send is among the history lines that show the first anomaly. */
  #recordEvents(): StoryEvent[] {
    if (this.#cited.length === 0) return [];
    const lines = readFileSync(this.#history.path, 'utf8').trimEnd().split('\n');
    const history = lines.map((line) => JSON.parse(line) as Operation);
    const send = this.#cited.map((line) => history[line - 1]).find((operation) => operation?.op === 'send');
    return send === undefined ? [] : eventsOf(String(send.value), history, this.#lineTimes);
  }

  #note(operation: Operation): void {
    this.#lineTimes.push(performance.now());
    this.timeline.take(operation);
    if (operation.op !== 'fault') return;
    const { fault, nodes = [], time: end, begin = end } = operation;
    const name = `fault ${this.#struck.length} (${this.#struck.at(-1)!.fault})`;
    const kind = fault === 'kill' || fault === 'power-cut' ? fault : 'other';
    this.#load.losses.struck({ kind, name, nodes: nodes.length, begin, end });
  }

  /** Records a send without its `node`, the client's contact node; the checker would take it for the leader. */
  #record({ node, note, ...send }: Sent): void {
    const { acks = 'all', ordered = true, once = true } = this.#cluster.promises;
    if (send.outcome === 'ok') this.timeline.sample(node, { partitions: [] });
    this.#history.add({
      ...({ op: 'send', partition, ...send, acks } as const),
      ...(!ordered && { producer: send.value }),
      ...(!once && { attempts: ATTEMPTS }),
      note: note === undefined ? `node ${node}` : `node ${node}: ${note}`,
    });
    this.#sendLines.set(send.value, this.#lineTimes.length);
  }

  async #attack(strikes: readonly TargetStrike[]): Promise<void> {
    await this.#load.started();
    for (const [i, strike] of strikes.entries()) {
      if (i > 0) await this.#audit();
      if (this.#isCutShort || this.#forbiddenLosses.length > 0 || this.#queue.anomalies.length > 0) break;
      // Check the history only after 1, 2, 4, … faults, which keeps the total cost linear.
      if (Number.isInteger(Math.log2(i)) && (await this.#hasAnomaly())) break;
      this.#onProgress(`${i + 1} of ${strikes.length}: ${describeStrike({ ...strike, nemesis: strike.fault })}`);
      await this.#strike(strike);
    }
    this.#history.add({ op: 'heal' });
    this.#onProgress(this.#load.isQueue ? 'emptying the queue' : 'reading the whole log through each node');
    this.#lost = await this.#load.finish();
  }

  async #strike(strike: TargetStrike): Promise<void> {
    const { fault, nodes, restMs } = strike;
    const nemesis = TARGET_NEMESES[fault];
    this.#concessions.fault = fault;
    const windowMs = this.#load.losses.windowMs({ kind: nemesis.crash ?? 'other', nodes: nodes.length });
    if (windowMs > WINDOW_MS_MAX) {
      const what = Number.isFinite(windowMs) ? `the last ${windowMs / 1000} s` : 'anything';
      this.#concessions.note(
        'weaker-fault',
        `whether recent records survive ${fault}, which the setting permits to lose ${what}`,
      );
    }
    await this.#striker.expose(nemesis.crash ?? 'other', nodes, restMs);
    this.#struck.push({ ...strike, atMs: performance.now() });
    if (nemesis.needsDisks) await this.#striker.proveOnDisks(nodes);
    this.#played = undefined;
    await nemesis.strike(this.#arena(strike), strike).finally(() => this.#saveSteps(fault));
    this.#load.resume();
    await this.#load.answers();
  }

  #saveSteps(fault: LiveFault): void {
    if (this.#played === undefined) return;
    appendFileSync(join(this.#folder, 'schedules.txt'), [fault, ...stepLines(this.#played.steps), ''].join('\n'));
  }

  async #audit(): Promise<void> {
    const beganMs = performance.now();
    // Without a reading in between, a later fault that may lose records would excuse what an earlier one has lost.
    const mayExcuse = this.#load.losses.windowMs({ kind: 'power-cut', nodes: this.#cluster.nodeIds.length }) > 0;
    const isTooLong = this.#auditMs > AUDIT.ms + AUDIT.share * (beganMs - this.#lineTimes[0]!);
    if (!this.#load.isQueue && !mayExcuse && isTooLong) {
      this.#concessions.note(
        'skipped-audit',
        'which fault caused each loss: the log was too long to read after every one',
      );
      return;
    }
    await this.#load.audit();
    this.#auditMs += performance.now() - beganMs;
  }

  get #forbiddenLosses(): LostRecord[] {
    return this.#load.losses.lost.filter(({ isExcused }) => !isExcused);
  }

  get #lastFault(): string {
    return this.#struck.at(-1)?.fault ?? 'start';
  }

  /** Checks the history so far. Ignores `stuck`, and reads of unknown records, whose sends may still be in flight. */
  async #hasAnomaly(): Promise<boolean> {
    this.#history.flush();
    const { anomalies } = await checkHistoryStream(Readable.from([readFileSync(this.#history.path)]));
    return anomalies.some(({ anomaly }) => anomaly !== 'corrupt-served' && anomaly !== 'stuck');
  }

  #arena({ fault, round, seed, schedule }: TargetStrike): TargetArena {
    const [target, load] = [this.#cluster, this.#load];
    return {
      target,
      load,
      striker: this.#striker,
      round,
      cluster: {
        nodeIds: target.nodeIds,
        network: target.network!,
        node: (id) => target.node(id),
        disk: (id) => target.disk(id),
        stop: (id) => this.#stop(id),
        answers: (id) => load.answers([id]),
      },
      history: this.#history,
      count: (what, times = 1) => this.#count(what, times),
      notApplied: (reason) => this.#doubt(reason),
      giveWay: (name, detail) => this.#concessions.note(name, detail),
      schedule: schedule ?? (isFailover(fault) ? generateSchedule(fault, target.nodeIds.length, seed).rounds : []),
      watch: (played) => {
        this.#played = played;
      },
      hasFailed: async () => {
        this.#isCutShort = this.#queue.anomalies.length > 0 || (await this.#hasAnomaly());
        return this.#isCutShort;
      },
    };
  }

  /**
   * Stops a node, and kills it if it is too slow. That kill is recorded in the history, since the setting may permit a kill to lose
   * records.
   */
  async #stop(id: number): Promise<void> {
    const cluster = this.#cluster;
    const deadlineMs = performance.now() + cluster.patienceMs;
    const timer = setTimeout(() => this.#load.setAway(id, true), DRAIN_MS);
    const warning = await cluster.stop(id).finally(() => clearTimeout(timer));
    this.#load.setAway(id, false);
    if (warning === undefined) return;
    const away = cluster.nodeIds.filter((other) => !cluster.node(other).isRunning);
    this.#history.add({ op: 'fault', fault: 'kill', nodes: away, begin: Math.min(deadlineMs, performance.now()) });
    this.#concessions.note('slow-stop', warning);
    this.#count('kills', 1);
    // The caller counts every stop as a clean restart. This stop ended in a kill, so one is subtracted.
    this.#count('clean restarts', -1);
  }

  #count(what: string, times: number): void {
    this.#happened[what] = (this.#happened[what] ?? 0) + times;
  }

  /** Marks the current fault as inconclusive. */
  #doubt(reason: string): undefined {
    return this.#concessions.note('missed-fault', reason);
  }

  #blame(error: unknown): Failure | undefined {
    if (error === undefined) return undefined;
    if (error instanceof OutOfReach) return this.#doubt(error.message);
    if (!(error instanceof VarveError) || !['TIMEOUT', 'CLOSED'].includes(error.code)) return failureOf(error);
    const kind = error.code === 'TIMEOUT' ? 'liveness' : 'crash';
    const message = kind === 'liveness' ? `${error.message}\n${lastLogLines(this.#cluster)}` : error.message;
    return causedBy(whyOutOfSpace(this.#folder), { kind, message });
  }

  async #judge(): Promise<Failure | undefined> {
    if (this.#history.writeError !== undefined) return failureOf(this.#history.writeError);
    const verdict = await checkHistoryFile(this.#history.path, { keep: MARKS_MAX });
    this.#permitted = verdict.permitted;
    // Skip `stuck`: the run's own timeouts check liveness, and report which node is stuck.
    const found = verdict.anomalies
      .filter(({ anomaly }) => anomaly !== 'stuck')
      .map((one) => ({ ...one, ms: this.#lineTimes[one.lines[0]! - 1]! }));
    const lost = this.#forbiddenLosses;
    const anomalies = withLosses(
      [...found, ...this.#queue.anomalies],
      lost,
      (value) => this.#sendLines.get(value)!,
      (value) => this.#load.copiesOf(value),
    );
    if (anomalies.length === 0) return undefined;
    this.#cited = anomalies[0]!.lines ?? [];
    for (const { anomaly, ms } of anomalies) this.timeline.mark(anomaly, ms);
    // Losses are sought after each fault. Other anomalies may be noticed several faults later.
    for (const { anomaly } of anomalies)
      this.#names.add(`${anomaly === 'lost-write' ? this.#lastFault : 'history'}:${anomaly}`);
    const lines = anomalyLines(anomalies, lost.length > 0 ? {} : verdict.counts, (ms) => this.#at(ms));
    return { kind: 'correctness', message: lines.join('\n') };
  }

  #at(ms: number): string {
    return `${((ms - this.timeline.data.beganMs) / 1000).toFixed(1)} s`;
  }
}
