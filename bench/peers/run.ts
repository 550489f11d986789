/** Runs the same load on one system after another, including Varve, after checking what their acknowledgements guarantee. */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import type { VarveError } from '../../src/errors/errors.js';
import { count, milliseconds } from '../../harness/report/format.js';
import { inTime } from '../../harness/failure.js';
import { captureEnvironment } from '../machine/environment.js';
import { commandLine, say, type Workspace } from '../machine/workspace.js';
import { durabilityDoubts, fileSystemOf, readYardstick } from '../machine/yardstick.js';
import type { Environment } from '../result/result.js';
import { firstLoadSeconds, progressOf, runRounds, type Step } from '../round/rounds.js';
import { measureWrites, recordSources } from './measurement.js';
import { unsettledWarnings, type WarmUp, warmUp } from './warm-up.js';
import { PEERS } from './list.js';
import { ACK_CLASSES, type AckClass, type Contender, type Peer, type StartedPeer } from './peer.js';
import { type ContenderResult, isOneAtATime, type PeerRound, type PeersPlan, type PeersResult } from './result.js';
import { canCheck, checkSyncs, type SyncCheck } from './sync-check.js';
import { floor, varve } from './varve.js';

/** Extra time that a measurement gets beyond its load time. Without a limit, a client could wait forever. */
const ATTEMPT_MS = 180_000;
/** An fsync slower than this indicates that the disk is temporarily degraded. */
const SLOW_SYNC_MS = 0.3;

/** A benchmarked configuration and its results so far. */
interface Entrant {
  readonly peer: string;
  readonly started: StartedPeer;
  readonly contender: Contender;
  syncs?: SyncCheck;
  warmUp?: WarmUp | undefined;
  readonly rounds: PeerRound[][];
  /** A configuration that failed is not measured again. */
  failed: boolean;
}

export class PeersRun {
  readonly #workspace: Workspace;
  readonly #plan: PeersPlan;
  readonly #source: ReturnType<typeof recordSources>;
  readonly #started: StartedPeer[] = [];
  readonly #entrants: Entrant[] = [];
  readonly #missing: PeersResult['missing'][number][] = [];
  readonly #failures: string[] = [];
  readonly #warnings: string[] = [];

  constructor(workspace: Workspace, plan: PeersPlan) {
    this.#workspace = workspace;
    this.#plan = plan;
    this.#source = recordSources(plan);
  }

  async execute(): Promise<PeersResult> {
    const startedAt = new Date();
    const started = performance.now();
    const environment = captureEnvironment(this.#workspace.folder);
    for (const doubt of durabilityDoubts(fileSystemOf(this.#workspace.folder), readYardstick(this.#workspace.folder))) {
      this.#warnings.push(`No durable claim here: ${doubt}.`);
    }
    try {
      await this.#startAll();
      await this.#checkAll();
      await this.#firstLoads();
      const steps = this.#plan.loads.flatMap((_, load) => this.#entrants.map((entrant) => this.#step(entrant, load)));
      await runRounds(this.#workspace, {
        steps,
        rounds: this.#plan.rounds,
        progress: progressOf(steps.length, this.#plan),
      });
    } finally {
      // Errors on closing must not hide the result or the original failure.
      await Promise.allSettled(this.#started.map((peer) => peer.close?.()));
    }
    this.#warnDisturbed(environment);
    return {
      schema: 'varve-bench-peers',
      schemaVersion: 1,
      command: commandLine(),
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

  async #startAll(): Promise<void> {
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
    // Sort by acknowledgement guarantee, so that configurations that are compared with each other run consecutively.
    const classes = Object.keys(ACK_CLASSES) as AckClass[];
    this.#entrants.sort((a, b) => classes.indexOf(a.contender.ack) - classes.indexOf(b.contender.ack));
  }

  async #start(peer: Peer): Promise<void> {
    const folder = join(this.#workspace.folder, peer.name);
    mkdirSync(folder);
    const { cleanup } = this.#workspace;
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

  /** Checks each row's claimed durability against the fsyncs of its processes. */
  async #checkAll(): Promise<void> {
    if (!canCheck()) {
      this.#warnings.push('The fsync check was skipped: strace is not installed.');
      return;
    }
    say('checking which nodes fsync before a record is acknowledged…');
    for (const entrant of this.#entrants) {
      const { contender } = entrant;
      await this.#attempt(entrant, async () => {
        const log = await contender.open();
        const { folder, cleanup } = this.#workspace;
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

  async #firstLoads(): Promise<void> {
    for (const entrant of this.#entrants) {
      const { name, settings, warmUpFactor = 1 } = entrant.contender;
      const seconds = firstLoadSeconds(this.#plan) * warmUpFactor;
      if (seconds === 0 || entrant.failed) continue;
      say(`warming up ${name} (${settings}) until it is stable, in about ${seconds.toFixed(1)} s…`);
      entrant.warmUp = await warmUp(seconds, this.#plan.loads, (load, timing) =>
        this.#attempt(entrant, () => measureWrites(entrant.contender, load, this.#source(load.recordBytes), timing)),
      );
      this.#warnings.push(...unsettledWarnings(`${name} (${settings})`, entrant.warmUp));
    }
  }

  /** @param index an index into the plan's loads */
  #step(entrant: Entrant, index: number): Step {
    const load = this.#plan.loads[index]!;
    const name = `${entrant.contender.name}, ${load.recordBytes} B`;
    const measure: Step['measure'] = async (round, yardstickMs) => {
      const source = this.#source(load.recordBytes);
      const figures = await this.#attempt(entrant, () => measureWrites(entrant.contender, load, source, this.#plan));
      if (figures === undefined) return 'failed';
      if (figures.recordsPerSecond > 0) entrant.rounds[index]!.push({ round, yardstickMs, ...figures });
      else
        this.#warnings.push(
          `${name}, round ${round + 1}: nothing was acknowledged in the measured time; increase --seconds.`,
        );
      const rate = isOneAtATime(load) ? 'one at a time' : `${count(figures.recordsPerSecond)} records/s`;
      return `${rate}, p50 ${milliseconds(figures.p50Ms)} ms`;
    };
    return { name, measure };
  }

  /** Warns if machine load or a slow disk may have distorted the results. */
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

  /** A peer that fails is reported and skipped from then on. A failure of Varve, or lost records, fail the run. */
  async #attempt<T>(entrant: Entrant, work: () => Promise<T>): Promise<T | undefined> {
    if (entrant.failed) return undefined;
    try {
      return await inTime(work(), (this.#plan.warmUpSeconds + this.#plan.seconds) * 1000 + ATTEMPT_MS, 'an answer');
    } catch (error) {
      const { code, message } = error as VarveError;
      if (code === 'LOG_TRUNCATED') this.#failures.push(message);
      else if (entrant.contender.role !== 'peer') throw error;
      else {
        entrant.failed = true;
        this.#warnings.push(`${entrant.contender.name} was dropped after an error: ${message}`);
      }
      return undefined;
    }
  }
}

function resultOf({ peer, started: { version, client }, contender, syncs, warmUp, rounds }: Entrant): ContenderResult {
  const { name, ack, settings, isDefault, role } = contender;
  const optional = {
    ...(client !== undefined && { client }),
    ...(syncs !== undefined && { syncs }),
    ...(warmUp && { warmUp }),
  };
  return { peer, version, name, ack, settings, isDefault, role, ...optional, rounds };
}
