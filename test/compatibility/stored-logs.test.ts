// The logs that the releases have written replay as they did then: with the same answers, to the same state. replay/record.mjs made the
// fixtures, and test/mutants/replay-mutants.mjs shows that they reach every rule of replay.
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { TableState } from '../../src/table-state/table-state.js';
import { contentsOf } from '../../torture/brokers/table-replicas.js';
import { ROOT } from './release.mjs';
import {
  MACHINES,
  machineFactory,
  Replica,
  readStage,
  restore,
  STAGES,
  snapshotOf,
  unpack,
} from './replay/machine-log.mjs';

/** The formats of snapshots have changed, so both states are compared as this code stores them. */
function stateOf(machine) {
  if (machine instanceof TableState) return contentsOf(machine);
  const { whole, parts } = snapshotOf(machine);
  return parts === undefined ? unpack(whole) : parts.map((part) => unpack(part));
}

test.each(Object.keys(MACHINES))('the log of the %s machine replays as in each release', async (name) => {
  const create = machineFactory(ROOT, name);
  const replica = new Replica(create());
  for (const { level, release } of STAGES) {
    for (const record of readStage(release, name)) {
      const where = `level ${level}, version ${replica.version}, offset ${replica.offset}`;
      if (record.kind === 'state') {
        const pinned = await restore(create(), record.snapshot);
        expect(stateOf(replica.machine), `${record.name} (${where})`).toEqual(stateOf(pinned));
        continue;
      }
      const answer = replica.apply(record);
      if (answer === undefined || answer.equals(record.answer)) continue;
      // An answer may have gained fields.
      const command = unpack(record.command);
      expect({ command, answer: unpack(answer) }, where).toMatchObject({ command, answer: unpack(record.answer) });
    }
  }
});

test('no file of replicated state asks what the peers support', () => {
  const files = ['controller', 'queue/shard', 'table-state'].flatMap((folder) =>
    readdirSync(join(ROOT, 'src', folder)).map((file) => join(ROOT, 'src', folder, file)),
  );
  // The controller's leader checks requests with internal-topics.ts, before they reach the log.
  const applied = files.filter((file) => file.endsWith('.ts') && !file.endsWith('internal-topics.ts'));
  expect(applied.filter((file) => /\bsupports\(/.test(readFileSync(file, 'utf8')))).toEqual([]);
});
