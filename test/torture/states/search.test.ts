// The search for crash states against everything that the model allows, on generated programs.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { seeded } from '../../../torture/images/random.js';
import { Concessions } from '../../../torture/outcome/concessions.js';
import { Findings } from '../../../torture/outcome/findings.js';
import { allowedLosses } from '../../../torture/states/allowed-states.js';
import { chooseStates, classesOf, cutsOf } from '../../../torture/states/choice.js';
import { imageAfter, pendingAt } from '../../../torture/states/crash-state.js';
import { Explorer } from '../../../torture/states/explorer.js';
import { isPossibleOnExt4 } from '../../../torture/states/ext4.js';
import { Ledger, NO_DEBT, NO_GRACE } from '../../../torture/states/ledger.js';
import { STATES } from '../../../torture/states/stages.js';
import { Trials } from '../../../torture/states/trials.js';
import { FileContent } from '../../../torture/trace/file-content.js';
import { TracedDisk } from '../../../torture/trace/traced-disk.js';
import { sized } from '../../size.js';
import { BASE, imagesAfter, programOf, textOf } from './programs.js';

const out = mkdtempSync(join(tmpdir(), 'varve-search-'));
afterAll(() => rmSync(out, { recursive: true }));
const seeds = (count: number) => Array.from({ length: count }, (_, i) => i + 1);
const describe = (image) => textOf([...image].map(([path, { content }]) => [path, content.bytes()]));

function recordingOf(program) {
  const files = Object.entries(BASE).map(([name, bytes]) => [
    name,
    { kind: 'file', mode: 0o600, mtimeMs: 0, content: FileContent.of(bytes) },
  ]);
  const base = new Map(files);
  const disk = new TracedDisk(1, base);
  for (const [i, { file, ...one }] of program.entries()) {
    const [inode, operation] = [base.get(file), { text: `${one.do} of ${file}`, path: file, atMs: i + 1 }];
    const call = { beginMs: i + 0.5, endMs: i + 1, result: 0, name: 'fdatasync', stack: [] };
    if (one.do === 'rename') disk.changeNames(operation, [one.from], [one.to, inode]);
    else if (one.do !== 'sync') disk.changeData(operation, inode, { ...one, length: one.bytes?.length });
    else {
      disk.sync(call, inode, () => true);
      disk.syncs.push({ ...operation, call, inode });
    }
  }
  return { disks: [disk], ledger: new Ledger(NO_GRACE, NO_DEBT), readyMs: 0, endMs: program.length + 1, isStore: true };
}

/** Makes the search on a store whose check fails on at most one image. */
async function search(program, states: number, broken?: string) {
  const built = new Set<string>();
  const subject = {
    plan: { file: 'store.mjs', setting: 'default', fileSystem: 'posix' },
    folder: out,
    async check({ images }) {
      built.add(describe(images[0]));
      return describe(images[0]) === broken ? { kind: 'correctness', message: 'broken' } : undefined;
    },
  };
  const findings = new Findings([], true);
  const trials = new Trials(subject, findings, new Concessions('crash-states'), out, () => {});
  const recording = recordingOf(program);
  await new Explorer({ trials, subject, random: seeded(1) }).explore({ fault: 'crash-states', recording }, 0, states);
  return { built, findings: findings.all };
}

const allowedBy = (program) => new Set(program.flatMap((_, i) => imagesAfter(program.slice(0, i + 1))));
const shrinks = (program) => program.some(({ size }) => size === 50);

test('a short program gets every state that the model allows, and no other', async () => {
  for (const seed of seeds(sized(40, 2000))) {
    const program = programOf(seed, 3);
    const allowed = allowedBy(program);
    const { built } = await search(program, allowed.size < STATES / 2 ? STATES : 2 * allowed.size);
    // A torn truncation is not among the enumerated images.
    if (!shrinks(program))
      expect(
        [...built].filter((image) => !allowed.has(image)),
        `seed ${seed}`,
      ).toEqual([]);
    if (program.some((one) => one.do !== 'sync'))
      expect(
        [...allowed].filter((image) => !built.has(image)),
        `seed ${seed}`,
      ).toEqual([]);
  }
});

test('a store that breaks on exactly one allowed state is found', async () => {
  for (const seed of seeds(sized(10, 500))) {
    const program = programOf(1000 + seed, 4);
    const allowed = [...allowedBy(program)];
    const broken = allowed[seeded(seed).below(allowed.length)];
    expect(
      (await search(program, Math.max(STATES, 2 * allowed.length), broken)).findings,
      `seed ${seed}: ${broken}`,
    ).not.toEqual([]);
  }
});

test('a longer program gets every class of state at every call site', async () => {
  for (const seed of seeds(sized(10, 500))) {
    const recording = recordingOf(programOf(seed, 6));
    const chosen = await chooseStates(recording, 0, seeded(seed));
    const built = new Set(chosen.flatMap((state) => classesOf(recording, state)));
    const missing = cutsOf(recording, 0)
      .flatMap(({ cutMs }) => [...allowedLosses(pendingAt(recording, cutMs))].map((losses) => ({ cutMs, losses })))
      .flatMap((state) => (state.losses.length > 0 ? classesOf(recording, state) : []))
      .filter((name) => !built.has(name));
    expect([...new Set(missing)], `seed ${seed}`).toEqual([]);
  }
});

test('a write beyond the end of a file can be lost while the zeros before it are kept, as on XFS', async () => {
  const { built } = await search([{ do: 'write', file: 'b', position: 5000, bytes: Buffer.alloc(10, 1) }], STATES);
  expect(built).toContain('a: 61*4196, b: 62*100 0*3996');
});

test('ext4 can keep a header while it loses the growth of the file, and the pages that needed space', async () => {
  const write = (position: number) => ({ do: 'write', file: 'a', position, bytes: Buffer.alloc(10, 1) });
  const resize = (size: number) => ({ do: 'truncate', file: 'a', size });
  const sync = { do: 'sync', file: 'a' };
  const recording = recordingOf([resize(12_288), sync, resize(20_000), write(8192), write(16_384), write(0), sync]);
  const states = (await chooseStates(recording, 0, seeded(1))).filter(({ kind }) => kind === 'journal');
  expect(states.filter(isPossibleOnExt4).map((state) => describe(imageAfter(state, recording.disks[0])))).toContain(
    'a: 1*10 61*4186 0*8092, b: 62*100',
  );
});
