/** The view of the selected key, in the cache or in the strong keyspace. */
import { type ReactNode, useCallback, useEffect, useRef } from 'react';
import { ApiError } from '../api/http.js';
import { type Loader, type Resource, useResource } from '../api/resource.js';
import { printable } from '../format.js';
import { Button } from '../ui/button.tsx';
import { Scrollable } from '../ui/layout.tsx';
import { Loaded, Placeholder } from '../ui/states.tsx';

const POLL_MS = 1000;

/** Keeps a key current, but not under an open dialog, which would close if the key vanished. */
export function useLiveKey<T>(read: Loader<T | null>): Resource<T | null> {
  const load = useCallback<Loader<T | null>>(
    async (signal, previous) => {
      const current = await read(signal, previous).catch((error) => {
        // The data is null if the key does not exist.
        if (error instanceof ApiError && error.status === 404) return null;
        throw error;
      });
      return previous !== undefined && document.querySelector('dialog[open]') ? previous : current;
    },
    [read],
  );
  return useResource(load, POLL_MS);
}

export function SelectionCard<T>(props: {
  selected: T | undefined;
  children: (key: T) => ReactNode;
}) {
  const { selected, children } = props;
  const card = useRef<HTMLElement>(null);
  useEffect(() => {
    // Saves tabbing through the list, and scrolls to the value on a narrow screen.
    if (selected !== undefined) card.current?.focus();
  }, [selected]);
  return (
    <section ref={card} className="card stack" aria-label="Selected key" tabIndex={-1}>
      {selected === undefined ? (
        <Placeholder icon="keys" title="Select a key to see its value" />
      ) : (
        children(selected)
      )}
    </section>
  );
}

interface KeyViewProps<T> {
  readonly name: string;
  readonly resource: Resource<T | null>;
  readonly onReload: () => void;
  readonly actions: (item: T) => ReactNode;
  readonly children: (item: T) => ReactNode;
}

export function KeyView<T>({ name, resource, onReload, actions, children }: KeyViewProps<T>) {
  const absent = (
    <Placeholder title="No such key">It may have expired or been deleted.</Placeholder>
  );
  return (
    <>
      <header className="heading">
        <h2 className="key">{printable(name, 500)}</h2>
        <div className="row">
          <Button icon="refresh" label="Reload the key" onClick={onReload} />
          {resource.data && actions(resource.data)}
        </div>
      </header>
      <Loaded resource={resource}>{(item) => (item === null ? absent : children(item))}</Loaded>
    </>
  );
}

export function StoredValue({ text, isHex }: { text: string; isHex: boolean }) {
  if (text === '') return <Placeholder title="The value is empty" />;
  return (
    <div className={`value ${isHex ? 'hex' : ''}`}>
      <Scrollable label="Stored value">
        <pre>{text}</pre>
      </Scrollable>
    </div>
  );
}
