// The scrubber's schedule, on simulated time. It spreads a pass over its interval, yields to writes, and continues after a restart.
import { expect, test } from 'vitest';
import { Prng } from '../../../harness/prng.js';
import { Scrubber } from '../../../src/cluster/repair/scrubber.js';
import { Store } from '../../../src/store/partition-store.js';
import { sleep } from '../../../src/system/environment.js';
import { EventLoop } from '../../../torture/sim/event-loop.js';
import { runToEnd } from '../../../torture/sim/microtasks.js';
import { SimMachine } from '../../../torture/sim/sim-machine.js';
import { TwinDisk } from '../../../torture/twin/twin-disk.js';

const MIB = 1024 * 1024;
const MINUTE = 60_000;
const INTERVAL_MS = 20 * MINUTE;
const SEGMENTS = ['0/0', '0/1', '1/0', '1/1', '2/0', '2/1'];

/** A store with three logs of two segments, and what starts scrubbers on it. */
class Host {
  loop = new EventLoop();
  /** The segments that were read, in order, as "partition/base". */
  read: string[] = [];
  busyShare = 0;
  bytesPerSecond = 16 * MIB;
  clockShiftMs = 0;
  /** Each real byte counts as this many, which makes a store of 3.6 GB. */
  scale = 1000;

  async open() {
    const machine = new SimMachine(this.loop, 'host', 1, new Prng(1));
    const { scheduler, environment } = machine.startProcess();
    this.environment = { ...environment, now: () => environment.now() + this.clockShiftMs };
    const disk = new TwinDisk(machine.fileSystem, { scheduler });
    this.store = await Store.open({ disk, path: '/store', bootId: '1', environment }, { create: true });
    const logs = await Promise.all([0, 1, 2].map((i) => this.store.openLog('t', i, { segmentBytes: MIB })));
    for (const log of [...logs, ...logs]) await log.append([{ value: Buffer.alloc(600_000) }]);
    this.logs = logs.map((log) => this.#enlarged(log));
    environment.every(100, () => (this.writingMs = (this.writingMs ?? 0) + 100 * this.busyShare));
  }

  #enlarged(log) {
    const { topicId, partition, start, end } = log;
    const verify = ({ part, ...options }) => {
      const pause = async (bytes) => {
        for (let left = bytes * this.scale; left > 0; left -= MIB) {
          await part.pause(Math.min(left, MIB));
          this.readBytes = (this.readBytes ?? 0) + Math.min(left, MIB);
        }
      };
      const onSegment = (offset, bytes) => {
        this.read.push(`${partition}/${offset - 1}`);
        return part.onSegment(offset, bytes);
      };
      return log.verify({ ...options, part: { ...part, pause, onSegment } });
    };
    return { topicId, partition, start, end, sizeBytes: log.sizeBytes * this.scale, verify };
  }

  start() {
    const scrubber = new Scrubber({
      environment: this.environment,
      intervalMs: INTERVAL_MS,
      bytesPerSecond: this.bytesPerSecond,
      writingMs: () => this.writingMs ?? 0,
      logs: () => this.logs,
      files: this.store.sideFiles,
      onFatal: (error) => expect.soft(error).toBeUndefined(),
    });
    scrubber.start();
    return scrubber;
  }

  minutes(count) {
    return sleep(this.environment, count * MINUTE);
  }

  /** Starts a scrubber, and stops it after this time. */
  async run(minutes) {
    const scrubber = this.start();
    await this.minutes(minutes);
    await scrubber.stop();
  }

  get readShare() {
    return this.readBytes / (6 * 600_000 * this.scale);
  }
}

async function simulate(scenario) {
  const host = new Host();
  let isOver = false;
  const result = host.open().then(() => scenario(host));
  void Promise.allSettled([result]).then(() => (isOver = true));
  await runToEnd(() => !isOver && host.loop.step());
  await result;
}

test('a pass is spread over three quarters of its interval, and the next begins when the interval ends', () =>
  simulate(async (host) => {
    const scrubber = host.start();
    await host.minutes(7.5);
    expect(host.readShare).toBeCloseTo(0.5, 1);
    await host.minutes(12);
    expect([host.read, scrubber.stats.passes]).toEqual([SEGMENTS, 1]);
    expect(host.readShare).toBeCloseTo(1, 2);
    await host.minutes(4);
    expect(host.read).toEqual([...SEGMENTS, '0/0']);
  }));

test('it pauses for writes while it is ahead, and ends in time although they never stop', () =>
  simulate(async (host) => {
    const scrubber = host.start();
    await host.minutes(6);
    host.busyShare = 1;
    await host.minutes(0.1);
    const { readBytes } = host;
    await host.minutes(1.2);
    expect(host.readBytes).toBe(readBytes);
    await host.minutes(12.7);
    expect([host.read, scrubber.stats.passes, scrubber.findings]).toEqual([SEGMENTS, 1, []]);
  }));

test('a pass that its highest rate cannot end in time is reported until it ends', () =>
  simulate(async (host) => {
    host.bytesPerSecond = 2 * MIB;
    const scrubber = host.start();
    await host.minutes(20.5);
    expect(scrubber.findings).toEqual([]);
    await host.minutes(2);
    expect(scrubber.findings).toMatchObject([{ code: 'scrub-late', severity: 'warning', detail: '2' }]);
    await host.minutes(8);
    expect([scrubber.stats.passes, scrubber.findings]).toEqual([1, []]);
  }));

test('a restart continues the pass with the next segment, and does not begin another before its time', () =>
  simulate(async (host) => {
    await host.run(6);
    expect(host.read).toEqual(SEGMENTS.slice(0, 2));
    host.logs.reverse();
    await host.run(10);
    expect(host.read).toEqual(SEGMENTS);
    await host.run(3.5);
    expect(host.read).toEqual(SEGMENTS);
    await host.run(4);
    expect(host.read).toEqual([...SEGMENTS, '0/0']);
  }));

test('a node that restarts more often than a segment takes at the even rate is still scrubbed', () =>
  simulate(async (host) => {
    for (let i = 0; i < 21; i++) await host.run(1);
    expect([...new Set(host.read)]).toEqual(SEGMENTS);
  }));

test('a clock that was set back does not put the next pass off', () =>
  simulate(async (host) => {
    await host.run(16);
    host.clockShiftMs = -1000 * INTERVAL_MS;
    await host.run(16);
    expect(host.read).toEqual([...SEGMENTS, ...SEGMENTS]);
  }));

test("an earlier release's position is continued", () =>
  simulate(async (host) => {
    const position = { topicId: host.logs[1].topicId, partition: 1, offset: 1 };
    await host.store.sideFiles.replace('scrubber.json', Buffer.from(JSON.stringify(position)));
    await host.run(16);
    expect(host.read).toEqual(SEGMENTS.slice(3));
  }));

test('a corrupted position is ignored, and a log that opens late does not wait for the next pass', () =>
  simulate(async (host) => {
    await host.store.sideFiles.replace('scrubber.json', Buffer.from('{"topicId":'));
    host.scale = 1;
    host.logs = host.logs.map((log) => ({ ...log, sizeBytes: log.sizeBytes / 1000 }));
    const late = host.logs.shift();
    const scrubber = host.start();
    await host.minutes(0.5);
    expect(scrubber.stats.passes).toBe(1);
    host.logs.push(late);
    await host.minutes(2);
    expect(host.read).toEqual(['1/0', '1/1', '2/0', '2/1', '0/0', '0/1']);
  }));
