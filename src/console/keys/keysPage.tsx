import { type Ref, useCallback, useEffect, useImperativeHandle, useRef, useState } from 'react';
import { DATABASE_NUMBERS } from '../../base/databases.js';
import type { JsonKey } from '../../protocol/http/diagnostics.js';
import { printable } from '../format.js';
import { keyLink, route } from '../route.js';
import { useStore } from '../store.js';
import { PageHeader } from '../ui/layout.tsx';
import { Permitted, Placeholder } from '../ui/states.tsx';
import { addressProblem } from './encoding.js';
import { CreateKey } from './keyActions.tsx';
import { type Item, identityOf } from './keyApi.js';
import { KeyDetail } from './keyDetail.tsx';
import { SelectionContext, type Updates } from './keyRow.tsx';
import { SearchPanel } from './searchPanel.tsx';

type Selection = JsonKey & { readonly session?: string };

function SelectedKey(props: {
  selected: Selection | undefined;
  onLoaded: (key: string, item: Item | null) => void;
  onDeleted: (key: JsonKey) => void;
}) {
  const { selected } = props;
  if (selected === undefined)
    return <Placeholder icon="keys" title="Select a key to see its value" />;
  const { key, key_base64: base64, session } = selected;
  const problem = addressProblem(selected);
  if (problem === undefined) {
    const onDeleted = (): void => props.onDeleted(selected);
    return (
      <KeyDetail
        key={`${session} ${key}`}
        name={key}
        session={session}
        onLoaded={props.onLoaded}
        onDeleted={onDeleted}
      />
    );
  }
  return (
    <Placeholder icon="alert" title="The console cannot open this key">
      <p>{problem} Use a client library.</p>
      <code>{printable(base64 === undefined ? key : `base64: ${base64}`)}</code>
    </Placeholder>
  );
}

/** The selected key, which is kept in the URL so that it can be linked to. */
function useSelection(): [Selection | undefined, (selection?: Selection) => void] {
  const current = useStore(route);
  const [selected, setSelected] = useState<Selection>();
  useEffect(() => setSelected(current.key === null ? undefined : { key: current.key }), [current]);
  const select = (selection?: Selection): void => {
    setSelected(selection);
    const isLinkable = selection !== undefined && addressProblem(selection) === undefined;
    history.replaceState(
      null,
      '',
      keyLink(isLinkable ? selection.key : undefined, current.database),
    );
  };
  return [selected, select];
}

function DatabaseSelect({ database }: { database: number }) {
  return (
    <select
      aria-label="Database"
      value={database}
      onChange={(event) => location.assign(keyLink(undefined, Number(event.target.value)))}
    >
      {DATABASE_NUMBERS.map((number) => (
        <option key={number} value={number}>
          Database {number}
        </option>
      ))}
    </select>
  );
}

type ShowCreated = (key: string, session: string) => void;

function Browser({ database, ref }: { database: number; ref: Ref<ShowCreated> }) {
  const [selected, select] = useSelection();
  const [serial, setSerial] = useState(0);
  const [updates, setUpdates] = useState<Updates>(new Map());
  const detail = useRef<HTMLElement>(null);
  useEffect(() => {
    // Saves tabbing through the list, and scrolls to the value on a narrow screen.
    if (selected !== undefined) detail.current?.focus();
  }, [selected]);
  const update = useCallback((key: JsonKey, item: Item | null): void => {
    const figures = item && { bytes: item.bytes, ttl_ms: item.ttl_ms };
    setUpdates((known) => new Map(known).set(identityOf(key), figures));
  }, []);
  const onLoaded = useCallback((key: string, item: Item | null) => update({ key }, item), [update]);
  const refresh = (): void => {
    setUpdates(new Map());
    setSerial((last) => last + 1);
  };
  useImperativeHandle(ref, () => (key, session) => {
    select({ key, session });
    refresh();
  });
  const onDeleted = (key: JsonKey): void => {
    update(key, null);
    select();
  };
  return (
    <SelectionContext value={{ selected, select, updates }}>
      <Permitted path="/v1/keys">
        <div className="split browser">
          <SearchPanel
            database={database}
            serial={serial}
            onRefresh={refresh}
            onOpen={(key) => select({ key })}
            onDeleted={onDeleted}
            onBulkDeleted={() => select()}
          />
          <section ref={detail} className="card stack" aria-label="Selected key" tabIndex={-1}>
            <SelectedKey selected={selected} onLoaded={onLoaded} onDeleted={onDeleted} />
          </section>
        </div>
      </Permitted>
    </SelectionContext>
  );
}

export function KeysPage() {
  const { database } = useStore(route);
  const showCreated = useRef<ShowCreated>(null);
  const actions = (
    <>
      <DatabaseSelect database={database} />
      <CreateKey onCreated={(key, session) => showCreated.current?.(key, session)} />
    </>
  );
  return (
    <>
      <PageHeader title="Keys" subtitle="The cache of the whole cluster" actions={actions} />
      <Browser key={database} database={database} ref={showCreated} />
    </>
  );
}
