/** Fits tables and text to a terminal's width. */
import { plainTable } from '../../harness/report/table.js';
import type { TextTable } from './loss-tables.js';

/** The width of a long run's details, and that of the main tables and the recommendations. */
export const COLUMNS = 100;
export const SCREEN_COLUMNS = 80;

/** A table within 80 columns. The columns that do not fit continue in a further block, which repeats the left-aligned ones. */
export function narrowTable({ head, rows, leftColumns, breakColumn }: Omit<TextTable, 'note'>): string {
  const cells = [head, ...rows];
  const block = (from: number, to: number): string =>
    plainTable(
      cells.map((row) => [...row.slice(0, leftColumns), ...row.slice(from, to)]),
      leftColumns,
    );
  const fits = (text: string): boolean => text.split('\n').every(({ length }) => length <= SCREEN_COLUMNS);
  const blocks: string[] = [];
  for (let from = leftColumns, to = head.length; from < head.length; from = to, to = head.length) {
    if (breakColumn !== undefined && from < breakColumn && !fits(block(from, to))) to = breakColumn;
    while (to > from + 1 && !fits(block(from, to))) to -= 1;
    blocks.push(block(from, to));
  }
  return blocks.join('\n\n');
}

/** Wraps text at spaces; a word longer than a line stays whole. */
export function wrap(text: string, indent: string, columns = COLUMNS): string {
  const line = new RegExp(`[^ \\n].{0,${columns - indent.length - 1}}(?= |$)|[^ \\n]+`, 'gm');
  return (text.match(line) ?? []).map((part) => indent + part).join('\n');
}
