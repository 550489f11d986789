// A program, script or dashboard written against a release keeps working: additions pass, removals and changes fail.
// `zcat fixtures/*/surface.txt.gz` shows what is pinned. The build in dist/ is tested, so compile first.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { beforeAll, describe, expect, test } from 'vitest';
import { SETTINGS } from '../../src/cli/settings.js';
import { sharedDirectory } from '../temporary-directory.js';
import { FIXTURES, RELEASES, ROOT } from './release.mjs';
import { brokenFacts, describeSurface, describeTypes } from './surface.mjs';

const scratch = sharedDirectory();
let current: Record<string, string[]>;

beforeAll(async () => {
  current = await describeSurface(ROOT, SETTINGS, scratch);
});

describe.each(RELEASES)('release %s', (release) => {
  const pinned = gunzipSync(readFileSync(join(FIXTURES, release, 'surface.txt.gz')))
    .toString()
    .split('\n');

  test.each([
    ['exports and error codes', 'export'],
    ['types, methods and options', 'type'],
    ['commands and flags', 'command'],
    ['configuration file settings', 'setting'],
    ['HTTP routes', 'route'],
    ['metrics', 'metric'],
    ['JSON fields', 'json'],
  ])('its public %s still exist', (_, section) => {
    const facts = pinned.filter((fact) => fact.startsWith(`${section} `));
    expect(facts).not.toEqual([]);
    const found = section === 'type' ? describeTypes(ROOT, scratch, new Set(pinned)) : current[section];
    expect(brokenFacts(facts, found)).toEqual([]);
  });
});

test('requiring more arguments than the release is a breaking change, and requiring fewer is not', () => {
  const release = ['f requires {1,2}'];
  expect(brokenFacts(release, ['f requires {1}'])).toEqual([]);
  expect(brokenFacts(release, ['f requires {1,2,3}'])).toEqual(release);
  expect(brokenFacts(release, [])).toEqual(release);
});
