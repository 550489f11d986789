/** Polls the API to keep displayed data fresh. Nothing is requested while the tab is hidden. */
import { useEffect, useState } from 'preact/hooks';
import { call, events, type RequestOf, type ResponseOf, type RouteName } from './api.js';

export const POLL_MS = 2000;
/** A frozen node leaves a request open, and what the page shows must not pass for current until that times out. */
const OVERDUE_MS = 10_000;

/** The result of polling. After a failure, `data` is the last successful response. */
export interface Polled<Data> {
  data?: Data;
  error?: string;
}

export const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

export async function whenVisible(): Promise<void> {
  while (document.hidden) {
    await new Promise((resolve) => document.addEventListener('visibilitychange', resolve, { once: true }));
  }
}

export function useEventCount(event = 'changed'): number {
  const [changes, setChanges] = useState(0);
  useEffect(() => {
    const count = (): void => setChanges((before) => before + 1);
    events.addEventListener(event, count);
    return () => events.removeEventListener(event, count);
  }, []);
  return changes;
}

export function usePoll<Name extends RouteName>(
  route: Name,
  request: RequestOf<Name>,
  intervalMs = POLL_MS,
  refreshOn = 'changed',
): Polled<ResponseOf<Name>> {
  const [polled, setPolled] = useState<Polled<ResponseOf<Name>>>({});
  const changes = useEventCount(refreshOn);
  useEffect(() => {
    const controller = new AbortController();
    const { signal } = controller;
    const fail = (error: string): void => {
      if (!signal.aborted) setPolled(({ data }) => ({ data, error }));
    };
    void (async () => {
      for (await whenVisible(); !signal.aborted; await sleep(intervalMs).then(whenVisible)) {
        const overdue = setTimeout(fail, OVERDUE_MS, `the node at ${location.host} has not answered for a while`);
        try {
          const data = await call(route, request, signal);
          if (!signal.aborted) setPolled({ data });
        } catch (error) {
          fail((error as Error).message);
        }
        clearTimeout(overdue);
      }
    })();
    return () => controller.abort();
  }, [route, JSON.stringify(request), changes]);
  return polled;
}
