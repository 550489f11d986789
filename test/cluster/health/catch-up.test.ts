// Readiness as a platform uses it: the next node is stopped as soon as all are ready.
import { expect, test } from 'vitest';
import { Producer } from '../../../src/main.js';
import { NO_QUEUES, SimulatedCluster } from '../simulated-cluster.js';

function run(scenario) {
  const play = async (cluster: SimulatedCluster) => {
    const health = (id) => cluster.sim(id).node?.status().health;
    const ready = (...ids) => cluster.until(() => ids.every((id) => health(id)?.reasons.length === 0));
    const producer = new Producer(...cluster.client());
    const write = async (topic, count = 1) => {
      for (let i = 0; i < count; i++) await producer.send({ topic, value: Buffer.alloc(50_000) });
    };
    await ready(1, 2, 3);
    await scenario({ cluster, health, ready, write });
  };
  return SimulatedCluster.run(1, play, NO_QUEUES);
}

const restart = { leave: (sim) => sim.stop(), back: (sim) => sim.start() };
const freeze = { leave: (sim) => sim.machine.process.pause(), back: (sim) => sim.machine.process.resume() };

test.each([
  ['a restart', 'events', restart, 50],
  ['a restart', 'created-meanwhile', restart, 50],
  ['a restart, on a link that needs over a minute', 'events', restart, 10],
  ['a freeze', 'events', freeze, 50],
])('after %s, a node is ready only once it has the records of %s', (_, topic, { leave, back }, bytesPerMs) =>
  run(async ({ cluster, health, ready, write }) => {
    await leave(cluster.sim(3));
    await cluster.sleep(12_000);
    if (topic !== 'events') await cluster.admin().createTopic(topic, { assignments: [[1, 2, 3]] });
    await write(topic, 16);
    const { end } = cluster.sim(1).node.replica(topic, 0).log;
    for (const id of [1, 2]) cluster.link(id, 3).narrowBytesPerMs = bytesPerMs;
    back(cluster.sim(3));
    await cluster.until(() => health(3)?.reasons.length > 0);
    await ready(3);
    expect(cluster.sim(3).node.replica(topic, 0).log.durable).toBeGreaterThanOrEqual(end);
    expect([1, 2].flatMap((id) => health(id).reasons)).toEqual([]);
  }),
);

test('partitions without a majority leave the other nodes ready, also after all have restarted', () =>
  run(async ({ cluster, health, ready }) => {
    await cluster.admin().createTopic('scratch', { partitions: 12, replicas: 2 });
    await cluster.sleep(3000);
    await cluster.sim(3).stop();
    for (let i = 0; i < 100; i++, await cluster.sleep(100))
      expect([1, 2].flatMap((id) => health(id).reasons)).toEqual([]);
    await Promise.all([1, 2].map((id) => cluster.sim(id).stop()));
    for (const id of [1, 2]) cluster.sim(id).start();
    expect(await cluster.time(() => ready(1, 2))).toBeLessThan(15_000);
    const { severity, remedy } = health(1).findings.find(({ code }) => code === 'no-leader');
    expect([severity, remedy]).toEqual(['fault', { action: 'start', nodes: [3] }]);
    cluster.sim(3).start();
    await cluster.until(() => [1, 2].every((id) => health(id).findings === undefined));
  }));

test('a node without a majority is not ready, and says why it cannot reach each peer', () =>
  run(async ({ cluster, health, ready }) => {
    await Promise.all([1, 3].map((id) => cluster.sim(id).stop()));
    await cluster.sleep(5000);
    expect(health(2)).toMatchObject({
      reasons: [expect.stringContaining('no known leader')],
      warnings: [expect.stringMatching(/^node 1 is not connected: .*n1:1000/), expect.stringContaining('higher id')],
    });
    cluster.sim(1).start();
    await ready(1, 2);
  }));

test('a node that has started waits for a leader that only the others can reach', () =>
  run(async ({ cluster, health, ready }) => {
    const { controller } = cluster.sim(1).node.cluster.view;
    const [leader, late] = [1, 2, 3].filter((id) => id !== controller);
    await cluster.sim(late).stop();
    await cluster.admin().createTopic('far', { assignments: [[leader, controller, late]] });
    cluster.link(leader, late).isCut = cluster.link(late, leader).isCut = true;
    cluster.sim(late).start();
    await cluster.sleep(15_000);
    expect(health(late).reasons).not.toEqual([]);
    const { remedy } = health(late).findings.find(({ code }) => code === 'peer-unreachable');
    expect(remedy).toEqual({ action: 'repair-network', nodes: [leader] });
    cluster.heal();
    await ready(late);
  }));

test('one partition whose copy stands still delays readiness, but not for ever', () =>
  run(async ({ cluster, health, ready, write }) => {
    await cluster.sim(3).stop();
    await write('events');
    // The node could catch up before its replica is reached here.
    cluster.isolate(3);
    cluster.sim(3).start();
    await cluster.until(() => cluster.sim(3).node);
    const replica = cluster.sim(3).node.replica('events', 0);
    const step = replica.step.bind(replica);
    replica.step = (message) => message.type === 'append' || step(message);
    cluster.heal();
    await cluster.sleep(30_000);
    expect(health(3).findings).toMatchObject([{ code: 'catching-up', subject: { names: ['events-0'] } }]);
    await ready(3);
    expect(health(replica.leader).findings).toMatchObject([{ code: 'follower-stalled', subject: { names: [3] } }]);
  }));
