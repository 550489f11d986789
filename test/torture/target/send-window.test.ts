import { expect, test } from 'vitest';
import { SendWindow } from '../../../harness/target/send-window.js';

const TIMEOUT_MS = 3000;

/** Three producers offer 500 records a second to a broker that finishes even the sends that have timed out. */
function acknowledgedInLastMinute(recordsPerSecondAt) {
  const producers = [1, 2, 3].map(() => ({ window: new SendWindow(), inFlight: [] }));
  let [busyUntil, acknowledged] = [0, 0];
  for (let now = 0; now < 180_000; now += 6) {
    for (const { window, inFlight } of producers) {
      while (inFlight.length > 0 && Math.min(inFlight[0].end, inFlight[0].begin + TIMEOUT_MS) <= now) {
        const { begin, end } = inFlight.shift();
        window.settled(now - begin, end <= now);
        if (end <= now && now >= 120_000) acknowledged++;
      }
      if (inFlight.length >= window.size) continue;
      busyUntil = Math.max(busyUntil, now) + 1000 / recordsPerSecondAt(now);
      inFlight.push({ begin: now, end: busyUntil });
    }
  }
  return acknowledged;
}

test.each([
  ['is slow', () => 10, 10],
  ['becomes slow', (now) => (now < 60_000 ? 5000 : 40), 40],
  ['becomes fast', (now) => (now < 60_000 ? 10 : 5000), 500],
])('a broker that %s acknowledges as many records as it can', (_, capacity, expected) => {
  expect(acknowledgedInLastMinute(capacity) / 60).toBeCloseTo(expected, 0);
});
