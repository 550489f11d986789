// Cuts the power at every point of a compaction's trace. The last record of each key survives, no removed record
// reappears, and the log can be compacted again. COMPACTION_IMAGES sets the number of crash images.
import { afterAll, expect, test } from 'vitest';
import { Tally } from '../../../torture/images/campaign.js';
import { imageFailureText } from '../../../torture/images-report.js';
import { cutCompaction } from './compaction-images.js';
import { Scratch } from '../../../torture/images/scratch.js';
import { fastDirectory } from '../../temporary-directory.js';

const images = Number(process.env['COMPACTION_IMAGES'] ?? 30);
const firstSeed = Number(process.env['COMPACTION_SEED'] ?? 1);
/** Images taken from one recording. */
const PER_RECORDING = 125;

const scratch = new Scratch(fastDirectory());
afterAll(() => scratch.close());

test('a power cut during compaction keeps the last record of each key, and restores no removed record', async () => {
  const tally = new Tally();
  let compactions = 0;
  for (let seed = firstSeed; tally.total < images; seed++) {
    compactions += await cutCompaction({ scratch, seed, images: Math.min(images, PER_RECORDING) }, tally);
  }
  for (const failure of tally.failures.slice(0, 5)) console.error(imageFailureText(failure));
  expect(tally.failures.length).toBe(0);
  expect(compactions).toBeGreaterThan(0);
}, 3_600_000);
