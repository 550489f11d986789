/**
 * Removes from every file of every replica what was deleted or overwritten. The log is trimmed only from its start, and the deletion itself
 * holds the key, so the whole table is written again:
 *
 *   1. Every node confirms that it has room. Nothing has changed yet.
 *   2. Due expiries are applied, and the links of deleted records are deleted.
 *   3. The state forgets its history and those answers of sessions that hold keys, since snapshots contain both. Copies and snapshots that
 *      began earlier are waited for. From the offset that the log has then, `clean`, no record holds anything that was deleted.
 *   4. Every replica begins a segment at or after `clean`.
 *   5. All values before the offset `start`, which follows the beginnings of those segments, are copied.
 *   6. The state forgets what else refers to the log before `start`. After a snapshot, the log is trimmed to there.
 *   7. Every node replaces its journal files, and confirms that none of its files has a record from before `clean`.
 *
 * Each step is an ordinary command, snapshot or trimming, which loses no live key wherever a crash interrupts it. Only the answers to step 7
 * make a purge count as done.
 *
 * Nothing here is replicated. A handle gets a *ticket*, an offset after its call, and repeats its request until a run that began at or after
 * that offset has ended. So callers share a run, and after an election the next leader starts over.
 */
import { VarveError } from '../errors/errors.js';
import type { Log } from '../log/log.js';
import type { RunningMachine } from '../machine/running-machine.js';
import type { SessionRow } from '../machine/session-table.js';
import { unpackCopy } from '../machine/values.js';
import { type Environment, sleep, turn } from '../system/environment.js';
import { itemsOf, type PurgeProgress, type Refusal, type Replies } from '../table-state/table-calls.js';
import type { Outcome, TableState } from '../table-state/table-state.js';
import { sweepLinks, type WriteKeys } from './link-sweep.js';
import type { Pins } from './pins.js';
import { type ErasureNodes, type ErasureReply, type ErasureRequest, LOCAL_NODE } from './replica-erasure.js';
import type { ValueReader } from './value-reader.js';
import { ENCODED_SHARE, INTERRUPTIONS, type ValueReclaimer } from './value-reclaimer.js';
import type { WatchGroups } from './watch-groups.js';

/** A request is answered after this long at the latest, with the progress so far. */
const REPORT_MS = 250;
const POLL_MS = 50;
/** How long watches get to read the changes that are about to be forgotten, pins to be released, and sessions to replace their answers. */
const GRACE = { watchMs: 1000, pinMs: 5000, sessionMs: 1000 };
/** A purge fails once a node has not come any further for this long. */
const PATIENCE_MS = 30_000;
/** A copy takes room in the journal and the indexes too, and others go on writing. */
const ROOM = { factor: 1.25, bytes: 1024 * 1024 };
const MIB = 2 ** 20;

export interface PurgerHost {
  readonly name: string;
  readonly environment: Environment;
  readonly log: Pick<Log, 'start' | 'end'>;
  readonly nodes: ErasureNodes;
}

export interface PurgerParts {
  readonly running: RunningMachine<TableState>;
  readonly values: ValueReader;
  readonly reclaimer: ValueReclaimer;
  readonly pins: Pins;
  readonly watches: WatchGroups;
  readonly write: WriteKeys;
  readonly dropAnswer: (session: SessionRow) => Promise<unknown>;
}

interface Run {
  /** It covers the deletions before this offset. */
  readonly since: number;
  progress: PurgeProgress;
  isStopped: boolean;
  /** The requests that wait for its end. */
  readonly waiters: Set<() => void>;
}

const PREPARING: PurgeProgress = { step: 'preparing', copied: 0, waitingFor: [] };
const DONE: PurgeProgress = { step: 'done', copied: 1, waitingFor: [] };

export class Purger {
  readonly #host: PurgerHost;
  readonly #parts: PurgerParts;
  readonly #state: TableState;
  #run: Run | undefined;
  /** `since` of the last run that has succeeded, and of the last that has failed. */
  #purgedTo = 0;
  #failure: { readonly since: number; readonly refusal: Refusal } | undefined;

  constructor(host: PurgerHost, parts: PurgerParts) {
    this.#host = host;
    this.#parts = parts;
    this.#state = parts.running.machine;
  }

  /** @throws as `RunningMachine.submit` */
  async respond(given: number): Promise<Replies['purge']> {
    const { running } = this.#parts;
    // The tick gives this call an offset of its own, so that it is not answered with the failure of an earlier run.
    if (given === 0) await running.submit(['tick']);
    const next = await running.query(() => running.next);
    // A ticket lies beyond the log's end only if it is not from this table's history.
    const ticket = given === 0 ? next : Math.min(given, next);
    if (this.#outcomeFor(ticket) === undefined) {
      this.#run ??= this.#begin(next);
      if (given !== 0) await this.#awaitEnd(this.#run);
    }
    const run = this.#run;
    return this.#outcomeFor(ticket) ?? [ticket, run !== undefined && run.since >= ticket ? run.progress : PREPARING];
  }

  /** Called when this replica stops leading. */
  stop(): void {
    if (this.#run !== undefined) this.#run.isStopped = true;
    this.#purgedTo = 0;
    this.#failure = undefined;
  }

  #outcomeFor(ticket: number): Replies['purge'] | undefined {
    if (this.#purgedTo >= ticket) return [ticket, DONE];
    return this.#failure !== undefined && this.#failure.since >= ticket ? this.#failure.refusal : undefined;
  }

  #awaitEnd({ waiters }: Run): Promise<void> {
    const { environment } = this.#host;
    return new Promise((resolve) => {
      const wake = (): void => {
        environment.cancel(timer);
        waiters.delete(wake);
        resolve();
      };
      const timer = environment.after(REPORT_MS, wake);
      waiters.add(wake);
    });
  }

  #begin(since: number): Run {
    const run: Run = { since, progress: PREPARING, isStopped: false, waiters: new Set() };
    const fail = async (error: unknown): Promise<void> => {
      if (!(error instanceof VarveError) || error.code === 'INVARIANT_BROKEN') throw error;
      // After an interruption, the next request begins another run. The pause keeps that from spinning.
      if (run.isStopped || INTERRUPTIONS.has(error.code)) return sleep(this.#host.environment, POLL_MS);
      const message = `table "${this.#host.name}" was not purged: ${error.message}`;
      this.#failure = { since, refusal: { code: error.code, message } };
    };
    void this.#purge(run)
      .catch(fail)
      .finally(() => {
        this.#run = undefined;
        for (const wake of run.waiters) wake();
      });
    return run;
  }

  async #purge(run: Run): Promise<void> {
    const { log } = this.#host;
    const { running, values, reclaimer, write } = this.#parts;
    const state = this.#state;
    const calledAt = running.clock.now();
    this.#check(run);
    const copyBytes = state.space.liveBytes + ENCODED_SHARE * state.stateBytes;
    await this.#askAll(run, ['room', Math.ceil(ROOM.factor * copyBytes + ROOM.bytes)]);

    await this.#until(run, () => !state.hasExpiredKey(calledAt));
    for await (const _ of sweepLinks(running, values, write)) await this.#pause(run, 0);
    await this.#forget(run, await running.inspect(() => running.next));
    await reclaimer.settled();
    const clean = log.end;

    await this.#askAll(run, ['roll', clean]);
    await running.submit(['forget', 0]);
    const start = state.space.newestOffset;
    await this.#until(run, () => state.staged.firstOffset >= start);
    await this.#copy(run, start);

    run.progress = { ...DONE, step: 'trimming' };
    await this.#dropPins(run, start);
    await this.#forget(run, start);
    await reclaimer.snapshot();
    await this.#until(run, () => {
      running.checkRelease();
      return log.start >= start;
    });

    run.progress = { ...DONE, step: 'erasing' };
    await this.#askAll(run, ['erase', clean, start]);
    this.#purgedTo = run.since;
  }

  /** Drops the history before an offset, and the answers that sessions have kept from before. */
  async #forget(run: Run, before: number): Promise<void> {
    const { running, watches } = this.#parts;
    if (this.#state.history.firstOffset < before) {
      watches.report();
      await this.#pause(run, GRACE.watchMs);
    }
    await running.submit(['forget', before]);
    await this.#dropAnswers(run);
  }

  /** Drops the answers that have a key or a value. A busy handle gets the time to replace its own, since it may still have to ask for it. */
  async #dropAnswers(run: Run): Promise<void> {
    const { environment } = this.#host;
    const { running, dropAnswer } = this.#parts;
    const holders = running.sessions.rows.filter(({ answers }) => answers.some(holdsData)).map((row) => ({ ...row }));
    const idle = (): SessionRow[] => holders.filter(({ id, next }) => running.sessions.get(id)?.next === next);
    const deadline = environment.monotonic() + GRACE.sessionMs;
    await this.#until(run, () => idle().length === 0 || environment.monotonic() >= deadline);
    await Promise.all(idle().map(dropAnswer));
  }

  async #copy(run: Run, start: number): Promise<void> {
    const { reclaimer } = this.#parts;
    const state = this.#state;
    const totalBytes = state.space.bytesBefore(start);
    while (state.space.firstOffset < start) {
      run.progress = { ...PREPARING, step: 'copying', copied: 1 - state.space.bytesBefore(start) / totalBytes };
      if (reclaimer.disk !== 'ample' && reclaimer.disk !== 'low')
        throw new VarveError(
          'DISK_FULL',
          "the leader's disk has filled during the copy. Free some space, and purge again",
        );
      await this.#pause(run, (await reclaimer.copyBefore(start)) ? 0 : POLL_MS);
    }
  }

  /** A pin that is taken after the copy refers only to the copies. */
  async #dropPins(run: Run, start: number): Promise<void> {
    const { environment } = this.#host;
    const { pins } = this.#parts;
    const deadline = environment.monotonic() + GRACE.pinMs;
    await this.#until(run, () => pins.firstOffset >= start || environment.monotonic() >= deadline);
    pins.releaseBefore(start);
  }

  /** Repeats a request until each node has done it, including those that get a replica meanwhile. */
  async #askAll(run: Run, request: ErasureRequest): Promise<void> {
    const { environment, nodes } = this.#host;
    const done = new Set<number>();
    const stuck = new Map<number, { readonly at: number | undefined; readonly sinceMs: number }>();
    for (;;) {
      this.#check(run);
      const ids = nodes.ids().filter((id) => !done.has(id));
      if (ids.length === 0) return;
      const askedMs = environment.monotonic();
      const replies = await Promise.all(ids.map((id) => nodes.ask(id, request)));
      const overdue: string[] = [];
      for (const [i, id] of ids.entries()) {
        const reply = replies[i]!;
        if (reply.state === 'no-room') throw noRoom(id, request, reply.roomBytes);
        if (reply.state === 'unrolled') throw new VarveError('OUTCOME_UNKNOWN', `node ${id} needs another copy`);
        if (reply.state === 'done') {
          done.add(id);
          continue;
        }
        const at = reply.state === 'behind' ? reply.at : undefined;
        const last = stuck.get(id);
        if (last === undefined || (at ?? -1) > (last.at ?? -1)) stuck.set(id, { at, sinceMs: askedMs });
        else if (environment.monotonic() - last.sinceMs >= PATIENCE_MS) overdue.push(obstacleOf(id, reply));
      }
      run.progress = { ...run.progress, waitingFor: ids.filter((id) => !done.has(id) && id !== LOCAL_NODE) };
      if (overdue.length > 0)
        throw new VarveError('NOT_ENOUGH_NODES', `${overdue.join('; ')}. Start, repair or remove it, and purge again`);
      if (ids.some((id) => !done.has(id))) await this.#pause(run, POLL_MS);
    }
  }

  async #until(run: Run, isMet: () => boolean): Promise<void> {
    while (!(await this.#parts.running.inspect(isMet))) await this.#pause(run, POLL_MS);
    this.#check(run);
  }

  async #pause(run: Run, ms: number): Promise<void> {
    const { environment } = this.#host;
    await (ms === 0 ? turn(environment) : sleep(environment, ms));
    this.#check(run);
  }

  /** A run must not outlast its term, since another leader may have written a snapshot or a copy that it knows nothing of. */
  #check(run: Run): void {
    run.isStopped ||= !this.#parts.running.isLeading;
    if (run.isStopped) throw new VarveError('NOT_LEADER', 'the leader has changed');
  }
}

/** @param answer to a request, which holds one `calls` command */
function holdsData(answer: Buffer): boolean {
  const [outcomes = []] = answer.length === 0 ? [] : (unpackCopy(answer, 0) as [Outcome[]]);
  const items = outcomes.flatMap((outcome) => (typeof outcome === 'string' ? [] : itemsOf(outcome)));
  return items.some(([key, value]) => key !== null || value !== null);
}

function nameOf(node: number): string {
  return node === LOCAL_NODE ? 'its folder' : `node ${node}`;
}

function noRoom(node: number, [, bytes]: ErasureRequest, roomBytes: number): VarveError {
  const sizes = `the copy needs ${Math.ceil(bytes / MIB)} MiB, and ${nameOf(node)} can spare ${Math.floor(roomBytes / MIB)} MiB`;
  return new VarveError('DISK_FULL', `${sizes}. Nothing was copied; free some space, and purge again`);
}

function obstacleOf(node: number, reply: ErasureReply): string {
  if (reply.state === 'failed') return `${nameOf(node)} may still have the deleted data: ${reply.reason}`;
  if (reply.state === 'former') return `${nameOf(node)} has not deleted its former replica`;
  return `the replica on ${nameOf(node)} does not catch up`;
}
