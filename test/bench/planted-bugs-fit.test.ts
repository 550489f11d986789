// The bugs that `npm run test:long` and the benchmark plant must still apply to the compiled code. Those runs are
// rare, so a stale patch would go unnoticed.
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { transformSync } from 'esbuild';
import { expect, test } from 'vitest';
import { MUTANTS } from '../../harness/mutant.js';
import { compiled } from '../../harness/package-root.js';
import { chooseForCommit, isQuick, isSafety, loadMutants } from '../../scripts/mutant-choice.mjs';

const root = join(import.meta.dirname, '../..');

test.each(Object.entries(MUTANTS))('the planted bug %s applies to the compiled code', (_, mutant) => {
  for (const { file, right } of [mutant, mutant.also ?? mutant]) {
    expect(readFileSync(compiled(file), 'utf8').split(right).length - 1).toBe(1);
  }
});

test.each(readdirSync(join(root, 'test/mutants')))('every mutant of %s parses, and its tests exist', async (table) => {
  const stale = Object.values(await import(join(root, 'test/mutants', table)))
    .flat()
    .filter(({ file, changes, killer }) => {
      let text = existsSync(join(root, file)) ? readFileSync(join(root, file), 'utf8') : '';
      for (const [find, replace] of changes) {
        if (text.split(find).length !== 2) return true;
        text = text.replace(find, () => replace);
      }
      if (file.endsWith('.ts')) transformSync(text, { loader: 'ts', sourcefile: file });
      return killer.files?.some((path) => path.endsWith('.ts') && !existsSync(join(root, path)));
    });
  expect(stale.map(({ name }) => name)).toEqual([]);
});

const mutants = await loadMutants();
const namesOf = (chosen: { name: string }[]) => chosen.map(({ name }) => name);

test('a commit chooses the mutants of the source or test that it changes first', () => {
  const { name, file, killer } = mutants.find(({ name }) => name === 'keys-placed-by-their-sign');
  for (const path of [file, ...killer.files]) expect(namesOf(chooseForCommit(mutants, 'a', [path], 1))).toEqual([name]);
});

test('a commit always chooses the same mutants, and a hundred commits choose every quick one', () => {
  const choose = (commit: number) => namesOf(chooseForCommit(mutants, `${commit}`, [], 10));
  expect(choose(1)).toEqual(choose(1));
  const chosen = Array.from({ length: 100 }, (_, commit) => choose(commit));
  expect(new Set(chosen.flat())).toEqual(new Set(namesOf(mutants.filter(isQuick))));
});

test.each(['leader-alone', 'acknowledged-before-sync', 'recovered-by-an-old-report', 'mount-not-noticed'])(
  '%s needs many seeds, a compiler or a mount, so it runs for a release but not for a commit',
  (name) => {
    const mutant = mutants.find((each) => each.name === name);
    expect([isSafety(mutant), isQuick(mutant)]).toEqual([true, false]);
  },
);
