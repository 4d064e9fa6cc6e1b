import { useEffect, useRef, useState } from 'react';
import { DATABASE_NUMBERS } from '../../base/databases.js';
import type { JsonKey } from '../../protocol/diagnostics.js';
import { printable } from '../format.js';
import { keyLink, route } from '../route.js';
import { useStore } from '../store.js';
import { Button } from '../ui/button.tsx';
import { PageHeader } from '../ui/layout.tsx';
import { Permitted, Placeholder } from '../ui/states.tsx';
import { addressProblem } from './encoding.js';
import { CreateKey } from './keyActions.tsx';
import { identityOf } from './keyApi.js';
import { KeyDetail } from './keyDetail.tsx';
import { KeyList } from './keyList.tsx';

type Selection = JsonKey & { readonly session?: string };

function SearchForm(props: { onSearch: (prefix: string) => void; onOpen: (key: string) => void }) {
  const [text, setText] = useState('');
  return (
    <form
      className="row search"
      onSubmit={(event) => {
        event.preventDefault();
        props.onSearch(text);
      }}
    >
      <input
        type="search"
        aria-label="Key prefix"
        placeholder="Prefix, such as user:"
        autoCapitalize="off"
        spellCheck={false}
        value={text}
        onChange={(event) => setText(event.target.value)}
      />
      <button type="submit" className="button">
        Search
      </button>
      <Button
        label="Open exactly this key"
        disabledReason={text === '' ? 'Type a whole key to open it without a search.' : undefined}
        onClick={() => props.onOpen(text)}
      >
        Open
      </Button>
    </form>
  );
}

function SelectedKey(props: {
  selected: Selection | undefined;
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
      <KeyDetail key={`${session} ${key}`} name={key} session={session} onDeleted={onDeleted} />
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

export function KeysPage() {
  const { database } = useStore(route);
  const [selected, select] = useSelection();
  const [search, setSearch] = useState({ prefix: '', serial: 0 });
  const [deleted, setDeleted] = useState<readonly string[]>([]);
  const detail = useRef<HTMLElement>(null);
  useEffect(() => {
    // Saves tabbing through the list, and scrolls to the value on a narrow screen.
    if (selected !== undefined) detail.current?.focus();
  }, [selected]);
  const onSearch = (prefix: string): void => {
    setDeleted([]);
    setSearch({ prefix, serial: search.serial + 1 });
  };
  const onCreated = (key: string, session: string): void => {
    select({ key, session });
    onSearch(search.prefix);
  };
  const onDeleted = (key: JsonKey): void => {
    setDeleted([...deleted, identityOf(key)]);
    select();
  };
  return (
    <>
      <PageHeader
        title="Keys"
        subtitle="The cache of the whole cluster"
        actions={
          <>
            <DatabaseSelect database={database} />
            <CreateKey onCreated={onCreated} />
          </>
        }
      />
      <Permitted path="/v1/keys">
        <div className="split" key={database}>
          <section className="card stack" aria-label="Search">
            <SearchForm onSearch={onSearch} onOpen={(key) => select({ key })} />
            <KeyList
              key={search.serial}
              prefix={search.prefix}
              selected={selected}
              deleted={deleted}
              onSelect={select}
            />
          </section>
          <section ref={detail} className="card stack" aria-label="Selected key" tabIndex={-1}>
            <SelectedKey selected={selected} onDeleted={onDeleted} />
          </section>
        </div>
      </Permitted>
    </>
  );
}
