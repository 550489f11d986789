/**
 * Weeks of churn on one real node, whose clocks and timers jump between rounds. The node must use no more memory and disk at the
 * end than after the first third of the run. `npm test` runs nine small rounds; AGEING=n runs ninety days of daily rounds that are n
 * times as large.
 */
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { getHeapSpaceStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { expect, onTestFinished } from 'vitest';
import { systemRuntime } from '../../src/cluster/node/node-runtime.js';
import { ControllerState } from '../../src/controller/controller-state.js';
import { type Environment, systemEnvironment, type Timer } from '../../src/system/environment.js';
import { Snapshotter } from '../../src/machine/snapshotter.js';
import { Node, type Store } from '../../src/main.js';
import { hashOf, SHARDS } from '../../src/share/share-shard.js';
import { HEADROOM_FILE } from '../../src/store/recovery/own-files.js';
import { LISTENERS, type ListenerName } from '../../src/testing/listeners.js';
import { ManualClock } from '../../src/testing/manual-clock.js';
import { fastDirectory, removeDirectory } from '../temporary-directory.js';

const SCALE = Number(process.env.AGEING ?? 0);
/** No pause lasts a week. That would let Kafka's state expire even if it never did so under load. */
const DAYS = SCALE > 0 ? { warmUp: 30, all: 90, perRound: 1 } : { warmUp: 18, all: 54, perRound: 6 };
/** Clock jumps per round. Several are needed, since some state is marked by one sweep and removed by a later one. */
const JUMPS_PER_ROUND = 3;
/** Replaces the 16 MiB of commands after which a state machine takes a snapshot, so that a short run reaches the limit often. */
const SNAPSHOT_BYTES = 1024 * Math.max(1, SCALE);
const listen = { host: '127.0.0.1', port: 0 };

/** Allowed growth: counters gain digits, and the heap also holds JIT data. */
const TOLERANCE = { heapBytes: 2 << 20, accountBytes: 256, snapshotBytes: 256, diskBytes: 64 << 10, files: 2 };
type Footprint = typeof TOLERANCE;

export interface Round {
  readonly node: Node;
  readonly port: number;
  /** A name that is unique to the round, and always of the same length. */
  readonly name: string;
}

/** Names a share group on shard 0. A shard's first use leaves a session, which would look like growth in a short run. */
export function shareGroupOf(name: string): string {
  return Array.from({ length: 90 }, (_, i) => `${name}-${10 + i}`).find((each) => hashOf(each) % SHARDS === 0)!;
}

/** @param churn opens, uses and closes its own connections, and keeps nothing: it shares the heap with the node */
export async function expectLevel(
  protocol: ListenerName | 'native',
  churn: (round: Round) => Promise<unknown>,
  listenerOptions: object = {},
): Promise<void> {
  const [{ environment, jump }, snapshotAll] = [jumpingTime(), watchSnapshots()];
  const loaded = protocol === 'native' ? undefined : await LISTENERS[protocol]();
  const dataDirectory = fastDirectory();
  const options = { nodeId: 1, clusterId: 'ageing', dataDirectory, listen, formatIfMissing: true, queueShards: 1 };
  const store = { journalFileBytes: 1 << 20 };
  let opened: Store;
  const storage = { ...systemRuntime.storage };
  storage.openStore = async (...args) => {
    opened = await systemRuntime.storage.openStore(...args);
    return opened;
  };
  const node = await Node.start(
    { ...options, store, machines: loaded?.machines },
    { ...systemRuntime, environment, storage },
  );
  const listener = await loaded?.listen(node, { listen, ...listenerOptions });
  onTestFinished(async () => {
    await listener?.close();
    await node.close();
    removeDirectory(dataDirectory);
  });
  await (listener?.ready ?? loaded?.whenReady?.(node) ?? node.cluster.sync());

  let [names, peakLogBytes] = [100_000, 0];
  const live = async (days: number): Promise<void> => {
    for (let day = 0; day < days; day += DAYS.perRound) {
      for (let i = 0; i < Math.max(1, SCALE); i++)
        await churn({ node, port: (listener ?? node).port, name: `n${names++}` });
      for (let i = 0; i < JUMPS_PER_ROUND; i++) await pass((DAYS.perRound * 86_400_000) / JUMPS_PER_ROUND);
      peakLogBytes = Math.max(peakLogBytes, ...internalLogBytes(node));
    }
  };
  const pass = async (ms: number): Promise<void> => {
    await whenIdle(node);
    jump(ms);
    await whenIdle(node);
  };
  const measure = async (): Promise<Footprint> => {
    const snapshotBytes = await snapshotAll();
    for (let i = 0; i < JUMPS_PER_ROUND; i++) {
      await pass(600_000);
      // Checkpoint first, to delete the segments released by snapshots, which would inflate the first measurement.
      await opened.checkpoint();
    }
    return {
      heapBytes: heapBytes(),
      accountBytes: node.memory.usage().usedBytes,
      snapshotBytes,
      ...diskUse(dataDirectory, keptSegments(node, dataDirectory)),
    };
  };

  await live(DAYS.warmUp);
  const young = await measure();
  await live(DAYS.all - DAYS.warmUp);
  let old = young;
  const growth = async (): Promise<string[]> => {
    old = await measure();
    const grown = Object.keys(TOLERANCE).filter((key) => old[key] > 1.02 * young[key] + TOLERANCE[key]);
    return grown.map((key) => `${key} grew from ${young[key]} to ${old[key]}`);
  };
  // The last round's files and state are deleted in the background.
  await expect.poll(growth, { interval: 500, timeout: 20_000 }).toEqual([]);
  // A log holds up to two snapshots, and the records of about one round. Untrimmed, it would hold those of six.
  expect(peakLogBytes).toBeLessThan(2 * old.snapshotBytes + 12 * SNAPSHOT_BYTES);
  if (SCALE > 0) console.table({ [`${protocol}, day ${DAYS.warmUp}`]: young, [`day ${DAYS.all}`]: old });
}

/** The bytes between the start and the end of each internal log. */
function internalLogBytes(node: Node): number[] {
  const logs = node.replicas.map(({ log }) => log).filter(({ topic }) => topic.startsWith('__'));
  return logs.map((log) => {
    let bytes = 0;
    for (let offset = log.start; offset < log.end; ) {
      const { views, nextOffset } = log.viewsFrom(offset, 2 ** 20, 'end');
      for (const { length } of views) bytes += length;
      offset = nextOffset;
    }
    return bytes;
  });
}

/** An environment whose time is real time plus jumps. A jump fires each timer that it passes, once. */
function jumpingTime(): { environment: Environment; jump(ms: number): void } {
  const testClock = new ManualClock();
  const monotonic = (): number => performance.now() + testClock.advancedMs;
  const timers = new Map<Timer, { dueAt: number; run(): void }>();
  const cancel = (timer: Timer): void => {
    timers.delete(timer);
    systemEnvironment.cancel(timer);
  };
  const start = (kind: 'after' | 'every') => (ms: number, task: () => void) => {
    const run = (): void => {
      if (kind === 'after') cancel(timer);
      else timers.get(timer)!.dueAt = monotonic() + ms;
      task();
    };
    const timer = systemEnvironment[kind](ms, run);
    timers.set(timer, { dueAt: monotonic() + ms, run });
    return timer;
  };
  const now = (): number => Date.now() + testClock.advancedMs;
  return {
    environment: {
      ...systemEnvironment,
      testClock,
      now,
      monotonic,
      cancel,
      after: start('after'),
      every: start('every'),
    },
    jump(ms) {
      testClock.advance(ms);
      for (const [timer, { dueAt, run }] of [...timers]) if (dueAt <= monotonic() && timers.has(timer)) run();
    },
  };
}

async function whenIdle(node: Node): Promise<void> {
  for (let idleLooks = 0; idleLooks < 3; ) {
    await sleep(1);
    idleLooks = node.replicas.some(({ log }) => log.highWatermark < log.end) ? 0 : idleLooks + 1;
  }
}

/**
 * Makes snapshots due after SNAPSHOT_BYTES, for which the controller has no option.
 * @returns a function that snapshots every state machine, the controller's too, and adds up the bytes
 */
function watchSnapshots(): () => Promise<number> {
  const { maintain, partApplied } = Snapshotter.prototype;
  const snapshotters = new Set<Snapshotter>();
  let bytes = 0;
  // Patch the method by hand, since a spy would keep the arguments of every call in the heap.
  Snapshotter.prototype.maintain = function () {
    snapshotters.add(this);
    if (this.commandBytes >= SNAPSHOT_BYTES) this.commandBytes = Number.POSITIVE_INFINITY;
    maintain.call(this);
  };
  Snapshotter.prototype.partApplied = function (offset, part) {
    bytes += part.bytes.length;
    partApplied.call(this, offset, part);
  };
  // Leave out the controller's list of deleted topics, which grows until 10,000, a bound that no run reaches.
  const { snapshot } = ControllerState.prototype;
  ControllerState.prototype.snapshot = function () {
    return { ...snapshot.call(this), deleted: [] };
  };
  onTestFinished(() => {
    Object.assign(Snapshotter.prototype, { maintain, partApplied });
    Object.assign(ControllerState.prototype, { snapshot });
  });
  return async () => {
    bytes = 0;
    await Promise.all(Array.from(snapshotters, (each) => each.take()));
    return bytes;
  };
}

function heapBytes(): number {
  setFlagsFromString('--expose-gc');
  runInNewContext('gc')();
  const spaces = getHeapSpaceStatistics().filter(({ space_name }) => !/code|trusted/.test(space_name));
  return spaces.reduce((sum, space) => sum + space.space_used_size, 0);
}

/**
 * Lists the expired segments that retention keeps because their only batch records the last deletion
 * (replica-deletion.ts). Whether such a segment is active or sealed depends on timing, so it is never counted.
 */
function keptSegments(node: Node, dataDirectory: string): string[] {
  return node.replicas
    .filter(({ log }) => log.retentionPoint() === log.start + 1 && log.end === log.start + 1)
    .map(({ log }) => join(dataDirectory, log.segments.list.all[0].stem));
}

/**
 * Measures disk use without the journal and the bytes of each log's active segment, which fill up to a configured size and start
 * over. It also leaves out the headroom, which holds no data and follows the highest size that the logs have had between snapshots.
 * The empty directory of a deleted log goes with the journal file that names the log, so only its contents count.
 */
function diskUse(directory: string, kept: string[], use = { diskBytes: 0, files: 0 }): typeof use {
  const names = readdirSync(directory).sort();
  const active = names.findLast((name) => name.endsWith('.log'))?.slice(0, -'log'.length);
  for (const name of names) {
    if (name === 'journal' || name === HEADROOM_FILE || (active && name.startsWith(active))) continue;
    if (kept.some((stem) => join(directory, name).startsWith(stem))) continue;
    const stats = statSync(join(directory, name), { throwIfNoEntry: false });
    if (!(stats?.isDirectory() && name.endsWith('.deleted'))) use.files++;
    if (stats?.isDirectory()) diskUse(join(directory, name), kept, use);
    else use.diskBytes += 512 * (stats?.blocks ?? 0);
  }
  return use;
}
