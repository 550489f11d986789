/** Damage that nothing can repair fails the opening or the call, with the file and what to do. A new handle needs only a row. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { describe, expect, test, vi } from 'vitest';
import { Node, openStore, runMachine } from '../../src/main.js';
import { openQueues, queueMachines } from '../../src/queue/main.js';
import { Table } from '../../src/table/main.js';
import { temporaryDirectory } from '../temporary-directory.js';

/** A handle that stores named values, and reads all of them back. */
interface Handle {
  write(name: string, value: string): Promise<unknown>;
  read(names: string[]): Promise<unknown[]>;
  /** Makes the next opening start from a snapshot, if `close` does not. */
  snapshot?(): Promise<unknown>;
  close(): Promise<unknown>;
}

/** Keeps the values in its log, as a queue and a table do. */
class Offsets {
  offsets = {};
  apply(name, { offset }) {
    this.offsets[name] = offset;
  }
  answer = (names) => names.map((name) => this.offsets[name]);
  releaseTo = () => 0;
  snapshot = () => this.offsets;
  restore(offsets) {
    this.offsets = offsets;
  }
}

const startNode = (dataDirectory: string, machines) =>
  Node.start({
    ...{ nodeId: 1, clusterId: 'damage', dataDirectory, formatIfMissing: true, machines, onEvent: () => {} },
    listen: { host: '127.0.0.1', port: 0 },
  });

const onQueues = (queues): Handle => ({
  write: (name, body) => queues.declare(name).then(() => queues.publish(name, { body })),
  read: (names) => Promise.all(names.map(async (name) => (await queues.peek(name, 1))[0].message.body)),
  close: () => queues.close(),
});

const HANDLES: Record<string, (directory: string) => Promise<Handle>> = {
  'a queue folder': async (directory) => onQueues(await openQueues({ directory, onEvent: () => {} })),
  'queues on a single node': async (directory) => {
    const node = await startNode(directory, queueMachines());
    const queues = await openQueues(node, { shards: 1 }).catch((error) =>
      node.close().then(() => Promise.reject(error)),
    );
    const snapshot = () => node.machine('__queue_shards', 0).local.snapshot();
    return { ...onQueues(queues), snapshot, close: () => queues.close().then(() => node.close()) };
  },
  'a local table': async (directory) => {
    const table = new Table({ directory });
    await table.open().catch(({ cause }) => Promise.reject(cause));
    return {
      write: (name, value) => table.put(name, value),
      read: (names) => table.getMany(names),
      close: () => table.close(),
    };
  },
  'local streams': async (directory) => {
    const table = new Table({ directory });
    await table.open().catch(({ cause }) => Promise.reject(cause));
    const streams = table.streams('set');
    return {
      write: (stream, value) => streams.append([{ stream, values: [value] }]),
      read: (names) => Promise.all(names.map(async (name) => (await streams.read(name))[0].value)),
      close: () => table.close(),
    };
  },
  'an embedded machine': async (directory) => {
    const store = await openStore(directory, { create: true });
    const running = runMachine(await store.openLog('values', 0), new Offsets());
    return {
      write: (name, value) => running.submit(name, Buffer.from(value)),
      read: async (names) => running.readBodies(await running.query((machine) => machine.answer(names))),
      snapshot: () => running.snapshot(),
      close: () => store.close(),
    };
  },
  "a machine's handle on a single node": async (directory) => {
    const node = await startNode(directory, { offsets: () => new Offsets() });
    await node.cluster.ensureTopic('values', { machine: 'offsets' });
    const handle = node.machine('values', 0);
    return {
      write: (name, value) => handle.submit(name, Buffer.from(value)),
      read: (names) => handle.ask(names).then((offsets) => handle.local.readBodies(offsets)),
      snapshot: () => handle.local.snapshot(),
      close: () => node.close(),
    };
  },
};

/** Flips a bit in each copy of a text in the segments whose path has `part`. @returns the files, each with its new bytes */
function damage(directory: string, text: string, part = ''): Map<string, Buffer> {
  const damaged = new Map<string, Buffer>();
  for (const name of readdirSync(directory, { recursive: true }) as string[]) {
    const file = join(directory, name);
    const bytes = name.endsWith('.log') && name.includes(part) ? readFileSync(file) : undefined;
    if (!bytes?.includes(text)) continue;
    while (bytes.includes(text)) bytes[bytes.indexOf(text)] ^= 1;
    writeFileSync(file, bytes);
    damaged.set(file, bytes);
  }
  expect(damaged.size).toBeGreaterThan(0);
  return damaged;
}

function expectToExplain(error, damaged: Map<string, Buffer>): void {
  expect(error).toMatchObject({ code: 'CORRUPT_LOG', message: expect.stringMatching(/backup|salvage/) });
  const names = [...damaged.keys()].map((file) => join(basename(join(file, '..')), basename(file)));
  expect(error.message).toSatisfy((message: string) => names.some((name) => message.includes(name)));
  // The damaged bytes are kept, and so is everything around them.
  for (const [file, bytes] of damaged) expect(readFileSync(file).subarray(0, bytes.length).equals(bytes)).toBe(true);
}

describe.each(Object.entries(HANDLES))('%s', (_, open) => {
  async function use<T>(directory: string, action: (handle: Handle) => Promise<T>): Promise<T> {
    const handle = await open(directory);
    return action(handle).finally(() => handle.close());
  }

  async function filled(): Promise<string> {
    const directory = temporaryDirectory();
    await use(directory, async (handle) => {
      for (const name of ['first', 'SECOND', 'third']) await handle.write(name, `value of ${name.toLowerCase()}`);
      await handle.snapshot?.();
    });
    return directory;
  }

  const read = (directory: string, ...names: string[]) =>
    use(directory, (handle) => handle.read(names)).then(
      (values) => values.map(String),
      (error) => error,
    );

  test('damage to what the replay needs fails the opening or the first call, and is never skipped', async () => {
    const directory = await filled();
    const damaged = damage(directory, 'ECOND');
    for (const _attempt of [1, 2]) expectToExplain(await read(directory, 'third'), damaged);
  });

  test('a damaged value fails its read, and the others are read', async () => {
    const directory = await filled();
    const damaged = damage(directory, 'value of second');
    expectToExplain(await read(directory, 'SECOND'), damaged);
    expect(await read(directory, 'first', 'third')).toEqual(['value of first', 'value of third']);
  });
});

describe('a queue folder', () => {
  /** Its jobs are "waiting" and "BAD" in the queue "old", of which `finishes` runs the second, and 20 more in "mail". */
  async function filled({ finishes }): Promise<string> {
    const directory = temporaryDirectory();
    const queues = await openQueues({ directory });
    for (const name of ['idle', 'old', 'mail']) await queues.declare(name);
    // This job keeps the log from being trimmed.
    await queues.publish('idle', { body: 'waiting' });
    await queues.publish('old', { body: 'BAD-JOB' });
    if (finishes) await queues.work('old', () => {});
    if (finishes) await expect.poll(() => queues.stats('old')).toMatchObject({ ready: 0, unacknowledged: 0 });
    for (let i = 0; i < 20; i++) await queues.publish('mail', { body: `mail ${i}` });
    await queues.close();
    return directory;
  }

  async function workOff(directory: string) {
    const [bodies, failures] = [[], []];
    const onEvent = ({ event, details }) => event === 'queue-work-failed' && failures.push(details.message);
    const queues = await openQueues({ directory, onEvent });
    try {
      for (const name of ['old', 'mail']) await queues.work(name, ({ message }) => void bodies.push(`${message.body}`));
      await expect.poll(() => bodies).toEqual(Array.from({ length: 20 }, (_, i) => `mail ${i}`));
      return { failures, old: await queues.stats('old') };
    } finally {
      await queues.close();
    }
  }

  test('is not harmed by damage to a finished job', async () => {
    const directory = await filled({ finishes: true });
    damage(directory, 'BAD-JOB');
    expect(await workOff(directory)).toMatchObject({ failures: [], old: { ready: 0, unacknowledged: 0 } });
  });

  test('reports a damaged job once, keeps it, and runs the jobs of other queues', async () => {
    const directory = await filled({ finishes: false });
    const [file] = damage(directory, 'BAD-JOB').keys();
    const failures = [expect.stringMatching(new RegExp(`^queue "old": .*${basename(file)}`))];
    expect(await workOff(directory)).toMatchObject({ failures, old: { unacknowledged: 1 } });
  });

  test.each([
    ['__queue_shards', 'mail'],
    ['__queue_topology', 'mail'],
    ['__controller', '__queue_shards'],
  ])('does not open with damage in the state of %s, and says so', async (topic, text) => {
    const directory = await filled({ finishes: true });
    const damaged = damage(directory, text, topic);
    const error = await openQueues({ directory }).catch((reason) => reason);
    expectToExplain(error, damaged);
    expect(error.message).toContain(directory);
  });
});

describe('a corrupted job on a single node', () => {
  const FIRST_PIECES = 5 * 1024 * 1024;

  /** Runs a scenario on a node whose queue "old" has the jobs "before", a corrupted one, and "after". */
  async function withCorruptedJob(scenario, { settings = {}, body = 'BAD-JOB', machines = {} } = {}) {
    const directory = temporaryDirectory();
    const failures: Error[] = [];
    const run = async (action) => {
      await using node = await startNode(directory, queueMachines(machines));
      const queues = await openQueues(node, { shards: 1, onError: (error) => failures.push(error) });
      await action(queues, node).finally(() => queues.close());
    };
    await run(async (queues, node) => {
      for (const name of ['dead', 'mail']) await queues.declare(name);
      await queues.declare('old', settings);
      for (const each of ['before', body, 'after']) await queues.publish('old', { body: each });
      await node.machine('__queue_shards', 0).local.snapshot();
    });
    const damaged = damage(directory, 'BAD-JOB');
    const expectReport = (error, effect: string): void => {
      expectToExplain(error, damaged);
      expect(error.message).toMatch(new RegExp(`"old".*${effect}`));
    };
    await run((queues, node) => scenario({ queues, node, failures, expectReport }));
  }

  const bodiesOf = async (queues, name: string) =>
    (await queues.peek(name, 10)).map(({ message }) => `${message.body}`);

  test.each([
    ['its only piece', 'BAD-JOB'],
    ['a piece that does not fit the first response', `${'x'.repeat(FIRST_PIECES)}BAD-JOB`],
  ])("with damage in %s is reported to a client's worker, whose other jobs run", (_, body) =>
    withCorruptedJob(
      async ({ node, expectReport }) => {
        const [bodies, reports] = [[], []];
        const onEvent = ({ details }) => reports.push({ code: 'CORRUPT_LOG', message: details.message });
        const client = await openQueues({ brokers: [`127.0.0.1:${node.port}`], onEvent });
        try {
          await client.work('old', ({ message }) => void bodies.push(`${message.body}`), { concurrency: 2 });
          await expect.poll(() => bodies, { timeout: 10_000 }).toEqual(['before', 'after']);
          await expect.poll(() => client.stats('old')).toMatchObject({ ready: 0, unacknowledged: 1 });
          expectReport(reports.at(-1), 'stays unacknowledged');
        } finally {
          await client.close();
        }
      },
      { body },
    ),
  );

  test.each(['node', 'client'])('returns to its queue when the worker of a %s stops, so a purge removes it', (place) =>
    withCorruptedJob(async ({ queues: own, node }) => {
      const queues = place === 'node' ? own : await openQueues({ brokers: [`127.0.0.1:${node.port}`], onEvent() {} });
      try {
        // This worker keeps the session alive, whose end would return the job too.
        await queues.work('mail', () => {});
        const worker = await queues.work('old', () => {}, { concurrency: 2 });
        await expect
          .poll(() => queues.stats('old'), { timeout: 10_000 })
          .toMatchObject({ ready: 0, unacknowledged: 1 });
        await worker.stop();
        expect(await queues.purge('old')).toBe(1);
      } finally {
        await queues.close();
      }
    }),
  );

  test("does not hold up a consumer's drain, and fails a get instead of passing for an empty queue", () =>
    withCorruptedJob(async ({ queues, expectReport }) => {
      const queue = queues.topology.queue('old');
      const consumer = await queues.consume(queue, { onDelivery: (delivery) => void delivery.ack() });
      await expect.poll(() => queues.stats('old'), { timeout: 10_000 }).toMatchObject({ ready: 0, unacknowledged: 1 });
      await consumer.drain();
      expectReport(await queues.get(queue).catch((error) => error), 'next message is corrupted');
      expect(await queues.stats('old')).toMatchObject({ ready: 1, unacknowledged: 0 });
    }));

  const DYING = { settings: { deadLetter: { queue: 'dead' } } };
  /** Makes dead letters of all three jobs, which reads none of them. */
  const expire = (queues) =>
    queues.adjust(({ name }) => (name === 'old' ? { maxLength: 0, overflow: 'drop-head' } : undefined));

  test('waits apart as a dead letter, while the others are moved, and a purge removes it', () =>
    withCorruptedJob(async ({ queues, failures, expectReport }) => {
      expire(queues);
      await expect.poll(() => bodiesOf(queues, 'dead'), { timeout: 10_000 }).toEqual(['before', 'after']);
      await expect.poll(() => failures).toHaveLength(1);
      expectReport(failures[0], 'dead letter.*purge');
      expect(await queues.purge('old')).toBe(1);
    }, DYING));

  test('is still kept and reported as a dead letter if its queue is deleted under the move', () =>
    withCorruptedJob(async ({ queues, node, failures, expectReport }) => {
      const { local } = node.machine('__queue_shards', 0);
      const read = local.readBodies.bind(local);
      vi.spyOn(local, 'readBodies').mockImplementationOnce((offsets) => queues.delete('old').then(() => read(offsets)));
      expire(queues);
      await expect.poll(() => failures, { timeout: 10_000 }).toHaveLength(1);
      expectReport(failures[0], 'cannot be moved');
      expect(await bodiesOf(queues, 'dead')).toEqual(['before', 'after']);
      expect(local.machine.state.outbox.length).toBe(1);
    }, DYING));

  test('keeps the log from being trimmed, which is reported once, until its queue is purged', () =>
    withCorruptedJob(
      async ({ queues, node, failures, expectReport }) => {
        const { machine } = node.machine('__queue_shards', 0).local;
        await queues.publish('dead', { body: 'intact' });
        for (let i = 0; i < 40; i++)
          await Promise.all([queues.publish('mail', { body: Buffer.alloc(16_384) }), queues.purge('mail')]);
        await expect.poll(() => failures.length, { timeout: 10_000 }).toBeGreaterThan(0);
        expectReport(failures[0], 'not trimmed.*purge');
        expect(await queues.purge('old')).toBe(3);
        await expect.poll(() => machine.space.spanOf(machine.state), { timeout: 10_000 }).toBeLessThan(65_536);
        expect(await bodiesOf(queues, 'dead')).toEqual(['intact']);
        expect(failures).toHaveLength(1);
      },
      { machines: { reclaimBytes: 65_536 } },
    ));
});
