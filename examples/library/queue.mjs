import { openQueues } from 'varve/queue';

// For replicated queues, pass { brokers } or a Node.
const queues = await openQueues({ directory: './queue' });
await queues.declare('jobs', { maxDeliveries: 5, deadLetter: { queue: 'failed' } });
await queues.publish('jobs', { body: 'resize 42' }); // resolves after fsync

// A job is done when its handler returns, and is tried again if the handler throws.
const worker = await queues.work('jobs', ({ message }) => console.log(`${message.body}`)); // prints: resize 42
process.once('SIGINT', () => worker.stop().then(() => queues.close()));
