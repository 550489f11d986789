import { onTestFinished } from 'vitest';
import { openQueues, queueMachines } from '../../src/queue/main.js';
import { startCluster } from '../cluster/harness.js';
import { temporaryDirectory } from '../temporary-directory.js';

const OPENERS = {
  folder: (onEvent) => openQueues({ directory: temporaryDirectory(), onEvent }),
  async client(onEvent) {
    const cluster = await startCluster(1, { machines: queueMachines() });
    await openQueues(cluster.node(1), { shards: 2 });
    return openQueues({ brokers: [`127.0.0.1:${cluster.peers[0].port}`], onEvent });
  },
  async node(onEvent) {
    const cluster = await startCluster(1, { machines: queueMachines(), onEvent });
    return openQueues(cluster.node(1), { shards: 2 });
  },
};

/** The three ways to open queues. */
export const FORMS = Object.keys(OPENERS);

export async function openForm(form: string) {
  const events = [];
  const queues = await OPENERS[form]((event) => events.push(event));
  onTestFinished(() => queues.close());
  const logged = (name: string) => events.filter(({ event }) => event === name).map(({ details }) => details);
  return { queues, logged };
}
