import { type ReactNode, useCallback, useEffect, useMemo, useRef, useState } from 'react';
import type { JsonKey } from '../../protocol/http/diagnostics.js';
import type { Loader } from '../api/resource.js';
import { formatBytes, formatCount, formatDuration } from '../format.js';
import { optionOf, route, useParameter } from '../route.js';
import { useStore } from '../store.js';
import { Choice } from '../ui/form.tsx';
import { Facts } from '../ui/layout.tsx';
import { Notice, Placeholder } from '../ui/states.tsx';
import { Elements } from './elements.tsx';
import { FORMATS, type Format, hexDump, indentJson, TEXT_FORMATS } from './encoding.js';
import { KeyActions } from './keyActions.tsx';
import { collectionTypeOf, type Item, MAX_VALUE_BYTES, readItem } from './keyApi.js';
import { typeLabelOf } from './keyRow.tsx';
import { KeyView, StoredValue, useLiveKey } from './keyView.tsx';
import { StreamGroups } from './streamGroups.tsx';
import { EntryTags } from './tags.tsx';

function render({ value, packed, isTruncated }: Item, format: Format): string | undefined {
  if (format === 'Hex') return hexDump(packed?.subarray(0, MAX_VALUE_BYTES) ?? value);
  const text = new TextDecoder().decode(value, { stream: isTruncated });
  return format === 'Text' ? text : indentJson(text);
}

function Value({ item }: { item: Item }) {
  const { value, packed } = item;
  const isCutJson = item.isTruncated && item.format === 'JSON';
  const [chosen, setFormat] = useState<Format>();
  // The value of siblings is a document about them, whose bytes are not stored.
  const formats: readonly Format[] = item.type === 'siblings' ? TEXT_FORMATS : FORMATS;
  const format = formats.find((it) => it === chosen) ?? (isCutJson ? 'Text' : item.format);
  // biome-ignore lint/correctness/useExhaustiveDependencies: `item` is new at each poll
  const text = useMemo(() => render(item, format), [value, format]);
  const isCut = format === 'Hex' && packed ? packed.length > MAX_VALUE_BYTES : item.isTruncated;
  return (
    <>
      <Choice label="View as" options={formats} value={format} onChange={setFormat} />
      {isCut && (
        <Notice tone="warn">Only the first {formatBytes(MAX_VALUE_BYTES)} are shown.</Notice>
      )}
      {text === undefined ? (
        <Placeholder title="This is not complete JSON" />
      ) : (
        <StoredValue text={text} isHex={format === 'Hex'} />
      )}
    </>
  );
}

const STREAM_VIEWS = ['Entries', 'Groups'] as const;

function Stream({ item, entries }: { item: Item; entries: ReactNode }) {
  const [name, setView] = useParameter('show');
  const view = optionOf(STREAM_VIEWS, name);
  return (
    <>
      <Choice label="Show" options={STREAM_VIEWS} value={view} onChange={setView} />
      {view === 'Entries' ? entries : <StreamGroups item={item} />}
    </>
  );
}

function factsOf(item: Item): Record<string, string> {
  const isCompressed = item.isGzipped || item.uncompressed_bytes !== undefined;
  return {
    Type: [typeLabelOf(item.type), item.type_name].filter(Boolean).join(' '),
    ...(item.length !== undefined && { Elements: formatCount(item.length) }),
    Size: formatBytes(item.bytes),
    ...(isCompressed && { Compression: 'gzip, shown decompressed' }),
    ...(item.uncompressed_bytes && { Uncompressed: formatBytes(item.uncompressed_bytes) }),
    Expires: item.ttl_ms === null ? 'never' : `in ${formatDuration(item.ttl_ms)}`,
    ...(item.durable && { Database: `${item.database ?? 0}, durable` }),
    Slot: `${item.slot}`,
    Owners: item.owners.join(', ') || 'this node',
    Version: item.version,
  };
}

export interface KeyDetailProps {
  readonly name: string;
  /** The read-your-writes token of the write that created the key. */
  readonly session: string | undefined;
  /** Gets null if the key does not exist. */
  readonly onLoaded: (key: JsonKey, item: Item | null) => void;
  readonly onDeleted: () => void;
}

export function KeyDetail({ name, session, onLoaded, onDeleted }: KeyDetailProps) {
  const { database } = useStore(route);
  const token = useRef(session);
  const resource = useLiveKey(
    useCallback<Loader<Item | null>>(
      (signal, previous) => readItem({ key: name, database }, token.current, signal, previous),
      [name, database],
    ),
  );
  const { data } = resource;
  useEffect(() => {
    if (data !== undefined) onLoaded({ key: name }, data);
  }, [name, data, onLoaded]);
  const reload = (next?: string): void => {
    token.current = next;
    resource.reload();
  };
  const content = (item: Item) => {
    const type = collectionTypeOf(item);
    if (type === undefined) return <Value item={item} />;
    const elements = <Elements key={type} type={type} item={item} onChanged={reload} />;
    return type === 'stream' ? <Stream item={item} entries={elements} /> : elements;
  };
  const actions = (item: Item) => (
    <KeyActions item={item} onChanged={reload} onDeleted={onDeleted} />
  );
  return (
    <KeyView name={name} resource={resource} onReload={reload} actions={actions}>
      {(item) => (
        <>
          <Facts facts={factsOf(item)} />
          <EntryTags item={item} onChanged={reload} />
          {content(item)}
        </>
      )}
    </KeyView>
  );
}
