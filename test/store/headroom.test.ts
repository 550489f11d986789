import { execFileSync } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { openStore } from '../../src/store/store.js';
import { noSmallDisk, smallDisk } from '../disk/small-disk.js';

const KIB = 1024;

test.skipIf(noSmallDisk)(
  'a journal that is too large for its disk shrinks at the next opening, and loses nothing',
  async () => {
    const path = await smallDisk(131_072 * KIB);
    const options = { create: true, journalFileBytes: 256 * KIB, checkpointIntervalMs: 3_600_000 };
    const files = () => readdirSync(join(path, 'journal')).length;
    for (let round = 1; round <= 3; round++) {
      const store = await openStore(path, options);
      expect(files()).toBeLessThanOrEqual(10);
      const log = await store.openLog('t', 0);
      expect(log.end).toBe(round === 1 ? 0 : 80);
      while (log.end < 80) await log.append([{ value: 'x'.repeat(50 * KIB) }]);
      if (round === 1) expect(files()).toBeGreaterThan(14);
      await store.close();
      execFileSync('mount', ['-o', 'remount,size=16m', path]);
    }
  },
);
