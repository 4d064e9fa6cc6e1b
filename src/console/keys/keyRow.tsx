/** A key in the list or in the tree. */
import { createContext, useContext } from 'react';
import type { DescribedKey, JsonKey, KeyMeta } from '../../protocol/http/diagnostics.js';
import { formatBytes, formatDuration, printable } from '../format.js';
import { Badge, type Tone } from '../ui/layout.tsx';
import { identityOf } from './keyApi.js';

/** By identity, the keys that were opened or deleted (null) after the scan had listed them. */
export type Updates = ReadonlyMap<string, Pick<KeyMeta, 'bytes' | 'ttl_ms'> | null>;

interface KeySelection {
  readonly selected: JsonKey | undefined;
  readonly select: (key: JsonKey) => void;
  readonly updates: Updates;
}

export const SelectionContext = createContext<KeySelection>({
  selected: undefined,
  select: () => undefined,
  updates: new Map(),
});

/** Bytes and text are both strings: which one a key has depends only on the client that wrote. */
export function typeLabelOf(type: KeyMeta['type'] | DescribedKey['type']): string {
  return type === 'bytes' || type === 'text' ? 'string' : type;
}

const TONES: Readonly<Record<DescribedKey['type'], Tone>> = {
  string: 'neutral',
  hash: 'info',
  list: 'good',
  set: 'warn',
  zset: 'warn',
  stream: 'info',
  siblings: 'bad',
  tagged: 'good',
};

export const byName = (a: JsonKey, b: JsonKey): number => (a.key < b.key ? -1 : 1);

/** `parent` is the start of the key that the rows above it show. */
export function KeyRow({ listed, parent = '' }: { listed: DescribedKey; parent?: string }) {
  const { selected, select, updates } = useContext(SelectionContext);
  const identity = identityOf(listed);
  const update = updates.get(identity);
  if (update === null) return null;
  const { bytes, ttl_ms: ttlMs } = update ?? listed;
  return (
    <li>
      <button
        type="button"
        className="key-row"
        aria-current={selected && identityOf(selected) === identity}
        title={printable(listed.key)}
        onClick={() => select(listed)}
      >
        <span className="key">{printable(listed.key.slice(parent.length) || listed.key)}</span>
        {listed.on_disk && <small>on disk</small>}
        <Badge tone={TONES[listed.type]}>{typeLabelOf(listed.encoding ?? listed.type)}</Badge>
        <span className="figure">{ttlMs === null ? 'no TTL' : formatDuration(ttlMs)}</span>
        <span className="figure">{formatBytes(bytes)}</span>
      </button>
    </li>
  );
}
