/** Searches among the keys of the cluster. A scan takes many requests, and can be stopped. */
import { useEffect, useRef, useState } from 'react';
import { messageOf } from '../../base/errors.js';
import type { DescribedKey, KeyPage, PrefixPage } from '../../protocol/http/diagnostics.js';
import type { KeyType } from '../../protocol/keyTypes.js';
import { TAG_KEY_PREFIX } from '../../protocol/taggedEntry.js';
import { requestJson } from '../api/http.js';
import { queryOf } from './keyApi.js';

export interface Search {
  readonly database: number;
  /** A glob pattern. */
  readonly pattern: string;
  readonly type?: KeyType | undefined;
  /** Narrows the search to one branch of the tree. */
  readonly prefix?: string | undefined;
}

/** Keys such as `arr[0]` and `/search?q=` are common, so these are wildcards only on request. */
const GLOB_SYNTAX = /[?[\]\\]/g;

export const hasGlobSyntax = (text: string): boolean => text.search(GLOB_SYNTAX) >= 0;

/** Text without a wildcard is the start of a key. */
export function patternOf(text: string, isGlob: boolean): string {
  if (isGlob && hasGlobSyntax(text)) return text;
  return text.replace(GLOB_SYNTAX, '\\$&') + (text.includes('*') ? '' : '*');
}

function scanUrl(path: string, search: Search, parameters: Record<string, string>): string {
  const { database, pattern, type, prefix } = search;
  const query = queryOf(database, {
    ...(pattern !== '*' && { match: pattern }),
    // The keys of tags are listed only on request.
    ...(!pattern.startsWith(TAG_KEY_PREFIX) && { exclude: TAG_KEY_PREFIX }),
    ...(type && { type }),
    ...(prefix && { prefix }),
    ...parameters,
  });
  return `${path}?${query}`;
}

export type ScanPage = Omit<KeyPage, 'keys'>;
export type DescribedPage = ScanPage & { readonly keys: readonly DescribedKey[] };

export function listKeys(
  search: Search,
  limit: number,
  cursor: string,
  signal?: AbortSignal,
): Promise<DescribedPage> {
  const url = scanUrl('/v1/keys', search, { details: 'true', limit: `${limit}`, cursor });
  return requestJson(url, signal && { signal });
}

export function countKeys(
  search: Search,
  parameters: { separator: string; limit: string } & ({ cursor: string } | { sample: 'true' }),
  signal: AbortSignal,
): Promise<PrefixPage> {
  return requestJson(scanUrl('/v1/prefixes', search, parameters), { signal });
}

export interface ScanJob<Page, Result> {
  readonly initial: Result;
  /** The cursor of the first page is empty. */
  readonly fetch: (cursor: string, signal: AbortSignal) => Promise<Page>;
  readonly add: (result: Result, page: Page) => Result;
  /** Pauses the scan. `before` is the result when it last started. */
  readonly isEnough?: (result: Result, before: Result) => boolean;
}

interface ScanState<Result> {
  readonly result: Result;
  /** Null when the scan is complete. */
  readonly cursor: string | null;
  /** From 0 to 1. */
  readonly progress: number;
}

export interface Scan<Result> extends ScanState<Result> {
  readonly isRunning: boolean;
  readonly error: string | undefined;
  readonly stop: () => void;
  readonly resume: () => void;
}

/** Runs the job of the first render. To start another one, give the component a new key. */
export function useScan<Page extends ScanPage, Result>(given: ScanJob<Page, Result>): Scan<Result> {
  const [job] = useState(given);
  const [state, setState] = useState<ScanState<Result>>({
    result: job.initial,
    cursor: '',
    progress: 0,
  });
  const [{ isRunning, error }, setRun] = useState<{ isRunning: boolean; error?: string }>({
    isRunning: true,
  });
  const latest = useRef(state);
  useEffect(() => {
    if (!isRunning) return;
    const controller = new AbortController();
    const { signal } = controller;
    const run = async (): Promise<void> => {
      const before = latest.current.result;
      for (let { result, cursor } = latest.current; cursor !== null; ) {
        const page = await job.fetch(cursor, signal);
        if (signal.aborted) return;
        result = job.add(page.restarted ? job.initial : result, page);
        cursor = page.cursor;
        latest.current = { result, cursor, progress: page.progress };
        setState(latest.current);
        if (job.isEnough?.(result, before)) return;
      }
    };
    run().then(
      () => signal.aborted || setRun({ isRunning: false }),
      (reason) => signal.aborted || setRun({ isRunning: false, error: messageOf(reason) }),
    );
    return () => controller.abort();
  }, [job, isRunning]);
  const stop = (): void => setRun({ isRunning: false });
  return { ...state, isRunning, error, stop, resume: () => setRun({ isRunning: true }) };
}
