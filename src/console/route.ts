/** The route is in the URL's fragment, such as `#/keys?key=a`, so keys stay out of proxy logs. */
import { Store } from './store.js';

export interface Route {
  readonly page: string;
  readonly tab: string;
  readonly key: string | null;
}

function currentRoute(): Route {
  const [, page = '', tab = '', query] = /^#\/(\w*)\/?(\w*)(\?.*)?$/.exec(location.hash) ?? [];
  return { page, tab, key: new URLSearchParams(query).get('key') };
}

export const route = new Store(currentRoute());

addEventListener('hashchange', () => route.set(currentRoute()));

export const keyLink = (key: string): string => `#/keys?${new URLSearchParams({ key })}`;
