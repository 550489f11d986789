// A program, script or dashboard written against the last release keeps working: additions pass, and removals and changes fail unless
// intended-breaks.mjs lists them.
// `zcat fixtures/*/surface.txt.gz` shows what is pinned. The build in dist/ is tested, so compile first.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { beforeAll, expect, test, vi } from 'vitest';
import { SETTINGS } from '../../src/cli/settings.js';
import { varve } from '../cli/varve.js';
import { COMPILER_ENV } from '../example-project.js';
import { sharedDirectory } from '../temporary-directory.js';
import { INTENDED_BREAKS } from './intended-breaks.mjs';
import { FIXTURES, RELEASE, ROOT } from './release.mjs';
import { brokenFacts, describeSurface, describeTypes } from './surface.mjs';

const scratch = sharedDirectory();
const pinned = gunzipSync(readFileSync(join(FIXTURES, RELEASE, 'surface.txt.gz')))
  .toString()
  .split('\n');
const intended = Object.values(INTENDED_BREAKS).flat();
let broken: string[];

async function run(...args: string[]): Promise<string> {
  const ended = await varve(...args);
  expect(ended, args.join(' ')).toMatchObject({ code: 0 });
  return ended.stdout;
}

beforeAll(async () => {
  const sections = await describeSurface(ROOT, SETTINGS, scratch, run);
  for (const [name, value] of Object.entries(COMPILER_ENV)) vi.stubEnv(name, value);
  const types = describeTypes(ROOT, scratch, new Set(pinned));
  vi.unstubAllEnvs();
  broken = brokenFacts(pinned, [...Object.values(sections).flat(), ...types]);
});

test.each([
  ['exports and error codes', 'export'],
  ['types, methods and options', 'type'],
  ['commands and flags', 'command'],
  ['configuration file settings', 'setting'],
  ['HTTP routes', 'route'],
  ['metrics', 'metric'],
  ['JSON fields', 'json'],
])("the last release's %s still exist", (_, section) => {
  const isInSection = (fact: string) => fact.startsWith(`${section} `);
  expect(pinned.filter(isInSection)).not.toEqual([]);
  expect(broken.filter(isInSection).filter((fact) => !intended.some((each) => fact.startsWith(each)))).toEqual([]);
});

test('each intended break is one', () => {
  expect(intended.filter((each) => !broken.some((fact) => fact.startsWith(each)))).toEqual([]);
});

test('members that are marked internal are not pinned', () => {
  expect(pinned).toContain('type Log has append');
  expect(pinned).not.toContain('type Cluster has begunLevel');
});

test('requiring more arguments than the release is a breaking change, and requiring fewer is not', () => {
  const release = ['f requires {1,2}'];
  expect(brokenFacts(release, ['f requires {1}'])).toEqual([]);
  expect(brokenFacts(release, ['f requires {1,2,3}'])).toEqual(release);
  expect(brokenFacts(release, [])).toEqual(release);
});
