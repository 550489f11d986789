/**
 * Moves a test cluster's wall clock forward. It stops at each timer of the queues on the way, so that a message which expires into
 * another queue starts its next wait on time. Heartbeats, sessions and request timeouts use the monotonic clock, and notice nothing.
 */
import { GROUP_TOPIC } from '../brokers/kafka/coordinator/coordinator-topic.js';
import { TierLeader } from '../cluster/tier/tier-leader.js';
import { parseDuration } from '../input/values.js';
import type { AnyStateMachine } from '../main.js';
import type { ShardMachine } from '../queue/shard/shard-machine.js';
import { SHARD_TOPIC } from '../queue/sessions/shard-reader.js';
import { invalid } from '../errors/arguments.js';
import type { TestCluster } from './test-cluster.js';
import type { Duration } from './types.js';
import { CLUSTER_WAIT_MS, waitFor } from './waiting.js';

/** The most intermediate stops in one advance of the clock. Timers closer together than 1/MAX_STOPS of the duration fire together. */
const MAX_STOPS = 1000;
/** The longest advance: a hundred years. */
const MAX_MS = 36_500 * 86_400_000;
const REBALANCE_WAIT_MS = 4000;

export async function advanceTime(cluster: TestCluster, duration: Duration): Promise<void> {
  const totalMs = typeof duration === 'string' ? parseDuration(duration, 'ms') : duration;
  if (!Number.isInteger(totalMs) || totalMs < 0 || totalMs > MAX_MS)
    throw invalid('duration', duration, `whole milliseconds or text such as '30m', from 0 to 100 years`);
  await cluster.whenIdle();
  await awaitRebalances(cluster);
  const { now } = cluster.node.environment;
  let due = await nextTimer(cluster);
  for (let leftMs = totalMs; leftMs > 0; due = await nextTimer(cluster)) {
    const stepMs = Math.min(leftMs, Math.ceil(Math.max(due - now(), totalMs / MAX_STOPS)));
    cluster.clock.advance(stepMs);
    leftMs -= stepMs;
  }
  await applyRetention(cluster);
  await cluster.whenIdle();
}

/**
 * Waits for group rebalances, whose wall-clock deadline would evict live members if time advanced. The wait is
 * limited, since a rebalance that waits for a dead member may take minutes.
 */
async function awaitRebalances(cluster: TestCluster): Promise<void> {
  const isRebalancing = (machine: AnyStateMachine | undefined): boolean => machine?.wakeAt?.() !== undefined;
  await waitFor(cluster.closing, REBALANCE_WAIT_MS, () =>
    leadingMachines(cluster, GROUP_TOPIC.name).some(isRebalancing) ? 'a group is rebalancing' : undefined,
  ).catch(() => cluster.closing.throwIfAborted());
}

/** Waits until the timers that are due have fired and their messages have arrived. @returns when the next one is due */
async function nextTimer(cluster: TestCluster): Promise<number> {
  const now = cluster.node.environment.now();
  let next = Infinity;
  await waitFor(cluster.closing, CLUSTER_WAIT_MS, () => {
    next = Infinity;
    for (const shard of leadingMachines<ShardMachine>(cluster, SHARD_TOPIC)) {
      if (shard === undefined) return 'some queues have no leader';
      if (shard.state.outbox.sources.size > 0) return 'expired or delayed messages have not reached their targets';
      next = Math.min(next, shard.wakeAt() ?? Infinity);
    }
    return next <= now ? 'timers that are due have not fired' : undefined;
  });
  return next;
}

/** The leader's state machine for each partition of a topic; undefined during an election. */
function leadingMachines<Machine extends AnyStateMachine>(
  cluster: TestCluster,
  topic: string,
): (Machine | undefined)[] {
  const nodes = cluster.healthy.map(({ node }) => node).filter((node) => node.cluster.view.topic(topic));
  const { partitions = [] } = nodes[0]?.cluster.view.topic(topic) ?? {};
  return partitions.map(
    (_, index) =>
      nodes.map((node) => node.machine<Machine>(topic, index).local).find((each) => each?.isLeading)?.machine,
  );
}

/** Applies retention now, instead of at the nodes' next check. */
async function applyRetention(cluster: TestCluster): Promise<void> {
  for (const { node, store } of cluster.healthy) {
    // A checkpoint closes the segments that have expired, and starts compaction.
    await store.checkpoint();
    for (const replica of node.replicas) {
      if (replica.mayRead && replica.remote !== undefined)
        await new TierLeader(replica, node.tiering).enforceRetention();
      const point = replica.mayRead ? replica.retentionPoint() : 0;
      if (point > replica.log.start) await replica.deleteBefore(point);
    }
  }
}
