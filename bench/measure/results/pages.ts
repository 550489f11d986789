/**
 * The saved results, and the parts of the results page and the README that are generated from them. Each part lies between
 * `<!-- results: NAME -->` and `<!-- end of results -->`.
 */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { writeOutput } from '../../../harness/output-paths.js';
import { markdownTable } from '../../../harness/report/table.js';
import type { Run, SavedResult, TableDefinition } from './definition.js';

export const PAGE = 'docs/reference/benchmark-results.md';
const README = 'README.md';
const END = '<!-- end of results -->';
/** Matches the next line when a paragraph is wrapped: up to 140 characters, ending before a space. */
const LINE = /(.{1,140})(?: |$)/g;

const savedPath = (root: string, { name }: TableDefinition): string =>
  join(root, 'docs/reference/results', `${name}.json`);

export function readSaved(root: string, table: TableDefinition): SavedResult | undefined {
  const path = savedPath(root, table);
  return existsSync(path) ? (JSON.parse(readFileSync(path, 'utf8')) as SavedResult) : undefined;
}

export function save(root: string, table: TableDefinition, result: SavedResult): void {
  writeOutput(savedPath(root, table), `${JSON.stringify(result, null, 2)}\n`);
}

const paragraph = (text: string): string => text.replace(LINE, '$1\n').trimEnd();
const labelOf = ({ release, date, node }: SavedResult): string => `Varve ${release}, ${date}, Node.js ${node}`;
const commandOf = ({ program, words }: Run): string =>
  `${program === 'varve' ? 'npx varve' : 'npm run measure --'} ${words}`;

export function partOf({ runs, minutes }: TableDefinition, result: SavedResult | undefined): string {
  const time = `   # about ${minutes} minutes${runs.length > 1 ? ' in all' : ''}`;
  const commands = ['```sh', runs.map(commandOf).join('\n') + time, '```'].join('\n');
  if (result === undefined) return `${commands}\n\nThis table has not been measured yet.`;
  const peer = result.peer === null ? 'with no peer or baseline in its run' : `beside ${result.peer}`;
  const caption = paragraph(`*${labelOf(result)}, ${peer}.* ${result.method}`);
  return [commands, markdownTable(result.cells, result.leftColumns), caption].join('\n\n');
}

/** @returns undefined if the page has no such part */
function withPart(page: string, name: string, text: string): string | undefined {
  const start = `<!-- results: ${name} -->`;
  const from = page.indexOf(start);
  if (from < 0) return undefined;
  const to = page.indexOf(END, from);
  if (to < 0) throw new Error(`"${start}" has no "${END}" after it`);
  return `${page.slice(0, from)}${start}\n\n${text}\n\n${page.slice(to)}`;
}

/** Makes room for a table's first saved result: in place of its section's handwritten table, or else in a new section. */
function withNewPart(page: string, { name, heading }: TableDefinition): string {
  const part = `<!-- results: ${name} -->${END}\n`;
  const sections = page.split(/^(?=#{2,3} )/m);
  const at = sections.findIndex((section) => section.startsWith(`### ${heading}\n`));
  if (at < 0) return page.replace(/^(?=### )/m, `### ${heading}\n\n${part}\n`);
  const section = sections[at]!;
  const replaced = section.replace(/^(\|.*\n)+/m, part);
  return sections.with(at, replaced === section ? `${section}${part}\n` : replaced).join('');
}

/** @returns the text that each page should have, by its path from the root */
export function generatedPages(root: string, tables: readonly TableDefinition[]): Map<string, string> {
  let page = readFileSync(join(root, PAGE), 'utf8');
  let readme = readFileSync(join(root, README), 'utf8');
  for (const table of tables) {
    const result = readSaved(root, table);
    const text = partOf(table, result);
    const updated = withPart(page, table.name, text);
    if (updated !== undefined) page = updated;
    else if (result !== undefined) page = withPart(withNewPart(page, table), table.name, text)!;
    if (result?.headline === undefined) continue;
    const link = `[measured](${PAGE}#${table.heading.toLowerCase().replaceAll(' ', '-')})`;
    const quoted = withPart(
      readme,
      table.name,
      paragraph(`${result.headline} This was ${link} with ${labelOf(result)}.`),
    );
    if (quoted === undefined) throw new Error(`${README} has no "<!-- results: ${table.name} -->" for its headline`);
    readme = quoted;
  }
  return new Map([
    [PAGE, page],
    [README, readme],
  ]);
}
