/**
 * At each step of a recovery, a move and a refill, each participant in turn has each second fault: docs/internals/testing.md.
 *
 *   npm run test:long -- second-faults                                    all cases
 *   CASE='move of a pair: step 3, node 2 dies' TRACE=1 npx vitest run second-faults     those whose names match, with their events
 */
import { expect, test } from 'vitest';
import { PROCEDURES } from './procedures.js';
import { casesOf, runCase } from './runs.js';

const [ONLY_PROCEDURE, ONLY_CASES] = process.env['CASE']?.split(': ') ?? [];
/** A prime, so that the sample meets different nodes and faults. */
const STRIDE = Number(process.env['STRIDE'] ?? (ONLY_PROCEDURE ? 1 : 53));

for (const [title, procedure] of Object.entries(PROCEDURES)) {
  if (!title.match(ONLY_PROCEDURE)) continue;
  const undisturbed = casesOf(procedure);
  const all = await undisturbed.catch(() => []);
  const cases = all.filter(({ name }) => name.match(ONLY_CASES)).filter((_, i) => (i + 1) % STRIDE === 0);

  test(`${title}: undisturbed, with a copy that is slow enough to be interrupted`, async () => {
    await undisturbed;
    const half = all.findLast(({ name }) => name.includes('has copied half'));
    expect(all.at(-1).atMs - half.atMs).toBeGreaterThan(500);
  });

  for (const each of cases) {
    test(`${title}: ${each.name}`, async () => {
      const lost = await runCase(procedure, each);
      if (procedure.isHealing && lost.length > 0)
        expect(await runCase(procedure, each, true), 'lost without self-healing').toEqual(expect.arrayContaining(lost));
    });
  }
}
