/**
 * The queue engine's part of `/readyz`. Each check probes every state machine that has no probe pending, and reports
 * probes that have gone unanswered for longer than an election takes. Without checks, no probes are sent.
 */
import type { Node, ReadinessCheck } from '../../main.js';
import type { Lifetime } from '../contract/waiting.js';
import { type Engine, TOPOLOGY_TOPIC } from '../engine/engine.js';
import { SHARD_TOPIC } from '../sessions/shard-reader.js';

/** A probe that is unanswered for this many election timeouts counts as a stall. */
const STALL_ELECTIONS = 5;

export function queueReadiness(node: Node, engine: Engine, lifetime: Lifetime): ReadinessCheck {
  const { view } = node.cluster;
  const topics = [SHARD_TOPIC, TOPOLOGY_TOPIC].map((name) => view.topic(name)!);
  const probes = new Map<string, () => Promise<unknown>>([
    [`${TOPOLOGY_TOPIC}-0`, () => engine.topology.whenCurrent()],
  ]);
  const unansweredSince = new Map<string, number>();

  async function probeUntilAnswered(name: string, probe: () => Promise<unknown>): Promise<void> {
    unansweredSince.set(name, node.environment.monotonic());
    for (let failures = 0; !lifetime.isClosed && gone().length === 0; failures++) {
      if (
        await probe().then(
          () => true,
          () => false,
        )
      )
        break;
      await lifetime.pause(failures);
    }
    unansweredSince.delete(name);
  }

  /** Lists the engine's topics that were deleted. */
  function gone(): string[] {
    return topics.filter(({ topicId }) => view.topicById(topicId) === undefined).map(({ name }) => name);
  }

  return () => {
    if (lifetime.isClosed) return { reasons: ['the queue engine is closed'] };
    if (gone().length > 0)
      return { reasons: [`the queues are gone: ${gone().join(' and ')} was deleted. Restore a backup`] };
    for (const shard of engine.shards.all) {
      // Probe both paths: a shard may answer queries while this node's commands are stuck.
      const probe = (): Promise<unknown> => Promise.all([shard.handle.ask(['stats', []]), shard.lastSession?.idle()]);
      probes.set(`${SHARD_TOPIC}-${shard.index}`, probe);
    }
    for (const [name, probe] of probes) if (!unansweredSince.has(name)) void probeUntilAnswered(name, probe);
    const limitMs = STALL_ELECTIONS * node.options.electionMs;
    const stalled = [...unansweredSince].filter(([, since]) => node.environment.monotonic() - since >= limitMs);
    const names = stalled.map(([name]) => name).join(', ');
    const stalls = names === '' ? [] : [`queues are stalled: no answer from ${names} for over ${limitMs} ms`];
    return {
      // One shard that is down stalls on every node, and the others still serve.
      ...(stalled.length === probes.size ? { reasons: stalls } : { faults: stalls }),
      // Only warn, since consumers must still connect to free the space. The node reports its memory alarm itself.
      warnings: engine.alarm.reaches('low') ? [`publishers are blocked: ${engine.blocked}`] : [],
    };
  };
}
