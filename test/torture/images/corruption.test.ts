// Damages one file of a data directory, and opens the store. It must serve only correct data, report what it cannot
// serve, and truncate nothing that was durable. `npm run test:long -- corruption` runs at least 50 cases per kind of
// file and damage; the default test run has only a few.
import { afterAll, expect, test } from 'vitest';
import { CorruptionCampaign, corruptionFailureText, corruptionTable } from './corruption-campaign.js';
import { DAMAGES, type DamageKind } from './damage.js';
import { FILE_KINDS, type FileKind } from './file-regions.js';
import { Scratch } from '../../../torture/images/scratch.js';
import { fastDirectory } from '../../temporary-directory.js';

/** Cases per pair of file kind and damage kind. */
const cases = Number(process.env['CORRUPTION_CASES'] ?? 0.12);
const seed = Number(process.env['CORRUPTION_SEED'] ?? 1);
const number = process.env['CORRUPTION_CASE'] === undefined ? undefined : Number(process.env['CORRUPTION_CASE']);
const onlyFiles = process.env['CORRUPTION_FILE']?.split(',') as FileKind[] | undefined;
const onlyDamages = process.env['CORRUPTION_DAMAGE']?.split(',') as DamageKind[] | undefined;
const onlyWorkload = process.env['CORRUPTION_STORE'];
const isRoot = process.getuid?.() === 0;
/** The long campaign's 14,000 cases take 45 minutes on one core. */
const MINUTES = 120;
const MEMORY_BYTES = 1024 * 1024 * 1024;

const scratch = new Scratch(fastDirectory());
afterAll(() => scratch.close());

test(
  'corrupted data is served correctly or reported as damaged, and is never truncated',
  async () => {
    const began = performance.now();
    const rssBefore = process.memoryUsage().rss;
    const campaign = new CorruptionCampaign({
      scratch,
      seed,
      cases,
      number,
      files: onlyFiles ?? FILE_KINDS,
      damages: (onlyDamages ?? DAMAGES).filter((kind) => kind !== 'unreadable' || !isRoot),
      workload: onlyWorkload,
    });
    if (isRoot) console.log("skipped: damage 'unreadable': root reads every file, whatever its mode");
    await campaign.run();
    const { tally } = campaign;
    const seconds = ((performance.now() - began) / 1000).toFixed(0);
    if (process.env['CORRUPTION_CASES'] !== undefined) console.log(`${corruptionTable(tally)}\n${seconds} s`);
    for (const failure of tally.failures.slice(0, 40)) console.error(corruptionFailureText(failure));
    expect(tally.failures.length).toBe(0);
    expect(tally.total).toBeGreaterThan(0);
    expect(process.memoryUsage().rss - rssBefore).toBeLessThan(MEMORY_BYTES);
  },
  MINUTES * 60_000,
);
