/** One system's run of `npm run measure -- streams`. Every read is checked, and every figure is the server's. */
import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import type { Cleanup } from '../../harness/cleanup.js';
import { freePorts } from '../../harness/free-ports.js';
import { Prng } from '../../harness/prng.js';
import { memoryBytes, processStat } from '../../harness/process-cost.js';
import { inParallel } from '../../src/concurrency/in-parallel.js';
import { startServer } from '../peers/server.js';
import { diskBytes } from './level-comparison.js';
import type { StreamsClient, System } from './streams-systems.js';

export const RECORDS_PER_STREAM = 10;
const MIB = 2 ** 20;
const VALUE_BYTES = 200;
const REQUEST_RECORDS = 250;
const CALLS = { reads: 20_000, readers: 16, appends: 20_000, writers: 64, races: 200 };
/** A phase of reads or appends begins no call after this long, and reports the cost of those that it has made. */
const PHASE_MS = 10_000;
/** The wait for disk space to be freed after a deletion. It exceeds two minutes, the interval at which NATS compacts its blocks. */
const RECLAIM = { pollMs: 5000, maxMs: 140_000 };
const START_MS = 300_000;
const TICKS_PER_SECOND = 100;
const NOISE = randomBytes(16 * MIB);

export interface RoundOptions {
  readonly streams: number;
  readonly idleS: number;
  readonly delete?: true;
}

export type Report = (label: string, figure: string) => void;

/** The first digit names a tenth of the streams, which a wildcard can delete. */
const nameOf = (stream: number): string => `${stream % 10}.${String(stream).padStart(7, '0')}`;
const indexes = (length: number): number[] => Array.from({ length }, (_, i) => i);

function recordOf(stream: number, number: number): Buffer {
  const at = ((stream * (RECORDS_PER_STREAM + 2) + number) * 211) % (NOISE.length - VALUE_BYTES);
  return NOISE.subarray(at, at + VALUE_BYTES);
}

export async function measure(system: System, options: RoundOptions, cleanup: Cleanup, report: Report): Promise<void> {
  const folder = cleanup.folder();
  const data = join(folder, 'data');
  mkdirSync(data);
  const [port] = (await freePorts(1)) as [number];
  const [command, ...args] = system.command(port, folder) as [string, ...string[]];
  const server = startServer({ name: 'server', command, args, folder }, cleanup);
  const connect = async (isNew: boolean): Promise<StreamsClient> => {
    for (const deadline = performance.now() + START_MS; ; await delay(100)) {
      try {
        return await system.connect(port, isNew);
      } catch (error) {
        if (server.failure !== undefined || performance.now() > deadline) throw server.failure ?? error;
      }
    }
  };
  // Costs are summed over all of the server's processes, since Redis rewrites its append-only file in a child process.
  const sumOf = (read: (pid: number) => number): number => server.pids.reduce((sum, pid) => sum + read(pid), 0);
  const cpuS = (): number => sumOf((pid) => processStat(pid)?.cpuTicks ?? 0) / TICKS_PER_SECOND;
  const cpuUsPerCall = async (work: () => Promise<number>): Promise<string> => {
    const before = cpuS();
    const calls = await work();
    return ((1e6 * (cpuS() - before)) / calls).toFixed(0);
  };

  const load = new Load(options.streams, await connect(true));
  const startCpuS = cpuS();
  await load.fill();
  report('load, CPU s', (cpuS() - startCpuS).toFixed(1));
  await delay(1000 * options.idleS);
  const diskMib = diskBytes(data) / MIB;
  report('anonymous memory after the load, MiB', (sumOf(memoryBytes) / MIB).toFixed(0));
  report('disk after the load, MiB', diskMib.toFixed(0));
  report(`read ${RECORDS_PER_STREAM} records, CPU µs`, await cpuUsPerCall(() => load.readAtRandom()));
  report('conditional append, CPU µs', await cpuUsPerCall(() => load.append(0, CALLS.appends, 1)));
  await load.append(CALLS.appends, CALLS.races, 2);

  await load.client.close();
  await server.kill();
  server.start();
  load.client = await connect(false);
  await load.check(0);
  report('restart after a kill, CPU s', cpuS().toFixed(2));

  if (options.delete) {
    await load.deleteNineTenths();
    report('disk after deleting nine tenths, MiB', (await settledDiskMib(data, diskMib / 4)).toFixed(0));
    await inParallel(indexes(100), CALLS.readers, (stream) => load.check(stream));
  }
  await load.client.close();
}

/** @returns how many of the calls were made within `PHASE_MS` */
async function phase(count: number, width: number, call: (i: number) => Promise<void>): Promise<number> {
  const deadline = performance.now() + PHASE_MS;
  let made = 0;
  await inParallel(indexes(count), width, async (i) => {
    if (performance.now() > deadline) return;
    made++;
    await call(i);
  });
  return made;
}

/** Returns the disk use once it is below `belowMib` and has stopped changing, or else after `RECLAIM.maxMs`. */
async function settledDiskMib(data: string, belowMib: number): Promise<number> {
  let last = 0;
  for (let waitedMs = 0; ; waitedMs += RECLAIM.pollMs) {
    const mib = diskBytes(data) / MIB;
    if ((mib === last && mib < belowMib) || waitedMs >= RECLAIM.maxMs) return mib;
    last = mib;
    await delay(RECLAIM.pollMs);
  }
}

/** The calls of a round, and what each stream must hold after them. */
class Load {
  client: StreamsClient;
  readonly #streams: number;
  readonly #tokens: Float64Array;
  readonly #lengths: Uint32Array;

  constructor(streams: number, client: StreamsClient) {
    this.client = client;
    this.#streams = streams;
    this.#tokens = new Float64Array(streams);
    this.#lengths = new Uint32Array(streams).fill(RECORDS_PER_STREAM);
  }

  /** Each pass visits all streams in a scattered order, so the records of a stream are far apart. */
  async fill(): Promise<void> {
    for (let number = 1; number <= RECORDS_PER_STREAM; number++) {
      for (let from = 0; from < this.#streams; from += REQUEST_RECORDS) {
        const count = Math.min(REQUEST_RECORDS, this.#streams - from);
        const chosen = indexes(count).map((i) => this.#scattered(from + i + number * 7919));
        const records = chosen.map((stream) => ({ stream: nameOf(stream), number, value: recordOf(stream, number) }));
        const tokens = await this.client.load(records);
        for (const [i, stream] of chosen.entries()) this.#tokens[stream] = tokens[i]!;
      }
    }
  }

  readAtRandom(): Promise<number> {
    const random = new Prng(1);
    return phase(CALLS.reads, CALLS.readers, () => this.check(random.below(this.#streams)));
  }

  /**
   * Appends one record to each of `count` streams. Each gets `rivals` concurrent conditional appends, of which exactly one must succeed.
   */
  append(from: number, count: number, rivals: number): Promise<number> {
    return phase(count, CALLS.writers, async (i) => {
      const stream = this.#scattered(from + i);
      const value = recordOf(stream, this.#lengths[stream]! + 1);
      const attempts = indexes(rivals).map(() => this.client.appendIf(nameOf(stream), this.#tokens[stream]!, value));
      const won = (await Promise.all(attempts)).filter((token) => token !== false);
      assert.equal(won.length, 1, `the appends to stream ${stream} that won`);
      this.#tokens[stream] = won[0]!;
      this.#lengths[stream]!++;
    });
  }

  async check(stream: number): Promise<void> {
    const values = await this.client.read(nameOf(stream), 2 * RECORDS_PER_STREAM);
    const isRight = values.every((value, i) => value.equals(recordOf(stream, i + 1)));
    assert(isRight && values.length === this.#lengths[stream], `stream ${stream} has wrong records`);
  }

  async deleteNineTenths(): Promise<void> {
    for (let digit = 1; digit < 10; digit++) {
      const doomed = indexes(this.#streams).filter((stream) => stream % 10 === digit);
      await this.client.remove(digit, doomed.map(nameOf));
      for (const stream of doomed) this.#lengths[stream] = 0;
    }
  }

  /** A permutation of the streams, unless their number is a multiple of this prime. */
  #scattered(i: number): number {
    return (i * 1_000_003) % this.#streams;
  }
}
