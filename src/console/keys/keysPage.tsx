import { type Ref, useCallback, useImperativeHandle, useRef, useState } from 'react';
import { DATABASE_NUMBERS } from '../../base/databases.js';
import type { JsonKey } from '../../protocol/http/diagnostics.js';
import { printable } from '../format.js';
import { keyLink, route } from '../route.js';
import { useStore } from '../store.js';
import { Select } from '../ui/form.tsx';
import { Page } from '../ui/layout.tsx';
import { Permitted, Placeholder } from '../ui/states.tsx';
import { addressProblem } from './encoding.js';
import { CreateKey } from './keyActions.tsx';
import { type Item, identityOf } from './keyApi.js';
import { KeyDetail, type KeyDetailProps } from './keyDetail.tsx';
import { SelectionContext, type Updates } from './keyRow.tsx';
import { SelectionCard } from './keyView.tsx';
import { SearchPanel } from './searchPanel.tsx';
import { type Selection, useSelection } from './selection.js';

type KeyEvents = Pick<KeyDetailProps, 'onLoaded' | 'onDeleted'>;

function SelectedKey({ selected, ...events }: KeyEvents & { selected: Selection }) {
  const { key, key_base64: base64, session } = selected;
  const problem = addressProblem(selected);
  if (problem === undefined)
    return <KeyDetail key={`${session} ${key}`} name={key} session={session} {...events} />;
  return (
    <Placeholder icon="alert" title="The console cannot open this key">
      <p>{problem} Use a client library.</p>
      <code>{printable(base64 === undefined ? key : `base64: ${base64}`)}</code>
    </Placeholder>
  );
}

type ShowCreated = (key: string, session: string) => void;

function Browser({ database, ref }: { database: number; ref: Ref<ShowCreated> }) {
  const [selected, select] = useSelection();
  const [serial, setSerial] = useState(0);
  const [updates, setUpdates] = useState<Updates>(new Map());
  const update = useCallback((key: JsonKey, item: Item | null): void => {
    const figures = item && { bytes: item.bytes, ttl_ms: item.ttl_ms };
    setUpdates((known) => new Map(known).set(identityOf(key), figures));
  }, []);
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
          <SelectionCard selected={selected}>
            {(key) => (
              <SelectedKey selected={key} onLoaded={update} onDeleted={() => onDeleted(key)} />
            )}
          </SelectionCard>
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
      <Select
        label="Database"
        options={DATABASE_NUMBERS}
        nameOf={(number) => `Database ${number}`}
        value={database}
        onChange={(number) => location.assign(keyLink(undefined, number))}
      />
      <CreateKey onCreated={(key, session) => showCreated.current?.(key, session)} />
    </>
  );
  return (
    <Page title="Keys" subtitle="The cache of the whole cluster" actions={actions}>
      <Browser key={database} database={database} ref={showCreated} />
    </Page>
  );
}
