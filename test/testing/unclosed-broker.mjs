// Starts a broker under timers that were faked before its import, and never closes it.
import { mock } from 'node:test';

mock.timers.enable();
const broker = await (await import('varve/testing')).startBroker({ amqp: true, queues: ['a'] });
console.log('queue a:', await broker.readQueue('a'));
mock.timers.reset();
