/**
 * `varve status --watch`: polls a node's status. It takes over a terminal as `top` does, and otherwise appends each status to the
 * output. It keeps polling a node that is down, so that a restart can be watched.
 */
import { setTimeout } from 'node:timers/promises';
import type { NodeStatus } from '../../cluster/status.js';
import { VarveError } from '../../errors/errors.js';
import { printableLines } from '../../input/terminal-text.js';
import type { ProgressOutput } from './progress-line.js';
import { renderChange } from './status-report.js';

export interface WatchOutput extends ProgressOutput {
  readonly rows?: number;
}

export interface WatchOptions {
  readonly fetch: () => Promise<NodeStatus>;
  readonly output: WatchOutput;
  readonly intervalMs: number;
  /** Print one JSON object per line instead of a table. */
  readonly json: boolean;
  readonly signal: AbortSignal;
}

const ASK_AGAIN = ['CONNECTION_LOST', 'TIMEOUT'];
const OTHER_SCREEN = '\u001b[?1049h';
const FIRST_SCREEN = '\u001b[?1049l';
const FROM_THE_TOP = '\u001b[H\u001b[J';

/** Watches a node's status until the signal is aborted. @throws VarveError if a retry cannot help, such as a wrong certificate */
export async function watchStatus({ fetch, output, intervalMs, json, signal }: WatchOptions): Promise<void> {
  const isScreen = output.isTTY === true && !json;
  let before: NodeStatus | undefined;
  if (isScreen) output.write(OTHER_SCREEN);
  try {
    while (!signal.aborted) {
      let text: string;
      try {
        const status = await fetch();
        text = json ? JSON.stringify(status) : look(status, before, output.rows ?? Number.POSITIVE_INFINITY);
        before = status;
      } catch (error) {
        if (!(error instanceof VarveError && ASK_AGAIN.includes(error.code))) throw error;
        text = json ? JSON.stringify({ error: error.code, message: error.message }) : error.message;
      }
      text = printableLines(text);
      output.write(isScreen ? FROM_THE_TOP + text : `${text}\n`);
      await setTimeout(intervalMs, undefined, { signal }).catch(() => {});
    }
  } finally {
    if (isScreen) output.write(FIRST_SCREEN);
  }
}

/** Renders one status. Rates need an earlier status of the same process, since counters restart with it. */
function look(status: NodeStatus, before: NodeStatus | undefined, rows: number): string {
  return renderChange(status, before?.incarnation === status.incarnation ? before : status, rows);
}
