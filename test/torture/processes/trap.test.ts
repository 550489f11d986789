/** Crash traps stop a process at the requested crash point, and a real node reaches every named crash point. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { expect, onTestFinished, test } from 'vitest';
import { ServerProcess } from '../../../harness/server-process.js';
import { compiled } from '../../../harness/package-root.js';
import { crashPoints, RECOVERY_POINTS } from '../../../src/diagnostics/crash-points.js';
import { openStore } from '../../../src/store/store.js';
import { imageOf, Scratch } from '../../../torture/images/scratch.js';
import { attack } from '../../../torture/processes/attack.js';
import type { NemesisName } from '../../../torture/processes/nemeses.js';
import { planOf } from '../../../torture/processes/plan.js';
import { POINT_NEMESES } from '../../../torture/processes/point-nemeses.js';
import { Trap } from '../../../torture/processes/injection/trap.js';
import { temporaryDirectory } from '../../temporary-directory.js';
import { notAsked } from './real-cluster.js';
import { cleanupOfTest, programOf } from './stand-in.js';

test('a process stops the nth time that it reaches its crash point', async () => {
  const folder = temporaryDirectory();
  const program = programOf(`
import { crashPoint } from '${pathToFileURL(compiled('src/diagnostics/crash-points.js'))}';
for (const point of ['vote', 'roll', 'roll', 'vote', 'vote']) {
  console.log(point);
  crashPoint(point);
}`);
  const trap = new Trap(join(folder, 'a name with ?, & and #'));
  trap.set({ point: 'vote', nth: 2, afterMs: 0 });
  expect(trap.isSprung).toBe(false);
  const node = new ServerProcess(
    { name: 'node 1', command: process.execPath, args: [program], machines: [trap], folder },
    cleanupOfTest(),
  );
  node.start();
  await expect.poll(() => trap.isSprung, { timeout: 60_000 }).toBe(true);
  await node.kill();
  expect(node.lastWords().split('\n')).toEqual(['vote', 'roll', 'roll', 'vote']);
});

test('traps cover every crash point of recovery', async () => {
  const scratch = new Scratch(temporaryDirectory());
  const path = scratch.directory();
  const store = await openStore(path, { create: true, journalFileBytes: 64 * 1024, reserveBytes: 0 });
  const crashed = scratch.directory(imageOf(path));
  await store.close();
  const passed: unknown[] = [];
  const note = (point: unknown): void => void passed.push(point);
  crashPoints.subscribe(note);
  onTestFinished(() => void crashPoints.unsubscribe(note));
  await (await openStore(crashed)).close();
  expect(passed.filter((point) => point === 'recovery')).toHaveLength(RECOVERY_POINTS);
});

test.skipIf(notAsked)(
  'nodes under load are killed at every named crash point, and the history records their log ends after each restart',
  async () => {
    const folder = temporaryDirectory();
    // Try each crash point twice, since a node may miss it once.
    const names = [...Object.keys(POINT_NEMESES), 'kill-opening'].flatMap((name) => [name, name]) as NemesisName[];
    const options = { level: 'kill', strikes: 1, records: 500, nodes: 3, partitions: 2 } as const;
    const steps = names.flatMap((name, seed) => planOf(seed, { ...options, nemeses: [name] }).steps);
    const { failure, happened } = await attack(
      { ...planOf(1, options), steps },
      { folder, cleanup: cleanupOfTest(), onProgress: () => {} },
    );
    expect(failure).toBeUndefined();
    for (const name of names)
      expect(happened).toHaveProperty(
        name === 'kill-opening' ? 'kills at recovery' : name.replace('kill-at-', 'kills at '),
      );
    expect(readFileSync(join(folder, 'history.jsonl'), 'utf8')).toMatch(
      /"op":"open","node":\d,"partition":"sync-0","logEnd":[1-9]/,
    );
  },
  15 * 60_000,
);
