/** The loading, empty, error and forbidden states. */
import type { ReactNode } from 'react';
import { ApiError } from '../api/http.js';
import { useDenial } from '../api/permissions.js';
import type { Resource } from '../api/resource.js';
import { Button } from './button.tsx';
import { Icon, type IconName } from './icon.tsx';

export function Notice({ tone, children }: { tone: 'info' | 'warn' | 'bad'; children: ReactNode }) {
  return (
    <div className={`notice ${tone}`} role={tone === 'bad' ? 'alert' : 'note'}>
      <Icon name={tone === 'info' ? 'check' : 'alert'} />
      <div>{children}</div>
    </div>
  );
}

interface PlaceholderProps {
  readonly icon?: IconName;
  readonly title: string;
  readonly children?: ReactNode;
}

export function Placeholder({ icon = 'empty', title, children }: PlaceholderProps) {
  return (
    <div className="placeholder">
      <Icon name={icon} />
      <strong>{title}</strong>
      {children}
    </div>
  );
}

interface LoadedProps<T> {
  readonly resource: Resource<T>;
  readonly children: ReactNode | ((data: T) => ReactNode);
}

/** Renders a resource's data, which stays visible while later requests fail. */
export function Loaded<T>({ resource: { data, error, reload }, children }: LoadedProps<T>) {
  if (data === undefined && error === undefined) {
    return (
      <div className="placeholder" aria-busy="true">
        <span className="spinner" />
        Loading…
      </div>
    );
  }
  if (data === undefined) {
    return (
      <Placeholder icon="alert" title="Could not load this">
        <p role="alert">{error?.message}</p>
        <Button onClick={reload}>Try again</Button>
      </Placeholder>
    );
  }
  // The page has one notice for a lost connection.
  const isShown = error !== undefined && !(error instanceof ApiError && error.status === 0);
  return (
    <>
      {isShown && <Notice tone="bad">This may be out of date: {error.message}</Notice>}
      {typeof children === 'function' ? children(data) : children}
    </>
  );
}

/** Renders its children only if the user may read `path`. */
export function Permitted({ path, children }: { path: string; children: ReactNode }) {
  const denial = useDenial()('GET', path);
  if (denial === undefined) return children;
  return (
    <div className="card">
      <Placeholder icon="lock" title="Not permitted">
        <p>{denial}</p>
      </Placeholder>
    </div>
  );
}

export function Unreachable({ nodes = [] }: { nodes: readonly string[] | undefined }) {
  if (nodes.length === 0) return null;
  return <Notice tone="warn">No response from {nodes.join(', ')}, so data is missing.</Notice>;
}
