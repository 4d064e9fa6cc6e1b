/** Decides between the login page and the console. */
import type { WhoAmI } from '../protocol/http/diagnostics.js';
import { authorization } from './api/http.js';
import { UserContext } from './api/permissions.js';
import { useJson } from './api/resource.js';
import { Login } from './login.tsx';
import { Shell } from './shell.tsx';
import { useStore } from './store.js';
import { Loaded } from './ui/states.tsx';

/** Roles can change while the page is open. */
const USER_POLL_MS = 15_000;

function Console() {
  const whoami = useJson<WhoAmI>('/v1/whoami', USER_POLL_MS);
  if (whoami.data === undefined) return <Loaded resource={whoami}>{null}</Loaded>;
  return (
    <UserContext value={whoami.data}>
      <Shell user={whoami.data} />
    </UserContext>
  );
}

function LoggedOut() {
  const login = useJson<{ required: boolean }>('/console/login.json');
  return <Loaded resource={login}>{({ required }) => (required ? <Login /> : <Console />)}</Loaded>;
}

export function App() {
  return useStore(authorization) === null ? <LoggedOut /> : <Console />;
}
