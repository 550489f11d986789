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
/** NATS compacts its blocks every two minutes. */
const RECLAIM = { pollMs: 5000, maxMs: 140_000 };
const START_MS = 300_000;
const TICKS_PER_SECOND = 100;
const NOISE = randomBytes(16 * MIB);

export interface RoundOptions {
  readonly streams: number;
  readonly idleS: number;
  readonly delete?: true;
}

export interface Figures {
  readonly loadCpuS: number;
  readonly readCpuUs: number;
  readonly appendCpuUs: number;
  readonly memoryMib: number;
  readonly restartCpuS: number;
  readonly diskMib: number;
  readonly diskAfterDeletingMib: number | undefined;
}

/** The first digit names a tenth of the streams, which a wildcard can delete. */
const nameOf = (stream: number): string => `${stream % 10}.${String(stream).padStart(7, '0')}`;
const indexes = (length: number): number[] => Array.from({ length }, (_, i) => i);

function recordOf(stream: number, number: number): Buffer {
  const at = ((stream * (RECORDS_PER_STREAM + 2) + number) * 211) % (NOISE.length - VALUE_BYTES);
  return NOISE.subarray(at, at + VALUE_BYTES);
}

export async function measure(system: System, options: RoundOptions, cleanup: Cleanup): Promise<Figures> {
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
  // Redis rewrites its file in a child process.
  const sumOf = (read: (pid: number) => number): number => server.pids.reduce((sum, pid) => sum + read(pid), 0);
  const cpuS = (): number => sumOf((pid) => processStat(pid)?.cpuTicks ?? 0) / TICKS_PER_SECOND;
  const cpuSecondsOf = async (work: () => Promise<void>): Promise<number> => {
    const before = cpuS();
    await work();
    return cpuS() - before;
  };

  const load = new Load(options.streams, await connect(true));
  const loadCpuS = await cpuSecondsOf(() => load.fill());
  await delay(1000 * options.idleS);
  const memoryMib = sumOf(memoryBytes) / MIB;
  const diskMib = diskBytes(data) / MIB;
  const readCpuUs = (1e6 * (await cpuSecondsOf(() => load.readAtRandom()))) / CALLS.reads;
  const appendCpuUs = (1e6 * (await cpuSecondsOf(() => load.append(0, CALLS.appends, 1)))) / CALLS.appends;
  await load.append(CALLS.appends, CALLS.races, 2);

  await load.client.close();
  await server.kill();
  server.start();
  load.client = await connect(false);
  await load.check(0);
  const restartCpuS = cpuS();

  let diskAfterDeletingMib: number | undefined;
  if (options.delete) {
    await load.deleteNineTenths();
    diskAfterDeletingMib = await settledDiskMib(data, diskMib / 4);
    await inParallel(indexes(100), CALLS.readers, (stream) => load.check(stream));
  }
  await load.client.close();
  return { loadCpuS, readCpuUs, appendCpuUs, memoryMib, restartCpuS, diskMib, diskAfterDeletingMib };
}

/** Waits until the disk use is below a mark and has stopped changing, or gives up. */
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

  readAtRandom(): Promise<void> {
    const random = new Prng(1);
    return inParallel(indexes(CALLS.reads), CALLS.readers, () => this.check(random.below(this.#streams)));
  }

  /** Appends once to each of some streams. Exactly one of the rivals for a stream must win. */
  append(from: number, count: number, rivals: number): Promise<void> {
    return inParallel(indexes(count), CALLS.writers, async (i) => {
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
