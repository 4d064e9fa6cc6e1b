/** The navigation around the pages. */
import { useEffect, useRef } from 'react';
import type { WhoAmI } from '../protocol/http/diagnostics.js';
import { STATUS_PATH } from './api/clusterPaths.js';
import { authorization, isConnected, sendHeartbeat, setAuthorization } from './api/http.js';
import { useDenial } from './api/permissions.js';
import { useResource } from './api/resource.js';
import { ClusterPage } from './cluster/clusterPage.tsx';
import { DiagnosticsPage } from './diagnostics/diagnosticsPage.tsx';
import { KeysPage } from './keys/keysPage.tsx';
import { OverviewPage } from './overview/overviewPage.tsx';
import { PromptPage } from './prompt/promptPage.tsx';
import { ReferencePage } from './reference/referencePage.tsx';
import { route } from './route.js';
import { SettingsPage } from './settings/settingsPage.tsx';
import { useStore } from './store.js';
import { StrongPage } from './strong/strongPage.tsx';
import { theme, toggleTheme } from './theme.js';
import { Button } from './ui/button.tsx';
import { Icon } from './ui/icon.tsx';
import { Outcomes } from './ui/outcomes.tsx';
import { Notice } from './ui/states.tsx';
import { Toast } from './ui/toast.tsx';

const HEARTBEAT_MS = 1000;

const OVERVIEW = { id: 'overview', title: 'Overview', Page: OverviewPage } as const;
const KEYS = { id: 'keys', title: 'Keys', Page: KeysPage } as const;
const PAGES = [
  OVERVIEW,
  { id: 'cluster', title: 'Cluster', Page: ClusterPage },
  KEYS,
  { id: 'strong', title: 'Strong', Page: StrongPage },
  { id: 'prompt', title: 'Prompt', Page: PromptPage },
  { id: 'diagnostics', title: 'Diagnostics', Page: DiagnosticsPage },
  { id: 'settings', title: 'Settings', Page: SettingsPage },
  { id: 'api', title: 'API', Page: ReferencePage },
] as const;

function Connection() {
  useResource(sendHeartbeat, HEARTBEAT_MS);
  if (useStore(isConnected)) return null;
  return (
    <Notice tone="bad">
      <strong>Disconnected.</strong> This node does not respond, so the page is out of date. The
      console keeps trying, and every other node serves it too.
    </Notice>
  );
}

function Account({ user }: { user: WhoAmI }) {
  const otherTheme = useStore(theme) === 'dark' ? 'light' : 'dark';
  const isLoggedIn = useStore(authorization) !== null;
  const logOut = (): void => setAuthorization(null);
  return (
    <div className="account">
      <div>
        <strong>{user.user ?? (isLoggedIn ? 'Auth token' : 'No login')}</strong>
        <small>{user.roles.join(', ')}</small>
      </div>
      <Button
        icon={otherTheme}
        variant="quiet"
        label={`Use the ${otherTheme} theme`}
        onClick={toggleTheme}
      />
      {isLoggedIn && <Button icon="logout" variant="quiet" label="Log out" onClick={logOut} />}
    </div>
  );
}

export function Shell({ user }: { user: WhoAmI }) {
  const { page } = useStore(route);
  const home = useDenial()('GET', STATUS_PATH) === undefined ? OVERVIEW : KEYS;
  const current = PAGES.find(({ id }) => id === page) ?? home;
  const main = useRef<HTMLElement>(null);
  useEffect(() => {
    document.title = `${current.title} · ${user.cluster ?? user.node} · Orlop`;
    // As after a page load, the next Tab reaches the content and not the navigation again.
    main.current?.focus({ preventScroll: true });
    scrollTo(0, 0);
  }, [current, user.cluster, user.node]);
  return (
    <div className="shell">
      <header className="sidebar">
        <div className="brand">
          <span className="logo" />
          <div>
            <strong>Orlop</strong>
            <small>{[user.cluster, user.node].filter(Boolean).join(' · ')}</small>
          </div>
        </div>
        <nav aria-label="Pages">
          {PAGES.map(({ id, title }) => (
            <a key={id} href={`#/${id}`} aria-current={id === current.id ? 'page' : undefined}>
              <Icon name={id} />
              {title}
            </a>
          ))}
        </nav>
        <Account user={user} />
      </header>
      <main ref={main} className="stack" tabIndex={-1}>
        <Connection />
        <Outcomes />
        <current.Page />
      </main>
      <Toast />
    </div>
  );
}
