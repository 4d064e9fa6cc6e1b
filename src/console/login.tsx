import { useState } from 'react';
import { ApiError, isSessionExpired, request, setAuthorization } from './api/http.js';
import { useStore } from './store.js';
import { Choice, Field, textOf, useSubmit } from './ui/form.tsx';
import { Notice } from './ui/states.tsx';

const REJECTIONS = {
  Password: 'Wrong user name or password.',
  Token: 'The node does not accept this token.',
  Certificate: 'The browser presented no certificate of a user.',
};

type Method = keyof typeof REJECTIONS;

const IS_TLS = location.protocol === 'https:';
const METHODS: readonly Method[] = [
  'Password',
  'Token',
  ...(IS_TLS ? ['Certificate' as const] : []),
];

function headerOf(method: Method, form: FormData): string {
  if (method === 'Certificate') return '';
  if (method === 'Token') {
    const token = textOf(form, 'token').trim();
    if (!/^[!-~]+$/.test(token)) throw new Error('A token has only visible ASCII characters.');
    return `Bearer ${token}`;
  }
  const pair = new TextEncoder().encode(`${textOf(form, 'user')}:${textOf(form, 'password')}`);
  return `Basic ${btoa(String.fromCharCode(...pair))}`;
}

async function logIn(method: Method, form: FormData): Promise<void> {
  const authorization = headerOf(method, form);
  try {
    await request('/v1/whoami', { headers: authorization === '' ? {} : { authorization } });
  } catch (error) {
    throw error instanceof ApiError && error.status === 401 ? new Error(REJECTIONS[method]) : error;
  }
  setAuthorization(authorization);
}

export function Login() {
  const [method, setMethod] = useState<Method>('Password');
  const { isBusy, error, onSubmit } = useSubmit((form) => logIn(method, form));
  const isExpired = useStore(isSessionExpired);
  return (
    <main className="login">
      <form className="card stack" onSubmit={onSubmit}>
        <span className="logo" />
        <h1>Log in to Orlop</h1>
        <p className="muted">{location.host}</p>
        {isExpired && <Notice tone="warn">Your credentials are no longer valid.</Notice>}
        <Choice label="Log in with" options={METHODS} value={method} onChange={setMethod} />
        {method === 'Password' && (
          <>
            <Field label="User name" name="user" autoComplete="username" required autoFocus />
            <Field
              label="Password"
              name="password"
              type="password"
              autoComplete="current-password"
              required
            />
          </>
        )}
        {method === 'Token' && (
          <Field label="API key, auth token or JWT" name="token" type="password" required />
        )}
        {!isSecureContext && (
          <Notice tone="warn">This connection is not encrypted: others may read it.</Notice>
        )}
        {error && <Notice tone="bad">{error}</Notice>}
        <button type="submit" className="button primary" aria-disabled={isBusy}>
          {isBusy ? 'Logging in…' : 'Log in'}
        </button>
      </form>
    </main>
  );
}
