/** Tables for the terminal and for Markdown. */
import Table from 'cli-table3';

/** A borderless table style with columns two spaces apart, to fit a terminal of 120 characters. */
export const PLAIN: Pick<Table.TableConstructorOptions, 'style' | 'chars'> = {
  style: { head: [], border: [], 'padding-left': 0, 'padding-right': 0 },
  chars: {
    ...{ top: '', 'top-mid': '', 'top-left': '', 'top-right': '' },
    ...{ bottom: '', 'bottom-mid': '', 'bottom-left': '', 'bottom-right': '' },
    ...{ left: '', 'left-mid': '', mid: '', 'mid-mid': '', right: '', 'right-mid': '', middle: '  ' },
  },
};

/** A table's cells: the header row, and then the other rows. */
export type Cells = readonly (readonly string[])[];

/** @param leftColumns the number of left-aligned columns; the rest are right-aligned */
export function plainTable([head = [], ...rows]: Cells, leftColumns: number): string {
  const table = new Table({
    head: [...head],
    colAligns: head.map((_, i) => (i < leftColumns ? 'left' : 'right')),
    ...PLAIN,
  });
  table.push(...rows.map((row) => [...row]));
  return table.toString().replace(/ +$/gm, '');
}

export function markdownTable([head = [], ...rows]: Cells, leftColumns: number): string {
  const rule = head.map((_, i) => (i < leftColumns ? '---' : '---:'));
  return [head, rule, ...rows].map((row) => `| ${row.join(' | ')} |`).join('\n');
}
