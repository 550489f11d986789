/** The repository's Markdown pages, as the tests of this folder read them. */
import { readdirSync, readFileSync } from 'node:fs';

export const root = new URL('../../', import.meta.url);
export const read = (file: string | URL): string => readFileSync(new URL(file, root), 'utf8');

/** Lists the matching files in a folder and below it, as paths from the repository root. */
export function filesOf(folder: string, pattern: RegExp): string[] {
  const names = readdirSync(new URL(folder, root), { recursive: true, encoding: 'utf8' });
  return names
    .filter((name) => pattern.test(name) && !name.includes('node_modules'))
    .map((name) => `${folder}/${name}`);
}

export const manual = filesOf('docs', /\.md$/);

export function blocksOf(page: string, language: string): string[] {
  const blocks = [...read(page).matchAll(/```(\w*)\n(.*?)```/gs)];
  return blocks.filter(([, name]) => name === language).map(([, , code]) => code!);
}

/** The words of each `varve` command in a shell block. */
export function commandsOf(block: string): string[][] {
  const commands = block.replaceAll('\\\n', ' ').matchAll(/(?:^|\| |npx |sudo )varve (.*?)(?: +#.*| -- .*)?$/gm);
  return Array.from(commands, ([, words]) => words!.split(/ +/));
}

/** A page's first program with its tasks, which go before the program's last paragraph. */
export function withTasks([program, ...tasks]: string[]): string {
  const end = program!.lastIndexOf('\n\n');
  return [program!.slice(0, end), ...tasks, program!.slice(end)].join('\n');
}
