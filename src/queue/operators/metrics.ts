/**
 * The metrics of queues. A node reports the shards that it leads, so each series exists once in a cluster. Exclusive queues are left
 * out: their names are never used again.
 */
import { type Environment, type Metric, Pacer } from '../../main.js';
import type { Engine } from '../engine/engine.js';
import type { QueueUsage } from '../shard/shard-machine.js';
import { type DatedStats, datedStats } from '../shard/stored-stats.js';

export async function queueMetrics({ shards, blocked }: Engine, environment: Environment): Promise<Metric[]> {
  const now = environment.now();
  const pacer = new Pacer(environment);
  const led = shards.all.flatMap(({ handle: { local } }) => (local?.isLeading ? local : []));
  const queues: { labels: { queue: string }; stats: DatedStats & QueueUsage }[] = [];
  for (const { machine, clock } of led) {
    const dateOf = clock.converter();
    await pacer.each([...machine.state.queues.values()], (state) => {
      const { owner, name } = state.queue;
      if (owner === undefined)
        queues.push({
          labels: { queue: name },
          stats: { ...datedStats(state.stats, dateOf), ...machine.usageOf(state) },
        });
    });
  }
  const gauge = (name: string, help: string, value: (stats: DatedStats & QueueUsage) => number): Metric => ({
    name: `varve_queue_${name}`,
    type: 'gauge',
    help,
    samples: queues.map(({ labels, stats }) => [value(stats), labels]),
  });
  return [
    gauge('ready_messages', 'Messages that wait for a consumer', ({ ready }) => ready),
    gauge('ready_bytes', 'The size of their bodies', ({ readyBytes }) => readyBytes),
    gauge('unacknowledged_messages', 'Messages that are delivered and not settled', (stats) => stats.unacknowledged),
    gauge('delayed_messages', 'Messages that wait for their delay or backoff', ({ delayed }) => delayed),
    gauge('stored_bytes', 'The size of all its messages in the log', ({ storedBytes }) => storedBytes),
    gauge('dead_letters', 'Its dead letters that have not reached their targets', ({ deadLetters }) => deadLetters),
    gauge('consumers', 'Consumers on all nodes', ({ consumers }) => consumers),
    gauge(
      'oldest_age_seconds',
      'Time since the message at the head was stored; 0 if none is ready',
      ({ oldestAt = now }) => Math.max(0, (now - oldestAt) / 1000),
    ),
    {
      name: 'varve_queue_publishers_blocked',
      type: 'gauge',
      help: '1 while this node blocks publishers because disks or memory are nearly full',
      samples: [[blocked === undefined ? 0 : 1]],
    },
    {
      name: 'varve_queue_pending_dead_letters',
      type: 'gauge',
      help: 'Dead letters that have not reached their target queues',
      samples: led.map(({ machine: { state } }) => [state.outbox.length, { shard: state.index }]),
    },
  ];
}
