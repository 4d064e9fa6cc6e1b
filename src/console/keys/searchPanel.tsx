/** The search form, and its results as a list, a tree or tags. */

import { useState } from 'react';
import type { DescribedKey, JsonKey } from '../../protocol/http/diagnostics.js';
import { KEY_TYPES } from '../../protocol/keyTypes.js';
import { printable } from '../format.js';
import { Button } from '../ui/button.tsx';
import { Choice } from '../ui/form.tsx';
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

interface SearchFormProps {
  readonly text: string;
  readonly onType: (text: string) => void;
  readonly onSearch: () => void;
  readonly onOpen: (key: string) => void;
}

function SearchForm({ text, onType, onSearch, onOpen }: SearchFormProps) {
  return (
    <form
      className="row search"
      onSubmit={(event) => {
        event.preventDefault();
        onSearch();
      }}
    >
      <input
        type="search"
        aria-label="Key pattern"
        placeholder="Prefix or pattern, such as user:*:cart"
        autoCapitalize="off"
        spellCheck={false}
        value={text}
        onChange={(event) => onType(event.target.value)}
      />
      <button type="submit" className="button">
        Search
      </button>
      <Button
        label="Open exactly this key"
        disabledReason={text === '' ? 'Type a whole key to open it without a search.' : undefined}
        onClick={() => onOpen(text)}
      >
        Open
      </Button>
    </form>
  );
}

function TypeSelect(props: { type: Search['type']; onChange: (type: Search['type']) => void }) {
  return (
    <select
      aria-label="Key type"
      value={props.type ?? ''}
      onChange={({ target }) => props.onChange(KEY_TYPES.find((type) => type === target.value))}
    >
      <option value="">All types</option>
      {KEY_TYPES.map((type) => (
        <option key={type}>{type}</option>
      ))}
    </select>
  );
}

function SeparatorSelect(props: { separator: string; onChange: (separator: string) => void }) {
  return (
    <select
      aria-label="Separator"
      value={props.separator}
      onChange={({ target }) => props.onChange(target.value)}
    >
      {SEPARATORS.map((separator) => (
        <option key={separator} value={separator}>
          a{separator}b
        </option>
      ))}
    </select>
  );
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
        text={text}
        onType={setText}
        onSearch={() => show(view, { pattern })}
        onOpen={onOpen}
      />
      <div className="row toolbar">
        <Choice label="View" options={VIEWS} value={view} onChange={(next) => show(next)} />
        {view !== 'Tags' && (
          <TypeSelect
            type={filter.type}
            onChange={(type) => show(view, { type, prefix: filter.prefix })}
          />
        )}
        {view === 'Tree' && <SeparatorSelect separator={separator} onChange={setSeparator} />}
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
