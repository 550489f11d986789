/**
 * Records a store for corruption tests: its operations, its acknowledgements, and its files after a clean close, kill -9 and a
 * power cut. The workloads are in corruption-workloads.ts.
 */
import { openDisk } from '../../../src/disk/native-disk.js';
import { Trace, type TraceEvent } from '../../../src/disk/trace.js';
import type { Configuration, Log } from '../../../src/log/log.js';
import { Store } from '../../../src/store/partition-store.js';
import { modelOf } from '../../log/producers/producer-answers.js';
import type { ProducerModel } from '../../log/producers/producer-model.js';
import { wallClock } from '../../wall-clock.js';
import { cacheOf } from '../../../torture/images/campaign.js';
import { type CorruptionWorkload, corruptionWorkload, type Work } from './corruption-workloads.js';
import { DiskModel } from '../../../torture/images/disk-model.js';
import { type ImageKind, makeImage } from '../../../torture/images/image-kinds.js';
import { journalledEnds } from './journal-groups.js';
import { seeded } from '../../../torture/images/random.js';
import { imageOf, type Scratch } from '../../../torture/images/scratch.js';
import { type BatchOnDisk, recordsOf, splitBatches, type TrueRecord } from './true-batches.js';
import type { LogSpec } from '../../../torture/images/workbench.js';

const ALL = 64 * 1024 * 1024;
const LOG_END_KINDS = ['none', 'none', 'pages', 'ext4'] as const satisfies readonly ImageKind[];

/** How the store ended. 'killed' keeps all writes, and 'cut' (a power cut) keeps unsynced writes at random. */
export const LEFT = ['closed', 'killed', 'cut'] as const;
export type Left = (typeof LEFT)[number];
export type Files = ReadonlyMap<string, Buffer>;

/** The true contents of a log. */
export interface TrueLog {
  readonly spec: LogSpec;
  readonly start: number;
  readonly end: number;
  readonly term: number;
  readonly vote: number;
  readonly batches: readonly BatchOnDisk[];
  readonly records: ReadonlyMap<number, TrueRecord>;
  /** Batches that were truncated from the log. */
  readonly cutOff: readonly Buffer[];
  readonly configurations: readonly Configuration[];
  /** Undefined for a log without producers. */
  readonly producers: ProducerModel | undefined;
  /** The log end when the undamaged files are opened. */
  readonly ends: Readonly<Record<Left, number>>;
  /** The log end according to the checkpoint and the journal. Segment damage after it looks like a torn write. */
  readonly known: Readonly<Record<Left, number>>;
}

export interface Recording {
  readonly workload: CorruptionWorkload;
  readonly logs: readonly TrueLog[];
  readonly left: Readonly<Record<Left, Files>>;
  /** Earlier copies of the directory, oldest first. */
  readonly older: readonly Files[];
  /** The clock of the workload when it ended. */
  readonly now: number;
}

export function bootOf(left: Left): string {
  return left === 'cut' ? 'second boot' : 'first boot';
}

export async function openAt(
  root: string,
  bootId: string,
  { options }: CorruptionWorkload,
  now: () => number,
  trace?: Trace,
): Promise<Store> {
  const disk = await openDisk(root, { trace });
  return Store.open({ disk, path: root, bootId, environment: wallClock(now) }, options);
}

/** Returns the batch's records that the log still holds. */
export function recordsIn({ records, start }: TrueLog, { base, end }: BatchOnDisk): TrueRecord[] {
  return Array.from({ length: end - base }, (_, i) => base + i)
    .filter((offset) => offset >= start)
    .map((offset) => records.get(offset))
    .filter((record) => record !== undefined);
}

/** Records the workload that the seed selects. */
export async function recordStore(scratch: Scratch, seed: number): Promise<Recording> {
  const workload = corruptionWorkload(seed);
  const directory = scratch.directory();
  const work = workload.begin(workload.logs, seeded(seed, 'corruption', workload.name));
  const model = new DiskModel(new Map());
  const older: Files[] = [];
  let trace = new Trace();
  const open = async (): Promise<void> => {
    trace = new Trace();
    const store = await openAt(directory, 'first boot', workload, () => work.now, trace);
    await work.useStore(store);
  };
  await open();
  for (let round = 0; round < workload.rounds; round++) {
    await work.round(round);
    if (round === workload.reopenedAfter) {
      await work.store.close();
      applyTo(model, trace.take());
      model.nextTrace();
      older.push(imageOf(directory));
      await open();
    } else if (round < workload.rounds - 1) {
      older.push(imageOf(directory));
    }
  }
  const promised = new Map(workload.logs.map(({ name }) => [name, work.log(name).durable]));
  applyTo(model, trace.take());
  const random = seeded(seed, 'corruption', 'cut');
  const kind = LOG_END_KINDS[random.below(LOG_END_KINDS.length)]!;
  const cut = makeImage(model, kind, random) ?? makeImage(model, 'all', random)!;
  const killed = cacheOf(model);
  const truths = await truthOf(work, workload);
  await work.store.close();
  const left = { killed: withLock(killed), cut: withLock(cut), closed: withLock(imageOf(directory)) };
  scratch.remove(directory);
  const logs = await withEnds(scratch, workload, truths, promised, left, work.now);
  return { workload, logs, left, older, now: work.now };
}

function applyTo(model: DiskModel, events: readonly TraceEvent[]): void {
  for (const event of events) model.apply(event);
}

function withLock(files: Files): Files {
  return new Map(files).set('LOCK', Buffer.alloc(0));
}

type Truth = Omit<TrueLog, 'ends' | 'known'>;

async function truthOf(work: Work, { logs }: CorruptionWorkload): Promise<Truth[]> {
  return Promise.all(
    logs.map(async (spec) => {
      const log = work.log(spec.name);
      const { views } = log.viewsFrom(log.start, ALL, 'end');
      const batches = splitBatches(Buffer.concat(views));
      if (batches.at(-1)!.end !== log.end) throw new Error(`${spec.name} is not complete`);
      const given = work.given.get(spec.name);
      const found = given === undefined ? batches.flatMap(recordsOf) : await shownOf(log, given);
      const records = new Map<number, TrueRecord>();
      for (const record of found) if (record.offset >= log.start) records.set(record.offset, record);
      const { term, vote } = log.hardState;
      const { start, end, configurations } = log;
      const producers = work.producing.has(spec.name) ? modelOf(log) : undefined;
      const cutOff = work.cutOff.get(spec.name) ?? [];
      return { spec, start, end, term, vote, batches, records, cutOff, configurations, producers };
    }),
  );
}

/** Returns the records that compaction left. test/log checks which ones it may remove. */
async function shownOf(log: Log, given: ReadonlyMap<number, TrueRecord>): Promise<TrueRecord[]> {
  const { records } = await log.read(log.start, { maxBytes: ALL });
  return records.map(({ offset }) => given.get(offset)!);
}

/** Opens the undamaged files. All records must be there, or after a power cut all that were acknowledged as durable. */
async function withEnds(
  scratch: Scratch,
  workload: CorruptionWorkload,
  truths: readonly Truth[],
  promised: ReadonlyMap<string, number>,
  left: Readonly<Record<Left, Files>>,
  now: number,
): Promise<TrueLog[]> {
  const ends = { closed: new Map<string, number>(), killed: new Map<string, number>(), cut: new Map<string, number>() };
  for (const how of LEFT) {
    const directory = scratch.directory(left[how]);
    const store = await openAt(directory, bootOf(how), workload, () => now);
    for (const { name, options } of workload.logs) {
      ends[how].set(name, (await store.openLog(name, 0, options)).end);
    }
    await store.close();
    scratch.remove(directory);
  }
  return truths.map((truth) => {
    const { name } = truth.spec;
    const of = (each: (how: Left) => number) => ({ closed: each('closed'), killed: each('killed'), cut: each('cut') });
    const least = promised.get(name)!;
    const found = of((how) => ends[how].get(name)!);
    if (found.closed !== truth.end || found.killed !== truth.end || found.cut < least || found.cut > truth.end) {
      throw new Error(`${name}: undamaged, ends at ${JSON.stringify(found)}; ${truth.end} appended, ${least} durable`);
    }
    return { ...truth, ends: found, known: of((how) => journalledEnds(left[how], name)) };
  });
}
