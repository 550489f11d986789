// A program, script or dashboard written against a release keeps working: additions pass, removals and changes fail.
// `zcat fixtures/*/surface.txt.gz` shows what is pinned. The build in dist/ is tested, so compile first.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { beforeAll, describe, expect, test, vi } from 'vitest';
import { SETTINGS } from '../../src/cli/settings.js';
import { varve } from '../cli/varve.js';
import { COMPILER_ENV } from '../example-project.js';
import { sharedDirectory } from '../temporary-directory.js';
import { FIXTURES, RELEASES, ROOT } from './release.mjs';
import { brokenFacts, describeSurface, describeTypes } from './surface.mjs';

const scratch = sharedDirectory();
const pinned = RELEASES.map((release) =>
  gunzipSync(readFileSync(join(FIXTURES, release, 'surface.txt.gz')))
    .toString()
    .split('\n'),
);
let current: Record<string, string[]>;
let types: string[][];

async function run(...args: string[]): Promise<string> {
  const ended = await varve(...args);
  expect(ended, args.join(' ')).toMatchObject({ code: 0 });
  return ended.stdout;
}

beforeAll(async () => {
  current = await describeSurface(ROOT, SETTINGS, scratch, run);
  for (const [name, value] of Object.entries(COMPILER_ENV)) vi.stubEnv(name, value);
  types = describeTypes(
    ROOT,
    scratch,
    pinned.map((facts) => new Set(facts)),
  );
  vi.unstubAllEnvs();
});

describe.each(RELEASES.map((release, i) => [release, i]))('release %s', (_, i) => {
  test.each([
    ['exports and error codes', 'export'],
    ['types, methods and options', 'type'],
    ['commands and flags', 'command'],
    ['configuration file settings', 'setting'],
    ['HTTP routes', 'route'],
    ['metrics', 'metric'],
    ['JSON fields', 'json'],
  ])('its public %s still exist', (_, section) => {
    const facts = pinned[i].filter((fact) => fact.startsWith(`${section} `));
    expect(facts).not.toEqual([]);
    const found = section === 'type' ? types[i] : current[section];
    expect(brokenFacts(facts, found)).toEqual([]);
  });
});

test('requiring more arguments than the release is a breaking change, and requiring fewer is not', () => {
  const release = ['f requires {1,2}'];
  expect(brokenFacts(release, ['f requires {1}'])).toEqual([]);
  expect(brokenFacts(release, ['f requires {1,2,3}'])).toEqual(release);
  expect(brokenFacts(release, [])).toEqual(release);
});
