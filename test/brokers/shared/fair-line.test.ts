import { createHash } from 'node:crypto';
import { expect, test } from 'vitest';
import { FairLine } from '../../../src/listener/fair-line.js';

function create() {
  let draws = 0;
  return new FairLine(() => createHash('sha256').update(`${draws++}`).digest().readUInt32BE() / 2 ** 32);
}

/** Two devices arrive in each tick, and one is served. A login takes 20 more ticks; a device that times out tries again. */
function reconnect(devices, addresses, timeout) {
  const line = create();
  const deadlines = new Map();
  const counts = { attempts: 0, wasted: 0 };
  const attempt = (device, now) => {
    const one = { device, deadline: now + timeout };
    one.withdraw = line.add([`${device % addresses}`], one);
    deadlines.set(one.deadline, [...(deadlines.get(one.deadline) ?? []), one]);
    counts.attempts++;
  };
  for (let now = 0, connected = 0; connected < devices && counts.wasted < devices; now++) {
    for (const device of [2 * now, 2 * now + 1]) if (device < devices) attempt(device, now);
    for (const one of deadlines.get(now) ?? []) {
      one.withdraw();
      if (!one.isIn) attempt(one.device, now);
    }
    const served = line.draw();
    if (served === undefined) continue;
    served.isIn = now + 20 < served.deadline;
    if (served.isIn) connected++;
    else counts.wasted++;
  }
  return counts;
}

test.each([1, 12_000])(
  'no device at %i addresses times out while the line is shorter than the timeout',
  (addresses) => {
    expect(reconnect(12_000, addresses, 6100)).toEqual({ attempts: 12_000, wasted: 0 });
  },
);

test.each([1, 12_000])('a line at %i addresses that exceeds the timeout wastes under 3 % of its turns', (addresses) => {
  expect(reconnect(12_000, addresses, 1000).wasted).toBeLessThan(360);
});

test('groups take turns at each level, and one that is not eligible keeps its place', () => {
  const line = create();
  for (const item of ['ax1', 'ax2', 'ay1', 'bx1', 'bx2', 'cx1']) line.add([item[0], item[1]], item);
  expect(line.draw((key) => key !== 'a')).toBe('bx1');
  expect(Array.from({ length: 6 }, () => line.draw())).toEqual(['ax1', 'cx1', 'bx2', 'ay1', 'ax2', undefined]);
});
