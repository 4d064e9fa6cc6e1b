import { useMemo, useState } from 'react';
import type { JsonKey } from '../../protocol/http/diagnostics.js';
import { route, setParameters } from '../route.js';
import { useStore } from '../store.js';
import { addressProblem } from './encoding.js';

/** `session` is the read-your-writes token of the write that created the key. */
export type Selection = JsonKey & { readonly session?: string };

/** Removes the parameters of the URL that say which part of the open key is shown. */
export const NO_POSITION = {
  offset: undefined,
  member: undefined,
  before: undefined,
  show: undefined,
};

function linkOf(key: JsonKey | undefined): string | undefined {
  return key && addressProblem(key) === undefined ? key.key : undefined;
}

/** The selected key, which is kept in the URL so that it can be linked to. */
export function useSelection(): [Selection | undefined, (selection?: Selection) => void] {
  const key = useStore(route).parameters.get('key');
  // It has more than the URL can hold: a token, or a key that has no link.
  const [latest, setLatest] = useState<Selection>();
  const selected = useMemo(
    () => (linkOf(latest) === (key ?? undefined) ? latest : key === null ? undefined : { key }),
    [key, latest],
  );
  const select = (selection?: Selection): void => {
    setLatest(selection);
    setParameters({ ...NO_POSITION, key: linkOf(selection) });
  };
  return [selected, select];
}
