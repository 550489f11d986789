/**
 * Measures the rows of the Kafka comparison table. The clusters that they need run throughout: Kafka, Varve for its own client, Varve for the
 * Java client, and the first and last again with TLS. Each workload has its own rounds, which cover all of its measurements.
 */
import { statfsSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { cpuMeter } from '../../harness/process-cost.js';
import { count, milliseconds } from '../../harness/report/format.js';
import { Progress } from '../../harness/report/progress.js';
import { VarveError } from '../../src/errors/errors.js';
import { captureEnvironment } from '../machine/environment.js';
import { commandLine, say, type Workspace } from '../machine/workspace.js';
import type { Environment } from '../result/result.js';
import { firstLoadSeconds, runRounds, type Timing } from '../round/rounds.js';
import { type Broker, type BrokerSession, type DriverLog, missingPart, startSessions } from './broker.js';
import { kafka, kafkaWithTls } from './kafka.js';
import { measureLoad, measureWrites, recordSources, untilStored } from './measurement.js';
import { type WarmUp, warmUp } from './warm-up.js';
import type { Figures, PeersPlan } from './result.js';
import {
  type Entry,
  entriesByWork,
  KAFKA,
  optionsOf,
  type SystemName,
  type TableRow,
  type Work,
} from './table-rows.js';
import { varveClient, varveKafka, varveKafkaWithTls } from './varve-brokers.js';
import { median } from '../../harness/statistics.js';
import { SustainedTopic } from './sustained-topic.js';

/** The size of the topic that consumers reread from the page cache. */
const CONSUMED_BYTES = 128 * 1024 * 1024;
const FILL_STEP_MS = 50;
const OVERHEAD_SECONDS = 2;
/** How long Kafka's maximum rate is probed, if no sustained load of this run has measured it. */
const PROBE_SECONDS = 10;
/** Scales down the warm-up of consumer loads, which run far less code than a replicated write. */
const CONSUMER_WARM_UP = 0.25;
/**
 * Scales the warm-up of the rows in which consumers reread a topic. They compare the servers' CPU time, which JIT compilation would
 * dominate after a short warm-up. Only the first such row without TLS and the first with TLS get the long warm-up, since the later rows run
 * the same code.
 */
const REREAD_WARM_UP = { first: 8, later: 1 };
/** Half of a production load's warm-up runs at this rate, which leaves CPU for the compilers. */
const WARM_UP_RATE = 2000;
/** In shorter slices, that warm-up would be mostly TLS handshakes. */
const PRODUCTION_SLICE_SECONDS = 25;
/** Keyed loads leave Kafka's compiler little CPU, so its warm-up is this many times as long. */
const KEYED_KAFKA_WARM_UP = 2.5;
/**
 * Servers count as idle when, for `ms`, they use at most `cores` and free no disk space. The wait times out after
 * `patience` times the length of a measurement.
 */
const IDLE = { cores: 0.4, ms: 120, patience: 5 };

export interface TableResult {
  readonly schema: 'varve-bench-table';
  readonly command: string;
  readonly environment: Environment;
  readonly versions: Partial<Record<SystemName, string | undefined>>;
  /** Varve's nodes for each of Kafka's brokers, if `--nodes-per-host` was given. */
  readonly nodesPerHost?: number | undefined;
  readonly seconds: number;
  /** Duration of one measurement that is not sustained. */
  readonly burstSeconds: number;
  /** By system, and for a workload that consumes by its name and its entry's. Absent in the results of earlier releases. */
  readonly warmUps?: Readonly<Record<string, WarmUp | undefined>>;
  /** The measured rounds, keyed by workload name and then by entry name. */
  readonly works: Readonly<Record<string, Readonly<Record<string, readonly Figures[]>>>>;
}

/**
 * Kafka has two setups, each of which needs a full warm-up. Varve's Kafka listener gets as long, since its Java client is as slow to
 * JIT-compile.
 */
const SYSTEMS: Readonly<Record<SystemName, Broker>> = {
  kafka: { ...kafka, warmUpFactor: 2 * kafka.warmUpFactor },
  varve: varveClient,
  listener: { ...varveKafka, warmUpFactor: 2 * kafka.warmUpFactor },
  kafkaTls: { ...kafkaWithTls, warmUpFactor: 2 * kafka.warmUpFactor },
  listenerTls: { ...varveKafkaWithTls, warmUpFactor: 2 * kafka.warmUpFactor },
};

const isReread = ({ consumes, producer }: Work): boolean => consumes && producer !== undefined;

export class TableRun {
  readonly #workspace: Workspace;
  readonly #plan: PeersPlan;
  readonly #works: ReadonlyMap<Work, readonly Entry[]>;
  readonly #source: ReturnType<typeof recordSources>;
  readonly #sessions = new Map<SystemName, BrokerSession>();
  readonly #warmUps: Record<string, WarmUp | undefined> = {};
  /** Kafka's sustained rate without fsync, by partition count, or by workload for the production loads. */
  readonly #kafkaRates = new Map<number | Work, number>();

  constructor(workspace: Workspace, plan: PeersPlan, rows: readonly TableRow[]) {
    this.#workspace = workspace;
    this.#plan = plan;
    this.#works = entriesByWork(rows);
    this.#source = recordSources(plan);
  }

  /** @throws VarveError INVALID_CONFIG if Kafka or Java is missing; any failure of a system */
  async execute(): Promise<TableResult> {
    const started = performance.now();
    const environment = captureEnvironment(this.#workspace.folder);
    await this.#start();
    for (const system of this.#sessions.keys()) await this.#warmUp(system);
    const kinds = [...this.#works].map(([{ name, sustained }, { length }]) => {
      const { rounds, seconds } = sustained ?? this.#plan;
      return [name, { count: rounds * length, expectedSeconds: seconds + OVERHEAD_SECONDS }];
    });
    const progress = new Progress(process.stderr, Object.fromEntries(kinds));
    const works: Record<string, TableResult['works'][string]> = {};
    for (const [work, entries] of this.#works) works[work.name] = await this.#measureWork(work, entries, progress);
    const versions = Object.fromEntries(
      [...this.#sessions].map(([name, { deployment }]) => [name, deployment.version]),
    );
    const seconds = (performance.now() - started) / 1000;
    return {
      schema: 'varve-bench-table',
      command: commandLine(),
      environment,
      versions,
      nodesPerHost: this.#plan.nodesPerHost,
      seconds,
      burstSeconds: this.#plan.seconds,
      warmUps: this.#warmUps,
      works,
    };
  }

  async #start(): Promise<void> {
    const { folder, cleanup } = this.#workspace;
    const needed = new Set([...this.#works.values()].flat().map(({ setup }) => setup.system));
    for (const system of needed) {
      const missing = missingPart(SYSTEMS[system], false);
      if (missing === undefined) continue;
      throw new VarveError('INVALID_CONFIG', `--table needs ${system}, but ${missing.reason}: ${missing.install}`);
    }
    for (const system of needed) {
      say(`starting ${SYSTEMS[system].name}…`);
      const context = { folder: join(folder, system), cleanup, say, nodesPerHost: this.#plan.nodesPerHost };
      const [session] = await startSessions(SYSTEMS[system], context);
      this.#sessions.set(system, session!);
    }
    await Promise.all(Array.from(this.#sessions.values(), (session) => session.connect()));
  }

  /** Warms a system up by writing with each setup and record size in turn. */
  async #warmUp(system: SystemName): Promise<void> {
    const { name, warmUpFactor } = SYSTEMS[system];
    const loads = [...this.#works].flatMap(([work, entries]) =>
      entries.filter(({ setup }) => setup.system === system).map((entry) => [work, entry] as const),
    );
    if (loads.every(([work]) => isReread(work))) return;
    const isKeyedKafka = system.startsWith('kafka') && loads.some(([{ clients }]) => clients);
    const seconds = firstLoadSeconds(this.#plan) * warmUpFactor * (isKeyedKafka ? KEYED_KAFKA_WARM_UP : 1);
    if (seconds > 0) say(`warming up ${name} until it is stable, in about ${seconds.toFixed(1)} s…`);
    const written = loads.filter(([{ consumes }]) => !consumes);
    const write = ([work, entry]: readonly [Work, Entry], timing: Timing): Promise<Figures> => {
      const keyedRate = work.clients && typeof work.rate === 'number' ? work.rate : undefined;
      const rate = work.shareOf ? WARM_UP_RATE : keyedRate;
      return this.#produce({ ...work, partitions: Math.min(work.partitions, 100) }, entry, timing, rate);
    };
    const sliceSeconds = loads.some(([{ readers }]) => readers) ? PRODUCTION_SLICE_SECONDS : undefined;
    this.#warmUps[system] = await warmUp(
      seconds,
      written.length > 0 ? written : loads.slice(0, 1),
      write,
      sliceSeconds,
    );
  }

  async #measureWork(work: Work, entries: readonly Entry[], progress: Progress): Promise<Record<string, Figures[]>> {
    const plan = this.#plan;
    const shared = work.shareOf && work.shareOf.share * this.#kafkaRates.get(work.shareOf.work)!;
    const rate = work.rate === 'half' ? (await this.#fullRate(work, entries)) / 2 : (work.rate ?? shared);
    const { sustained } = work;
    const topics = new Map(sustained ? entries.map((entry) => [entry, this.#sustainedTopic(work, entry, rate)]) : []);
    const filled = new Map<SystemName, DriverLog>();
    const consume = async (entry: Entry, seconds: number): Promise<Figures> => {
      const { system } = entry.setup;
      if (!filled.has(system)) filled.set(system, await this.#fill(work, entry));
      const load = await filled.get(system)!.consume({ call: entry.call ?? 'poll' });
      return (await measureLoad(this.#subject(work, entry), load, { ...plan, seconds })).figures;
    };
    for (const entry of work.consumes ? entries : []) {
      const seconds = firstLoadSeconds(plan) * this.#consumerWarmUp(work);
      // Rereading fills no disk, so a pass is one slice.
      this.#warmUps[`${work.name}: ${entry.name}`] = await warmUp(
        seconds,
        [entry],
        (each, timing) => consume(each, timing.seconds),
        seconds,
      );
    }

    const found = Object.fromEntries(entries.map(({ name }): [string, Figures[]] => [name, []]));
    const steps = entries.map((entry) => ({
      name: `${work.name}: ${entry.name}`,
      kind: work.name,
      measure: async () => {
        const figures = await (topics
          .get(entry)
          ?.measure(this.#source(work.recordBytes), sustained!.seconds, this.#workspace.folder) ??
          (work.consumes ? consume(entry, plan.seconds) : this.#produce(work, entry, plan, rate)));
        found[entry.name]!.push(figures);
        const outcome = `${count(figures.recordsPerSecond)} records/s`;
        return work.consumes ? outcome : `${outcome}, p99 ${milliseconds(figures.p99Ms)} ms`;
      },
    }));
    await runRounds(this.#workspace, {
      steps,
      rounds: (sustained ?? plan).rounds,
      progress,
      settle: () => this.#settle(),
    });
    for (const log of [...filled.values(), ...topics.values()]) await log.remove();
    if (sustained && (work.readers || !work.clients) && rate === undefined) {
      this.#kafkaRates.set(
        work.readers ? work : work.partitions,
        median(found[KAFKA.name]!.map(({ recordsPerSecond }) => recordsPerSecond)),
      );
    }
    return found;
  }

  #consumerWarmUp(work: Work): number {
    if (!isReread(work)) return CONSUMER_WARM_UP;
    const first = [...this.#works.keys()].find((other) => isReread(other) && other.hasTls === work.hasTls);
    return work === first ? REREAD_WARM_UP.first : REREAD_WARM_UP.later;
  }

  /** Waits for the servers to go idle: they keep deleting a topic after they have answered, which would slow the next measurement. */
  async #settle(): Promise<void> {
    const { folder } = this.#workspace;
    const servers = [...this.#sessions.values()].flatMap(({ deployment }) => deployment.servers);
    const pids = servers.flatMap((server) => server.pids);
    const deadline = performance.now() + IDLE.patience * Math.min(1, this.#plan.seconds) * 1000;
    for (let isBusy = true; isBusy && performance.now() < deadline; ) {
      const [meter, freeBlocks] = [cpuMeter(() => pids), statfsSync(folder).bfree];
      await delay(IDLE.ms);
      isBusy = (meter() ?? 0) > IDLE.cores || statfsSync(folder).bfree > freeBlocks;
    }
  }

  #sustainedTopic(work: Work, entry: Entry, rate?: number): SustainedTopic {
    return new SustainedTopic(this.#sessions.get(entry.setup.system)!, work, entry, rate);
  }

  async #fullRate(work: Work, entries: readonly Entry[]): Promise<number> {
    if (work.sustained) return this.#kafkaRates.get(work.partitions) ?? this.#probeKafka(work);
    const rates: number[] = [];
    for (const entry of entries) rates.push((await this.#produce(work, entry, this.#plan)).recordsPerSecond);
    if (Math.min(...rates) > 0) return Math.min(...rates);
    throw new VarveError('TIMEOUT', `${work.name}: nothing was acknowledged in the measured time; increase --seconds`);
  }

  async #probeKafka(work: Work): Promise<number> {
    const topic = this.#sustainedTopic(work, { name: KAFKA.name, setup: KAFKA });
    const figures = await topic.measure(this.#source(work.recordBytes), PROBE_SECONDS, this.#workspace.folder);
    await topic.remove();
    return figures.recordsPerSecond;
  }

  #subject(work: Work, { name, setup }: Entry): ReturnType<BrokerSession['subject']> {
    return this.#sessions.get(setup.system)!.subject({ name, options: optionsOf(work, setup) });
  }

  #produce(work: Work, entry: Entry, timing: Timing, rate?: number): Promise<Figures> {
    const { call } = entry;
    const shape = {
      producers: 1,
      window: work.window,
      ...(rate && { rate }),
      ...(call === 'send' && { call }),
      ...(work.sustained && { tail: work.readers ?? 1 }),
    };
    return measureWrites(this.#subject(work, entry), shape, this.#source(work.recordBytes), timing);
  }

  async #fill(work: Work, entry: Entry): Promise<DriverLog> {
    const subject = this.#subject(work, entry);
    const log = await subject.open();
    const load = await log.start({ producers: 1, window: work.window }, this.#source(work.recordBytes));
    // Short measurements, which serve only to try the command out, use a smaller topic.
    const wanted = (CONSUMED_BYTES * Math.min(1, this.#plan.seconds)) / work.recordBytes;
    for (let records = 0; records < wanted; ) records += (await load.measure(FILL_STEP_MS)).records;
    await untilStored(subject, log, (await load.stop()).acknowledged);
    return log;
  }
}
