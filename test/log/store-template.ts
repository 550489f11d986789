/** A closed store that is filled once, and copied for each test of a file. */
import { readdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll } from 'vitest';
import { parseJournalFileName } from '../../src/disk/journal-format.js';
import { CHECKPOINT_FILE, decodeCheckpoint } from '../../src/journal/checkpoint.js';
import { sharedDirectory } from '../temporary-directory.js';
import { copyFiles } from './crash-image.js';

/**
 * @param fill creates a store in the directory, and closes it
 * @returns a function that makes a copy, and returns its path
 */
export function storeTemplate(fill: (path: string) => Promise<void>): () => string {
  const path = sharedDirectory();
  beforeAll(async () => {
    await fill(path);
    // The journal files that the checkpoint covers would be half of each copy.
    const { journalFile } = decodeCheckpoint(readFileSync(join(path, CHECKPOINT_FILE)), '');
    for (const name of readdirSync(join(path, 'journal'))) {
      if (parseJournalFileName(name)! < journalFile) rmSync(join(path, 'journal', name));
    }
  });
  return () => copyFiles(path);
}
