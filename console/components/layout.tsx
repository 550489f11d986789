/** The pieces that every view is made of. */
import type { ComponentChildren, VNode } from 'preact';
import { useEffect } from 'preact/hooks';
import { sentence, visible } from '../format.js';
import { here } from '../location.js';
import type { Polled } from '../polling.js';

export type Tone = 'ok' | 'warning' | 'critical' | 'neutral';
export interface Parent {
  children?: ComponentChildren;
}

interface ViewProps extends Parent {
  title: string;
  /** A link to the parent list. */
  up?: [label: string, url: string];
  about?: ComponentChildren;
  actions?: ComponentChildren;
}

export function View({ title, up, about, actions, children }: ViewProps): VNode {
  useEffect(() => {
    document.title = `${visible(title)} · Varve`;
  }, [title]);
  return (
    <>
      <header class="view-head">
        <div>
          {up && (
            <a class="up" href={up[1]}>
              {up[0]}
            </a>
          )}
          <h1>{visible(title)}</h1>
          {about && <p class="about">{about}</p>}
        </div>
        <div class="actions">{actions}</div>
      </header>
      {children}
    </>
  );
}

export function Card({ title, aside, children }: Parent & { title?: string; aside?: ComponentChildren }): VNode {
  return (
    <section class="card">
      {title && (
        <header>
          <h2>{title}</h2>
          {aside}
        </header>
      )}
      {children}
    </section>
  );
}

export function Stats({ items }: { items: [label: string, value: string, url?: string][] }): VNode {
  return (
    <dl class="stats">
      {items.map(([label, value, url]) => (
        <div key={label}>
          <dt>{url ? <a href={url}>{label}</a> : label}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

export function Facts({ of }: { of: Record<string, unknown> | [string, unknown][] }): VNode {
  const entries = Array.isArray(of) ? of : Object.entries(of);
  if (entries.length === 0) return <p class="muted">None.</p>;
  return (
    <dl class="facts">
      {entries.map(([name, value], i) => (
        <div key={i}>
          <dt>{visible(name)}</dt>
          <dd>{visible(typeof value === 'string' ? value : JSON.stringify(value))}</dd>
        </div>
      ))}
    </dl>
  );
}

export function Badge({ tone = 'neutral', children }: Parent & { tone?: Tone }): VNode {
  return <span class={`badge ${tone}`}>{children}</span>;
}

/** Renders an untrusted name. */
export function Name({ of, url }: { of: string; url?: string }): VNode {
  const text = <bdi class="name">{visible(of) || '(empty)'}</bdi>;
  return url === undefined ? text : <a href={url}>{text}</a>;
}

/** Decoration beside a figure. */
export function Bar({ share, tone = 'neutral' }: { share: number; tone?: Tone }): VNode {
  return (
    <span class={`bar ${tone}`}>
      <span style={{ width: `${Math.min(1, share || 0) * 100}%` }} />
    </span>
  );
}

export function Empty({ children }: Parent): VNode {
  return <p class="empty">{children}</p>;
}

export function Failure({ message, children }: Parent & { message: string }): VNode {
  return (
    <p class="notice critical" role="alert">
      {sentence(message)} {children}
    </p>
  );
}

interface LoadedProps<Data> {
  from: Polled<Data>;
  what: string;
  children(data: Data): ComponentChildren;
}

export function Loaded<Data extends object>({ from: { data, error }, what, children }: LoadedProps<Data>): VNode {
  const unreachable = (data as { unreachable?: number[] } | undefined)?.unreachable ?? [];
  return (
    <>
      {error && (
        <Failure message={error}>{data && <b class="stale">What you see is out of date. </b>}Trying again…</Failure>
      )}
      {!error && !data && (
        <p class="empty loading" role="status">
          Loading {what}…
        </p>
      )}
      {unreachable.length > 0 && (
        <p class="notice warning">
          Node {unreachable.join(' and node ')} did not answer: {what} may be incomplete.
        </p>
      )}
      {data && children(data)}
    </>
  );
}

interface TabsProps {
  current: string;
  tabs: [id: string, label: string, figure?: string][];
}

export function Tabs({ current, tabs }: TabsProps): VNode {
  const reset = { search: undefined, sort: undefined, descending: undefined, page: undefined };
  return (
    <nav class="tabs" aria-label="Sections">
      {tabs.map(([tab, label, figure]) => (
        <a key={tab} href={here({ ...reset, tab })} aria-current={tab === current ? 'page' : undefined}>
          {label} {figure && <Badge>{figure}</Badge>}
        </a>
      ))}
    </nav>
  );
}
