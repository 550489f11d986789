// The manual stays in step with the code: it lists every error code and node flag, and its links resolve.
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { BROKERS, LISTENER_SETTINGS } from '../../src/cli/brokers/table.js';
import { SETTINGS } from '../../src/cli/settings.js';
import { ERROR_CODES } from '../../src/errors.js';

const root = new URL('../../', import.meta.url);
const read = (page: string | URL) => readFileSync(new URL(page, root), 'utf8');
const withoutCode = (text: string) => text.replaceAll(/```[\s\S]*?```/g, '');
const pages = ['', 'docs/'].flatMap((folder) =>
  readdirSync(new URL(folder, root))
    .filter((name) => name.endsWith('.md'))
    .map((name) => folder + name),
);

/** The anchors that GitHub generates for a page's headings. */
function anchors(page: URL) {
  return [...withoutCode(read(page)).matchAll(/^#+ (.*)$/gm)].map(
    ([, heading]) =>
      `#${heading!
        .toLowerCase()
        .replaceAll(/[^\w -]/g, '')
        .replaceAll(' ', '-')}`,
  );
}

test('the operations guide lists every error code and node flag', () => {
  const page = read('docs/guides/operations.md');
  // The flags that every broker has are listed once, for Kafka.
  const shared = ['listen', ...LISTENER_SETTINGS.map(([option]) => option)];
  const repeated = [...BROKERS.slice(1), { name: 'http' }].flatMap(({ name }) =>
    shared.map((option) => `${name}.${option}`),
  );
  const settings = SETTINGS.filter(({ key }) => !repeated.includes(key));
  const names = [...ERROR_CODES, ...settings.map(({ flag }) => flag.split(' ')[0])];
  expect(names.filter((name) => !page.includes(`\`${name}\``))).toEqual([]);
});

test.each(pages)('relative links in %s resolve', (page) => {
  const links = [...withoutCode(read(page)).matchAll(/\]\((?!\w+:)([^)]+)\)/g)].map(([, link]) => link!);
  const broken = links.filter((link) => {
    const target = new URL(link, new URL(page, root));
    return !existsSync(target) || (target.hash !== '' && !anchors(target).includes(target.hash));
  });
  expect(broken).toEqual([]);
});
