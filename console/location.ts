/** The URL holds the view and its filters. Names are in the query, since a path would lose "." and "..". */
import { useEffect, useState } from 'preact/hooks';

/** Appends the defined fields to a path as query parameters. */
export function withQuery(path: string, fields: object): string {
  const given = Object.entries(fields).filter(([, value]) => value !== undefined);
  return given.length === 0 ? path : `${path}?${new URLSearchParams(given)}`;
}

export const topicUrl = (name: string): string => withQuery('/topic', { name });
export const queueUrl = (name: string): string => withQuery('/queue', { name });
export const groupUrl = ({ name, protocol }: { name: string; protocol: string }): string =>
  withQuery('/group', { name, protocol });

export function param(name: string): string | undefined {
  return new URLSearchParams(location.search).get(name) ?? undefined;
}

export function numberParam(name: string): number | undefined {
  const text = param(name);
  return text ? Number(text) : undefined;
}

/** The present URL with some parameters changed. */
export function here(changes: object): string {
  return withQuery(location.pathname, { ...Object.fromEntries(new URLSearchParams(location.search)), ...changes });
}

export function navigate(url: string, how: 'pushState' | 'replaceState' = 'pushState'): void {
  history[how](null, '', url);
  dispatchEvent(new PopStateEvent('popstate'));
}

export const setParams = (changes: object): void => navigate(here(changes), 'replaceState');

function followLink(event: MouseEvent): void {
  const link = (event.target as Element).closest('a[href^="/"]:not([download], [target])');
  if (link === null || event.ctrlKey || event.metaKey || event.shiftKey || event.altKey) return;
  event.preventDefault();
  navigate(link.getAttribute('href')!);
}

/** For the root component: re-renders when the URL changes, and follows links without a page load. */
export function useLocation(): void {
  const [, setUrl] = useState(location.href);
  useEffect(() => {
    const update = (): void => setUrl(location.href);
    addEventListener('popstate', update);
    addEventListener('click', followLink);
    return () => {
      removeEventListener('popstate', update);
      removeEventListener('click', followLink);
    };
  }, []);
}
