/** Polls the API to keep displayed data fresh. Nothing is requested while the tab is hidden. */
import { useEffect, useState } from 'preact/hooks';
import { call, events, type RequestOf, type ResponseOf, type RouteName } from './api.js';

export const POLL_MS = 2000;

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
    void (async () => {
      for (await whenVisible(); !signal.aborted; await sleep(intervalMs).then(whenVisible)) {
        try {
          const data = await call(route, request, signal);
          if (!signal.aborted) setPolled({ data });
        } catch (error) {
          if (!signal.aborted) setPolled(({ data }) => ({ data, error: (error as Error).message }));
        }
      }
    })();
    return () => controller.abort();
  }, [route, JSON.stringify(request), changes]);
  return polled;
}
