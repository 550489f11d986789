/** A table whose text columns wrap to the width of the terminal. In a pipe, a row stays one line for grep. */
import Table from 'cli-table3';

/** The minimum width of a wrapped column. If the table is still too wide, the terminal wraps it. */
const COLUMN_MIN = 12;
/** The width of a cell's border and its padding on both sides. */
const CELL_FRAME = 3;

export class FittedTable extends Table {
  override toString(): string {
    if (process.stdout.isTTY && process.stdout.columns > 0) this.#fit(process.stdout.columns);
    return super.toString();
  }

  #fit(columns: number): void {
    const { head, colAligns } = this.options;
    const rows = [head, ...this] as unknown[][];
    const widest = (i: number): number =>
      rows.reduce((width, row) => Math.max(width, ...`${row[i] ?? ''}`.split('\n').map(({ length }) => length)), 0);
    const widths = head.map((_, i) => widest(i));
    // Minimum column widths: numbers never wrap, but their headings may wrap between words.
    const least = head.map((title, i) => {
      const numbers = (): number => rows.slice(1).reduce((width, row) => Math.max(width, `${row[i]}`.length), 0);
      return Math.max(
        colAligns[i] === 'right' ? numbers() : COLUMN_MIN,
        ...title.split(' ').map(({ length }) => length),
      );
    });
    for (let excess = widths.reduce((sum, width) => sum + width + CELL_FRAME, 1) - columns; excess > 0; excess--) {
      const narrowable = widths.map((width, i) => (width > least[i]! ? width : 0));
      const most = Math.max(...narrowable);
      if (most === 0) break;
      widths[narrowable.indexOf(most)]!--;
    }
    for (const row of rows) for (const [i, cell] of row.entries()) row[i] = wrapped(`${cell ?? ''}`, widths[i]!);
  }
}

/** Breaks lines at a space or after a comma, and inside a word only if that is longer than a line. */
export function wrapped(text: string, width: number): string {
  if (text.length <= width) return text;
  const line = new RegExp(`(.{1,${width}})(?: +|(?<=,)|$)|(.{${width}})`, 'gmu');
  return Array.from(text.matchAll(line), ([, words, part]) => words ?? part).join('\n');
}
