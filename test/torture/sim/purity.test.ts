// Twin and simulator are functions of what they are given: time, chance and order come in from outside.
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';

const folder = join(import.meta.dirname, '../../../torture/sim');
/** `microtasks.ts` is what drives a simulation. */
const sources = readdirSync(folder).filter((file) => file !== 'microtasks.ts');

test.each(sources)('%s has no clock, timer or chance of its own, and no file', (file) => {
  const text = readFileSync(join(folder, file), 'utf8');
  expect(text).not.toMatch(
    /(?<![.\w])(Date\.|performance\.|setTimeout\((?!ms: number\): void)|setInterval|setImmediate|Math\.random|randomBytes\()|from 'node:(?!assert|util')/,
  );
});

test('there is something to look at', () => {
  expect(sources.length).toBeGreaterThan(5);
});
