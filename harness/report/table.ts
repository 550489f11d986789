/** The look of tables in the terminal. */
import type Table from 'cli-table3';

/** Columns two spaces apart and nothing else: what a terminal of 120 characters has room for. */
export const PLAIN: Pick<Table.TableConstructorOptions, 'style' | 'chars'> = {
  style: { head: [], border: [], 'padding-left': 0, 'padding-right': 0 },
  chars: {
    ...{ top: '', 'top-mid': '', 'top-left': '', 'top-right': '' },
    ...{ bottom: '', 'bottom-mid': '', 'bottom-left': '', 'bottom-right': '' },
    ...{ left: '', 'left-mid': '', mid: '', 'mid-mid': '', right: '', 'right-mid': '', middle: '  ' },
  },
};
