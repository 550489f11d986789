/** Browses, searches or tails through a series of short requests. A scan is cancelled by sending no more. */
import { useEffect, useState } from 'preact/hooks';
import type { ScanProgress } from './api.js';
import { sleep, whenVisible } from './polling.js';

const PAGE = 50;
const TAIL = { kept: 200, pauseMs: 500, retryMs: 2000 };

export interface Step<Item> extends ScanProgress {
  items: Item[];
  cursor: string | undefined;
  /** What could not be read in this step. */
  problem?: string;
}

interface State<Item> extends Step<Item> {
  status: 'running' | 'stopped' | 'cancelled' | 'done' | 'failed';
}

export interface Scan<Item> extends State<Item> {
  cancel(): void;
  resume(): void;
}

export interface ScanSource<Item> {
  /** The scan restarts when this key changes. */
  key: string;
  /** Whether the scan is a tail, which never ends and keeps only the latest items. */
  isTail?: boolean;
  idOf(item: Item): string;
  step(cursor: string | undefined, signal: AbortSignal): Promise<Step<Item>>;
}

const START: State<never> = { items: [], cursor: undefined, scanned: 0, remaining: 0, status: 'running' };

async function run<Item>(
  { step, idOf, isTail }: ScanSource<Item>,
  from: State<Item>,
  signal: AbortSignal,
  show: (state: State<Item>) => void,
): Promise<void> {
  let state: State<Item> = { ...from, status: 'running' };
  show(state);
  for (await whenVisible(); state.status === 'running' && !signal.aborted; await whenVisible()) {
    try {
      const next = await step(state.cursor, signal);
      const items = [...new Map([...state.items, ...next.items].map((item) => [idOf(item), item])).values()];
      state = { ...next, items, scanned: state.scanned + next.scanned, status: 'running' };
      if (isTail) state.items = items.slice(-TAIL.kept);
      else if (next.problem !== undefined) state.status = 'failed';
      else if (next.remaining === 0) state.status = 'done';
      else if (items.length >= from.items.length + PAGE) state.status = 'stopped';
    } catch (error) {
      state = { ...state, problem: (error as Error).message, status: isTail ? 'running' : 'failed' };
    }
    if (!signal.aborted) show(state);
    if (isTail) await sleep(state.problem === undefined ? TAIL.pauseMs : TAIL.retryMs);
  }
}

export function useScan<Item>(source: ScanSource<Item>): Scan<Item> {
  const [state, setState] = useState<State<Item>>(START);
  const [current] = useState({ controller: new AbortController() });
  const begin = (from: State<Item>): void => {
    current.controller.abort();
    current.controller = new AbortController();
    void run(source, from, current.controller.signal, setState);
  };
  useEffect(() => {
    begin(START);
    return () => current.controller.abort();
  }, [source.key]);
  return {
    ...state,
    resume: () => begin(state),
    cancel() {
      current.controller.abort();
      setState((last) => ({ ...last, status: 'cancelled' }));
    },
  };
}
