/**
 * Measures the rows of the Kafka table. Three clusters run all the time: Kafka, Varve for its own client, and Varve for the Java
 * client. Each round of a work measures all its entries, and every second round runs backward.
 */
import { mkdirSync, statfsSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { compiled } from '../../harness/package-root.js';
import { count, milliseconds } from '../../harness/report/format.js';
import type { Progress } from '../../harness/report/progress.js';
import { VERSION } from '../../src/cluster/version.js';
import { VarveError } from '../../src/errors.js';
import { captureEnvironment } from '../machine/environment.js';
import { loadEvents, makeTemplates, RecordSource, runIdentity } from '../payload/record-source.js';
import type { Environment, LatencyMs } from '../result/result.js';
import { firstLoadSeconds } from '../round/first-load.js';
import { type Broker, type BrokerSession, type DriverLog, missingPart, startSessions } from './broker.js';
import { anonymousBytes, cpuMeter } from './cpu-meter.js';
import { kafka } from './kafka.js';
import type { RunningLoad } from './peer.js';
import { type PeersRunOptions, settleDisk } from './run.js';
import { varveKafka } from './varve-kafka.js';
import { startVarveNodes } from './varve-nodes.js';
import { type Entry, entriesByWork, type SystemName, type TableRow, type Work } from './table-rows.js';

/** What consumers read again and again, from the page cache. */
const CONSUMED_BYTES = 128 * 1024 * 1024;
const FILL_STEP_MS = 50;
/** A topic is written for no longer than this, so that the warm-up does not fill the disk. */
const WARM_UP_SLICE_SECONDS = 4;
/** The share of a warm-up that a consumer gets: it runs far less code than a replicated write. */
const CONSUMER_WARM_UP = 0.25;
/** A third of Kafka's. With large batches, a node's code runs so seldom that V8 takes half a minute to optimize it. */
const VARVE_WARM_UP = 6;
/** For `ms`, all servers together use no more `cores` and free no space. Awaited for at most `patience` times a measurement's length. */
const IDLE = { cores: 0.4, ms: 120, patience: 5 };
/** For Varve's client: about as large as that of the Java client's 512 MiB heap. */
const YOUNG_GENERATION = ['--min-semi-space-size=64', '--max-semi-space-size=64'];
/** Acknowledged records are readable within this time. */
const STORED_MS = 20_000;

export interface TableRound extends LatencyMs {
  readonly recordsPerSecond: number;
  /** CPU time per record; the server's is the sum over all nodes. */
  readonly serverCpuUs: number;
  readonly clientCpuUs: number;
  /** Resident memory of the largest node, without mapped files. */
  readonly nodeBytes: number;
}

export interface TableResult {
  readonly schema: 'varve-bench-table';
  readonly command: string;
  readonly environment: Environment;
  readonly versions: Partial<Record<SystemName, string | undefined>>;
  readonly seconds: number;
  /** Rounds, by the names of work and entry. */
  readonly works: Readonly<Record<string, Readonly<Record<string, readonly TableRound[]>>>>;
}

const varveClient: Broker = {
  ...varveKafka,
  name: 'varve',
  driver: () => ({
    folder: join('drivers', 'varve'),
    toolchain: { programs: [], install: '' },
    client: `varve ${VERSION}`,
    build: () => {},
    command: () => [process.execPath, ...YOUNG_GENERATION, compiled('bench/peers/varve-driver.js')],
  }),
  warmUpFactor: VARVE_WARM_UP,
  async start(_, context) {
    const { peers, servers } = await startVarveNodes('kafka', 3, context);
    const row = { name: 'Varve', ack: 'majority-disk', settings: '', isDefault: true } as const;
    return [{ address: peers.join(','), servers, version: VERSION, rows: () => [row] }];
  },
};

/** Kafka has two setups, each of which needs a row's warm-up. The listener's Java client needs as long as Kafka's. */
const SYSTEMS: Readonly<Record<SystemName, Broker>> = {
  kafka: { ...kafka, warmUpFactor: 2 * kafka.warmUpFactor },
  varve: varveClient,
  listener: { ...varveKafka, warmUpFactor: 2 * kafka.warmUpFactor },
};

class TableRun {
  readonly #options: PeersRunOptions;
  readonly #works: ReadonlyMap<Work, readonly Entry[]>;
  readonly #sessions = new Map<SystemName, BrokerSession>();

  constructor(options: PeersRunOptions, rows: readonly TableRow[]) {
    this.#options = options;
    this.#works = entriesByWork(rows);
  }

  async execute(): Promise<TableResult> {
    const { plan, folder, command } = this.#options;
    const started = performance.now();
    const environment = captureEnvironment(folder);
    await this.#start();
    for (const system of this.#sessions.keys()) await this.#warmUp(system);
    const steps = plan.rounds * [...this.#works.values()].flat().length;
    const progress = this.#options.progress({
      measurement: { count: steps, expectedSeconds: plan.seconds + plan.warmUpSeconds + 0.7 },
    });
    const works: Record<string, TableResult['works'][string]> = {};
    for (const [work, entries] of this.#works) works[work.name] = await this.#measureWork(work, entries, progress);
    progress.close();
    const versions = Object.fromEntries(
      [...this.#sessions].map(([name, { deployment }]) => [name, deployment.version]),
    );
    const seconds = (performance.now() - started) / 1000;
    return { schema: 'varve-bench-table', command, environment, versions, seconds, works };
  }

  close(): void {
    for (const session of this.#sessions.values()) session.close();
  }

  async #start(): Promise<void> {
    const { cleanup, say } = this.#options;
    const needed = new Set([...this.#works.values()].flat().map(({ setup }) => setup.system));
    for (const system of needed) {
      const missing = missingPart(SYSTEMS[system], false);
      if (missing === undefined) continue;
      throw new VarveError('INVALID_CONFIG', `--table needs ${system}, but ${missing.reason}: ${missing.install}`);
    }
    for (const system of needed) {
      const broker = SYSTEMS[system];
      const folder = join(this.#options.folder, system);
      say(`starting ${broker.name}…`);
      mkdirSync(folder);
      const [session] = await startSessions(broker, { folder, cleanup, say, address: undefined });
      this.#sessions.set(system, session!);
    }
    await Promise.all(Array.from(this.#sessions.values(), (session) => session.connect()));
  }

  /** Writes with one setup and record size after the other, so that nothing is measured while it is being compiled. */
  async #warmUp(system: SystemName): Promise<void> {
    const { name, warmUpFactor } = SYSTEMS[system];
    const seconds = firstLoadSeconds(this.#options.plan) * warmUpFactor;
    if (seconds === 0) return;
    this.#options.say(`warming up ${name} for ${seconds.toFixed(1)} s…`);
    const loads = [...this.#works].flatMap(([work, entries]) =>
      entries.filter(({ setup }) => setup.system === system).map((entry) => [work, entry] as const),
    );
    const written = loads.filter(([{ consumes }]) => !consumes);
    const chosen = written.length > 0 ? written : loads.slice(0, 1);
    const slices = chosen.length * Math.ceil(seconds / chosen.length / WARM_UP_SLICE_SECONDS);
    for (let i = 0; i < slices; i++) {
      const [work, entry] = chosen[i % chosen.length]!;
      await this.#produce(
        { ...work, partitions: Math.min(work.partitions, 100) },
        entry,
        undefined,
        0,
        seconds / slices,
      );
    }
  }

  async #measureWork(work: Work, entries: readonly Entry[], progress: Progress): Promise<Record<string, TableRound[]>> {
    const { plan } = this.#options;
    const rate = work.rate === 'half' ? (await this.#slowest(work, entries)) / 2 : work.rate;
    const filled = new Map<SystemName, DriverLog>();
    const measure = async (entry: Entry, seconds: number): Promise<TableRound> => {
      if (!work.consumes) return this.#produce(work, entry, rate, plan.warmUpSeconds, seconds);
      const { system } = entry.setup;
      if (!filled.has(system)) filled.set(system, await this.#fill(work, entry));
      const load = await filled.get(system)!.consume({ call: entry.call ?? 'poll' });
      return (await this.#measure(system, load, plan.warmUpSeconds, seconds)).round;
    };
    if (work.consumes) for (const entry of entries) await measure(entry, firstLoadSeconds(plan) * CONSUMER_WARM_UP);

    const rounds = Object.fromEntries(entries.map(({ name }): [string, TableRound[]] => [name, []]));
    for (let round = 0; round < plan.rounds; round++) {
      for (const entry of round % 2 === 0 ? entries : entries.toReversed()) {
        const name = `${work.name}, round ${round + 1}/${plan.rounds}  ${entry.name}`;
        progress.begin(name);
        await this.#settle();
        const measured = await measure(entry, plan.seconds);
        rounds[entry.name]!.push(measured);
        const outcome = `${count(measured.recordsPerSecond)} records/s`;
        progress.end(
          'measurement',
          name,
          work.consumes ? outcome : `${outcome}, p99 ${milliseconds(measured.p99Ms)} ms`,
        );
      }
    }
    for (const log of filled.values()) await log.remove();
    return rounds;
  }

  /** Servers go on deleting a topic after they have answered, which must not fall on the next entry. */
  async #settle(): Promise<void> {
    const { cleanup, plan, folder } = this.#options;
    const servers = [...this.#sessions.values()].flatMap(({ deployment }) => deployment.servers);
    const pids = servers.flatMap((server) => server.pids);
    const deadline = performance.now() + IDLE.patience * plan.seconds * 1000;
    for (let isBusy = true; isBusy && performance.now() < deadline; ) {
      const [meter, freeBlocks] = [cpuMeter(() => pids), statfsSync(folder).bfree];
      await delay(IDLE.ms);
      isBusy = (meter() ?? 0) > IDLE.cores || statfsSync(folder).bfree > freeBlocks;
    }
    await settleDisk(cleanup);
  }

  async #slowest(work: Work, entries: readonly Entry[]): Promise<number> {
    const { warmUpSeconds, seconds } = this.#options.plan;
    const rates: number[] = [];
    for (const entry of entries) {
      rates.push((await this.#produce(work, entry, undefined, warmUpSeconds, seconds)).recordsPerSecond);
    }
    if (Math.min(...rates) > 0) return Math.min(...rates);
    throw new VarveError('TIMEOUT', `${work.name}: nothing was acknowledged in the measured time; increase --seconds`);
  }

  async #open(work: Work, { setup, call }: Entry, rate?: number): Promise<{ log: DriverLog; load: RunningLoad }> {
    const { partitions, window, recordBytes } = work;
    const { payloadFile, seed } = this.#options.plan;
    const source = new RecordSource(makeTemplates(loadEvents(payloadFile), recordBytes), runIdentity(seed, 1));
    const options = { ...setup.options, ...(partitions === 1 && setup.forOnePartition), partitions };
    const log = await this.#sessions.get(setup.system)!.open({ options });
    const shape = { producers: 1, window, ...(rate && { rate }), ...(call === 'send' && { call }) };
    return { log, load: await log.start(shape, source) };
  }

  async #produce(
    work: Work,
    entry: Entry,
    rate: number | undefined,
    warmUpSeconds: number,
    seconds: number,
  ): Promise<TableRound> {
    const { log, load } = await this.#open(work, entry, rate);
    const { round, acknowledged } = await this.#measure(entry.setup.system, load, warmUpSeconds, seconds);
    await untilStored(entry, log, acknowledged);
    await log.remove();
    return round;
  }

  async #fill(work: Work, entry: Entry): Promise<DriverLog> {
    const { log, load } = await this.#open(work, entry);
    // Short measurements are for trying the command out.
    const wanted = (CONSUMED_BYTES * Math.min(1, this.#options.plan.seconds)) / work.recordBytes;
    for (let records = 0; records < wanted; ) records += (await load.measure(FILL_STEP_MS)).records;
    await untilStored(entry, log, (await load.stop()).acknowledged);
    return log;
  }

  async #measure(
    system: SystemName,
    load: RunningLoad,
    warmUpSeconds: number,
    seconds: number,
  ): Promise<{ round: TableRound; acknowledged: number }> {
    const { deployment, clientPid } = this.#sessions.get(system)!;
    const pids = deployment.servers.flatMap((server) => server.pids);
    await delay(warmUpSeconds * 1000);
    const meters = [cpuMeter(() => pids), cpuMeter(() => [clientPid])];
    const measured = await load.measure(seconds * 1000);
    const recordsPerSecond = measured.records / measured.seconds;
    const [serverCpuUs, clientCpuUs] = meters.map((cores) => (1e6 * (cores() ?? 0)) / recordsPerSecond) as [
      number,
      number,
    ];
    const nodeBytes = Math.max(0, ...pids.map(anonymousBytes));
    const { acknowledged, latency } = await load.stop();
    return { round: { recordsPerSecond, ...latency, serverCpuUs, clientCpuUs, nodeBytes }, acknowledged };
  }
}

/** An acknowledged record can be read, soon at least, or the figure is worth nothing. */
async function untilStored({ name }: Entry, log: DriverLog, acknowledged: number): Promise<void> {
  const deadline = performance.now() + STORED_MS;
  for (; ; await delay(FILL_STEP_MS)) {
    const stored = (await log.stored())!;
    if (stored >= acknowledged) return;
    if (performance.now() < deadline) continue;
    throw new VarveError('LOG_TRUNCATED', `${name} acknowledged ${acknowledged} records and holds ${stored}`);
  }
}

/** @throws VarveError INVALID_CONFIG if Kafka or Java is missing; any failure of a system */
export async function runTable(options: PeersRunOptions, rows: readonly TableRow[]): Promise<TableResult> {
  const run = new TableRun(options, rows);
  try {
    return await run.execute();
  } finally {
    run.close();
  }
}
