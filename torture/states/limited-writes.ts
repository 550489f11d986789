/**
 * Fails or shortens a store's writes by the limit on the size of files (trace/size-limit.ts). A write is chosen by its number among all
 * writes to the data directory, so its file may have another name in each run. The trace stays whole, so the data can be checked at the
 * first promise after the error, before a later save hides the damage.
 */
import { dirname, isAbsolute } from 'node:path';
import { destinationOf, isBelow, isEndBySizeSignal, isShortWrite, type LimitedWrite } from '../trace/size-limit.js';
import type { SystemCall } from '../trace/system-calls.js';
import type { Change } from '../trace/traced-disk.js';
import { loadFor, restartsAfterErrors, type SiteError, sitesFor, type Traced } from './site-errors.js';
import { siteOf } from './sites.js';
import type { StagesRun } from './stages-run.js';
import type { Recording } from './subject.js';

/**
 * strace holds writes by their numbers within each thread, which differ a little between runs, and much if a runtime moves work between
 * threads. So after a miss, more writes are held before and after the expected number.
 */
const REACHES = [2, 6, 200] as const;
/** On a busy machine the limit can come after the hold has ended. The next attempt then has the next of these. */
const HOLDS_MS = [40, 160, 640] as const;
/**
 * Threads race, so another write can be in the chosen one's place, or take the error while that is held. A longer hold does not help then,
 * and over the widest reach it takes minutes.
 */
const RACES_MAX = 2;
/** After a short write, the write of its rest and the next one are held too. */
const HELD_AFTER = 2;

type Write = Change & Traced;

/** Where a write begins; undefined if that is the end of its file, whose size may differ in another run. */
export const positionOf = ({ data, sizeBefore }: Change): number | undefined =>
  data?.do === 'write' && data.position !== sizeBefore ? data.position : undefined;

export class LimitedWrites {
  readonly #run: StagesRun;
  readonly #first: Recording;
  readonly #idleMs: number;
  #runsLeft: number;
  /** The latest recording that missed. Unlike the first, it had a pool of one thread, as the next will. */
  #missed: Recording | undefined;

  constructor(run: StagesRun, first: Recording, idleMs: number, runsMax: number) {
    this.#run = run;
    this.#first = first;
    this.#idleMs = idleMs;
    this.#runsLeft = runsMax;
  }

  /** Gives the error to the first write of each call site, the rarest site first. @throws RunEnded */
  async strikeEachSite(error: Pick<SiteError, 'effect' | 'candidates'>): Promise<void> {
    const isShort = error.effect === 'shortened';
    for (const members of sitesFor(this.#run, this.#first, error)) {
      const writes = members.map(({ operation }) => operation as Write);
      // A program that saves once often checks every write but the last, which its close makes. It may also try a second way to save.
      const isOneSave = this.#first.ledger.entries.size === 1;
      const chosen = new Set(isOneSave ? [writes[0]!, writes.at(-1)!] : [writes[0]!]);
      let isStruck = true;
      for (const write of chosen) isStruck &&= await this.#strike(write, { isShort });
      if (isStruck) this.#run.trials.sites.strike(error.effect, siteOf(writes[0]!.disk, writes[0]!));
      if (isOneSave && !isShort && this.#idleMs === 0) await this.#strike(writes[0]!, { isShort, isLasting: true });
    }
  }

  /** @returns whether the program got the error at that write */
  async #strike(write: Write, kind: Pick<LimitedWrite, 'isShort' | 'isLasting'>): Promise<boolean> {
    const { call, path, disk } = write;
    // Only a file that is moved or copied in later has an absolute path.
    const directory = isAbsolute(path) ? dirname(path) : disk.root;
    const counted = ({ disks }: Recording): SystemCall[] =>
      disks[0]!.calls.filter((one) => one.name === call.name && isBelow(destinationOf(one), directory));
    const index = counted(this.#first).indexOf(call);
    const what = kind.isShort ? 'stores only a part' : kind.isLasting ? 'fails, and the disk stays full' : 'fails';
    const fault = `fail-write: one write ${what}`;
    const failed = { misses: 0, lates: 0, races: 0 };
    while (failed.misses < REACHES.length && failed.lates < HOLDS_MS.length && failed.races < RACES_MAX) {
      const reach = REACHES[failed.misses]!;
      const holdMs = HOLDS_MS[failed.lates]!;
      if (this.#runsLeft-- < 1) return false;
      const model = this.#missed && counted(this.#missed)[index] ? this.#missed : this.#first;
      const number = numberInThread(model, counted(model)[index]!);
      const limit = { ...kind, call: call.name, nth: index + 1, directory, position: positionOf(write), holdMs };
      const when = `${Math.max(1, number - reach)}..${number + reach + HELD_AFTER}`;
      const injection = { calls: [call.name], when, limit };
      const recording = await this.#run.inject(fault, {
        ...loadFor(this.#first, write),
        injection,
        idleMs: this.#idleMs,
      });
      const refused = recording.disks[0]!.refused.map((one) => one.call);
      const hit = counted(recording)[index];
      // A file outside is not followed if the error has kept it from being moved in.
      const isHit = hit !== undefined && (refused.includes(hit) || /EFBIG/.test(hit.resultText) || isShortWrite(hit));
      // A setting that acknowledges before the write needs space for its next attempt, which a limit that is lifted late denies it.
      if (!isHit || recording.whyIncomplete !== undefined || (this.#idleMs > 0 && refused.length > 1)) {
        this.#missed = recording;
        if (!hit || !/DELAYED/.test(hit.resultText)) failed.misses++;
        else if (!isHit && (recording.limitedMs ?? Infinity) <= hit.endMs) failed.races++;
        else failed.lates++;
        continue;
      }
      this.#run.count(`${kind.isShort ? 'shortened' : 'failed'} writes`, 1);
      for (const trial of restartsAfterErrors(recording, fault, refused))
        await this.#run.trials.run({ ...trial, error: { recording: this.#first, write } });
      return !recording.disks[0]!.calls.some(isEndBySizeSignal);
    }
    return false;
  }
}

function numberInThread({ disks }: Recording, { name, thread, beginMs }: SystemCall): number {
  return disks[0]!.calls.filter((one) => one.name === name && one.thread === thread && one.beginMs <= beginMs).length;
}
