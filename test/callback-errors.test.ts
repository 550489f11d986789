/** A program that has no handler for errors still hears of those in its callbacks, and the component that called them goes on. */
import { once } from 'node:events';
import { connect } from 'node:net';
import { expect, onTestFinished, test, vi } from 'vitest';
import { startListener } from '../src/listener/kit.js';
import { Node, Producer } from '../src/main.js';
import { openQueues, queueMachines } from '../src/queue/main.js';
import { temporaryDirectory } from './temporary-directory.js';

const LOOPBACK = { host: '127.0.0.1', port: 0 };
const body = Buffer.from('job');
const idle = { frameBytes: (head) => head.length, onFrame() {}, onClose() {} };
const protocolOf = (handler) => ({
  name: 'test',
  maxFrameBytes: 100,
  idleMs: 0,
  accept: () => ({ ...idle, ...handler }),
});

async function withQueue(node, settings = {}, options = {}) {
  const engine = await openQueues(node, { shards: 1, ...options });
  const { queue } = await engine.declare('jobs', settings);
  await engine.publish([queue], { body });
  return { engine, queue };
}

async function talkTo(node, handler) {
  const { listener } = await startListener(node, { listen: LOOPBACK }, { protocol: protocolOf(handler) });
  await once(connect(listener.port, LOOPBACK.host).end('hello').resume(), 'close');
}

/** For each callback: the node's options, and a use that calls `fail` and shows that the component still works. */
const CALLBACKS = {
  onEvent: { options: (fail) => ({ onEvent: fail }), use: (node) => node.cluster.ensureTopic('events') },
  authorize: {
    options: (fail) => ({ authorize: fail }),
    use: (node) => expect(node.security.accessOf('ada').allows('read', { type: 'topic', name: 'a' })).toBe(false),
  },
  'memory.track': { use: (node, fail) => node.memory.track('mine', fail) && node.memory.usage() },
  'memory.watch': {
    use(node, fail) {
      node.memory.watch(fail);
      node.memory.track('mine', () => node.memory.limitBytes);
      return new Promise((resolve) => node.memory.watch(resolve));
    },
  },
  'access.watch': {
    use(node, fail) {
      node.access.watch(async () => fail());
      return node.close();
    },
  },
  onAcknowledged: {
    async use(node, fail) {
      await node.cluster.ensureTopic('events');
      const producer = new Producer({ node, interceptors: [{ onAcknowledged: fail }] });
      await producer.send({ topic: 'events', value: 'hello' }).finally(() => producer.close());
    },
  },
  'an effect': {
    options: (fail) => ({
      machines: { mine: () => ({ apply: (_, entry) => entry.effect(fail), snapshot: () => 0, restore() {} }) },
    }),
    async use(node) {
      await node.cluster.ensureTopic('mine', { machine: 'mine' });
      await node.machine('mine', 0).submit('go');
    },
  },
  onFrame: { use: (node, fail) => talkTo(node, { onFrame: fail }) },
  onClose: { use: (node, fail) => talkTo(node, { onClose: fail }) },
  open: { use: (node, fail) => startListener(node, { listen: LOOPBACK }, { protocol: protocolOf({}), open: fail }) },
  'a late finish': {
    async use(node, fail) {
      let end: () => void;
      const finish = () => new Promise((resolve) => (end = resolve)).then(fail);
      const { listener } = await startListener(
        node,
        { listen: LOOPBACK },
        { protocol: protocolOf({}), finish, finishMs: 0 },
      );
      await listener.close();
      end();
    },
  },
};

const QUEUE_CALLBACKS = {
  'a job': async (node, fail) => (await withQueue(node)).engine.work('jobs', fail),
  "a worker's onError": async (node, fail) =>
    (await withQueue(node)).engine.work('jobs', () => JSON.parse('{'), { onError: fail }),
  ...Object.fromEntries(
    ['onDelivery', 'beforeDelivery', 'filter', 'onCancel'].map((name) => [
      name,
      async (node, fail) => {
        const { engine, queue } = await withQueue(node);
        await engine.consume(queue, { onDelivery() {}, reconnect: true, [name]: fail });
        if (name === 'onCancel') await engine.delete(queue);
      },
    ]),
  ),
  async 'a router'(node, fail) {
    (await withQueue(node, { ttlMs: 0, deadLetter: { router: 'mine' } })).engine.route('mine', fail);
  },
  'an adjuster': async (node, fail) => (await withQueue(node)).engine.adjust(fail),
  async "the engine's onError"(node, fail) {
    const { engine } = await withQueue(node, {}, { onError: fail });
    engine.topology.watch(() => JSON.parse('{'));
    await engine.declare('next');
  },
};
for (const [name, use] of Object.entries(QUEUE_CALLBACKS))
  CALLBACKS[name] = { options: () => ({ machines: queueMachines() }), use };

test.each(Object.keys(CALLBACKS))('an exception of %s becomes a warning of the process', async (name) => {
  const { options, use } = CALLBACKS[name];
  const fail = () => {
    throw new Error(`${name} has failed`);
  };
  const warned = new Promise((resolve) => {
    const spy = vi
      .spyOn(process, 'emitWarning')
      .mockImplementation((message, details) => `${message}`.includes(`${name} has failed`) && resolve(details));
    onTestFinished(() => spy.mockRestore());
  });
  const dataDirectory = temporaryDirectory();
  const node = await Node.start({
    ...{ nodeId: 1, clusterId: 'test', dataDirectory, listen: LOOPBACK, formatIfMissing: true },
    ...options?.(fail),
  });
  onTestFinished(() => node.close());
  await use(node, fail);
  expect(await warned).toMatchObject({ type: 'VarveWarning' });
});
