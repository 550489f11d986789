/**
 * The stage `majorities`. After a power cut, any majority may be the first to return, so each must have every promised record. A
 * restart of all nodes hides a record that only one of them has. So the stage slows down the fsyncs of one majority, cuts the power
 * when that majority is furthest behind the promises, and lets it elect a leader and accept a record before the other nodes start.
 */
import { SYNC_CALLS } from '../trace/strace.js';
import type { BrokerSubject } from './broker-subject.js';
import { worstOnExt4 } from './choice.js';
import { cutFailover } from './failover-cuts.js';
import type { StagesRun } from './stages-run.js';
import type { Recording } from './subject.js';
import { exposuresOf } from './syncs.js';

/** Long enough to outlast a reply, and short enough for an election. */
const HOLD_MS = 150;
const RECORDS = { slowMajority: 30, inTurns: 200 };
/** All majorities of up to five nodes. */
const MAJORITIES_MAX = 10;

function subsetsOf(ids: readonly number[], size: number): number[][] {
  if (size === 0) return [[]];
  return ids.flatMap((id, i) => subsetsOf(ids.slice(i + 1), size - 1).map((rest) => [id, ...rest]));
}

export async function majorities(run: StagesRun, first: Recording): Promise<void> {
  const { random, trials } = run;
  const ids = first.disks.map(({ node }) => node);
  const all = subsetsOf(ids, (ids.length >> 1) + 1);
  if (all.length > MAJORITIES_MAX)
    run.giveWay('budget', `${all.length - MAJORITIES_MAX} of the ${all.length} majorities`);
  while (all.length > MAJORITIES_MAX) all.splice(random.below(all.length), 1);
  const rounds = [
    ...all.map((slow) => ({
      what: `the fsyncs of nodes ${slow.join(', ')} are held`,
      records: RECORDS.slowMajority,
      holds: ids.map((id) => (slow.includes(id) ? { calls: SYNC_CALLS, holdMs: HOLD_MS } : undefined)),
      restarted: [slow],
    })),
    // Each recording has its own leader. In this one the nodes are slow in turns, so the leader is at times the fastest and the slowest.
    {
      what: 'every second fsync of each node is held',
      records: RECORDS.inTurns,
      holds: ids.map((id) => ({ calls: SYNC_CALLS, holdMs: HOLD_MS + 20 * id, when: `${id}+2` })),
      restarted: all,
    },
  ];
  for (const { what, restarted, ...script } of rounds) {
    const recording = await run.record(`majorities: ${what}`, script);
    const { error, whyIncomplete } = recording;
    if (error !== undefined) return run.giveWay('unexplained-failure', `when ${what}, ${error.message}`);
    if (whyIncomplete !== undefined) return run.giveWay('broken-trace', `when ${what}, ${whyIncomplete}`);
    for (const majority of restarted) {
      const fault = `majorities: ${what}, the power is cut, and nodes ${majority.join(', ')} start first`;
      const result = await trials.run({
        fault,
        recording,
        majority,
        state: worstOnExt4(recording, weakestMoment(recording, majority)),
      });
      if ((run.subject as BrokerSubject).whyNoMajority !== undefined)
        return run.giveWay('unreached', 'the restart of each majority without the other nodes');
      if (result === 'unseen') run.giveWay('broken-trace', 'a mapped file could not be read after its sync');
      else run.count('restarted majorities', 1);
    }
  }
  await cutFailover(run, all, HOLD_MS);
}

function weakestMoment(recording: Recording, nodes: readonly number[]): number {
  return exposuresOf(recording, nodes).sort((a, b) => b.lagMs - a.lagMs)[0]!.atMs;
}
