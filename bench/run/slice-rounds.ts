/**
 * Measures the main table's rates. The machine's speed drifts within seconds, so two rows can be compared only if they are measured close
 * together, and often. In each round every load gets one short slice: the columns in a random order, and within a column its rows.
 */
import { cpus } from 'node:os';
import { shuffle } from 'simple-statistics';
import { Prng } from '../../harness/prng.js';
import type { StepKinds } from '../../harness/report/progress.js';
import { sum } from '../../harness/statistics.js';
import { busyMs } from '../machine/free-cores.js';
import { type Column, columnsOf, pairsOf, type SlicedLoad } from '../plan/main-table.js';
import { type BenchPlan, cellName } from '../plan/plan.js';
import type { Findings } from '../result/findings.js';
import { loadKey } from '../result/sliced-rates.js';
import { firstLoadSeconds } from '../round/rounds.js';
import type { RunState } from './state.js';
import { SliceBlock } from '../slices/slice-block.js';
import { type SentSlice, Slicer } from '../slices/slice.js';
import type { SliceTarget } from '../slices/slice-target.js';

/** A slice of writers lasts this share of the plan's `seconds`. */
const SLICE_SHARE = 0.05;
/** A producer that does not wait gets longer slices, since it takes a while to fill its window and to drain it. */
const PIPELINED_FACTOR = 3;
/** A slice lasts at least this many writes of the slowest row, one after the other. */
const WRITES_PER_SLICE = 5;
/** The rounds between two readings of the records, which bounds the disk that they take. */
const BLOCK_ROUNDS = 6;
/** The slices' own warm-up, as a multiple of that of the cluster. They run other code than a load at full speed does. */
const WARM_UP_FACTOR = 2;
/** Estimated time of a slice besides its load. */
const SETTLE_SECONDS = 0.06;
const STEP = 'measuring records/s';

/** @returns undefined if the load cannot be measured */
export type OpenTarget = (load: SlicedLoad, column: Column) => Promise<SliceTarget | undefined>;

interface OpenLoad {
  readonly key: string;
  readonly writers: number | undefined;
  readonly slicer: Slicer;
}

interface Measured {
  readonly load: OpenLoad;
  readonly sent: SentSlice;
}

function usualSliceMs({ seconds }: BenchPlan, writers: number | undefined): number {
  return 1000 * SLICE_SHARE * seconds * (writers === undefined ? PIPELINED_FACTOR : 1);
}

export function sliceSteps(plan: BenchPlan, findings: Findings): StepKinds {
  const seconds = columnsOf(plan).map(
    ({ writers, loads }) => loads.length * (usualSliceMs(plan, writers) / 1000 + SETTLE_SECONDS),
  );
  const count = seconds.length === 0 ? 0 : Math.ceil((pairsOf(plan) - findings.slicedRounds) / BLOCK_ROUNDS);
  return { [STEP]: { count, expectedSeconds: BLOCK_ROUNDS * sum(seconds) } };
}

export class SliceRounds {
  readonly #run: RunState;
  readonly #random: Prng;
  readonly #columns: OpenLoad[][] = [];
  /** The median time of one write of the slowest row, as the warm-up has found it. */
  #writeMs = 0;

  constructor(run: RunState) {
    this.#run = run;
    this.#random = new Prng(run.plan.seed + run.findings.slicedRounds);
  }

  /** Measures the rounds that the findings lack. */
  async measure(open: OpenTarget): Promise<void> {
    const run = this.#run;
    const { plan, findings, progress } = run;
    const pairs = pairsOf(plan);
    try {
      await this.#open(open);
      await this.#warmUp();
      while (findings.slicedRounds < pairs) {
        const rounds = Math.min(BLOCK_ROUNDS, pairs - findings.slicedRounds);
        const name = `${STEP}, round ${findings.slicedRounds + 1} of ${pairs}`;
        progress.begin(name);
        await this.#block(rounds, true);
        findings.slicedRounds += rounds;
        progress.end(STEP, name, `${rounds} rounds`);
        run.save();
      }
    } finally {
      await Promise.all(this.#columns.flat().map(({ slicer }) => slicer.close()));
    }
  }

  async #open(open: OpenTarget): Promise<void> {
    for (const column of columnsOf(this.#run.plan)) {
      const loads: OpenLoad[] = [];
      this.#columns.push(loads);
      for (const load of column.loads) {
        const target = await open(load, column);
        if (target !== undefined)
          loads.push({ key: loadKey(column.writers, load), writers: column.writers, slicer: new Slicer(target) });
      }
    }
  }

  /** The first round connects the producers, so only a later one shows how long a write takes. */
  async #warmUp(): Promise<void> {
    const run = this.#run;
    const until = run.elapsed + WARM_UP_FACTOR * (run.plan.firstLoadSeconds ?? firstLoadSeconds(run.plan));
    run.progress.note('warming up the producers');
    await this.#block(1, false);
    do {
      const measured = await this.#block(1, false);
      this.#writeMs = Math.max(0, ...measured.flatMap(({ load, sent }) => (load.writers === 1 ? sent.p50Ms : [])));
    } while (run.elapsed < until);
  }

  /** Measures some rounds, and then reads their records back. @param counts false for a warm-up, whose records are verified all the same */
  async #block(rounds: number, counts: boolean): Promise<Measured[]> {
    const run = this.#run;
    const blocks = await this.#beginBlocks();
    const measured: Measured[] = [];
    const [busyBeforeMs, cpuBefore, beganMs] = [busyMs(), process.cpuUsage(), performance.now()];
    for (let round = 0; round < rounds; round++) {
      for (const load of this.#shuffled(this.#columns).flatMap((loads) => this.#shuffled(loads))) {
        const { settings } = load.slicer.target;
        const ms = Math.max(usualSliceMs(run.plan, load.writers), WRITES_PER_SLICE * this.#writeMs);
        const sent = await load.slicer.slice(run.nextSource(settings.recordBytes), ms);
        blocks.get(load)!.add(sent, settings);
        measured.push({ load, sent });
      }
    }
    // The servers of the user's own cluster may run on this machine.
    if (counts && run.options.remote === undefined) {
      const { user, system } = process.cpuUsage(cpuBefore);
      const ownMs = (user + system) / 1000 + sum(measured.flatMap(({ sent }) => sent.nodesCpuMs));
      const othersMs = Math.max(0, busyMs() - busyBeforeMs - ownMs);
      run.findings.slicesOthersCpuPercents.push((100 * othersMs) / (performance.now() - beganMs) / cpus().length);
    }
    await this.#verify(new Set(blocks.values()), measured, counts);
    return measured;
  }

  /** Loads that write to one topic share a block. */
  async #beginBlocks(): Promise<Map<OpenLoad, SliceBlock>> {
    const blocks = new Map<OpenLoad, SliceBlock>();
    for (const load of this.#columns.flat()) {
      const { target } = load.slicer;
      const sharer = [...blocks.keys()].find(
        ({ slicer }) => slicer.target.reader === target.reader && slicer.target.topic === target.topic,
      );
      blocks.set(load, sharer ? blocks.get(sharer)! : await SliceBlock.begin(target));
    }
    return blocks;
  }

  async #verify(blocks: Iterable<SliceBlock>, measured: readonly Measured[], counts: boolean): Promise<void> {
    const { findings } = this.#run;
    const verified = new Map(
      (await Promise.all(Array.from(blocks, (block) => block.end()))).flatMap((each) => [...each]),
    );
    for (const { load, sent } of measured) {
      const { fault, ...sizes } = verified.get(sent)!;
      const { records, clientCpuMs, nodesCpuMs, errors, firstError } = sent;
      const name = `${cellName(load.slicer.target.settings)}, ${load.writers === undefined ? 'without waiting' : `${load.writers} writers`}`;
      if (fault !== undefined) findings.failures.push(`${name}: ${fault}`);
      if (errors > 0) findings.warnings.push(`${name}: ${errors} sends failed (${firstError!.message})`);
      // With acks=0 or 1, a producer that does not wait can outrun the replication for longer than a slice lasts.
      const ms = load.writers === undefined ? sent.storedMs : sent.acknowledgedMs;
      if (counts)
        findings.slices[load.key] = [
          ...(findings.slices[load.key] ?? []),
          { records, ms, clientCpuMs, nodesCpuMs, ...sizes },
        ];
    }
  }

  #shuffled<T>(items: readonly T[]): T[] {
    return shuffle([...items], () => this.#random.next());
  }
}
