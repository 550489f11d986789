/**
 * The second half of the stage `majorities`: a generated schedule runs under strace, so that recoveries, elections, catch-ups, snapshots
 * and truncations are in the trace. The power is then cut within each of them, and the majority that has the least starts first.
 */
import { generateSchedule } from '../failover/schedule.js';
import { SYNC_CALLS } from '../trace/strace.js';
import { TICK_MS } from '../trace/system-calls.js';
import type { Change } from '../trace/traced-disk.js';
import { worstOnExt4 } from './choice.js';
import { discardsData } from './compaction.js';
import { type CrashState, lossesOf } from './crash-state.js';
import { Explorer } from './explorer.js';
import { exposedOnExt4 } from './ext4.js';
import { identitiesIn } from './ledger.js';
import { groupBy, inTurns } from './lists.js';
import { overtakenWritesOf } from './overtaken.js';
import { SAMPLES, type StagesRun } from './stages-run.js';
import { stakesOf } from './stakes.js';
import { lastChangeOf } from './story.js';
import type { Recording } from './subject.js';
import { exposuresOf } from './syncs.js';

/** The share of `--states` that may be spent on crash states at the call sites of a failover. */
const SITES_SHARE = 1 / 3;
/** The part of that share that may be spent on losing operations on which an acknowledged or read record depends (stakes.ts). */
const STAKES_SHARE = 2 / 3;
const ELECTIONS_MAX = 3;
const OVERTAKEN_WRITES_MAX = 6;
const FAULT = 'majorities: a power cut in a failover';

/** @param holdMs for how long each sync is held, which stretches the elections and leaves unsynced data to each kill */
export async function cutFailover(run: StagesRun, majorities: readonly number[][], holdMs: number): Promise<void> {
  const { trials, random, subject } = run;
  const { rounds } = generateSchedule('majorities', subject.plan.nodes, random.below(2 ** 32));
  const recording = await run.record('majorities: a failover', {
    schedule: rounds,
    injection: { calls: SYNC_CALLS, holdMs },
    records: 0,
  });
  const { played, error, whyIncomplete, disks, ledger, readyMs, endMs } = recording;
  if (error) run.giveWay('broken-failover', `in a traced failover, ${error.message}`);
  if (readyMs === Infinity) return;
  if (whyIncomplete !== undefined) {
    // The reasons why these hide no loss rest on the restart below.
    const unchecked = recording.slowStops![0] ?? played!.whyNoMajority;
    if (unchecked !== undefined) run.giveWay('broken-failover', `in a traced failover, ${unchecked}`);
    return run.giveWay('spare-trace', `power cuts in a failover: ${whyIncomplete}`);
  }
  for (const warning of recording.slowStops!) run.giveWay('slow-stop', warning);
  if (played!.whyNoMajority !== undefined)
    run.giveWay('no-majority', `a majority did not work without the other nodes: ${played!.whyNoMajority}`);
  run.count('traced failover rounds', played!.rounds.length);
  for (const what of played!.notTried) run.giveWay('weaker-failover', what);
  // First restart the nodes from their final files, without strace. If the failover ended early, this shows whether the stored data is to
  // blame.
  await trials.run({ fault: 'majorities: a failover', recording, state: { cutMs: endMs, losses: [] } });
  if (!disks.some(({ changes }) => changes.some((change) => change.atMs > readyMs && discardsData(change)))) {
    const records = ledger.acknowledged.length;
    run.giveWay(
      'no-compaction',
      `a catch-up from a snapshot: no node reused any space in ${records} records; configure the broker to compact early`,
    );
  }
  await cutAtEarlyPromises(run, recording, majorities);
  const states = subject.plan.states * SITES_SHARE;
  const spent = await cutAtStakes(run, recording, majorities, states * STAKES_SHARE);
  await cutAtOvertakenWrites(run, recording, majorities);
  await cutElections(run, recording);
  const explorer = new Explorer(run, (state) => leastStocked(recording, state, majorities));
  await explorer.explore({ fault: FAULT, recording }, readyMs, 0, states - spent);
}

/**
 * For each call site, tries crash states that lose one of its operations while an acknowledged or read record depends on it.
 * @returns the number of states that were tried
 */
async function cutAtStakes(
  { trials, subject }: StagesRun,
  recording: Recording,
  majorities: readonly number[][],
  statesMax: number,
): Promise<number> {
  const stakes = await stakesOf(recording, majorities, subject.plan.fileSystem === 'ext4');
  for (const { site, stake } of stakes) trials.sites.setStake(site, stake);
  const due = inTurns(stakes.map(({ site, cuts }) => cuts.map((cut) => ({ site, ...cut })))).slice(
    0,
    Math.ceil(statesMax),
  );
  for (const { site, majority, state } of due) {
    if ((await trials.run({ fault: FAULT, recording, majority, state })) !== 'unseen')
      trials.sites.setStake(site, 'tried');
  }
  return due.length;
}

/** Cuts the power at moments when a record had been acknowledged or read, although some majority did not have it on any disk yet. */
async function cutAtEarlyPromises(
  run: StagesRun,
  recording: Recording,
  majorities: readonly number[][],
): Promise<void> {
  const early = majorities
    .flatMap((majority) => exposuresOf(recording, majority).map((exposure) => ({ ...exposure, majority })))
    .filter(({ lagMs }) => lagMs > 0)
    .sort((a, b) => b.lagMs - a.lagMs);
  const roundAt = (atMs: number): number => recording.played!.rounds.findLastIndex(({ beganMs }) => beganMs <= atMs);
  for (const [first] of groupBy(early, ({ atMs }) => roundAt(atMs)).slice(0, SAMPLES)) {
    const { atMs, majority } = first!;
    await run.trials.run({ fault: FAULT, recording, majority, state: worstOnExt4(recording, atMs) });
  }
}

/** Cuts the power at the last moment before each overtaken write was durable, when the most had overtaken it. */
async function cutAtOvertakenWrites(
  { trials }: StagesRun,
  recording: Recording,
  majorities: readonly number[][],
): Promise<void> {
  for (const from of overtakenWritesOf(recording.disks).slice(0, OVERTAKEN_WRITES_MAX)) {
    const cutMs = from.durableMs - TICK_MS / 4;
    const majority = leastStocked(recording, { cutMs, losses: [{ from }] }, majorities);
    await trials.run({ fault: FAULT, recording, majority, state: worstOnExt4(recording, cutMs) });
  }
}

/** The writes that first store each record on any node, in order of time. Only a leader makes such a write. */
function firstWritesOf({ disks }: Recording): Change[] {
  const seen = new Set<string>();
  return disks
    .flatMap(({ changes }) => changes)
    .sort((a, b) => a.atMs - b.atMs)
    .filter(({ data }) => {
      const { size } = seen;
      for (const identity of data?.do === 'write' && data.bytes ? identitiesIn(data.bytes) : []) seen.add(identity);
      return seen.size > size;
    });
}

/**
 * Cuts the power as the winner of an election stores its first record, which its voters lack. The voters restart without the winner, and a
 * node that missed the election campaigns for the same term. If a voter has forgotten its vote, that term gets a second leader.
 */
async function cutElections(run: StagesRun, recording: Recording): Promise<void> {
  const { disks, played } = recording;
  const writes = firstWritesOf(recording);
  if (writes.length === 0)
    return run.giveWay('unreached', 'a restart within an election: the records are not legible in the files');
  const elections = played!.rounds.flatMap(({ beganMs, ids, round }, i) => {
    const before = played!.rounds[i - 1];
    const write = writes.find(({ atMs }) => atMs > beganMs);
    // `rival` is the node that misses this election and campaigns after the power cut. It must have run in the previous round: a node that
    // left earlier lacks records, and would get no vote.
    const rival = before?.ids.find((id) => !ids.includes(id));
    if (before?.round.leaderExit === 'stay' || rival === undefined || write === undefined) return [];
    // The rival will campaign for the next term, so elections won in that term are preferred. Only a winner that was paused until its
    // election timer expired is sure to have that term. In other elections, a split vote may have used it up.
    return { write, ids, rival, isNextTerm: round.headStart === 'overdue' };
  });
  elections.sort((a, b) => Number(b.isNextTerm) - Number(a.isNextTerm));
  for (const { write, ids, rival } of elections.slice(0, ELECTIONS_MAX)) {
    const voters = disks.filter((disk) => disk !== write.disk && ids.includes(disk.node));
    const absent = disks.map(({ node }) => node).filter((id) => id !== rival && !ids.includes(id));
    const result = await run.trials.run({
      fault: `majorities: the power is cut as node ${write.disk.node} wins an election`,
      recording,
      majority: [rival, ...absent, ...voters.map(({ node }) => node)].slice(0, ids.length),
      favorite: rival,
      state: { cutMs: write.atMs, losses: lossesOf(exposedOnExt4({ disks: voters }, write.atMs)) },
    });
    if (result !== 'unseen') run.count('interrupted elections', 1);
  }
}

/**
 * Chooses the majority that is least able to hide a loss: the node that the crash state harms, and those that have not written for
 * longest.
 */
function leastStocked(recording: Recording, state: CrashState, majorities: readonly number[][]): number[] {
  const { cutMs, losses } = state;
  const latest = losses.map(({ from }) => from).sort((a, b) => b.atMs - a.atMs)[0] ?? lastChangeOf(recording, cutMs);
  const writtenMs = recording.disks.map(({ changes }) => changes.findLast(({ atMs }) => atMs <= cutMs)?.atMs ?? 0);
  const stockOf = (ids: readonly number[]): number => ids.reduce((sum, id) => sum + writtenMs[id - 1]!, 0);
  const candidates = majorities.filter((ids) => ids.includes(latest?.disk.node ?? 1));
  return candidates.sort((a, b) => stockOf(a) - stockOf(b))[0] ?? majorities[0]!;
}
