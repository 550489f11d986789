/** A broker under test: its nodes run under strace with a load, or are restarted on images and read. */
import { realpathSync, rmSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import type { Cleanup } from '../../harness/cleanup.js';
import { signalProcess } from '../../harness/process-family.js';
import { CALL_MS, TargetCluster } from '../../harness/target/target-cluster.js';
import { ALONE_MS, untilListening } from '../failover/player.js';
import { RunError } from '../outcome/outcome.js';
import { type Image, readImage, whyNoImage, writeImage } from '../trace/data-directory.js';
import { rebootCommand } from '../trace/reboot.js';
import { TracedDisk } from '../trace/traced-disk.js';
import { type TracePlace, Tracer } from '../trace/tracer.js';
import { Clients, type Reading } from './clients.js';
import { graceOf, Ledger, NO_DEBT, NO_GRACE } from './ledger.js';
import { REFUSAL_MS, type Recording, type Scene, type Script, type Subject, type SubjectPlan } from './subject.js';
import { traceFailover } from './traced-failover.js';
import { divergenceOf, type Symptom, symptomOf } from './verdict.js';

/** The most sends with which a load waits for an injection to hit. */
const HIT_SENDS_MAX = 3000;
const IDLE_MS = 200;
/** strace slows a start severalfold. Once a broker has started under it, later starts get this many times the patience. */
const TRACED_PATIENCE = 4;

export class BrokerSubject implements Subject {
  readonly plan: SubjectPlan;
  readonly folder: string;
  readonly cluster: TargetCluster;
  /** Set once a majority has not worked without the other nodes, which no target promises. */
  whyNoMajority: string | undefined;
  hasDamagedNodeRefused = false;
  readonly #clients: Clients;
  readonly #wrappers: Map<number, string[]>;
  readonly #roots: readonly string[];
  readonly #whyNoImage: string | undefined;
  readonly #prepared: readonly Image[];
  /** False once the first recording has shown that there will be no images. */
  #needsData: boolean | undefined;
  #hasStarted = false;

  private constructor(plan: SubjectPlan, folder: string, cluster: TargetCluster, wrappers: Map<number, string[]>) {
    this.plan = plan;
    this.folder = folder;
    this.cluster = cluster;
    this.#clients = new Clients(cluster, plan.patienceMs);
    this.#wrappers = wrappers;
    this.#roots = cluster.contexts.map(({ node }) => node.data);
    this.#whyNoImage = this.#roots.map(whyNoImage).find(Boolean);
    this.#prepared = this.#whyNoImage === undefined ? this.#roots.map(readImage) : [];
    // The clients notice an exit, which is a result here.
    for (const id of cluster.nodeIds) cluster.node(id).onUnexpectedEnd = undefined;
  }

  /** @throws VarveError INVALID_CONFIG */
  static async create(plan: SubjectPlan, place: string, cleanup: Cleanup, ports?: number[][]): Promise<BrokerSubject> {
    const wrappers = new Map<number, string[]>();
    const wrap = (id: number, line: string[]): string[] => [...(wrappers.get(id) ?? []), ...line];
    // strace prints real paths.
    const folder = realpathSync(place);
    return new BrokerSubject(
      plan,
      folder,
      await TargetCluster.create({ ...plan, folder, cleanup, wrap, ports }),
      wrappers,
    );
  }

  get ports(): number[][] {
    return this.cluster.contexts.map(({ node }) => [node.port, node.peerPort, ...node.sparePorts]);
  }

  async whyBlind({ error }: Recording): Promise<string | undefined> {
    return error && `under strace, before any fault, ${error.message}`;
  }

  async record(script: Script): Promise<Recording> {
    const {
      scene = { images: this.#prepared, debt: NO_DEBT },
      injection,
      records,
      recordBytesMin = 0,
      idleMs = 0,
    } = script;
    const ledger = new Ledger(graceOf(this.plan), scene.debt);
    if (script.schedule) return this.#recordFailover(script, ledger);
    const tracers = this.#roots.map((root, i) => {
      const paths = injection?.paths?.map((path) => join(root, path));
      return new Tracer(this.#placeOf(i + 1), injection ? { ...injection, paths } : script.holds?.[i], this.#needsData);
    });
    const running = script.scene?.majority ?? this.cluster.nodeIds;
    let readyMs = Infinity;
    let error: RunError | undefined;
    this.#start(scene, tracers);
    try {
      const hasFailed = (): boolean =>
        injection !== undefined && injection.holdMs === undefined && tracers.some(({ hits }) => hits > 0);
      const patienceMs = this.plan.patienceMs * (this.#hasStarted ? TRACED_PATIENCE : 1);
      await this.#clients.of(running, patienceMs).ready(ledger, hasFailed);
      this.#hasStarted = true;
      if (hasFailed()) throw new RunError('liveness', 'a call failed during the start');
      readyMs = Date.now();
      const atStart = tracers.map(({ hits }) => hits);
      const isHit = (): boolean => injection?.when === undefined || tracers.every(({ hits }, i) => hits > atStart[i]!);
      let enough = ledger.entries.size + (script.sendsMax ?? HIT_SENDS_MAX);
      await this.#clients.of(running).load(ledger, recordBytesMin, () => {
        if (isHit()) enough = Math.min(enough, ledger.entries.size + records);
        const isRefusing = hasFailed() && Date.now() - ledger.lastAcknowledgedMs > REFUSAL_MS;
        return ledger.entries.size >= enough || isRefusing;
      });
      await delay(idleMs + IDLE_MS);
    } catch (cause) {
      if (!(cause instanceof RunError)) throw cause;
      error = cause;
    } finally {
      for (const tracer of tracers) tracer.stop();
    }
    const endMs = Date.now();
    await this.#killTraced(this.cluster.nodeIds);
    const disks: TracedDisk[] = [];
    for (const [i, tracer] of tracers.entries())
      disks.push(await tracer.finish(script.disks?.[i] ?? scene.images[i] ?? new Map()));
    const whyIncomplete = this.#whyNoImage ?? disks.map((disk) => disk.whyIncomplete).find(Boolean);
    this.#needsData ??= whyIncomplete === undefined;
    const hits = tracers.reduce((sum, { hits }) => sum + hits, 0);
    return { script, disks, ledger, readyMs, endMs, error, whyIncomplete, hits };
  }

  async #recordFailover(script: Script, ledger: Ledger): Promise<Recording> {
    const { cluster } = this;
    this.#start({ images: this.#prepared, debt: NO_DEBT, majority: [] });
    const nodes = {
      cluster,
      disks: this.#prepared.map((image, i) => new TracedDisk(i + 1, image)),
      kill: (ids: readonly number[]) => this.#killTraced(ids),
      start: (id: number): Tracer => {
        const [server, tracer] = [cluster.node(id), new Tracer(this.#placeOf(id), script.injection)];
        this.#wrappers.set(id, [...tracer.command]);
        server.start();
        tracer.follow(() => (server.isRunning ? server.pid : undefined));
        return tracer;
      },
    };
    return { script, ...(await traceFailover(nodes, ledger, script.schedule!, this.#aloneMs)) };
  }

  get #aloneMs(): number {
    return this.plan.outageMs ?? ALONE_MS;
  }

  #placeOf(node: number): TracePlace {
    const cwd = realpathSync(dirname(resolve(this.plan.file)));
    return { node, file: join(this.folder, `node-${node}.strace`), root: this.#roots[node - 1]!, cwd };
  }

  async check(scene: Scene): Promise<Symptom | undefined> {
    const { debt, majority, favorite } = scene;
    const ledger = new Ledger(NO_GRACE, debt);
    this.#clients.continueAfter(ledger);
    this.#start(favorite === undefined ? scene : { ...scene, majority: [favorite] });
    try {
      if (favorite !== undefined) await this.#favor(favorite, majority!);
      if (majority) await this.#joinAfter(majority, scene.damaged, ledger);
      // What the majority has just acknowledged must survive the return of the others.
      const owed = [
        ...debt.owed,
        ...ledger.acknowledged.map(([identity, { offset }]) => ({ identity, offset, was: 'acknowledged' })),
      ];
      const all = await this.#readAll({ ...scene, debt: { ...debt, owed } }, ledger);
      const sent = [...ledger.entries.keys()];
      // Under a setting that may lose records without a crash of all nodes, an election may have dropped a marker.
      const owesMarkers = graceOf(this.plan).kill < Infinity;
      const judge = (readings: readonly Reading[]): Symptom | undefined => {
        const symptoms = readings.map(({ served, markers }) => {
          const own = owesMarkers ? markers.map((identity) => ({ identity, was: 'acknowledged' })) : [];
          return symptomOf(served, { ...debt, sent, owed: [...owed, ...own] }, this.plan.promises);
        });
        const logs = readings.map(({ served }) => served);
        return symptoms.find((symptom) => symptom?.isLoss) ?? symptoms.find(Boolean) ?? divergenceOf(logs);
      };
      // The damaged node is read last, and a queue through one intact node.
      const spread = scene.damaged === undefined ? undefined : judge(all.slice(0, this.plan.nodes - 1));
      return spread ? { ...spread, hasSpread: true } : judge(all);
    } catch (error) {
      if (!(error instanceof RunError)) throw error;
      return { kind: error.kind, message: error.message };
    } finally {
      await this.cluster.kill(this.cluster.nodeIds);
    }
  }

  /** Pauses a node until its election timer is overdue, and resumes it once the rest of its majority has started. */
  async #favor(favorite: number, majority: readonly number[]): Promise<void> {
    const { cluster } = this;
    const rest = majority.filter((id) => id !== favorite);
    await untilListening(cluster, [favorite], this.#aloneMs);
    cluster.node(favorite).pause();
    await delay(this.#aloneMs);
    cluster.start(rest);
    await untilListening(cluster, rest, this.#aloneMs);
    cluster.node(favorite).resume();
  }

  /** Starts the other nodes once the majority has accepted records, and so has settled on a log. */
  async #joinAfter(majority: readonly number[], damaged: number | undefined, ledger: Ledger): Promise<void> {
    try {
      await this.#clients
        .of(majority, damaged === undefined ? this.plan.patienceMs : CALL_MS)
        .ready(ledger, () => false);
    } catch (error) {
      if (!(error instanceof RunError)) throw error;
      // A majority that depends on a damaged node does well to refuse.
      if (damaged === undefined && error.kind !== 'liveness') throw error;
      if (damaged === undefined) this.whyNoMajority = error.message;
    }
    this.cluster.start(this.cluster.nodeIds.filter((id) => !majority.includes(id)));
  }

  async #readAll({ debt, damaged }: Scene, ledger: Ledger): Promise<Reading[]> {
    const owed = debt.owed.map(({ identity }) => identity);
    const all = await this.#clients.of(this.cluster.nodeIds.filter((id) => id !== damaged)).readAll(ledger, owed);
    // A queue is empty after one reading.
    if (damaged === undefined || all[0]!.served[0]?.offset === undefined) return all;
    try {
      return [...all, ...(await this.#clients.of([damaged], CALL_MS).readAll(ledger, owed))];
    } catch (error) {
      if (!(error instanceof RunError)) throw error;
      this.hasDamagedNodeRefused = true;
      return all;
    }
  }

  #start({ images, hasRebooted, majority = this.cluster.nodeIds }: Scene, tracers: readonly Tracer[] = []): void {
    for (const [i, image] of images.entries()) writeImage(this.#roots[i]!, image);
    const reboot = hasRebooted ? rebootCommand(this.folder) : [];
    for (const id of this.cluster.nodeIds) {
      const server = this.cluster.node(id);
      rmSync(server.logFile, { force: true });
      this.#wrappers.set(id, [...reboot, ...(tracers[id - 1]?.command ?? [])]);
      if (majority.includes(id)) server.start();
      tracers[id - 1]?.follow(() => (server.isRunning ? server.pid : undefined));
    }
  }

  /** Kills strace last: a program that outlived it could change its files unseen. */
  async #killTraced(ids: readonly number[]): Promise<void> {
    const servers = ids.map((id) => this.cluster.node(id)).filter(({ isRunning }) => isRunning);
    for (const { pid } of servers) signalProcess(pid!, 'SIGSTOP');
    for (const { pid, pids } of servers) for (const other of pids) if (other !== pid) signalProcess(other, 'SIGKILL');
    await this.cluster.kill(ids);
  }
}
