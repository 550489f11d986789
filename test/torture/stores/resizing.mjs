// Real power cuts, each within milliseconds of a journal or reserve that grows or shrinks. Every acknowledged record must be there
// afterwards. Needs root.
//
//   node test/torture/stores/resizing.mjs [CUTS] [ext4|xfs|btrfs] [native|portable]
import assert from 'node:assert/strict';
import fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { cutPower, PoweredDisk } from '../../../dist/harness/power/powered-disk.js';
import { systemEnvironment } from '../../../dist/src/system/environment.js';
import { openNodeStore } from '../../../dist/src/store/store.js';
import { say, startProgram } from './powered-program.mjs';

const KIB = 1024;
/** The store's clock runs this much faster, so that it shrinks after a tenth of a second. */
const HASTE = 200;
/** The records of one burst and the quiet spell after it. Older ones are deleted. */
const CYCLE = { burst: 40, records: 60 };

const valueAt = (offset) => Buffer.alloc(offset % CYCLE.records < CYCLE.burst ? 100 * KIB : 100, `${offset},`);

async function verify(log, acknowledged) {
  assert.deepEqual(log.recovery.damaged, []);
  assert.ok(log.end >= acknowledged, `the log ends at ${log.end}, but ${acknowledged} records were acknowledged`);
  assert.ok(log.start <= Math.max(0, log.end - 2 * CYCLE.records), `the log starts at ${log.start}`);
  for (let next = log.start; next < log.end; ) {
    for (const { offset, value } of (await log.read(next)).records) {
      assert.ok(offset === next++ && value.equals(valueAt(offset)), `offset ${offset} has another value`);
    }
  }
}

function reportResizing(path) {
  const sizeOf = (file) => fs.statSync(join(path, file), { throwIfNoEntry: false })?.size ?? 0;
  const journal = () => fs.readdirSync(join(path, 'journal')).map((name) => `journal/${name}`);
  const total = () => ['reserve', ...journal()].reduce((sum, file) => sum + sizeOf(file), 0);
  let before = total();
  setInterval(() => {
    const now = total();
    if (now !== before) say(now > before ? 'grows' : 'shrinks');
    before = now;
  }, 1);
}

async function runStore(path, disk, acknowledged) {
  const environment = { ...systemEnvironment, monotonic: () => HASTE * performance.now() };
  const options = { create: true, disk, checkpointIntervalMs: 20, ...(Math.random() < 0.7 && { directFlushBytes: 0 }) };
  const store = await openNodeStore(path, options, environment);
  const log = await store.openLog('t', 0, { segmentBytes: 4096 * KIB });
  await verify(log, Number(acknowledged));
  say('verified');
  reportResizing(path);
  for (let offset = log.end; ; ) {
    const isBurst = offset % CYCLE.records < CYCLE.burst;
    await Promise.all(Array.from({ length: isBurst ? 8 : 1 }, () => log.append([{ value: valueAt(offset++) }])));
    say('acknowledged', offset);
    if (isBurst) continue;
    await delay(15);
    if (offset % CYCLE.records === 0) await log.deleteBefore(Math.max(log.start, offset - 3 * CYCLE.records));
  }
}

async function runCuts(cuts = '40', fileSystem = 'ext4', backend = 'native') {
  const disk = await PoweredDisk.create(fs.mkdtempSync(join(tmpdir(), 'varve-resizing-')), undefined, fileSystem);
  let acknowledged = 0;
  const start = () => {
    const args = [import.meta.filename, 'store', join(disk.path, 'data'), backend, `${acknowledged}`];
    return startProgram(disk, args, (word, count) => {
      if (word === 'acknowledged') acknowledged = Number(count);
    });
  };
  let machine;
  try {
    for (let cut = 0; ; cut++) {
      machine = start();
      await machine.next('verified');
      if (cut === Number(cuts)) break;
      await cutPower([{ disk, machine }], async () => {
        for (let left = 1 + Math.floor(5 * Math.random()); left > 0; left--)
          await machine.next(cut % 2 ? 'shrinks' : 'grows');
        if (Math.random() < 0.7) await delay(10 * Math.random());
      });
    }
    console.log(`${cuts} power cuts on ${fileSystem} lost none of ${acknowledged} acknowledged records`);
  } finally {
    await machine?.kill();
    await disk.remove();
  }
}

const args = process.argv.slice(2);
await (args[0] === 'store' ? runStore(...args.slice(1)) : runCuts(...args));
