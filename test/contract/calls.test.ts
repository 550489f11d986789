/** The rules of docs/reference/calls.md, each on every handle to which it applies. damage.test.ts has the last rule. */
import { describe, expect, test } from 'vitest';
import { HANDLES, withHandle } from './handles.js';

/** A call ends at most this long after its time-out. */
const LATE_MS = 2000;

const numbers = (from: number, to: number) =>
  Array.from({ length: to - from }, (_, i) => `${from + i}`.padStart(4, '0'));
const writeAll = (handle, values: string[]) => values.map((text) => handle.write(Buffer.from(text)));
const codeOf = (call) =>
  call.then(
    () => 'stored',
    ({ code }) => code,
  );

/** Writes the values through one buffer, and awaits none. */
function writeThroughOneBuffer(handle, values: string[]) {
  const buffer = Buffer.alloc(4);
  const writes = values.map((text) => buffer.write(text) && handle.write(buffer));
  buffer.fill('?');
  return writes;
}

async function closeAndRead(handle) {
  await handle.close?.();
  return handle.read();
}

/** Opens the handle's way to its leader. */
async function warm(handle) {
  await handle.ready?.();
  await handle.write(Buffer.from('warm'));
}

function pause(cluster, ids: number[], ms: number) {
  for (const { process } of ids.map((id) => cluster.sim(id).machine)) {
    process.pause();
    void cluster.sleep(ms).then(() => process.resume());
  }
}

const where = (isWanted) => HANDLES.filter(isWanted).map((row) => [row.name, row]);
const ALL = where(() => true);
const IN_CLUSTER = where(({ place }) => place !== 'folder');
const CLOSING = where(({ name }) => !/appender|handle/.test(name));
const ERASING = where(({ name }) => /table|sublevel|stream|queues/.test(name));
const QUEUES = where(({ name }) => name.startsWith('queues'));
const inCluster = (rows) => rows.filter(([, { place }]) => place !== 'folder');

describe('a call takes its arguments as they are when it is made', () => {
  test.each(ALL)('%s, from its first call on', (_, row) =>
    withHandle(row, async (handle) => {
      await Promise.all(writeThroughOneBuffer(handle, numbers(0, 200)));
      expect(await closeAndRead(handle)).toEqual(numbers(0, 200));
    }),
  );

  test.each(IN_CLUSTER)('%s, while there is no majority', (_, row) =>
    withHandle(row, async (handle, cluster) => {
      await warm(handle);
      pause(cluster, [2, 3], 8000);
      await cluster.sleep(5000);
      await Promise.all(writeThroughOneBuffer(handle, numbers(0, 200)));
      expect(await closeAndRead(handle)).toEqual(['warm', ...numbers(0, 200)]);
    }),
  );

  test.each(QUEUES)('%s: the settings of a declaration', (_, row) =>
    withHandle(row, async (handle) => {
      const settings = { backoffMs: [1] };
      const declared = [handle.write('job'), handle.queues.delete('jobs'), handle.queues.declare('jobs', settings)];
      settings.backoffMs[0] = 2;
      expect((await Promise.all(declared))[2].queue.settings.backoffMs).toEqual([1]);
      await handle.close();
    }),
  );
});

test('a transaction that is encoded in several turns takes its messages as they are', () =>
  withHandle(
    HANDLES.find(({ name }) => name === 'queues on a node'),
    async (handle) => {
      const { queue } = await handle.ready();
      const body = Buffer.alloc(3 << 20, 'a');
      const committed = handle.queues.commit({ publish: Array(4).fill({ queues: [queue], message: { body } }) });
      body.fill('b');
      await committed;
      expect((await handle.read()).map((text) => text.at(-1))).toEqual(['a', 'a', 'a', 'a']);
    },
    { size: 1 },
  ));

describe('writes keep call order', () => {
  test.each(ERASING)('%s: an erasure removes the earlier writes, and none of the later', (_, row) =>
    withHandle(row, async (handle) => {
      await Promise.all([...writeAll(handle, numbers(0, 20)), handle.erase(), ...writeAll(handle, numbers(20, 40))]);
      await Promise.all([...writeAll(handle, numbers(40, 60)), handle.erase(), ...writeAll(handle, numbers(60, 80))]);
      expect(await closeAndRead(handle)).toEqual(numbers(60, 80));
    }),
  );

  test.each(QUEUES)('%s: a deletion and a declaration', (_, row) =>
    withHandle(row, async (handle) => {
      await Promise.all([...writeAll(handle, numbers(0, 5)), handle.recreate(), ...writeAll(handle, numbers(5, 10))]);
      await Promise.all([handle.recreate(), handle.write('gone'), handle.erase(), handle.write('kept')]);
      expect(await closeAndRead(handle)).toEqual(['kept']);
    }),
  );

  test.each(QUEUES)('%s: a purge waits for a redrive', (_, row) =>
    withHandle(row, async (handle) => {
      const { queues } = handle;
      await Promise.all([queues.declare('other'), ...['a', 'b'].map((body) => queues.publish('other', { body }))]);
      await handle.ready();
      expect(await Promise.all([queues.redrive('other', { to: 'jobs' }), queues.purge('other')])).toEqual([2, 0]);
      expect(await closeAndRead(handle)).toEqual(['a', 'b']);
    }),
  );

  test.each(QUEUES)('%s: a redrive waits for the deletion and declaration of its target', (_, row) =>
    withHandle(row, async (handle) => {
      const { queues } = handle;
      await Promise.all([handle.ready(), queues.declare('dead'), queues.publish('dead', { body: 'back' })]);
      const earlier = [queues.purge('jobs'), handle.recreate(), handle.recreate()];
      expect(await Promise.all([queues.redrive('dead', { to: 'jobs' }), ...earlier])).toContain(1);
      expect(await closeAndRead(handle)).toEqual(['back']);
    }),
  );

  test.each(IN_CLUSTER)('%s: through an outage and the election after it', (_, row) =>
    withHandle(row, async (handle, cluster) => {
      await warm(handle);
      for (const id of [2, 3]) cluster.sim(id).kill();
      await cluster.sleep(4000);
      for (const id of [2, 3]) cluster.sim(id).start();
      const writes = [];
      for (const text of numbers(0, 200)) {
        writes.push(handle.write(Buffer.from(text)));
        await cluster.sleep(20);
      }
      await Promise.all(writes);
      expect(await closeAndRead(handle)).toEqual(['warm', ...numbers(0, 200)]);
    }),
  );

  describe.each(['purge', 'delete'])('a waiting %s never meets a later queue of its name', (call) => {
    async function replaceWhileWaiting(cluster, remove, heal) {
      const outcome = codeOf(remove());
      const other = cluster.engine(3);
      await other.delete('jobs');
      await other.declare('jobs');
      await other.publish('jobs', { body: 'later' });
      await cluster.sleep(2500);
      heal();
      expect(await outcome).toBe('CHANGE_FAILED');
      expect(await other.stats('jobs')).toMatchObject({ ready: 1 });
      expect(await remove()).toBe(1);
    }
    const nodeRow = HANDLES.find(({ name }) => name === 'queues on a node');

    test.each([true, false])('from a client that has seen the queue: %s', (hasSeen) =>
      withHandle(nodeRow, async (handle, cluster) => {
        await handle.ready();
        const { queues, cut } = await cluster.queueClient();
        if (hasSeen) await queues.publish('jobs', { body: 'earlier' });
        cut(true);
        await replaceWhileWaiting(
          cluster,
          () => queues[call]('jobs'),
          () => cut(false),
        );
      }),
    );

    test('on a node', () =>
      withHandle(nodeRow, async (handle, cluster) => {
        await handle.ready();
        cluster.isolate(1);
        await cluster.sleep(8000);
        await replaceWhileWaiting(
          cluster,
          () => handle.queues[call]('jobs'),
          () => cluster.heal(),
        );
      }));

    test('but it reaches a queue that was replaced before the call, or that has stayed through an outage', () =>
      withHandle(nodeRow, async (handle, cluster) => {
        await handle.ready();
        const { queues, cut } = await cluster.queueClient();
        await queues.publish('jobs', { body: 'earlier' });
        await Promise.all([handle.recreate(), handle.write('later')]);
        expect(await queues[call]('jobs')).toBe(1);

        await Promise.all([queues.declare('jobs'), queues.publish('jobs', { body: 'last' })]);
        cut(true);
        const removed = queues[call]('jobs');
        await cluster.sleep(8000);
        cut(false);
        expect(await removed).toBe(1);
      }));
  });
});

describe('close waits for the accepted writes', () => {
  test.each(CLOSING)('%s, from its first call on', (_, row) =>
    withHandle(row, async (handle) => {
      const writes = writeAll(handle, numbers(0, 200)).map(codeOf);
      const closed = handle.close();
      expect(new Set(await Promise.all(writes))).toEqual(new Set(['stored']));
      await closed;
      await expect(async () => handle.write(Buffer.from('late'))).rejects.toThrow(/closed|not open/);
      expect(await handle.read()).toEqual(numbers(0, 200));
    }),
  );

  test.each(inCluster(CLOSING))('%s, through a pause of 4 s', (_, row) =>
    withHandle(row, async (handle, cluster) => {
      await warm(handle);
      pause(cluster, [2, 3], 4000);
      const writes = writeAll(handle, numbers(0, 200)).map(codeOf);
      await handle.close();
      expect(new Set(await Promise.race([Promise.all(writes), cluster.sleep(1)]))).toEqual(new Set(['stored']));
      expect(await handle.read()).toEqual(['warm', ...numbers(0, 200)]);
    }),
  );

  test.each(inCluster(CLOSING))('%s, until their time-out, when they reject', (_, row) =>
    withHandle(row, async (handle, cluster) => {
      await warm(handle);
      for (const id of [2, 3]) cluster.sim(id).kill();
      const writes = writeAll(handle, numbers(0, 200)).map(codeOf);
      // Ending a session may take 2 s more.
      expect(await cluster.time(handle.close)).toBeLessThan((row.timeoutMs ?? 30_000) + LATE_MS + 2000);
      expect(await Promise.race([Promise.all(writes), cluster.sleep(1)])).toEqual(
        expect.not.arrayContaining(['stored']),
      );
      expect(await Promise.race([Promise.all(writes), cluster.sleep(1)])).toHaveLength(200);
    }),
  );
});

describe('a call that has stored nothing says so', () => {
  test.each(IN_CLUSTER)('%s, without a majority, and within its time-out', (_, row) =>
    withHandle(row, async (handle, cluster) => {
      await warm(handle);
      for (const id of [2, 3]) cluster.sim(id).kill();
      await cluster.sleep(5000);
      const timeoutMs = row.timeoutMs ?? 30_000;
      const codes = Promise.all(writeAll(handle, numbers(0, 3)).map(codeOf));
      const tookMs = await cluster.time(() => codes);
      for (const code of await codes) expect(code).toMatch(/^(TIMEOUT|NOT_LEADER|SESSION_EXPIRED)$/);
      expect(tookMs).toBeGreaterThan(timeoutMs - 500);
      expect(tookMs).toBeLessThan(timeoutMs + LATE_MS);
    }),
  );

  test.each(where(({ place }) => place === 'client'))('%s, if no node runs', (_, row) =>
    withHandle(row, async (handle, cluster) => {
      await warm(handle);
      for (const sim of cluster.nodes) sim.kill();
      await cluster.sleep(1000);
      expect(await codeOf(handle.write(Buffer.from('none')))).toBe('TIMEOUT');
    }),
  );

  test.each(IN_CLUSTER)('%s, at once if the disk of the only node has failed', (_, row) =>
    withHandle(
      row,
      async (handle, cluster) => {
        await warm(handle);
        cluster.sim(1).faults = ({ operation }) => (operation === 'sync' ? 'EIO' : undefined);
        await codeOf(appendElsewhere(cluster));
        for (let i = 0; i < 2; i++) {
          const code = codeOf(handle.write(Buffer.from('none')));
          expect(await Promise.race([code, cluster.sleep(1000)])).toBe('DISK_FAILED');
        }
      },
      { size: 1 },
    ),
  );
  const appendElsewhere = (cluster) => cluster.sim(1).node.cluster.createTopic('other', {}, { timeoutMs: 1000 });

  test.each(IN_CLUSTER)('%s, but not if the leader has lost its followers under the call', (_, row) =>
    withHandle(row, async (handle, cluster) => {
      await warm(handle);
      for (const id of [1, 2]) cluster.isolate(id);
      const code = await codeOf(handle.write(Buffer.from('maybe')));
      cluster.heal();
      await cluster.sleep(10_000);
      if ((await closeAndRead(handle)).includes('maybe')) expect(code).toBe('OUTCOME_UNKNOWN');
      else expect(code).not.toBe('stored');
    }),
  );
});

describe('a time-out covers all attempts', () => {
  test.each(IN_CLUSTER)('%s, if the other nodes freeze', (_, row) =>
    withHandle(row, async (handle, cluster) => {
      await warm(handle);
      pause(cluster, row.place === 'client' ? [1, 2, 3] : [2, 3], 200_000);
      const code = codeOf(handle.write(Buffer.from('frozen')));
      expect(await cluster.time(() => code)).toBeLessThan((row.timeoutMs ?? 30_000) + LATE_MS);
      expect(await code).not.toBe('stored');
    }),
  );

  test.each(QUEUES.filter(([, { place }]) => place === 'client'))('%s: a purge', (_, row) =>
    withHandle(row, async (handle, cluster) => {
      await warm(handle);
      pause(cluster, [1, 2, 3], 200_000);
      const code = codeOf(handle.erase());
      expect(await cluster.time(() => code)).toBeLessThan(row.timeoutMs + LATE_MS);
      expect(await code).toBe('TIMEOUT');
    }),
  );
});
