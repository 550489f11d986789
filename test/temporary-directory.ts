/** Temporary directories for tests. */
import { accessSync, constants, mkdtempSync, rmSync, statfsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect } from 'vitest';

const MEMORY = '/dev/shm';
/** An in-memory file system is used only if it has this much free space. */
const NEEDED_BYTES = 2 * 1024 * 1024 * 1024;

/** These tests are about the file system, so their directories are on the disk. Those of all others are in memory. */
const STORAGE_TESTS = /\/test\/(disk|journal|segment|store|harness|bench|torture)\//;

const ofTest: string[] = [];

/**
 * Creates a directory that is removed when the test has ended and its nodes and stores are closed, in whichever order they were
 * made.
 */
export function temporaryDirectory({ onDisk = isStorageTest() } = {}): string {
  const directory = onDisk ? diskDirectory() : fastDirectory();
  ofTest.push(directory);
  return directory;
}

export function removeTemporaryDirectories(): void {
  for (const directory of ofTest.splice(0)) removeDirectory(directory);
}

/** Creates a directory that is removed when the tests of the file, or of the `describe` around the call, have ended. */
export function sharedDirectory(): string {
  const directory = isStorageTest() ? diskDirectory() : fastDirectory();
  afterAll(() => removeDirectory(directory));
  return directory;
}

/** Creates a directory in memory if there is room, for tests that do not depend on real syncs. The caller removes it. */
export function fastDirectory(): string {
  return mkdtempSync(join(hasRoomInMemory() ? MEMORY : tmpdir(), 'varve-test-'));
}

export function removeDirectory(path: string): void {
  rmSync(path, { recursive: true, force: true });
}

function diskDirectory(): string {
  return mkdtempSync(join(tmpdir(), 'varve-test-'));
}

function isStorageTest(): boolean {
  return STORAGE_TESTS.test(expect.getState().testPath ?? '');
}

function hasRoomInMemory(): boolean {
  try {
    accessSync(MEMORY, constants.W_OK);
    const { bavail, bsize } = statfsSync(MEMORY);
    return bavail * bsize >= NEEDED_BYTES;
  } catch {
    return false;
  }
}
