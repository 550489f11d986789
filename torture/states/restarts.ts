/**
 * The second half of the stage `majorities`: crashes that only do harm after an earlier one. All nodes are killed, and a bare majority
 * restarts on what it had not synced. That restart is traced, and is cut at two moments.
 *
 * - Within the election: the winner has stored a record, and its voters lose power. They return without it, and must not elect a second
 *   leader for the same term.
 * - After some load: the nodes have committed what they found in the page cache, so they must have synced it.
 */
import { SYNC_CALLS } from '../trace/strace.js';
import type { Change } from '../trace/traced-disk.js';
import { seenFrom, worstOnExt4 } from './choice.js';
import { lossesOf, pendingAt } from './crash-state.js';
import { exposedOnExt4 } from './ext4.js';
import { identitiesIn } from './ledger.js';
import type { StagesRun } from './stages-run.js';
import type { Recording } from './subject.js';
import { sceneOf } from './trials.js';

const RECORDS = 10;

/** The moment under load at which each of these nodes has the most unsynced writes. */
function leastSyncedMs({ disks, readyMs, endMs }: Recording, nodes: readonly number[]): number {
  const chosen = disks.filter(({ node }) => nodes.includes(node));
  const moments = chosen
    .flatMap(({ changes }) => changes.filter(({ atMs }) => atMs > readyMs && atMs < endMs))
    .map(({ atMs }) => {
      const counts = chosen.map(
        (disk) =>
          pendingAt({ disks: [disk] }, atMs).filter(({ data, durableMs }) => data && durableMs < Infinity).length,
      );
      return { atMs, count: Math.min(...counts) };
    });
  return moments.sort((a, b) => b.count - a.count)[0]?.atMs ?? endMs;
}

/** The first write of a record that was sent during the recording. The node that made it has most likely just won the election. */
function firstNewWrite({ disks, ledger }: Recording): Change | undefined {
  const isNew = (identity: string): boolean => (ledger.entries.get(identity)?.sentMs ?? 0) > 0;
  return disks
    .flatMap(
      ({ changes }) =>
        changes.find(({ data }) => data?.do === 'write' && data.bytes && identitiesIn(data.bytes).some(isNew)) ?? [],
    )
    .sort((a, b) => a.atMs - b.atMs)[0];
}

/** @param holdMs for how long each sync of the restart is held, which stretches the election */
export async function crashAfterRestart(
  run: StagesRun,
  first: Recording,
  majority: readonly number[],
  holdMs: number,
): Promise<void> {
  const { report, trials } = run;
  // What a kill leaves in a mapped file is unknown, so such a program restarts from a power cut while idle.
  const isKill = first.disks.every(({ mapped }) => mapped.size === 0);
  const state = isKill ? { cutMs: leastSyncedMs(first, majority), losses: [] } : worstOnExt4(first, first.endMs);
  if (seenFrom(first, state.cutMs) > state.cutMs)
    return void report.notTried.push('a restart within an election: the content of a mapped file is unknown');
  const after = { fault: 'majorities: all nodes crash', recording: first, state, isKill };
  const restart = `majorities: nodes ${majority.join(', ')} restart after a ${isKill ? 'kill' : 'power cut'}`;
  const recording = await run.record(restart, {
    scene: { ...sceneOf(after), majority },
    ...(isKill && { disks: first.disks.map((disk) => disk.killedAt(state.cutMs)) }),
    injection: { calls: SYNC_CALLS, holdMs },
    records: RECORDS,
  });
  const problem = recording.error?.message ?? recording.whyIncomplete;
  if (problem !== undefined) {
    // A restart without strace tells whether the image is to blame.
    await trials.run({ ...after, majority });
    return void report.notTried.push(`a crash after the restart of nodes ${majority.join(', ')}: ${problem}`);
  }
  run.count('traced recoveries', 1);
  await trials.run({
    fault: `${restart}, and then lose power`,
    recording,
    after,
    majority,
    state: worstOnExt4(recording, recording.endMs),
  });

  const write = firstNewWrite(recording);
  if (write === undefined)
    return void report.notTried.push('a restart within an election: the records are not legible in the files');
  const others = recording.disks.filter((disk) => disk !== write.disk);
  // As few of the winner's voters as possible take part in the next election.
  const next = others
    .map(({ node }) => node)
    .sort((a, b) => Number(majority.includes(a)) - Number(majority.includes(b)))
    .slice(0, majority.length);
  const result = await trials.run({
    fault: `majorities: the power is cut as node ${write.disk.node} wins an election, and nodes ${next.join(', ')} start first`,
    recording,
    majority: next,
    state: { cutMs: write.atMs, losses: lossesOf(exposedOnExt4({ disks: others }, write.atMs)) },
  });
  if (result !== 'unseen') run.count('interrupted elections', 1);
}
