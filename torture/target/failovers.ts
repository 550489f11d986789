/**
 * Sequences of kills, stops and pauses that give the nodes different logs, and then offer the leadership to the wrong one. No disk loses
 * anything and no root is needed. A killed node also loses the messages that had reached its sockets, as in a partition.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { hasAnyRecord } from '../../harness/target/proofs.js';
import { VarveError } from '../../src/errors.js';
import { faulted } from '../processes/arena.js';
import { others } from '../processes/network-nemeses.js';
import type { Strike } from '../processes/plan.js';
import type { TargetArena } from './faults.js';

/** The time in which a leader stores a record. It is too short for paused followers to start an election afterwards. */
const PROBE_MS = 300;
const PROBES_PER_NODE = 4;

/** @param begin when the nodes stopped working, if they were paused first */
export async function kill(
  { target, striker, history, count }: TargetArena,
  nodes: readonly number[],
  begin = performance.now(),
): Promise<void> {
  await target.kill(nodes);
  history.add({ op: 'fault', fault: 'kill', nodes, begin });
  await striker.proveDead(nodes);
  count('kills', nodes.length);
}

/** Each node in turn misses records, and is then the first to start. */
export async function staleNode(arena: TargetArena, { nodes, forMs }: Strike): Promise<void> {
  for (const id of nodes) {
    const rest = others(nodes, [id]);
    await kill(arena, [id]);
    if (!(await worksAlone(arena, rest))) return arena.target.start([id]);
    await kill(arena, rest);
    if (!(await startFirst(arena, id, rest, forMs))) return;
  }
}

/** The leader stores records that no other node gets, and is replaced. Once it wakes from a pause, and once it restarts with the longest log. */
export async function loneLeader(arena: TargetArena, { nodes, forMs }: Strike): Promise<void> {
  const { target, history, load, notTried } = arena;
  notTried(`a leader that takes more than ${forMs / 1000} s to give up on its followers: raise --outage`);
  await withLoneLeader(arena, nodes, async (id, rest, begin) => {
    await kill(arena, rest, begin);
    await delay(2 * PROBE_MS);
    await faulted(history, 'pause', [id], async () => {
      await target.node(id).freeze();
      target.start(rest);
      await worksAlone(arena, rest);
      target.node(id).resume();
    });
    await load.answers();
  });
  await withLoneLeader(arena, nodes, async (id, rest, begin) => {
    await delay(forMs);
    await kill(arena, rest, begin);
    await delay(forMs);
    await kill(arena, [id]);
    target.start(rest);
    await worksAlone(arena, rest);
    await kill(arena, rest);
    await startFirst(arena, id, rest, forMs);
  });
}

/**
 * All nodes stop at once, and the leader returns last. In a surge, they stop with records in flight. At the last acknowledgement before
 * a lull, only the leader knows what is committed, since no later append has told the followers. A heartbeat may have, so that is repeated.
 */
export async function stopAll(arena: TargetArena, { nodes }: Strike): Promise<void> {
  for (const moment of ['idle', 'surge', 'idle', 'idle'] as const) await stopAllAt(arena, nodes, moment);
}

async function stopAllAt(arena: TargetArena, nodes: readonly number[], moment: 'idle' | 'surge'): Promise<void> {
  const { target, cluster, history, load, count } = arena;
  await withLoneLeader(arena, nodes, async (id, rest) => {
    for (const other of rest) target.node(other).resume();
    await load.answers();
    await load[moment]();
    await faulted(
      history,
      'other',
      nodes,
      async () => void (await Promise.all(nodes.map((node) => cluster.stop(node)))),
    );
    count('clean restarts', nodes.length);
    load.resume();
    target.start(rest);
    await worksAlone(arena, rest);
    target.start([id]);
    await load.answers();
  });
}

/** Pauses all nodes but the leader, and continues with `then`. The leader is the node that still stores new records. */
async function withLoneLeader(
  { target, history, load, notTried }: TargetArena,
  nodes: readonly number[],
  then: (id: number, rest: number[], pausedAt: number) => Promise<void>,
): Promise<void> {
  // On a slow machine a probe starts an election, which the probed node tends to win. So later probes stay with one node.
  const probes = [...nodes, ...nodes.flatMap((id) => Array<number>(PROBES_PER_NODE - 1).fill(id))];
  for (const [i, id] of [...probes, ...nodes].entries()) {
    const [rest, begin] = [others(nodes, [id]), performance.now()];
    await Promise.all(rest.map((other) => target.node(other).freeze()));
    const isLeader = await hasAnyRecord(target.contexts[id - 1]!.node.data, await load.sentDuring(PROBE_MS));
    history.add({ op: 'fault', fault: 'pause', nodes: rest, begin });
    if (isLeader) return then(id, rest, begin);
    if (i >= probes.length) await then(id, rest, begin);
    else for (const other of rest) target.node(other).resume();
    await load.answers();
  }
  notTried('a failover of a known leader: no node stored legible records alone, so each had a turn');
}

/** Starts one node, then as many as make a majority, and then the rest. @returns whether that majority worked */
async function startFirst(arena: TargetArena, id: number, rest: readonly number[], aloneMs: number): Promise<boolean> {
  const voters = rest.slice(0, (rest.length + 1) >> 1);
  arena.target.start([id]);
  await delay(aloneMs);
  arena.target.start(voters);
  const hasWorked = await worksAlone(arena, [id, ...voters]);
  arena.target.start(others(rest, voters));
  await arena.load.answers();
  return hasWorked;
}

/** Waits for an acknowledgement from one of these nodes. A target does not promise that a majority is available. */
async function worksAlone({ target, load, striker }: TargetArena, nodes: readonly number[]): Promise<boolean> {
  const sinceMs = performance.now();
  try {
    await target.until(
      () => `an acknowledgement from nodes ${nodes.join(', ')}`,
      () => nodes.some((id) => load.hasAnswered(id, sinceMs)),
    );
    return true;
  } catch (error) {
    if (!(error instanceof VarveError) || error.code !== 'TIMEOUT') throw error;
    striker.warnings.add(`a majority did not work without the other nodes: ${error.message}`);
    return false;
  }
}
