import { writeFileSync } from 'node:fs';
import { expect, onTestFinished, test, vi } from 'vitest';
import { transferredBytes, whenBulk } from '../../src/cli/eager-compilation.js';

const MIB = 2 ** 20;

test('whenBulk calls back once, after traffic has stayed at a high rate for a whole interval', () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  let bytes = 500 * MIB;
  const onBulk = vi.fn();
  whenBulk(() => bytes, onBulk);
  const run = (mibPerSecond: number, seconds: number) => {
    for (let i = 0; i < seconds; i++) {
      bytes += mibPerSecond * MIB;
      vi.advanceTimersByTime(1000);
    }
  };
  run(5, 60);
  run(100, 9);
  expect(onBulk).not.toHaveBeenCalled();
  run(100, 30);
  expect(onBulk).toHaveBeenCalledOnce();
});

test.runIf(process.platform === 'linux')('whenBulk counts bytes written by the process as traffic', () => {
  const before = transferredBytes();
  writeFileSync('/dev/null', Buffer.alloc(MIB));
  expect(transferredBytes() - before).toBeGreaterThanOrEqual(MIB);
});
