/** Replays of many cold partitions through the cache of a node with a memory limit of 256 MiB, on simulated time. */
import { describe, expect, it } from 'vitest';
import { crc32c } from '../../src/disk/addon.js';
import type { ObjectStore } from '../../src/main.js';
import { ObjectCache, whenCached } from '../../src/tier/object-cache.js';
import { encodePage, summaryOf } from '../../src/tier/remote-log.js';
import { RemoteReader } from '../../src/tier/remote-reader.js';
import { BLOCK_BYTES } from '../../src/tier/segment-object.js';
import { TimedStore } from '../../src/tier/timed-store.js';
import { sleep } from '../cluster/harness.js';
import { SimulatedHost } from '../cluster/simulated-host.js';
import { requireAddon } from '../requirements.js';
import { newStore } from './tiered-cluster.js';

const MIB = 2 ** 20;
const CACHE_BYTES = 32 * MIB;
/** Each offset stands for 1 MiB, which is what Kafka's consumer takes from a partition in one fetch. */
const BLOCK_OFFSETS = BLOCK_BYTES / MIB;
const BLOCK = Buffer.concat([Buffer.alloc(BLOCK_BYTES), Buffer.from('[]')]);
const BLOCK_CRC = crc32c(BLOCK, 0, BLOCK.length);
const LINK_BYTES_PER_SECOND = 30e6 / 8;

/** Partitions that each have a page, which lists one segment of 256 MiB. They share the bytes of one block. */
function coldNode() {
  SimulatedHost.start();
  const { environment } = SimulatedHost.current!.runtime;
  const blocks = Array.from({ length: 64 }, (_, i) => {
    const [base, end] = [i * BLOCK_OFFSETS, (i + 1) * BLOCK_OFFSETS];
    const sizes = { position: i * BLOCK.length, batchBytes: BLOCK_BYTES, bytes: BLOCK.length };
    return { base, end, recordsEnd: end, ...sizes, crc: BLOCK_CRC, maxTimestamp: 0 };
  });
  const index = Buffer.from(JSON.stringify({ version: 1, blocks, hidden: [0], epochs: [] }));
  const name = { term: 1, nonce: 'a', owner: 'b' };
  const indexOf = (bytes, indexAt) => ({ indexAt, indexBytes: bytes.length, indexCrc: crc32c(bytes, 0, bytes.length) });
  const segment = {
    ...{ ...name, ...indexOf(index, 64 * BLOCK.length), level: 0, base: 0, end: 256, denseBase: 0, denseEnd: 256 },
    ...{ place: 0, bytes: 256 * MIB, maxTimestamp: 0, writtenAt: 0, firstEpoch: 1, lastEpoch: 1 },
  };
  const page = encodePage([segment]);
  const objects = [{ ...name, ...summaryOf([segment]), ...indexOf(page, 0) }];
  const remote = { at: 0, since: 1, start: 0, denseStart: 0, startEpoch: 1, objects };
  const twin = newStore();
  twin.latencyMs = 50;
  for (const [key, bytes] of Object.entries({ page, index, block: BLOCK }))
    twin.objects.set(key, { bytes, modifiedMs: 0 });
  const seen = { mostBytes: 0, failures: 0 };
  const get: ObjectStore['get'] = (key, options) => {
    seen.mostBytes = Math.max(seen.mostBytes, cache.bytes);
    const part = key.endsWith('.page1') ? 'page' : options.position === segment.indexAt ? 'index' : 'block';
    if (part !== 'block' || Number.isFinite(twin.bytesPerSecond)) return twin.get(part, { ...options, position: 0 });
    // Copying gigabytes would take most of the test's time.
    twin.downloadedBytes += BLOCK.length;
    return sleep(50).then(() => BLOCK);
  };
  const store = new TimedStore({ location: twin.location, get } as ObjectStore, environment);
  const cache = new ObjectCache(
    store,
    () => CACHE_BYTES,
    (_, error) => void (error && seen.failures++),
  );
  const readerOf = (partition: number) => new RemoteReader(cache, { topicId: 't', partition }, remote);

  /** Fetches until each partition has given `limit` offsets. Like a fetch session, it looks again only at partitions that were woken. */
  const replay = async (partitions: number[], limit: number, pauseMs = 5) => {
    const positions = new Map(partitions.map((partition) => [partition, 0]));
    const changed = new Set(partitions);
    while (positions.size > 0) {
      let hasRecords = false;
      for (const partition of [...changed]) {
        const [reader, offset] = [readerOf(partition), positions.get(partition)!];
        const block = reader.blockAt(offset, 'raw');
        if (block instanceof Promise) {
          changed.delete(partition);
          void block.then(() => changed.add(partition));
          continue;
        }
        hasRecords = true;
        reader.noteRead(block, offset + 1, limit);
        if (offset + 1 < limit) positions.set(partition, offset + 1);
        else for (const each of [positions, changed]) each.delete(partition);
      }
      await sleep(hasRecords ? pauseMs : 10);
    }
  };
  return { twin, seen, replay, readerOf, now: () => environment.monotonic() };
}

const range = (count: number, from = 0) => Array.from({ length: count }, (_, i) => from + i);

describe('a replay of cold partitions', () => {
  it.each([
    [1, 16],
    [16, 3],
    [160, 1],
    [1000, 1],
  ])('downloads each byte about once for %i partitions, within the memory limit', async (partitions, blocks) => {
    // The CRC of 4 GiB takes minutes in JavaScript.
    if (partitions === 1000) requireAddon();
    const { twin, seen, replay } = coldNode();
    await replay(range(partitions), blocks * BLOCK_OFFSETS, 1);
    expect(twin.downloadedBytes / (partitions * blocks * BLOCK_BYTES)).toBeLessThan(1.05);
    expect(seen.mostBytes).toBeLessThanOrEqual(CACHE_BYTES);
  });

  it('keeps the blocks of a consumer that pauses between its fetches', async () => {
    const { twin, replay } = coldNode();
    await replay(range(16), BLOCK_OFFSETS, 12_000);
    expect(twin.downloadedBytes / (16 * BLOCK_BYTES)).toBeLessThan(1.05);
  });

  it.each([
    [1, 10],
    [16, 1],
  ])('fills a link of 30 Mbit/s for %i partitions', async (partitions, blocks) => {
    const { twin, replay, now } = coldNode();
    twin.bytesPerSecond = LINK_BYTES_PER_SECOND;
    const began = now();
    await replay(range(partitions), blocks * BLOCK_OFFSETS);
    const bytesPerSecond = (1000 * partitions * blocks * BLOCK_BYTES) / (now() - began);
    expect(bytesPerSecond / LINK_BYTES_PER_SECOND).toBeGreaterThan(0.9);
  });

  it('lets a download that advances take longer than the timeout', async () => {
    const { twin, seen, replay, now } = coldNode();
    twin.bytesPerSecond = 100_000;
    const began = now();
    await replay([0], BLOCK_OFFSETS);
    expect(now() - began).toBeGreaterThan(30_000);
    expect(seen.failures).toBe(0);
  });

  it('gives every partition its first block before any gets its third', async () => {
    const { twin, replay } = coldNode();
    const long = replay(range(8), 8 * BLOCK_OFFSETS);
    await replay([8], 1);
    expect(twin.downloadedBytes).toBeLessThan(2 * 9 * BLOCK_BYTES);
    await long;
  });

  it('downloads little for a consumer that has left, and takes its blocks for the next one', async () => {
    const { twin, replay, readerOf } = coldNode();
    for (let fetch = 0; fetch < 3; fetch++) {
      for (const partition of range(100)) readerOf(partition).blockAt(0, 'raw');
      await sleep(400);
    }
    await replay([100], BLOCK_OFFSETS);
    await sleep(60_000);
    expect(twin.downloadedBytes).toBeLessThan(8 * BLOCK_BYTES);
  });

  it('ends the turn of readers that never finish their blocks', async () => {
    const { replay, readerOf, now } = coldNode();
    let isServed = false;
    const slow = range(5).map(async (partition) => {
      for (; !isServed; await sleep(1000)) await whenCached(() => readerOf(partition).blockAt(0, 'raw'));
    });
    await sleep(1000);
    const began = now();
    await replay([5], 1);
    expect(Math.round((now() - began) / 10_000)).toBe(2);
    isServed = true;
    await Promise.all(slow);
  });
});
