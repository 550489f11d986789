import { existsSync } from 'node:fs';
import { beforeEach, describe, expect, test } from 'vitest';
import type { Cleanup } from '../../harness/cleanup.js';
import { type FloorStorage, startFloor } from '../../bench/floor/floor-cluster.js';
import { FloorProducer } from '../../bench/floor/floor-producer.js';
import { RingFile } from '../../bench/floor/ring-file.js';
import { runSyncLoop } from '../../bench/floor/sync-loop.js';
import { Load } from '../../bench/load/load.js';
import { readYardstick } from '../../bench/machine/yardstick.js';
import { SOURCE, workspace } from './support.js';

const DEADLINE_MS = 60_000;

let cleanup: Cleanup;
let folder: string;

beforeEach(() => {
  ({ cleanup, folder } = workspace());
});

describe('the baseline servers', () => {
  test.each<FloorStorage>(['disk', 'memory'])('acknowledge every record once (%s)', async (storage) => {
    const floor = await startFloor(storage, folder, cleanup);
    const producers = [
      await FloorProducer.connect(floor.port, 2 ** 25),
      await FloorProducer.connect(floor.port, 2 ** 25),
    ];
    const load = new Load(producers, SOURCE, 64);
    await load.acknowledged(2000);
    expect(await load.drain(DEADLINE_MS)).toBe(true);
    expect(load.firstError).toBeUndefined();
    expect(load.ledger.acknowledged).toBe(load.ledger.sent);
    expect(load.ledger.acknowledged).toBeGreaterThanOrEqual(2000);
    await Promise.all(producers.map((producer) => producer.close()));
  });

  test('do not acknowledge a record that only the leader has', async () => {
    const floor = await startFloor('memory', folder, cleanup);
    const [first, second] = floor.servers;
    const producer = await FloorProducer.connect(floor.port, 2 ** 25);
    await first!.freeze();
    await second!.freeze();
    let acknowledged = 0;
    const done = new Promise<void>((resolve) => {
      producer.send(Buffer.alloc(100), () => {
        acknowledged += 1;
        resolve();
      });
    });
    // A leader that acknowledged on its own would have done so by now.
    await new Promise((resolve) => setTimeout(resolve, 200));
    expect(acknowledged).toBe(0);
    second!.resume();
    await done;
    expect(acknowledged).toBe(1);
    await producer.close();
  });

  test('fail the records in flight when the servers die', async () => {
    const floor = await startFloor('memory', folder, cleanup);
    const producer = await FloorProducer.connect(floor.port, 2 ** 25);
    for (const follower of floor.servers.slice(0, 2)) await follower.freeze();
    const failed = new Promise<Error | null>((resolve) => producer.send(Buffer.alloc(100), (error) => resolve(error)));
    await floor.servers[2]!.kill();
    expect(await failed).toMatchObject({ code: expect.stringMatching(/OUTCOME_UNKNOWN|CONNECTION_LOST/) });
  });
});

test('the ring file wraps around, and refuses a write larger than itself', async () => {
  const ring = new RingFile(`${folder}/ring`, 64 * 1024);
  const commit = (bytes: number) =>
    new Promise<Error | null>((resolve) => ring.commit([Buffer.alloc(bytes, 1), Buffer.alloc(1)], bytes + 1, resolve));
  for (let i = 0; i < 10; i += 1) expect(await commit(30_000)).toBeNull();
  expect(() => ring.commit([], 64 * 1024 + 1, () => {})).toThrow(RangeError);
  ring.close();
});

test('the fsync baseline loop counts what it wrote, and leaves no file behind', async () => {
  const { records, syncs, seconds } = await runSyncLoop(folder, SOURCE, 16, 50);
  expect(syncs).toBeGreaterThan(0);
  expect(records).toBe(16 * syncs);
  expect(seconds).toBeGreaterThan(0);
  expect(existsSync(`${folder}/sync-loop`)).toBe(false);
});

test('the fsync latency probe reports a median between its minimum and maximum', () => {
  const { medianMs, p90Ms, maxMs } = readYardstick(folder);
  expect(medianMs).toBeGreaterThan(0);
  expect(p90Ms).toBeGreaterThanOrEqual(medianMs);
  expect(maxMs).toBeGreaterThanOrEqual(p90Ms);
});
