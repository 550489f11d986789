// The scrubber's position survives restarts, so a node that restarts more often than a pass takes still checks everything.
import { expect, onTestFinished, test, vi } from 'vitest';
import { Scrubber } from '../../../src/cluster/repair/scrubber.js';
import { systemEnvironment } from '../../../src/system/environment.js';
import { temporaryDirectory } from '../../temporary-directory.js';
import { Faults, openFailing } from '../../log/failing-disk.js';

/** Sets up a scrubber on a fake clock: each segment takes a minute to read, and pauses take no time. */
async function setUp() {
  const faults = new Faults();
  const store = await openFailing(temporaryDirectory(), faults, {
    create: true,
    journalFileBytes: 1 << 20,
    reserveBytes: 0,
  });
  onTestFinished(() => store.close());
  const logs = await Promise.all(
    [0, 1, 2].map((partition) => store.openLog('t', partition, { segmentBytes: 1 << 20 })),
  );
  for (const log of [...logs, ...logs]) await log.append([{ value: Buffer.alloc(600_000) }]);
  await store.checkpoint();
  let now = 0;
  const environment = {
    ...systemEnvironment,
    monotonic: () => now,
    after: (_, run) => systemEnvironment.after(1, run),
  };
  const start = (stopAfter = Infinity) => {
    const onFatal = (error) => expect.soft(error).toBeUndefined();
    const scrubber = new Scrubber({
      environment,
      intervalMs: 1e9,
      bytesPerSecond: 1e12,
      logs: () => logs,
      files: store.sideFiles,
      onFatal,
    });
    onTestFinished(() => scrubber.stop());
    const read: string[] = [];
    const stopped = new Promise((resolve) => {
      faults.onCall = (method, path) => {
        const [, partition, base] = /^t-(\d).*(\d)\.log$/.exec(`${path}`) ?? [];
        if (method !== 'readFile' || partition === undefined) return;
        now += 60_000;
        if (read.length === stopAfter) resolve(scrubber.stop());
        else read.push(`${partition}/${base}`);
      };
    });
    scrubber.start();
    return { read, stopped, passed: () => vi.waitUntil(() => scrubber.stats.passes === 1, 30_000) };
  };
  return { store, logs, start };
}

test('a restarted scrubber continues with the next segment, and its pass ends where it began', async () => {
  const { logs, start } = await setUp();
  for (const expected of [['0/0', '0/1'], ['1/0']]) {
    const { read, stopped } = start(expected.length);
    await stopped;
    expect(read).toEqual(expected);
    logs.reverse();
  }
  const { read, passed } = start();
  await passed();
  expect(read).toEqual(['1/1', '2/0', '2/1', '0/0', '0/1', '1/0']);
});

test('a corrupted position is ignored, and a log that opens late does not wait for the next pass', async () => {
  const { store, logs, start } = await setUp();
  await store.sideFiles.replace('scrubber.json', Buffer.from('{"topicId":'));
  const late = logs.shift();
  const { read, passed } = start();
  await passed();
  logs.push(late);
  await vi.waitUntil(() => read.length >= 6, 30_000);
  expect(read).toEqual(['1/0', '1/1', '2/0', '2/1', '0/0', '0/1']);
});
