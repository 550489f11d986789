/**
 * The same load on one system after another, in rounds: all servers run all the time, each round
 * goes through all rows, and every second one backward, so that a slow spell of the machine does not fall on one row alone.
 */
import { once } from 'node:events';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { VarveError } from '../../src/errors.js';
import type { Cleanup } from '../../harness/cleanup.js';
import { captureEnvironment } from '../machine/environment.js';
import { firstLoadSeconds } from '../round/first-load.js';
import {
  loadEvents,
  makeTemplates,
  RecordSource,
  type RecordTemplates,
  runIdentity,
} from '../payload/record-source.js';
import type { Progress, StepKinds } from '../../harness/report/progress.js';
import { count, milliseconds } from '../../harness/report/format.js';
import type { Environment } from '../result/result.js';
import { durabilityDoubts, fileSystemOf, Yardstick } from '../machine/yardstick.js';
import { anonymousBytes, cpuMeter } from './cpu-meter.js';
import { PEERS } from './list.js';
import { ACK_CLASSES, type AckClass, type Contender, type EmptyLog, type Peer, type StartedPeer } from './peer.js';
import {
  type ContenderResult,
  isOneAtATime,
  type LoadShape,
  type PeerRound,
  PEERS_SCHEMA,
  PEERS_SCHEMA_VERSION,
  type PeersPlan,
  type PeersResult,
} from './result.js';
import { canCheck, checkSyncs, type SyncCheck } from './sync-check.js';
import { floor, varve } from './varve.js';

/** For all of a measurement besides its load: a client that is never answered may wait for ever. */
const ATTEMPT_MS = 180_000;
/** The load before the first round is cut into slices, each on a new topic, so that it does not fill the disk. */
const FIRST_LOAD_SLICE_SECONDS = 5;
/** Some count what they hold now and then. */
const STORED_MS = 20_000;
const STORED_POLL_MS = 20;
/** A disk in its quick state is below. */
const SLOW_SYNC_MS = 0.3;

export interface PeersRunOptions {
  readonly plan: PeersPlan;
  readonly command: string;
  /** Where the servers keep their data: an existing folder. */
  readonly folder: string;
  readonly cleanup: Cleanup;
  readonly progress: (kinds: StepKinds) => Progress;
  readonly say: (line: string) => void;
}

/** A row, and what was found of it so far. */
interface Entrant {
  readonly peer: string;
  readonly started: StartedPeer;
  readonly contender: Contender;
  syncs?: SyncCheck;
  readonly rounds: PeerRound[][];
  /** It broke down: no more of it. */
  failed: boolean;
}

class PeersRun {
  readonly #options: PeersRunOptions;
  readonly #plan: PeersPlan;
  readonly #templates: ReadonlyMap<number, RecordTemplates>;
  readonly #yardstick: Yardstick;
  readonly #started: StartedPeer[] = [];
  readonly #entrants: Entrant[] = [];
  readonly #missing: PeersResult['missing'][number][] = [];
  readonly #failures: string[] = [];
  readonly #warnings: string[] = [];
  #sources = 0;

  constructor(options: PeersRunOptions) {
    this.#options = options;
    this.#plan = options.plan;
    const events = loadEvents(options.plan.payloadFile);
    const sizes = new Set(options.plan.loads.map((load) => load.recordBytes));
    this.#templates = new Map([...sizes].map((size) => [size, makeTemplates(events, size)]));
    this.#yardstick = new Yardstick(options.folder);
  }

  async execute(): Promise<PeersResult> {
    const startedAt = new Date();
    const started = performance.now();
    const environment = captureEnvironment(this.#options.folder);
    for (const doubt of durabilityDoubts(fileSystemOf(this.#options.folder), this.#yardstick.read())) {
      this.#warnings.push(`No durable claim here: ${doubt}.`);
    }
    await this.#startAll();
    await this.#checkAll();
    await this.#firstLoads();
    await this.#measureAll();
    this.#warnDisturbed(environment);
    return {
      schema: PEERS_SCHEMA,
      schemaVersion: PEERS_SCHEMA_VERSION,
      command: this.#options.command,
      startedAt: startedAt.toISOString(),
      seconds: (performance.now() - started) / 1000,
      plan: this.#plan,
      environment,
      contenders: this.#entrants.filter(({ failed }) => !failed).map(resultOf),
      missing: this.#missing,
      failures: this.#failures,
      warnings: this.#warnings,
    };
  }

  async close(): Promise<void> {
    for (const peer of this.#started) await peer.close();
    this.#yardstick.close();
  }

  async #startAll(): Promise<void> {
    const { say } = this.#options;
    const wanted = PEERS.filter((peer) => this.#plan.peers.includes(peer.name));
    const present = wanted.filter((peer) => {
      const missing = peer.missing(this.#plan.addresses[peer.name] !== undefined);
      if (missing === undefined) return true;
      this.#missing.push({ peer: peer.name, ...missing });
      say(`skipping ${peer.name}: ${missing.reason}`);
      return false;
    });
    for (const peer of [varve, floor, ...present]) {
      say(`starting ${peer.name}…`);
      await this.#start(peer);
    }
    // Neighbours are compared with each other.
    const classes = Object.keys(ACK_CLASSES) as AckClass[];
    this.#entrants.sort((a, b) => classes.indexOf(a.contender.ack) - classes.indexOf(b.contender.ack));
  }

  async #start(peer: Peer): Promise<void> {
    const folder = join(this.#options.folder, peer.name);
    mkdirSync(folder);
    const { cleanup, say } = this.#options;
    try {
      const started = await peer.start({ folder, cleanup, say, address: this.#plan.addresses[peer.name] });
      this.#started.push(started);
      if (this.#plan.addresses[peer.name] !== undefined) {
        this.#warnings.push(
          `${peer.name} runs outside the benchmark: its fsync behaviour and server CPU were not measured.`,
        );
      }
      for (const contender of started.contenders) {
        const rounds = this.#plan.loads.map(() => []);
        this.#entrants.push({ peer: peer.name, started, contender, rounds, failed: false });
      }
    } catch (error) {
      if (peer === varve || peer === floor) throw error;
      this.#warnings.push(`${peer.name} was skipped because it did not start: ${(error as Error).message}`);
    }
  }

  /** Holds what each row says of its acknowledgements against what its processes do. */
  async #checkAll(): Promise<void> {
    if (!canCheck()) {
      this.#warnings.push('The fsync check was skipped: strace is not installed.');
      return;
    }
    this.#options.say('checking which nodes fsync before a record is acknowledged…');
    for (const entrant of this.#entrants) {
      const { contender } = entrant;
      await this.#attempt(entrant, async () => {
        const log = await contender.open();
        const { folder, cleanup } = this.#options;
        const source = this.#source(this.#plan.loads[0]!.recordBytes);
        const syncs = await checkSyncs(contender, log, source, folder, cleanup);
        await log.remove();
        if (syncs === undefined) return;
        entrant.syncs = syncs;
        if (syncs.nodes < syncs.expected) {
          this.#failures.push(
            `${contender.name} should acknowledge a record once it is ${ACK_CLASSES[contender.ack]}, but only ${syncs.nodes} of the ${syncs.expected} required nodes had fsynced`,
          );
        }
      });
    }
  }

  /** Runs every load on every row, so that none is measured while its code is still being compiled. */
  async #firstLoads(): Promise<void> {
    const { loads } = this.#plan;
    for (const entrant of this.#entrants) {
      const { name, settings, warmUpFactor = 1 } = entrant.contender;
      const seconds = firstLoadSeconds(this.#plan) * warmUpFactor;
      if (seconds === 0 || entrant.failed) continue;
      this.#options.say(`warming up ${name} (${settings}) for ${seconds.toFixed(1)} s…`);
      const slices = loads.length * Math.ceil(seconds / loads.length / FIRST_LOAD_SLICE_SECONDS);
      for (let i = 0; i < slices && !entrant.failed; i += 1) {
        await this.#attempt(entrant, async () => {
          await this.#measure(entrant.contender, loads[i % loads.length]!, 0, 0, seconds / slices);
        });
      }
    }
  }

  async #measureAll(): Promise<void> {
    const { rounds, loads, seconds, warmUpSeconds } = this.#plan;
    const steps = rounds * loads.length * this.#entrants.length;
    const progress = this.#options.progress({
      measurement: { count: steps, expectedSeconds: seconds + warmUpSeconds + 0.7 },
    });
    for (let round = 0; round < rounds; round += 1) {
      for (const [index, load] of loads.entries()) {
        const order = round % 2 === 0 ? this.#entrants : this.#entrants.toReversed();
        for (const entrant of order) {
          if (entrant.failed) continue;
          const name = `round ${round + 1}/${rounds}  ${entrant.contender.name}, ${load.recordBytes} B`;
          progress.begin(name);
          await this.#attempt(entrant, async () => {
            const measured = await this.#measure(entrant.contender, load, round, warmUpSeconds, seconds);
            if (measured.recordsPerSecond === 0) {
              this.#warnings.push(`${name}: nothing was acknowledged in the measured time; increase --seconds.`);
            } else {
              entrant.rounds[index]!.push(measured);
            }
            const wait = `p50 ${milliseconds(measured.p50Ms)} ms`;
            const rate = `${count(measured.recordsPerSecond)} records/s, ${wait}`;
            progress.end('measurement', name, isOneAtATime(load) ? `one at a time, ${wait}` : rate);
          });
        }
      }
    }
    progress.close();
  }

  /** Says where the machine, and not the systems, may have made the figures. */
  #warnDisturbed({ loadAverage, cores }: Environment): void {
    if (loadAverage > cores) {
      this.#warnings.push(
        `The load average was ${loadAverage.toFixed(1)} on ${cores} cores when the run began. A busy machine favours systems with more threads.`,
      );
    }
    const rounds = this.#entrants.flatMap((entrant) => entrant.rounds.flat());
    const slow = rounds.filter(({ yardstickMs }) => yardstickMs > SLOW_SYNC_MS).length;
    if (slow > 0) {
      this.#warnings.push(
        `The fsync latency was above ${SLOW_SYNC_MS} ms before ${slow} of ${rounds.length} measurements.`,
      );
    }
  }

  async #measure(
    contender: Contender,
    load: LoadShape,
    round: number,
    warmUpSeconds: number,
    seconds: number,
  ): Promise<PeerRound> {
    await settleDisk(this.#options.cleanup);
    const yardstickMs = this.#yardstick.read().medianMs;
    const log = await contender.open();
    try {
      const running = await log.start(load, this.#source(load.recordBytes));
      await delay(warmUpSeconds * 1000);
      const clientPid = contender.clientPid ?? process.pid;
      const serverPids = (): number[] =>
        contender
          .processes()
          .flat()
          .filter((pid) => pid !== clientPid);
      const serverMeter = cpuMeter(serverPids);
      const clientMeter = cpuMeter(() => [clientPid]);
      const measured = await running.measure(seconds * 1000);
      const [clientCores, serverCores] = [clientMeter(), serverMeter()];
      const nodeBytes = Math.max(0, ...serverPids().map(anonymousBytes));
      const { acknowledged, latency } = await running.stop();
      await this.#checkStored(contender, log, acknowledged);
      const recordsPerSecond = measured.records / measured.seconds;
      return {
        round,
        recordsPerSecond,
        yardstickMs,
        ...latency,
        ...(serverCores !== undefined && { serverCpuUs: (1e6 * serverCores) / recordsPerSecond }),
        ...(nodeBytes > 0 && { nodeBytes }),
        ...(clientCores !== undefined && { clientCpuUs: (1e6 * clientCores) / recordsPerSecond }),
      };
    } finally {
      await log.remove();
    }
  }

  /** An acknowledged record can be read, soon at least, or the figure is worth nothing. */
  async #checkStored(contender: Contender, log: EmptyLog, acknowledged: number): Promise<void> {
    const deadline = performance.now() + STORED_MS;
    let stored = await log.stored();
    while (stored !== undefined && stored < acknowledged && performance.now() < deadline) {
      await delay(STORED_POLL_MS);
      stored = await log.stored();
    }
    if (stored === undefined || stored >= acknowledged) return;
    this.#failures.push(`${contender.name} acknowledged ${acknowledged} records and holds ${stored}`);
  }

  /** What breaks down is left out from then on, and said; the others go on. Varve must not. */
  async #attempt(entrant: Entrant, work: () => Promise<void>): Promise<void> {
    try {
      await inTime(work(), (this.#plan.warmUpSeconds + this.#plan.seconds) * 1000 + ATTEMPT_MS);
    } catch (error) {
      if (entrant.contender.role !== 'peer') throw error;
      entrant.failed = true;
      this.#warnings.push(`${entrant.contender.name} was dropped after an error: ${(error as Error).message}`);
    }
  }

  #source(recordBytes: number): RecordSource {
    this.#sources += 1;
    const templates = this.#templates.get(recordBytes) as RecordTemplates;
    return new RecordSource(templates, runIdentity(this.#plan.seed, this.#sources));
  }
}

/** What one row left in the page cache is written out before the next one is measured. */
export async function settleDisk(cleanup: Cleanup): Promise<void> {
  const child = cleanup.spawn('sync', [], { stdio: 'ignore' });
  await Promise.race([once(child, 'exit'), once(child, 'error')]);
}

async function inTime(work: Promise<void>, ms: number): Promise<void> {
  const giveUp = new AbortController();
  const late = delay(ms, undefined, { signal: giveUp.signal }).then(() => {
    throw new VarveError('TIMEOUT', `no answer for ${ms / 1000} s`);
  });
  late.catch(() => {});
  try {
    await Promise.race([work, late]);
  } finally {
    giveUp.abort();
  }
}

function resultOf({ peer, started: { version, client }, contender, syncs, rounds }: Entrant): ContenderResult {
  const { name, ack, settings, isDefault, role } = contender;
  const optional = { ...(client !== undefined && { client }), ...(syncs !== undefined && { syncs }) };
  return { peer, version, name, ack, settings, isDefault, role, ...optional, rounds };
}

export async function runPeers(options: PeersRunOptions): Promise<PeersResult> {
  const run = new PeersRun(options);
  let result: PeersResult;
  try {
    result = await run.execute();
  } catch (error) {
    // Why it failed matters more than what then cannot be closed.
    await run.close().catch(() => {});
    throw error;
  }
  await run.close();
  return result;
}
