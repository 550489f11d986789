/** Starts workers that get no job. Each has a client of its own, as it would in a process of its own. The arguments are a broker and the count. */
import { openQueues } from '../../../src/queue/main.js';

/** So many queues lie in all shards, also in that of the busy queue. */
const QUEUES = 100;

const [broker, count] = process.argv.slice(2);
for (let i = 0; i < Number(count); i++) {
  const queues = await openQueues({ brokers: [broker!] });
  const { queue } = await queues.declare(`idle-${i % QUEUES}`);
  await queues.work(queue.name, () => {});
}
console.log('all workers wait');
