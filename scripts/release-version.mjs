// The first step of a release: the version in package.json must name this commit and no other, and the changelog must have each
// intended break. Run in the root of the clone.
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { pathToFileURL } from 'node:url';

const read = (file) => readFileSync(file, 'utf8');
const git = (...args) => execFileSync('git', args, { encoding: 'utf8' }).split('\n').filter(Boolean);

const { version } = JSON.parse(read('package.json'));
const tag = `v${version}`;
const locked = JSON.parse(read('package-lock.json')).version;
const [, changes = ''] = read('CHANGELOG.md').split(/^## /m);
const [section] = changes.split('\n');
const { INTENDED_BREAKS } = await import(pathToFileURL('test/compatibility/intended-breaks.mjs'));
const ownTags = git('tag', '--points-at', 'HEAD', 'v[0-9]*');
const [changed] = git('status', '--porcelain');

const problems = [
  changed !== undefined && `${changed.slice(3)} is not committed: commit or remove it`,
  locked !== version && `package-lock.json has the version ${locked}, not ${version}: run "npm install"`,
  section !== version && `CHANGELOG.md begins with the section "${section}": name it "${version}"`,
  ...Object.keys(INTENDED_BREAKS).map(
    (name) => !changes.includes(name) && `CHANGELOG.md has no upgrade step for the intended break "${name}"`,
  ),
  ownTags.length > 0 && !ownTags.includes(tag) && `this commit has the tag ${ownTags[0]}, but the version ${version}`,
  git('tag', '--list', tag).length > 0 &&
    !ownTags.includes(tag) &&
    `${tag} is another commit: choose a new version with "npm version --no-git-tag-version"`,
].filter(Boolean);
for (const problem of problems) console.error(`varve: ${problem}`);
process.exitCode = problems.length === 0 ? 0 : 1;
