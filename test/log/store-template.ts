/** A closed store that is filled once, and copied for each test of a file. */
import { beforeAll } from 'vitest';
import { sharedDirectory } from '../temporary-directory.js';
import { copyFiles } from './crash-image.js';

/**
 * @param fill creates a store in the directory, and closes it
 * @returns a function that makes a copy, and returns its path
 */
export function storeTemplate(fill: (path: string) => Promise<void>): () => string {
  const path = sharedDirectory();
  beforeAll(() => fill(path));
  return () => copyFiles(path);
}
