/** Navigation, the theme and the user. */
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { call, events, type Session } from '../api.js';
import { ask } from './dialog.js';
import { Name } from './layout.js';
import { LoginFields, logIn } from './login-fields.js';

/** `icon` is a path on a grid of 24. */
const SECTIONS: { label: string; paths: string[]; icon: string; needs?: 'isAdmin' | 'isMonitor' }[] = [
  { label: 'Overview', paths: ['/'], icon: 'M3 12h4l3-8 4 16 3-8h4', needs: 'isMonitor' },
  { label: 'Topics', paths: ['/topics', '/topic', '/topic-defaults'], icon: 'M4 6h16M4 12h11M4 18h14' },
  {
    label: 'Groups',
    paths: ['/groups', '/group'],
    icon: 'M9 4a3.5 3.5 0 1 0 .01 0M3 20c0-7 12-7 12 0M16 4.5c3 1 3 5 0 6M18 15c2 1 3 3 3 5',
  },
  { label: 'Queues', paths: ['/queues', '/queue'], icon: 'M4 7v10M9 7v10M14 7v10M18 9l3 3-3 3' },
  { label: 'Dead letters', paths: ['/dead-letters'], icon: 'M3 5h18v14H3zM9.5 9.5l5 5M14.5 9.5l-5 5' },
  { label: 'Routing', paths: ['/routing'], icon: 'M3 12h18M7 12c5 0 4-7 9-7h5M7 12c5 0 4 7 9 7h5' },
  { label: 'Clients', paths: ['/clients'], icon: 'M9 3v5M15 3v5M6 8h12v3a6 6 0 0 1-12 0zM12 17v4', needs: 'isAdmin' },
  { label: 'Access', paths: ['/access'], icon: 'M5 11h14v9H5zM8 11V8a4 4 0 0 1 8 0v3', needs: 'isAdmin' },
  { label: 'Cluster', paths: ['/cluster'], icon: 'M4 4h16v6H4zM4 14h16v6H4zM8 7h.01M8 17h.01', needs: 'isMonitor' },
];

const THEMES = ['auto', 'light', 'dark'];
const root = document.documentElement.dataset;
root['theme'] = localStorage.getItem('theme') ?? 'auto';

function ThemeButton(): VNode {
  const [theme, setTheme] = useState(root['theme']!);
  function next(): void {
    root['theme'] = THEMES[(THEMES.indexOf(theme) + 1) % THEMES.length]!;
    localStorage.setItem('theme', root['theme']);
    setTheme(root['theme']);
  }
  return (
    <button type="button" onClick={next}>
      Theme: {theme}
    </button>
  );
}

function askToLogIn(): void {
  ask({ title: 'Log in', body: <LoginFields />, action: { verb: 'Log in', run: logIn } });
}

async function logOut(): Promise<void> {
  await call('POST /v1/logout', {});
  events.dispatchEvent(new Event('session'));
}

export function Sidebar({ session, onSkip }: { session: Session; onSkip(): void }): VNode {
  const { cluster, user, canLogIn } = session;
  return (
    <header class="sidebar">
      <button type="button" class="skip" onClick={onSkip}>
        Skip to content
      </button>
      <a class="brand" href="/">
        <img src="/icon.svg" alt="" /> Varve
      </a>
      <nav aria-label="Main">
        {SECTIONS.filter(({ needs }) => needs === undefined || session[needs]).map(({ label, paths, icon }) => (
          <a key={label} href={paths[0]} aria-current={paths.includes(location.pathname) ? 'page' : undefined}>
            <svg viewBox="0 0 24 24" aria-hidden="true">
              <path d={icon} />
            </svg>
            {label}
          </a>
        ))}
      </nav>
      <div class="account">
        {cluster && (
          <p>
            Cluster <Name of={cluster.id} />
            <br />
            Node {cluster.node} · {cluster.version}
          </p>
        )}
        {user !== null && (
          <p>
            Logged in as <Name of={user} />
          </p>
        )}
        <ThemeButton />
        {canLogIn && (
          <button type="button" onClick={user === null ? askToLogIn : logOut}>
            {user === null ? 'Log in' : 'Log out'}
          </button>
        )}
      </div>
    </header>
  );
}
