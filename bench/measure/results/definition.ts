/** What a table of the results page is: how it is measured, and what is saved of a measurement. */
import type { Cells } from '../../../harness/report/table.js';
import type { Package } from '../../peers/install.js';

/** What a measurement found, as the page shows it. */
export interface Findings {
  /** The other system or the baseline that ran in the same run, or null if there was none. */
  readonly peer: string | null;
  /** Sentences about this run, such as its rounds and its warm-up. */
  readonly method: string;
  readonly cells: Cells;
  /** How many of the first columns hold names, and so are aligned to the left. */
  readonly leftColumns: number;
  /** The sentences that the README quotes. */
  readonly headline?: string;
}

export interface SavedResult extends Findings {
  readonly release: string;
  readonly date: string;
  readonly node: string;
  readonly commit?: string | undefined;
}

/** One command that is run to measure a table. `words` are its arguments after `varve` or `npm run measure --`. */
export interface Run {
  readonly program: 'varve' | 'measure';
  readonly words: string;
  /** Flags that are added with `--trial`, a short run that only checks that the table can be produced. */
  readonly trial: string;
  /** The flag by which the program writes its result to a file. Without one, the result is what the program prints. */
  readonly output?: '--json' | '--markdown';
}

export interface TableDefinition {
  readonly name: string;
  /** The heading of the table's section. */
  readonly heading: string;
  /** How long all runs take on two idle cores. */
  readonly minutes: number;
  /** The servers that the runs need. Missing ones are installed, and their programs are put on the PATH. */
  readonly servers: readonly Package[];
  readonly runs: readonly Run[];
  /** @param outputs the result of each run */
  findings(outputs: readonly string[]): Findings;
}
