/** The search form, and its results as a list, a tree or tags. */

import { useState } from 'react';
import type { DescribedKey, JsonKey } from '../../protocol/http/diagnostics.js';
import { KEY_TYPES } from '../../protocol/keyTypes.js';
import { printable } from '../format.js';
import { Button } from '../ui/button.tsx';
import { Choice, SearchForm, Select } from '../ui/form.tsx';
import { BulkDelete } from './bulkDelete.tsx';
import { identityOf } from './keyApi.js';
import { KeyList } from './keyList.tsx';
import { KeyRow } from './keyRow.tsx';
import { PrefixTree } from './prefixTree.tsx';
import { patternOf, type Search } from './scan.js';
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

function SeparatorSelect(props: { value: string; onChange: (separator: string) => void }) {
  return <Select label="Separator" options={SEPARATORS} nameOf={(it) => `a${it}b`} {...props} />;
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
  const [filter, setFilter] = useState<Omit<Search, 'database'>>({ pattern: '*' });
  const [text, setText] = useState('');
  const [view, setView] = useState<View>('List');
  const [separator, setSeparator] = useState(':');
  const pattern = patternOf(text);
  const search = { ...filter, database };
  const show = (next: View, change: Partial<Search> = {}): void => {
    setView(next);
    setFilter({ ...filter, prefix: undefined, ...change });
    onRefresh();
  };
  const key = `${serial} ${separator}`;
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
        onSearch={() => show(view, { pattern })}
      >
        <OpenKey name={text} onOpen={onOpen} />
      </SearchForm>
      <div className="row toolbar">
        <Choice label="View" options={VIEWS} value={view} onChange={(next) => show(next)} />
        {view !== 'Tags' && (
          <TypeSelect
            type={filter.type}
            onChange={(type) => show(view, { type, prefix: filter.prefix })}
          />
        )}
        {view === 'Tree' && <SeparatorSelect value={separator} onChange={setSeparator} />}
        {view === 'List' && (
          <BulkDelete
            search={search}
            isSearched={pattern === filter.pattern}
            onDone={onBulkDeleted}
          />
        )}
      </div>
      {filter.prefix !== undefined && (
        <div className="scan-status">
          <span>
            Only keys that start with <code>{printable(filter.prefix)}</code>
          </span>
          <Button onClick={() => show('List')}>Show all</Button>
        </div>
      )}
      {view === 'List' && <KeyList key={key} search={search} noun="key" row={row} />}
      {view === 'Tree' && (
        <PrefixTree key={key} search={search} separator={separator} onList={onList} />
      )}
      {view === 'Tags' && <TagList key={key} search={search} onInvalidated={onDeleted} />}
    </section>
  );
}
