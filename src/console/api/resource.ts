/**
 * Loads data for a component, once or repeatedly. At one update in several seconds, a WebSocket
 * would save little over polling, and would add a second API.
 */
import { useCallback, useEffect, useRef, useState } from 'react';
import { systemTimers, type Timer } from '../../base/timers.js';
import { ApiError, requestJson } from './http.js';

const RETRY_MS = 3000;

export type Loader<T> = (signal: AbortSignal, previous: T | undefined) => Promise<T>;

export interface Resource<T> {
  /** The last result. It stays while later attempts fail. */
  readonly data: T | undefined;
  readonly error: Error | undefined;
  readonly reload: () => void;
}

interface Result<T> {
  readonly load: Loader<T>;
  readonly data: T | undefined;
  readonly error?: Error;
}

/**
 * Calls `load` whenever its identity changes, and `intervalMs` after each result. Calls never
 * overlap, and repeated ones wait while the tab is hidden.
 */
export function useResource<T>(load: Loader<T>, intervalMs?: number): Resource<T> {
  const [result, setResult] = useState<Result<T>>();
  const [reloads, setReloads] = useState(0);
  const latest = useRef(result);
  // biome-ignore lint/correctness/useExhaustiveDependencies: a change of `reloads` restarts it
  useEffect(() => {
    const controller = new AbortController();
    const { signal } = controller;
    let timer: Timer | undefined;
    const runWhenVisible = (): void => {
      if (!document.hidden) void run();
      else document.addEventListener('visibilitychange', runWhenVisible, { once: true, signal });
    };
    const run = async (): Promise<void> => {
      const previous = latest.current?.load === load ? latest.current.data : undefined;
      const next: Result<T> = await load(signal, previous).then(
        (data) => ({ load, data }),
        (error: Error) => ({ load, data: previous, error }),
      );
      if (signal.aborted) return;
      latest.current = next;
      setResult(next);
      const isDisconnected = next.error instanceof ApiError && next.error.status === 0;
      const delayMs = isDisconnected ? RETRY_MS : intervalMs;
      if (delayMs !== undefined) timer = systemTimers.after(delayMs, runWhenVisible);
    };
    void run();
    return () => {
      controller.abort();
      timer?.cancel();
    };
  }, [load, intervalMs, reloads]);
  const reload = useCallback(() => setReloads((count) => count + 1), []);
  const current = result?.load === load ? result : undefined;
  return { data: current?.data, error: current?.error, reload };
}

/** Keeps the last page until the next one has arrived, so that the buttons keep their places. */
export function useLastData<T>(resource: Resource<T>): Resource<T> {
  const last = useRef(resource.data);
  last.current = resource.data ?? last.current;
  return { ...resource, data: last.current };
}

export function useJson<T>(path: string, intervalMs?: number): Resource<T> {
  const load = useCallback((signal: AbortSignal) => requestJson<T>(path, { signal }), [path]);
  return useResource(load, intervalMs);
}
