/** Spreads a load's producers over several processes, which measure simultaneously. */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import hdr from 'hdr-histogram-js';
import type { LoadFigures } from '../../src/cluster/node/process-load.js';
import { VarveError } from '../../src/errors/errors.js';
import { Ledger } from '../load/ledger.js';
import { latencyHistogram, type Measured } from '../load/load.js';
import { compiled } from '../../harness/package-root.js';
import type { RecordSource } from '../payload/record-source.js';
import type { RecordsPlan } from '../payload/templates.js';
import type { TimelineFigures } from '../load/timeline.js';
import type { Clients, LoadShape, Target } from './clients.js';
import type { Answered, Asked, Questions } from './client-process.js';

type Answer<Q extends keyof Questions> = Awaited<ReturnType<Questions[Q]>>;

/** A child process. It handles one request at a time, and exits when its IPC channel closes. */
class ClientProcess {
  readonly #child = fork(compiled('bench/clients/client-process.js'), [], { serialization: 'advanced' });
  readonly #exited = once(this.#child, 'exit').then(([code, signal]) => [
    { error: `exited unexpectedly (${signal ?? `code ${code}`})` },
  ]);

  async ask<Q extends keyof Questions>(question: Q, ...args: Parameters<Questions[Q]>): Promise<Answer<Q>> {
    this.#child.send([question, ...args] satisfies Asked, () => {});
    const [answered] = (await Promise.race([once(this.#child, 'message'), this.#exited])) as [Answered];
    if ('error' in answered) throw new VarveError('CLOSED', `a client process ${answered.error}`);
    return answered.value as Answer<Q>;
  }

  async end(): Promise<void> {
    if (this.#child.connected) this.#child.disconnect();
    await this.#exited;
  }
}

export class ClientProcesses implements Clients {
  readonly #processes: readonly ClientProcess[];
  #parts: readonly Answer<'drain'>[] = [];
  #ledger = new Ledger(0);
  /** The latency histogram is empty until the load is drained. */
  readonly #latency = latencyHistogram();

  private constructor(processes: readonly ClientProcess[]) {
    this.#processes = processes;
  }

  /** @param count the number of processes, at most one per producer */
  static async open(
    count: number,
    target: Target,
    source: RecordSource,
    shape: LoadShape,
    records: RecordsPlan,
  ): Promise<ClientProcesses> {
    const clients = new ClientProcesses(Array.from({ length: count }, () => new ClientProcess()));
    const { recordBytes, runId } = source;
    try {
      await clients.#ask(async (process, i) => {
        const [first, end] = [i, i + 1].map((part) => Math.floor((part * shape.producers) / count)) as [number, number];
        const producers = end - first;
        const rate = shape.rate && { ...shape.rate, perSecond: (shape.rate.perSecond * producers) / shape.producers };
        const part = { ...shape, producers, firstProducer: first, rate };
        await process.ask('open', target, part, records, recordBytes, runId);
      });
    } catch (error) {
      await clients.close();
      throw error;
    }
    return clients;
  }

  get ledger(): Ledger {
    return this.#ledger;
  }

  get errors(): number {
    return this.#parts.reduce((sum, { errors }) => sum + errors, 0);
  }

  get firstError(): Error | undefined {
    const part = this.#parts.find(({ firstError }) => firstError !== undefined);
    return part === undefined ? undefined : new Error(part.firstError);
  }

  get inFlight(): number {
    return this.#parts.reduce((sum, { inFlight }) => sum + inFlight, 0);
  }

  async warmUp(ms: number): Promise<void> {
    await this.#ask((process) => process.ask('warmUp', ms));
  }

  async measure(ms: number): Promise<Measured> {
    const parts = await this.#ask((process) => process.ask('measure', ms));
    const sum = (of: (part: (typeof parts)[number]) => number) => parts.reduce((total, part) => total + of(part), 0);
    return {
      seconds: sum(({ seconds }) => seconds) / parts.length,
      records: sum(({ records }) => records),
      latency: this.#latency,
      behindRecords: sum(({ behindRecords }) => behindRecords),
      timeline: together(parts.map(({ timeline }) => timeline)),
    };
  }

  async drain(ms: number): Promise<boolean> {
    this.#parts = await this.#ask((process) => process.ask('drain', ms));
    this.#ledger = Ledger.of(this.#parts.flatMap(({ marks }) => marks));
    this.#latency.reset();
    for (const { latency } of this.#parts) this.#latency.add(hdr.decodeFromCompressedBase64(latency));
    return this.#parts.every(({ isDrained }) => isDrained);
  }

  figures(): Promise<readonly LoadFigures[]> {
    return this.#ask((process) => process.ask('figures'));
  }

  async close(): Promise<void> {
    await this.#ask((process) => process.end());
  }

  #ask<T>(what: (process: ClientProcess, index: number) => Promise<T>): Promise<T[]> {
    return Promise.all(this.#processes.map(what));
  }
}

/** Sums the processes' timelines step by step, which is valid because they start within milliseconds of each other. */
function together(timelines: readonly TimelineFigures[]): TimelineFigures {
  const [first] = timelines as [TimelineFigures];
  const steps = Math.min(...timelines.map(({ records }) => records.length));
  const records = Array.from({ length: steps }, (_, i) =>
    timelines.reduce((sum, timeline) => sum + (timeline.records[i] as number), 0),
  );
  return { ...first, records };
}
