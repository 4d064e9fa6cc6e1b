/** The route is in the URL's fragment, such as `#/keys?key=a`, so keys stay out of proxy logs. */
import { Store, useStore } from './store.js';

export interface Route {
  readonly page: string;
  readonly tab: string;
  /** All that a reload or a link must keep of a page, such as its search. */
  readonly parameters: URLSearchParams;
  readonly database: number;
}

function currentRoute(): Route {
  const [, page = '', tab = '', query] = /^#\/(\w*)\/?(\w*)(\?.*)?$/.exec(location.hash) ?? [];
  const parameters = new URLSearchParams(query);
  return { page, tab, parameters, database: Number(parameters.get('database')) };
}

export const route = new Store(currentRoute());

addEventListener('hashchange', () => route.set(currentRoute()));

/** Undefined removes a parameter. */
export type ParameterChanges = Readonly<Record<string, string | undefined>>;

/** Changes the URL of the current page. Back undoes that, unless it is a `replace`. */
export function setParameters(changes: ParameterChanges, mode: 'push' | 'replace' = 'push'): void {
  const { page, tab, parameters } = route.get();
  const query = new URLSearchParams(parameters);
  for (const [name, value] of Object.entries(changes)) {
    if (value === undefined) query.delete(name);
    else query.set(name, value);
  }
  if (`${query}` === `${parameters}`) return;
  const url = `#/${page}${tab && `/${tab}`}${query.size === 0 ? '' : `?${query}`}`;
  history[`${mode}State`](null, '', url);
  route.set(currentRoute());
}

/** Like `useState`, for text in the URL. It is empty if absent. */
export function useParameter(name: string): [string, (value: string) => void] {
  const value = useStore(route).parameters.get(name) ?? '';
  return [value, (next) => setParameters({ [name]: next || undefined })];
}

/** The option that a parameter names, or else the first. */
export function optionOf<T extends string>(options: readonly T[], value: string | null): T {
  return options.find((option) => option === value) ?? (options[0] as T);
}

/** The link to a key, or without one to the list of the database's keys. */
export function keyLink(key: string | undefined, database = 0): string {
  const query = new URLSearchParams();
  if (database !== 0) query.set('database', `${database}`);
  if (key !== undefined) query.set('key', key);
  return query.size === 0 ? '#/keys' : `#/keys?${query}`;
}
