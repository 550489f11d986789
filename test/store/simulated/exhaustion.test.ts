// A store with default options on a full simulated disk, under the rules of ext4 and of XFS, also without inodes, with blocks kept for root,
// and with blocks that a copy shares. Every call ends, nothing that was acknowledged is lost, and deleting records lets appends resume.
// EXHAUSTION=all sweeps the free space in smaller steps.
import { describe, expect, test } from 'vitest';
import { Prng } from '../../../harness/prng.js';
import { shortageText } from '../../../src/disk/disk-errors.js';
import { Store } from '../../../src/store/partition-store.js';
import { EventKind, EventLoop } from '../../../torture/sim/event-loop.js';
import { runToEnd } from '../../../torture/sim/microtasks.js';
import { SimMachine } from '../../../torture/sim/sim-machine.js';
import { TwinDisk } from '../../../torture/twin/twin-disk.js';
import { TwinFileSystem } from '../../../torture/twin/twin-file-system.js';

const KIB = 1024;
const MIB = 1024 * KIB;
const isAll = process.env.EXHAUSTION === 'all';

const codeOf = (call) =>
  call.then(
    () => 'ok',
    (error) => error.code ?? error,
  );

class Host {
  loop = new EventLoop();
  /** The offset after the last acknowledged record. */
  acknowledged = 0;

  constructor(type, options, logOptions) {
    this.machine = new SimMachine(this.loop, 'host', 1, new Prng(1));
    Object.assign(this.machine.fileSystem, { type, totalBytes: 1024 * MIB, reservesAddresses: false });
    this.options = options;
    this.logOptions = logOptions;
  }

  async open() {
    const { scheduler, environment } = this.machine.startProcess();
    this.disk = new TwinDisk(this.machine.fileSystem, { scheduler });
    const runtime = { disk: this.disk, path: '/store', bootId: `${this.machine.boots}`, environment };
    this.store = await Store.open(runtime, { create: true, ...this.options });
    this.log = await this.store.openLog('t', 0, this.logOptions);
    expect(this.log.recovery.damaged).toEqual([]);
    expect(this.log.end).toBeGreaterThanOrEqual(this.acknowledged);
  }

  async stop(how) {
    if (how === 'close') await this.store.close();
    this.machine.killProcess();
    if (how === 'close') return;
    const random = new Prng(++this.machine.starts);
    this.machine.fileSystem = this.disk.crash({ kind: how, choose: (count) => random.below(count) });
    this.machine.fileSystem.reservesAddresses = false;
    if (how === 'power') this.machine.boots++;
  }

  async append(bytes) {
    const { lastOffset } = await this.log.append([{ value: Buffer.alloc(bytes, 'v') }]);
    this.acknowledged = Math.max(this.acknowledged, lastOffset + 1);
  }

  /** Another program takes all free space but `bytes`. */
  leave(bytes) {
    const { fileSystem } = this.machine;
    fileSystem.foreignBytes += Math.max(0, fileSystem.allocatableBytes - bytes);
  }

  /** Another program takes all free inodes. */
  takeInodes() {
    const { fileSystem } = this.machine;
    fileSystem.maxInodes = fileSystem.usedInodes;
  }

  /** Appends until that is refused. @returns the refusal */
  async fill(bytes) {
    for (;;) {
      const refusal = await this.append(bytes).catch((error) => error);
      if (refusal !== undefined) return refusal;
    }
  }

  /** Another program takes whatever is free, faster than any asynchronous call ends, and then pauses. @returns what stops it */
  compete() {
    let isOn = true;
    void (async () => {
      for (let round = 1; isOn; await this.sleep(round++ % 2000 === 0 ? 30 : 0.01)) this.leave(0);
    })();
    return () => (isOn = false);
  }

  sizeOf(path) {
    return this.machine.fileSystem.sizes().get(path) ?? 0;
  }

  sleep(ms) {
    return new Promise((resolve) => this.loop.schedule(ms, EventKind.Timer, undefined, resolve));
  }

  async expectReadable() {
    let offset = this.log.start;
    while (offset < this.acknowledged) offset += (await this.log.read(offset)).records.length;
    expect(offset).toBe(this.log.end);
  }

  async expectRemedy() {
    await this.log.deleteBefore(this.log.end);
    await this.store.whenSpace();
    for (let i = 0; i < 4; i++) await this.append(250 * KIB);
  }
}

/** Runs the scenario on a store that has `storedMib` of records, and has been idle since it was opened. */
async function simulate(type, scenario, { storedMib = 4, options = {}, logOptions = {} } = {}) {
  const host = new Host(type, options, logOptions);
  let isOver = false;
  const result = (async () => {
    await host.open();
    for (let i = 0; i < 2 * storedMib; i++) await host.append(MIB / 2);
    await host.stop('close');
    await host.open();
    await scenario(host);
  })();
  void Promise.allSettled([result]).then(() => (isOver = true));
  await runToEnd(() => !isOver && host.loop.now < 120_000 && host.loop.step());
  expect(isOver, 'every call has ended').toBe(true);
  await result;
}

describe.each(['ext4', 'xfs'])('on %s', (type) => {
  const BURSTS = [
    [16_000, {}],
    [900_000, {}],
    [16_000, { directFlushBytes: 0 }],
    [600_000, { directFlushBytes: 0, journalFileBytes: MIB }],
  ];

  test.each(BURSTS)(
    'a burst of %i-byte records from idle ends, however little is free (%o)',
    async (bytes, options) => {
      for (let free = type === 'xfs' ? 0 : 128 * KIB; free <= 7 * MIB; free += isAll ? 96 * KIB : 1280 * KIB) {
        const burst = async (host) => {
          host.leave(free);
          const codes = await Promise.all(Array.from({ length: (8 * MIB) / bytes }, () => codeOf(host.append(bytes))));
          expect(['ok', 'DISK_FULL']).toEqual(expect.arrayContaining([...new Set(codes)]));
          host.leave(0);
          await host.stop('power');
          await host.open();
          await host.expectReadable();
          await host.expectRemedy();
        };
        await simulate(type, burst, { options }).catch((cause) =>
          Promise.reject(new Error(`${free} bytes free`, { cause })),
        );
      }
    },
  );

  test('a burst ends although a segment preallocates the slice that was freed for the journal', () => {
    const burst = async (host) => {
      host.leave(3_178_496);
      const codes = await Promise.all(Array.from({ length: 13 }, () => codeOf(host.append(600_000))));
      expect(['ok', 'DISK_FULL']).toEqual(expect.arrayContaining([...new Set(codes)]));
      await host.expectRemedy();
    };
    return simulate(type, burst, { options: { directFlushBytes: 0, journalFileBytes: MIB } });
  });

  test('a store that closes during such a burst stores every append that it has accepted', async () => {
    for (let afterMs = 0, isDone = false; !isDone; afterMs += 1 + afterMs) {
      const burst = async (host) => {
        host.leave(3_178_496);
        const appends = Promise.all(Array.from({ length: 13 }, () => codeOf(host.append(600_000))));
        isDone = await Promise.race([appends.then(() => true), host.sleep(afterMs).then(() => false)]);
        await host.stop('close');
        expect(['ok', 'DISK_FULL', 'CLOSED']).toEqual(expect.arrayContaining([...new Set(await appends)]));
        await host.open();
      };
      await simulate(type, burst, { options: { directFlushBytes: 0, journalFileBytes: MIB } });
    }
  });

  // A new store has no spare journal file, so the burst's group must take a new one and then lengthen it.
  test.each(isAll ? Array.from({ length: 56 }, (_, i) => 2048 + 128 * i) : [4736, 7040])(
    'a burst onto %i KiB ends in a new store, and so does the deletion behind it',
    (freeKib) => {
      const burst = async (host) => {
        for (let i = 0; i < 2; i++) await host.append(100);
        host.leave(freeKib * KIB);
        await Promise.allSettled(Array.from({ length: 500 }, () => host.append(16_000)));
        await host.log.deleteBefore(2);
        expect([host.log.start, host.log.durable]).toEqual([2, host.acknowledged]);
      };
      return simulate(type, burst, { storedMib: 0 });
    },
  );

  test.each(BURSTS)(
    'a burst of %i-byte records ends although another program takes all that it has left (%o)',
    (bytes, options) =>
      simulate(
        type,
        async (host) => {
          const appends = Array.from({ length: (6 * MIB) / bytes }, () => host.append(bytes));
          host.leave(0);
          await Promise.all(appends);
          await host.expectRemedy();
        },
        { options },
      ),
  );

  test.each(['close', 'process', 'power'])('a store keeps opening beside a competitor, after each %s', (how) =>
    simulate(type, async (host) => {
      const stop = host.compete();
      for (let restart = 0; restart < 30; restart++) {
        await codeOf(host.append(100));
        await host.stop(how);
        await host.sleep(5);
        await host.open();
        await host.expectReadable();
      }
      stop();
      expect(host.sizeOf('reserve')).toBeGreaterThan(MIB / 2);
      await host.expectRemedy();
    }),
  );

  test('the reserve takes back what an opening has borrowed', () =>
    simulate(type, async (host) => {
      for (let restart = 0; restart < 8; restart++) {
        await host.stop('close');
        host.leave(0);
        await host.open();
        await host.sleep(1000);
        expect(host.sizeOf('reserve')).toBeGreaterThan(0.85 * MIB);
      }
    }));

  test('deleting every record frees the active segment', () =>
    simulate(type, async (host) => {
      host.leave(MIB);
      while ((await codeOf(host.append(200_000))) === 'ok');
      await host.expectRemedy();
      expect(host.log.sizeBytes).toBeLessThan(1.1 * MIB);
    }));

  test("a checkpoint that frees the journal's old files may use the last of the reserve", () => {
    // Half of the reserve is too little for the epoch files of these logs.
    const options = { reserveBytes: (type === 'xfs' ? 380 : 200) * KIB, directFlushBytes: 0 };
    const scenario = async (host) => {
      for (let i = 0; i < 30; i++) await (await host.store.openLog('small', i)).append([{ value: 'v' }]);
      for (let i = 0; i < 4; i++) await host.append(100 * KIB);
      await host.sleep(100);
      expect(host.store.stats()).toMatchObject({ checkpoints: 0, journal: { fileRolls: expect.toBeOneOf([1, 2]) } });
      host.leave(0);
      await host.store.checkpoint();
      expect(host.store.stats().checkpoints).toBeGreaterThan(0);
    };
    return simulate(type, scenario, { options });
  });
});

const SMALL_SEGMENTS = { logOptions: { segmentBytes: MIB } };

describe.each(['ext4', 'xfs'])('on %s without free inodes', (type) => {
  test.each(isAll ? [1000, 16_000, 100_000, 400_000] : [16_000, 400_000])(
    'appends of %i bytes are refused with the reason, and a deletion lets them resume',
    (bytes) =>
      simulate(
        type,
        async (host) => {
          host.takeInodes();
          expect(await host.fill(bytes)).toMatchObject({ code: 'DISK_FULL', message: expect.stringMatching(/inodes/) });
          expect(shortageText(host.store.stats())).toMatch(/inodes/);
          await host.expectRemedy();
        },
        { storedMib: 8, ...SMALL_SEGMENTS },
      ),
  );

  test.each(['process', 'power'])('a burst outgrows the journal, is stored, and survives a crash of the %s', (how) =>
    simulate(
      type,
      async (host) => {
        host.takeInodes();
        const burst = () => Promise.all(Array.from({ length: 50 }, () => codeOf(host.append(16_000))));
        while (!(await burst()).includes('DISK_FULL'));
        await host.stop(how);
        host.machine.fileSystem.maxInodes += 10;
        await host.open();
        await host.expectReadable();
      },
      { options: { directFlushBytes: 0 } },
    ),
  );

  test('a deletion is stored when the bytes run out too', () =>
    simulate(
      type,
      async (host) => {
        host.takeInodes();
        const appends = Array.from({ length: 50 }, () => host.append(16_000));
        host.leave(0);
        await Promise.all(appends);
        await host.expectRemedy();
      },
      { storedMib: 8, options: { directFlushBytes: 0 }, logOptions: { segmentBytes: 2 * MIB } },
    ));

  test.each(['close', 'process', 'power'])('a store that has refused appends opens after a %s, and deletes', (how) =>
    simulate(
      type,
      async (host) => {
        host.takeInodes();
        await host.fill(16_000);
        if (how === 'close') await codeOf(host.store.close());
        await host.stop(how === 'close' ? 'process' : how);
        host.takeInodes();
        await host.open();
        await host.expectReadable();
        await host.expectRemedy();
      },
      { storedMib: 8, ...SMALL_SEGMENTS },
    ),
  );

  test('a store that was closed opens, so that records can be deleted', () =>
    simulate(
      type,
      async (host) => {
        await host.stop('close');
        host.takeInodes();
        await host.open();
        await host.expectRemedy();
      },
      SMALL_SEGMENTS,
    ));
});

describe.each([
  ['root', true],
  ['a user', false],
])('as %s, on ext4 with blocks that are kept for root', (_who, isRoot) => {
  const keepForRoot = (host) => Object.assign(host.machine.fileSystem, { rootBytes: 50 * MIB, isRoot });

  test.each(isAll ? [0, 1, 2, 3, 5, 8] : [0, 3])('a deletion ends the shortage of a disk that had %i MiB left', (mib) =>
    simulate('ext4', async (host) => {
      keepForRoot(host);
      host.leave(mib * MIB);
      expect((await host.fill(200_000)).code).toBe('DISK_FULL');
      host.leave(0);
      await host.stop('power');
      await host.open();
      await host.fill(200_000);
      await host.expectRemedy();
      expect(host.store.stats().full).toBe(false);
    }),
  );

  test("topics resume beside a queue's headroom", () =>
    simulate(
      'ext4',
      async (host) => {
        keepForRoot(host);
        await host.store.keepHeadroom(['queue']);
        host.leave(0);
        await host.store.keepHeadroom([]);
        await host.fill(200_000);
        await host.log.deleteBefore(host.log.end);
        await host.store.keepHeadroom([]);
        await host.expectRemedy();
      },
      { storedMib: 8 },
    ));

  test('a new store is made only if it fits', () =>
    simulate('ext4', async (host) => {
      await host.stop('close');
      host.machine.fileSystem = Object.assign(new TwinFileSystem(), {
        totalBytes: 1024 * MIB,
        foreignBytes: 980 * MIB,
      });
      keepForRoot(host);
      host.acknowledged = 0;
      expect(await codeOf(host.open())).toBe(isRoot ? 'ok' : 'DISK_FULL');
    }));
});

describe.each(['close', 'process'])('on XFS, after a %s and a copy that shares its blocks', (how) => {
  test.each(['before', 'after'])('a disk that fills %s the opening refuses appends, and a deletion works', (when) =>
    simulate('xfs', async (host) => {
      for (let i = 0; i < 100; i++) await host.append(5000);
      await host.stop(how);
      host.machine.fileSystem.copyWithSharedBlocks();
      if (when === 'before') host.leave(0);
      await host.open();
      host.leave(0);
      expect((await host.fill(1000)).code).toBe('DISK_FULL');
      await host.expectReadable();
      for (let offset = 1; offset <= 100; offset++) await host.log.deleteBefore(offset);
      // The deleted records' blocks stay with the copy.
      host.machine.fileSystem.foreignBytes = 1;
      await host.expectRemedy();
    }),
  );
});

describe('a large volume with 450 MiB free', () => {
  const levelOf = async (host) => {
    host.machine.fileSystem.totalBytes = 16_000 * MIB;
    host.leave(450 * MIB);
    return (await host.store.keepHeadroom(['t'])).level;
  };

  test('is ample for a small queue or table, which learns what it needs before the disk is full', () =>
    simulate('ext4', async (host) => {
      expect(await levelOf(host)).toBe('ample');
      host.leave(15 * MIB);
      expect(await host.store.keepHeadroom([])).toMatchObject({
        level: 'low',
        shortfall: '15 MiB are free, and 23 MiB are needed',
      });
    }));

  test('is low for a large store', () =>
    simulate('ext4', async (host) => {
      const large = await host.store.openLog('large', 0);
      Object.defineProperty(large, 'sizeBytes', { value: 500 * MIB });
      expect(await levelOf(host)).toBe('low');
    }));
});

test.each(['process', 'power'])(
  'a crash of the %s at any step of deleting every record leaves a sound log',
  async (how) => {
    for (let isDone = false, afterMs = 0; !isDone; afterMs += 0.1) {
      const crash = async (host) => {
        await host.append(1000);
        void host.log.deleteBefore(host.log.end).then(() => (isDone = true));
        await host.sleep(afterMs);
        const isDeleted = isDone;
        await host.stop(how);
        await host.open();
        expect(isDeleted ? [3] : [0, 3]).toContain(host.log.start);
        await host.append(1000);
        await host.expectReadable();
        await host.stop('power');
        await host.open();
        await host.expectReadable();
      };
      await simulate('ext4', crash, { storedMib: 1 });
    }
  },
);
