/** The search form, and its results as a list, a tree or tags. */

import { useEffect, useState } from 'react';
import type { DescribedKey, JsonKey } from '../../protocol/http/diagnostics.js';
import { KEY_TYPES } from '../../protocol/keyTypes.js';
import { printable } from '../format.js';
import { optionOf, type ParameterChanges, route, setParameters } from '../route.js';
import { useStore } from '../store.js';
import { Button } from '../ui/button.tsx';
import { Choice, SearchForm, Select } from '../ui/form.tsx';
import { BulkDelete } from './bulkDelete.tsx';
import { GlobSwitch, useSearched } from './globSwitch.tsx';
import { identityOf } from './keyApi.js';
import { KeyList } from './keyList.tsx';
import { KeyRow } from './keyRow.tsx';
import { PrefixTree } from './prefixTree.tsx';
import type { Search } from './scan.js';
import { TagList } from './tags.tsx';

const VIEWS = ['List', 'Tree', 'Tags'] as const;
type View = (typeof VIEWS)[number];
const SEPARATORS = [':', '/', '.', '-', '_', '|'];

function OpenKey({ name, onOpen }: { name: string; onOpen: (key: string) => void }) {
  return (
    <Button
      label="Open exactly this key"
      disabledReason={name === '' ? 'Type a whole key to open it without a search.' : undefined}
      onClick={() => onOpen(name)}
    >
      Open
    </Button>
  );
}

function TypeSelect(props: { type: Search['type']; onChange: (type: Search['type']) => void }) {
  return (
    <Select
      label="Key type"
      options={['', ...KEY_TYPES] as const}
      nameOf={(type) => type || 'All types'}
      value={props.type ?? ''}
      onChange={(type) => props.onChange(type || undefined)}
    />
  );
}

function SeparatorSelect({ value }: { value: string }) {
  const props = { value, onChange: (separator: string) => setParameters({ separator }) };
  return <Select label="Separator" options={SEPARATORS} nameOf={(it) => `a${it}b`} {...props} />;
}

function Branch({ prefix, onClear }: { prefix: string; onClear: () => void }) {
  return (
    <div className="scan-status">
      <span>
        Only keys that start with <code>{printable(prefix)}</code>
      </span>
      <Button onClick={onClear}>Show all</Button>
    </div>
  );
}

function filterOf(parameters: URLSearchParams): Pick<Search, 'type' | 'prefix'> {
  return {
    type: KEY_TYPES.find((type) => type === parameters.get('type')),
    prefix: parameters.get('prefix') ?? undefined,
  };
}

interface SearchPanelProps {
  readonly database: number;
  /** A new value starts the search again. */
  readonly serial: number;
  readonly onRefresh: () => void;
  readonly onOpen: (key: string) => void;
  readonly onDeleted: (key: JsonKey) => void;
  readonly onBulkDeleted: () => void;
}

export function SearchPanel(props: SearchPanelProps) {
  const { database, serial, onRefresh, onOpen, onDeleted } = props;
  const { parameters } = useStore(route);
  const searched = useSearched();
  const [text, setText] = useState(searched.text);
  useEffect(() => setText(searched.text), [searched.text]);
  const view = optionOf(VIEWS, parameters.get('view'));
  const separator = optionOf(SEPARATORS, parameters.get('separator'));
  const search = { database, pattern: searched.pattern, ...filterOf(parameters) };
  const show = (next: View, changes: ParameterChanges = {}): void => {
    setParameters({ view: next === 'List' ? undefined : next, prefix: undefined, ...changes });
    onRefresh();
  };
  const key = JSON.stringify([serial, separator, search]);
  const onList = (prefix: string): void => show('List', { prefix });
  const onBulkDeleted = (): void => {
    props.onBulkDeleted();
    onRefresh();
  };
  const row = (listed: DescribedKey) => <KeyRow key={identityOf(listed)} listed={listed} />;
  return (
    <section className="card stack" aria-label="Search">
      <SearchForm
        aria-label="Key pattern"
        placeholder="Prefix or pattern, such as user:*:cart"
        autoComplete="off"
        value={text}
        onChange={({ target }) => setText(target.value)}
        onSearch={() =>
          show(view, {
            search: text || undefined,
            ...(text !== searched.text && { glob: undefined }),
          })
        }
      >
        <OpenKey name={text} onOpen={onOpen} />
      </SearchForm>
      <GlobSwitch />
      <div className="row toolbar">
        <Choice label="View" options={VIEWS} value={view} onChange={(next) => show(next)} />
        {view !== 'Tags' && (
          <TypeSelect
            type={search.type}
            onChange={(type) => show(view, { type, prefix: search.prefix })}
          />
        )}
        {view === 'Tree' && <SeparatorSelect value={separator} />}
        {view === 'List' && (
          <BulkDelete
            // Back must not leave a dialog open over another search.
            key={JSON.stringify(search)}
            search={search}
            isSearched={text === searched.text}
            onDone={onBulkDeleted}
          />
        )}
      </div>
      {search.prefix !== undefined && (
        <Branch prefix={search.prefix} onClear={() => show('List')} />
      )}
      {view === 'List' && <KeyList key={key} search={search} noun="key" row={row} />}
      {view === 'Tree' && (
        <PrefixTree key={key} search={search} separator={separator} onList={onList} />
      )}
      {view === 'Tags' && <TagList key={key} search={search} onInvalidated={onDeleted} />}
    </section>
  );
}
