/**
 * Plays a schedule on a running target. Only partitions need root. Otherwise a node is left alone by pausing or killing the others, and a killed
 * node loses the messages that had reached its sockets. The load rests meanwhile, so that the schedule decides which node gets which records.
 */
import assert from 'node:assert/strict';
import { setTimeout as delay } from 'node:timers/promises';
import { lastLines } from '../../harness/server-process.js';
import { hasAnyRecord, isListening } from '../../harness/target/proofs.js';
import type { TargetCluster } from '../../harness/target/target-cluster.js';
import type { TargetLoad } from '../../harness/target/target-load.js';
import { VarveError } from '../../src/errors/errors.js';
import { quoted } from '../outcome/outcome.js';
import type { Exit, Round } from './schedule.js';

/** How long a node runs alone, unless --outage says otherwise. */
export const ALONE_MS = 3000;
/**
 * The pauses before each search of a node's files for a probe, a record that only a leader would store. Their sum is too short for the
 * paused followers to start an election when they resume.
 */
const PROBE_WAITS_MS = [20, 60, 200];
const PROBES_PER_NODE = 3;
/**
 * If probing finds no leader in this many rounds and has never found one, the player assumes that it cannot recognize records in the
 * broker's files. It then stops probing, and guesses which node leads.
 */
const BLIND_ROUNDS_MAX = 2;
const IN_FLIGHT_MS = 100;
const POLL_MS = 20;
/** The time between two searches of a node's files, each of which starts a process. */
const SEARCH_MS = 100;
/** The time that a node gets to finish its catch-up once it has stored the last record. */
const SETTLE_MS = 300;
/** The longest wait for a returning node to catch up. It is limited because some brokers update such a node only with the next record. */
const CATCH_UP_MS_MAX = 20_000;
const BATCH_RECORDS = 100;
/** The time limit for writing a round's records. A slow broker gets fewer records than the round asks for. */
const WRITE_MS_MAX = 10_000;
const LOG_LINES = 6;

/** What a node has to do between its return and the next acknowledgement. */
export type Phase = 'recovery' | 'catch-up' | 'truncation';

/** How the player starts and ends nodes, which differs under strace, and the callbacks through which it reports its progress. */
export interface Controls {
  start(ids: readonly number[]): void;
  /** @param away all nodes that do not work afterwards @param begin when the first of the killed stopped working */
  kill(ids: readonly number[], away: readonly number[], begin: number): Promise<void>;
  stop(ids: readonly number[]): Promise<void>;
  pause(id: number): Promise<void>;
  /** Partitions a node from all others. @returns a function that ends the partition */
  cutOff?(id: number): () => void;
  onPauseEnd?(id: number, begin: number): void;
  onPhase?(id: number, phase: Phase | undefined): void;
  /** Whether the run has found an anomaly, which ends the schedule early. It is asked at most once a round, when the majority works. */
  hasFailed?(): Promise<boolean>;
}

export interface PlayedStep {
  /** Milliseconds since 1970. */
  readonly atMs: number;
  /** When the step began, on the history's clock. */
  readonly began: number;
  readonly text: string;
}

export interface PlayedRound {
  readonly round: Round;
  /** Milliseconds since 1970. */
  readonly beganMs: number;
  readonly ids: readonly number[];
}

export interface Played {
  readonly rounds: readonly PlayedRound[];
  readonly steps: readonly PlayedStep[];
  readonly notTried: ReadonlySet<string>;
  /**
   * The message of the time-out, if a majority did not acknowledge records while the other nodes were away. The run does not fail for that,
   * since no target promises to stay available with only a majority.
   */
  readonly whyNoMajority: string | undefined;
}

export const named = (ids: readonly number[]): string =>
  `node${ids.length > 1 ? 's' : ''} ${ids.toSorted().join(', ')}`;
const counted = (records: number): string => `${records} record${records === 1 ? '' : 's'}`;

/** The end of each node's log, which is where a node that makes no progress says why. */
export function lastLogLines(target: TargetCluster): string {
  const linesOf = (id: number): string[] => lastLines(target.node(id).lastWords().split('\n'), LOG_LINES);
  return target.nodeIds.flatMap((id) => [`log of node ${id}`, ...quoted(linesOf(id).join('\n'))]).join('\n');
}

/** Waits until the nodes accept connections. Some brokers do so only once they have a leader, so the wait may end without that. */
export async function untilListening(target: TargetCluster, ids: readonly number[], limitMs: number): Promise<void> {
  const endMs = performance.now() + limitMs;
  for (const id of ids) {
    while (performance.now() < endMs && !(await isListening(target.contexts[id - 1]!.node))) await delay(POLL_MS);
  }
}

export class Player implements Played {
  readonly rounds: PlayedRound[] = [];
  readonly steps: PlayedStep[] = [];
  readonly notTried = new Set<string>();
  whyNoMajority: string | undefined;
  readonly #target: TargetCluster;
  readonly #load: TargetLoad;
  readonly #controls: Controls;
  readonly #aloneMs: number;
  /** The node id for each role of the schedule. Nodes swap roles when another one leads than the schedule expected. */
  readonly #cast: number[];
  readonly #down = new Set<number>();
  /** When each paused node was paused. */
  readonly #paused = new Map<number, number>();
  /** For each node that is cut off, the function that reconnects it. */
  readonly #heals = new Map<number, () => void>();
  readonly #due = new Map<number, Phase>();
  /** The nodes that have acknowledged nothing since their restart, and so may still lack records that they lost when they were killed. */
  readonly #unproven = new Set<number>();
  /** The sends that the last round did not wait for. */
  #unanswered: Promise<unknown> = Promise.resolve();
  #hasFoundLeader = false;
  #blindRounds = 0;

  constructor(target: TargetCluster, load: TargetLoad, controls: Controls, aloneMs: number) {
    this.#target = target;
    this.#load = load;
    this.#controls = controls;
    this.#aloneMs = aloneMs;
    this.#cast = [...target.nodeIds];
  }

  /**
   * Plays the rounds. All nodes must be running at the call. At the end, each runs again and has acknowledged a record, and the load is
   * idle.
   * @throws VarveError TIMEOUT if a node acknowledges nothing; CLOSED if a node exits
   */
  async play(rounds: readonly Round[]): Promise<void> {
    const { nodeIds } = this.#target;
    await this.#load.idle();
    this.#load.mark();
    for (const round of rounds) {
      const ids = round.members.map((role) => this.#cast[role]!);
      const hasLeader = (this.rounds.at(-1)?.round.leaderExit ?? 'stay') === 'stay';
      this.rounds.push({ round, beganMs: Date.now(), ids });
      await this.#assemble(ids, round);
      // Let the last round's sends finish before sending more. A returning node would sync new records together with those that it has
      // fetched, which would hide a missing sync of the fetched ones.
      if (hasLeader) await this.#within(this.#aloneMs, this.#unanswered);
      if (round.records === 0) await this.#wait(`let ${named(ids)} elect a leader`);
      else if (!(await this.#works(ids, round.isHurried)) || (await this.#hasFailed(round, ids))) break;
      await this.#finish(round, ids);
      this.#sendToPaused(round.frozenSends);
    }
    this.#bringBack(nodeIds);
    await this.#untilAnswers(nodeIds);
  }

  get #running(): number[] {
    return this.#target.nodeIds.filter((id) => !this.#down.has(id) && !this.#paused.has(id) && !this.#heals.has(id));
  }

  async #hasFailed({ rereads, isHurried }: Round, ids: readonly number[]): Promise<boolean> {
    if (this.#controls.hasFailed === undefined) return false;
    if (rereads && !isHurried && !this.#load.isQueue) {
      this.#note(`read the records again through ${named(ids)}`);
      if (!(await this.#within(this.#aloneMs, this.#load.reread(ids))))
        this.notTried.add('some second readings in a failover: a node took too long to answer');
    }
    // The history is not checked during a pause or partition. Such a fault may permit a loss, but is recorded only when it ends.
    return this.#paused.size + this.#heals.size === 0 && this.#controls.hasFailed();
  }

  async #assemble(ids: readonly number[], { outsidersExit, isHandover, headStart }: Round): Promise<void> {
    const outsiders = this.#running.filter((id) => !ids.includes(id));
    if (isHandover) await this.#catchUpInSilence(ids.filter((id) => !this.#running.includes(id)));
    if (outsidersExit === 'cut off') for (const id of outsiders) this.#cutOff(id);
    else await this.#leave({ [outsidersExit]: outsiders });
    for (const id of ids) this.#load.setAway(id, false);
    const [first, ...rest] = ids as [number, ...number[]];
    if (headStart === 'none' || this.#running.length > 0) return this.#bringBack(ids);
    if (headStart === 'alone') {
      this.#bringBack([first]);
      await this.#wait(`let node ${first} run alone`);
      return this.#bringBack(rest);
    }
    if (this.#down.has(first)) {
      this.#bringBack([first]);
      await untilListening(this.#target, [first], this.#aloneMs);
      await this.#leave({ pause: [first] });
    }
    await this.#wait(`let the timers of node ${first} expire`);
    this.#bringBack(rest);
    await untilListening(this.#target, rest, this.#aloneMs);
    this.#bringBack([first]);
  }

  /** Brings nodes back without their clients, since some brokers write a record for each new connection. */
  async #catchUpInSilence(ids: readonly number[]): Promise<void> {
    if (ids.length === 0) return;
    for (const id of ids) this.#load.setAway(id, true);
    this.#bringBack(ids);
    this.#note(`let ${named(ids)} catch up without clients`);
    // The wait ends when the last record is found in the node's files. If no record has ever been found there, a shorter limit applies.
    const endMs = performance.now() + (this.#hasFoundLeader ? CATCH_UP_MS_MAX : this.#aloneMs);
    const latest = [...this.#load.acknowledged].slice(-1);
    for (const id of ids) {
      const { data } = this.#target.contexts[id - 1]!.node;
      while (performance.now() < endMs && !(await hasAnyRecord(data, latest)))
        await this.#target.module.failure.or(delay(SEARCH_MS));
    }
    await untilListening(this.#target, ids, endMs - performance.now());
    if (performance.now() >= endMs)
      this.notTried.add('some handovers: a returning node was not seen to catch up without a new record');
    await this.#target.module.failure.or(delay(SETTLE_MS));
  }

  #sendToPaused(records: number): void {
    const ids = [...this.#paused.keys()];
    if (records === 0 || ids.length === 0) return;
    this.#note(`send ${counted(records)} to the paused ${named(ids)}, and do not wait`);
    for (const id of ids) this.#send(id, records);
  }

  /** Finds the leader, stores the round's records, and ends the round. */
  async #finish(round: Round, ids: readonly number[]): Promise<void> {
    const { records, isForwarded, ending, unanswered, leaderExit } = round;
    const leader = await this.#isolateLeader(round.leader, ids);
    const followers = ids.filter((id) => id !== leader);
    const contact = (isForwarded && followers.find((id) => !this.#unproven.has(id))) || leader;
    if (records > 0) {
      this.#resume(followers);
      await this.#write(contact, records);
    }
    const leaveEarly = ending.moment === 'tail' || ending.isLong;
    if (leaveEarly) await this.#leave({ [ending.followers === 'vanish' ? 'pause' : ending.followers]: followers });
    if (leaderExit === 'cut off') this.#cutOff(leader);
    if (unanswered > 0) {
      const id = ending.moment === 'tail' ? leader : contact;
      this.#note(`send ${counted(unanswered)} to node ${id}, and do not wait`);
      const sends = this.#send(id, unanswered);
      this.#unanswered = Promise.all(sends);
      await this.#within(IN_FLIGHT_MS, Promise.race(sends));
    }
    if (ending.moment === 'tail' && leaderExit !== 'stay') this.#due.set(leader, 'truncation');
    if (ending.isLong) await this.#wait(`let node ${leader} run alone`);
    const followersExit = ending.followers === 'vanish' ? 'kill' : leaveEarly ? 'stay' : ending.followers;
    const exits: Partial<Record<Exit, number[]>> = { [followersExit]: followers };
    if (leaderExit !== 'cut off') exits[leaderExit] = [leader, ...(exits[leaderExit] ?? [])];
    await this.#leave(exits);
  }

  /**
   * Finds the leader by pausing all members but one in turn: only a leader stores a new record while it is alone. The leader gets `role`,
   * and the others stay paused.
   */
  async #isolateLeader(role: number, ids: readonly number[]): Promise<number> {
    const expected = ids.includes(this.#cast[role]!) ? this.#cast[role]! : ids[0]!;
    const candidates = [expected, ...ids.filter((id) => id !== expected)];
    // On a slow machine, pausing the others starts an election, which the probed node tends to win. So after one probe of each node, each
    // is probed several times in a row.
    const probes = [...candidates, ...candidates.flatMap((id) => Array<number>(PROBES_PER_NODE - 1).fill(id))];
    for (const id of this.#hasFoundLeader || this.#blindRounds < BLIND_ROUNDS_MAX ? probes : []) {
      const others = ids.filter((other) => other !== id);
      await this.#pause(others);
      if (await this.#storesAlone(id)) {
        this.#hasFoundLeader = true;
        this.#cast[this.#cast.indexOf(id)] = this.#cast[role]!;
        this.#cast[role] = id;
        this.#note(`node ${id} leads`);
        return id;
      }
      this.#resume(others);
      await delay(IN_FLIGHT_MS);
    }
    this.#blindRounds++;
    this.notTried.add('some failovers of a known leader: no node stored a legible record alone, so one was guessed');
    this.#note(`take node ${expected} for the leader`);
    return expected;
  }

  async #storesAlone(id: number): Promise<boolean> {
    const probe = this.#load.send(id);
    for (const ms of PROBE_WAITS_MS) {
      await delay(ms);
      if (probe && (await hasAnyRecord(this.#target.contexts[id - 1]!.node.data, [probe.identity]))) return true;
    }
    return false;
  }

  #send(id: number, count: number): Promise<boolean>[] {
    return Array.from({ length: count }, () => this.#load.send(id)?.isAcknowledged ?? Promise.resolve(false));
  }

  /** Writes records through a node. Resolves right at the last acknowledgement, when only the leader knows that the record is committed. */
  async #write(id: number, records: number): Promise<void> {
    const began = performance.now();
    const endMs = began + WRITE_MS_MAX;
    let stored = 0;
    while (stored < records && performance.now() < endMs) {
      const outcomes = await Promise.all(this.#send(id, Math.min(BATCH_RECORDS, records - stored)));
      stored += outcomes.filter(Boolean).length;
      if (outcomes.includes(false)) await this.#target.module.failure.or(delay(POLL_MS));
    }
    this.#note(`write ${counted(stored)} through node ${id}`, began);
    if (stored < records) this.notTried.add(`a write of ${counted(records)} in a failover: the broker took too long`);
  }

  async #works(ids: readonly number[], isHurried: boolean): Promise<boolean> {
    try {
      await this.#untilAnswers(ids, isHurried ? 1 : ids.length);
      return true;
    } catch (error) {
      const isBare = ids.length < this.#target.nodeIds.length;
      if (!isBare || !(error instanceof VarveError) || error.code !== 'TIMEOUT') throw error;
      this.whyNoMajority = `${error.message}\n${lastLogLines(this.#target)}`;
      this.notTried.add('the rest of a failover, after a majority did not work without the other nodes');
      return false;
    }
  }

  /** Keeps one send in flight on each node, until `count` of them have acknowledged one. */
  async #untilAnswers(ids: readonly number[], count = ids.length): Promise<void> {
    const waiting = new Set(ids);
    const busy = new Set<number>();
    this.#note(`write a record through ${count < ids.length ? 'any' : 'each'} of ${named(ids)}`);
    await this.#target.until(
      () => `an acknowledgement from ${named([...waiting])}`,
      () => {
        const ended = ids.map((id) => this.#target.node(id)).find(({ isRunning }) => !isRunning);
        if (ended?.failure) throw ended.failure;
        for (const id of [...waiting].filter((one) => !busy.has(one))) {
          busy.add(id);
          void this.#send(id, 1)[0]!.then((isAcknowledged) => (isAcknowledged ? waiting : busy).delete(id));
        }
        return ids.length - waiting.size >= count;
      },
    );
    for (const id of this.#target.nodeIds) {
      if (waiting.has(id)) continue;
      if (ids.includes(id)) {
        this.#unproven.delete(id);
        this.#due.delete(id);
        this.#controls.onPhase?.(id, undefined);
      } else if (!this.#due.has(id)) this.#due.set(id, 'catch-up');
    }
  }

  #bringBack(ids: readonly number[]): void {
    const [down, paused] = [ids.filter((id) => this.#down.has(id)), ids.filter((id) => this.#paused.has(id))];
    if (down.length > 0) this.#note(`start ${named(down)}`);
    if (paused.length > 0) this.#note(`resume ${named(paused)}`);
    for (const id of down) {
      this.#down.delete(id);
      this.#unproven.add(id);
      this.#controls.onPhase?.(id, this.#due.get(id) ?? 'recovery');
    }
    this.#controls.start(down);
    this.#resume(paused);
    for (const id of ids.filter((one) => this.#heals.has(one))) {
      this.#note(`reconnect node ${id}`);
      this.#heals.get(id)!();
      this.#heals.delete(id);
    }
  }

  #cutOff(id: number): void {
    assert(this.#controls.cutOff, 'a schedule with partitions needs a network');
    this.#note(`cut node ${id} off from the others`);
    this.#heals.set(id, this.#controls.cutOff(id));
  }

  /** Kills, stops and pauses the given nodes, all at the same moment. */
  async #leave(exits: Partial<Record<Exit, readonly number[]>>): Promise<void> {
    const { kill: killed = [], stop: stopped = [], pause: paused = [] } = exits;
    for (const [exit, ids] of Object.entries(exits)) {
      if (exit !== 'stay' && ids.length > 0) this.#note(`${exit} ${named(ids)}`);
    }
    const begin = Math.min(performance.now(), ...killed.map((id) => this.#paused.get(id) ?? Infinity));
    for (const id of [...killed, ...stopped]) {
      this.#endPause(id);
      this.#down.add(id);
    }
    const pausing = this.#pause(paused);
    const away = this.#target.nodeIds.filter((id) => !this.#running.includes(id) || this.#unproven.has(id));
    await Promise.all([
      pausing,
      killed.length > 0 && this.#controls.kill(killed, away, begin),
      stopped.length > 0 && this.#controls.stop(stopped),
    ]);
  }

  async #pause(ids: readonly number[]): Promise<void> {
    const fresh = ids.filter((id) => !this.#paused.has(id));
    for (const id of fresh) this.#paused.set(id, performance.now());
    await Promise.all(fresh.map((id) => this.#controls.pause(id)));
  }

  #resume(ids: readonly number[]): void {
    for (const id of ids) {
      this.#target.node(id).resume();
      this.#endPause(id);
    }
  }

  #endPause(id: number): void {
    if (this.#paused.has(id)) this.#controls.onPauseEnd?.(id, this.#paused.get(id)!);
    this.#paused.delete(id);
  }

  #wait(why: string): Promise<void> {
    this.#note(`${why} for ${this.#aloneMs / 1000} s`);
    return this.#target.module.failure.or(delay(this.#aloneMs));
  }

  /** @returns whether the work has finished in time */
  async #within(limitMs: number, work: Promise<unknown>): Promise<boolean> {
    const timer = new AbortController();
    const isDone = await Promise.race([work.then(() => true), delay(limitMs, false, { signal: timer.signal })]);
    timer.abort();
    return isDone;
  }

  #note(text: string, began = performance.now()): void {
    this.steps.push({ atMs: Date.now(), began, text });
  }
}

/** The lines of a report that list the steps. */
export function stepLines(steps: readonly PlayedStep[]): string[] {
  return steps.map(({ text }, i) => `${`${i + 1}.`.padStart(8)} ${text}`);
}
