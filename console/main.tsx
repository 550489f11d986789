/** The web console: its session, its frame, and the view that each URL shows. */
import { render, type VNode } from 'preact';
import { useEffect, useErrorBoundary, useLayoutEffect, useRef } from 'preact/hooks';
import type { Session } from './api.js';
import { Dialogs } from './components/dialog.js';
import { Empty, Failure, Loaded, View } from './components/layout.js';
import { Sidebar } from './components/sidebar.js';
import { IsRestricted } from './components/table.js';
import { param, useLocation } from './location.js';
import { usePoll } from './polling.js';
import { AccessView } from './views/access.js';
import { Clients } from './views/clients.js';
import { Cluster } from './views/cluster.js';
import { Group, Groups } from './views/groups.js';
import { Login } from './views/login.js';
import { OverviewView } from './views/overview.js';
import { Queue } from './views/queue.js';
import { DeadLetters, Queues } from './views/queues.js';
import { Routing } from './views/routing.js';
import { TopicDefaults } from './views/topic-settings.js';
import { Topic, Topics } from './views/topics.js';

const SESSION_POLL_MS = 30_000;

const VIEWS: Record<string, (props: { session: Session; name: string }) => VNode> = {
  '/': ({ session }) => (session.isMonitor ? <OverviewView /> : <Topics session={session} />),
  '/topics': Topics,
  '/topic': Topic,
  '/topic-defaults': TopicDefaults,
  '/groups': Groups,
  '/group': Group,
  '/queues': Queues,
  '/queue': Queue,
  '/dead-letters': DeadLetters,
  '/routing': Routing,
  '/clients': Clients,
  '/access': AccessView,
  '/cluster': Cluster,
};

function NotFound(): VNode {
  return (
    <View title="Not found">
      <Empty>
        There is no such page. <a href="/">Go to the start.</a>
      </Empty>
    </View>
  );
}

function CurrentView({ session }: { session: Session }): VNode {
  const [error] = useErrorBoundary();
  const Shown = VIEWS[location.pathname] ?? NotFound;
  if (error) return <Failure message={`the console could not show this page: ${error.message}`} />;
  return <Shown session={session} name={param('name') ?? ''} />;
}

function Frame({ session }: { session: Session }): VNode {
  const main = useRef<HTMLElement>(null);
  const view = JSON.stringify([location.pathname, param('name'), param('protocol')]);
  const shown = useRef(view);
  useLayoutEffect(() => {
    if (shown.current === view) return;
    shown.current = view;
    main.current!.focus({ preventScroll: true });
    scrollTo(0, 0);
  }, [view]);
  return (
    <div class="frame">
      <Sidebar session={session} onSkip={() => main.current!.focus()} />
      <main ref={main} tabIndex={-1}>
        <IsRestricted value={session.isRestricted}>
          <CurrentView key={view} session={session} />
        </IsRestricted>
      </main>
      <Dialogs />
    </div>
  );
}

function focusSearch(event: KeyboardEvent): void {
  if (event.key !== '/' || (event.target as Element).closest('input, textarea, select, dialog')) return;
  const input = document.querySelector<HTMLElement>('main input[type=search]');
  if (input !== null) event.preventDefault();
  input?.focus();
}

function App(): VNode {
  useLocation();
  useEffect(() => addEventListener('keydown', focusSearch), []);
  const polled = usePoll('GET /v1/session', {}, SESSION_POLL_MS, 'session');
  const session = polled.data;
  if (session?.isAuthenticated) return <Frame key={session.user} session={session} />;
  return (
    <main class="login">
      <Loaded from={polled} what="the console">
        {({ canLogIn }) => <Login canLogIn={canLogIn} />}
      </Loaded>
    </main>
  );
}

render(<App />, document.body.appendChild(document.createElement('div')));
